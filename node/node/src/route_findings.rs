//! The reply in which a member reports on its routes. docs/reference/wire.md specifies it.

use bytes::Buf;
use bytes::{BufMut, Bytes};
use rumormill_transport_api::NodeId;

/// What a member has found out about its routes to another one.
// Complete: these are the fields on the wire.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub node: NodeId,
    pub kind: FindingKind,
    /// Empty if the finding concerns all transports.
    pub scheme: Box<str>,
    pub reason: Box<str>,
}

// Complete: only the host reads it, which has to handle each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FindingKind {
    /// A new dial over the transport has led to the member.
    Passed = 0,
    /// That dial has failed, or the verdict has the transport as failed.
    Failed = 1,
    Relayed = 2,
    Unreachable = 3,
    /// A new dial has worked but lost its large packets, or the verdict has a wrong MTU.
    WrongMtu = 4,
    /// No new dial has led to the member, but an open conn works. The reason is the address at its other end.
    Open = 5,
    /// A new dial has worked, but too many of its datagrams were lost. The reason is their share.
    PacketLoss = 6,
    /// The transport works only from the socket of the node's listener. The reason is the address.
    OwnSocket = 7,
}

pub fn encode(findings: &[Finding]) -> Bytes {
    let mut bytes = Vec::new();
    for Finding { node, kind, scheme, reason } in findings.iter().take(MAX_FINDINGS) {
        bytes.put_slice(&node.0);
        bytes.put_u8(*kind as u8);
        for text in [scheme, reason] {
            let ends = text.char_indices().map(|(index, character)| index + character.len_utf8());
            let len = ends.take_while(|end| *end <= u8::MAX.into()).last().unwrap_or(0);
            bytes.put_u8(len as u8);
            bytes.put_slice(&text.as_bytes()[..len]);
        }
    }
    bytes.into()
}

/// Returns `None` if the reply is malformed. Kinds of later versions are skipped.
pub fn decode(mut rest: &[u8]) -> Option<Vec<Finding>> {
    use FindingKind::{
        Failed, Open, OwnSocket, PacketLoss, Passed, Relayed, Unreachable, WrongMtu,
    };
    let mut findings = Vec::new();
    while !rest.is_empty() && findings.len() < MAX_FINDINGS {
        let node = NodeId(rest.split_off(..size_of::<NodeId>())?.try_into().ok()?);
        let number = rest.try_get_u8().ok()?;
        let mut text = || {
            let len = usize::from(rest.try_get_u8().ok()?);
            Some(String::from_utf8_lossy(rest.split_off(..len)?).into())
        };
        let scheme = text()?;
        let reason = text()?;
        let kind = [Passed, Failed, Relayed, Unreachable, WrongMtu, Open, PacketLoss, OwnSocket]
            .into_iter()
            .find(|kind| *kind as u8 == number);
        findings.extend(kind.map(|kind| Finding { node, kind, scheme, reason }));
    }
    Some(findings)
}

pub const PROTOCOL: &str = "rumormill/routes/1";
/// The members that one request can have tested. Further ones are ignored.
pub const MAX_TESTED: usize = 4;
/// The share of lost datagrams from which a route has a fault.
pub const MIN_LOSS: f64 = 0.02;
/// Further findings are left out.
const MAX_FINDINGS: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_have_their_specified_form_and_survive_later_kinds() {
        let node = NodeId([7; 32]);
        let finding =
            Finding { node, kind: FindingKind::Failed, scheme: "tcp".into(), reason: "no".into() };
        let bytes = encode(std::slice::from_ref(&finding));
        assert_eq!(bytes, [&[7; 32][..], b"\x01\x03tcp\x02no"].concat());
        let later = [&[7; 32][..], b"\x09\x01a\x00", &bytes].concat();
        assert_eq!(decode(&later), Some(vec![finding.clone()]));
        assert!((1..bytes.len()).all(|len| decode(&bytes[..len]).is_none()));

        let long = Finding { reason: "é".repeat(200).into(), ..finding };
        assert_eq!(*decode(&encode(&[long])).unwrap()[0].reason, "é".repeat(127));
    }
}
