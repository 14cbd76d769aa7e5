//! The broker's side of the handshake: Hello, Welcome, and the proof of the client's node id.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN};
use rumormill_transport_api::{
    Addr, AddrInfo, AnyReader, AnyWriter, Batch, HostPort, Info, NodeId, PeerIdentity, Reader,
    Writer,
};

use super::{inner::BrokerInner, trust::Standing};
use crate::{
    Limits, Side, proof_digest,
    wire::{
        BrokerFrame, ClientFrame, Continue, Hello, InProgress, Malformed, RefusedWhy, Succession,
        Welcome,
    },
};

/// Why a handshake has failed.
#[derive(Debug)]
pub(crate) enum HandshakeError {
    /// The transport broke or was closed.
    Disconnected,
    /// The client sent something wrong. It gets this reason and text.
    Refused(RefusedWhy, &'static str),
}

/// A client after the handshake.
pub(crate) struct Established {
    /// The identities that it has proven.
    pub(crate) identities: Vec<PeerIdentity>,
    pub(crate) standing: Standing,
    /// How long it may send nothing, as the Welcome said.
    pub(crate) idle: Duration,
    /// Whether it has asked for headers in all subscriptions.
    pub(crate) wants_headers: bool,
    /// Whether it pulls the messages of queues.
    pub(crate) wants_pulls: bool,
    /// Frames that arrived together with the last frame of the handshake.
    pub(crate) early_frames: Vec<Bytes>,
    /// Set if the client may move to another conn, or moves to this one.
    pub(crate) succession: Option<(Succession, Continue)>,
}

/// Performs the handshake with a client. The caller sets a deadline.
pub(crate) async fn handshake(
    inner: &BrokerInner,
    info: &Info,
    reader: &mut AnyReader,
    writer: &mut AnyWriter,
) -> Result<Established, HandshakeError> {
    let mut frames = VecDeque::new();
    let ClientFrame::Hello(hello) = ClientFrame::decode(&next(reader, &mut frames).await?)? else {
        return Err(HandshakeError::Refused(RefusedWhy::Unexpected, "a conn begins with a Hello"));
    };
    let limits = inner.limits();
    let welcome = welcome(inner, &hello, info, &limits);
    writer.send(&mut Batch::from_iter([BrokerFrame::Welcome(welcome.clone()).encode()])).await?;
    let mut identities: Vec<_> = info.proof.iter().cloned().collect();
    if let Some(node) = hello.node.filter(|node| !identities.contains(&PeerIdentity::Node(*node))) {
        let ClientFrame::Prove { signature } =
            ClientFrame::decode(&next(reader, &mut frames).await?)?
        else {
            let text = "the node that the Hello named must be proven first";
            return Err(HandshakeError::Refused(RefusedWhy::Unexpected, text));
        };
        if !is_proven(node, &hello, &welcome, &signature) {
            return Err(HandshakeError::Refused(RefusedWhy::Unproven, ""));
        }
        identities.push(PeerIdentity::Node(node));
    }
    let succession = match Succession::of(&hello) {
        Some(Succession::Later) => {
            let id = Continue::decode(&next(reader, &mut frames).await?);
            Some((Succession::Later, id.ok_or(HandshakeError::Refused(RefusedWhy::Malformed, ""))?))
        }
        first => first.zip(Continue::offered_in(&welcome)),
    };
    Ok(Established {
        succession,
        identities,
        standing: standing(inner, info),
        idle: limits.idle,
        wants_headers: hello.wants_headers(),
        wants_pulls: hello.wants_pulls(),
        early_frames: frames.into(),
    })
}

fn standing(inner: &BrokerInner, info: &Info) -> Standing {
    let is_loopback = |addr: &Addr| {
        // The registry may not have the transport of a conn that the program has accepted itself.
        let described = inner.registry.describe_addr(addr).ok();
        let described = described.or_else(|| AddrInfo::from_host_port(addr).ok());
        described.is_some_and(|end| {
            matches!(end.hosts(), [HostPort::Socket(it)] if it.ip().to_canonical().is_loopback())
        })
    };
    // The sidecar of a service mesh dials the host's network address from the loopback.
    let is_on_loopback = || is_loopback(&info.remote) && is_loopback(&info.local);
    if matches!(info.proof, Some(PeerIdentity::Name(_))) {
        Standing::Authenticated
    } else if !info.forwarded && (info.caps.local_only || is_on_loopback()) {
        Standing::Local
    } else {
        Standing::Remote
    }
}

fn welcome(inner: &BrokerInner, hello: &Hello, info: &Info, limits: &Limits) -> Welcome {
    let mut nonce = rand::random();
    if hello.wants_pulls() {
        InProgress::offer(&mut nonce);
        // A bad message then costs the others a further delivery, which a lower limit cannot spare.
        let config = inner.current_config();
        if config.get().topics.values().all(|topic| topic.deliveries() >= MIN_REJOIN_DELIVERIES) {
            Welcome::allow_rejoin(&mut nonce);
        }
    }
    if Succession::of(hello).is_some() {
        Continue::offer(&mut nonce);
    }
    let broker = inner.key.as_ref().map(|key| {
        let node = key.node();
        let digest = proof_digest(Side::Broker, hello.node, &hello.nonce, Some(node), &nonce);
        (node, key.sign(Purpose::Broker, &digest))
    });
    Welcome {
        nonce,
        max_frame: clamped(info.caps.max_message.min(limits.max_frame())),
        publish_window: clamped(limits.initial_credit()),
        idle_ms: u32::try_from(limits.idle.as_millis()).unwrap_or(u32::MAX),
        broker,
    }
}

fn is_proven(
    node: NodeId,
    hello: &Hello,
    welcome: &Welcome,
    signature: &[u8; SIGNATURE_LEN],
) -> bool {
    let broker = welcome.broker.map(|(broker, _)| broker);
    let digest = proof_digest(Side::Client, Some(node), &hello.nonce, broker, &welcome.nonce);
    PublicKey::of(node).is_some_and(|key| key.verifies(Purpose::Broker, &digest, signature))
}

async fn next(
    reader: &mut AnyReader,
    frames: &mut VecDeque<Bytes>,
) -> Result<Bytes, HandshakeError> {
    loop {
        if let Some(frame) = frames.pop_front() {
            return Ok(frame);
        }
        let mut more = Vec::new();
        let received = reader.recv(&mut more).await;
        frames.extend(more);
        if frames.is_empty() {
            received?;
        }
    }
}

fn clamped(size: usize) -> u32 {
    u32::try_from(size).unwrap_or(u32::MAX)
}

impl From<Malformed> for HandshakeError {
    fn from(_: Malformed) -> Self {
        Self::Refused(RefusedWhy::Malformed, "")
    }
}

impl From<rumormill_transport_api::Error> for HandshakeError {
    fn from(_: rumormill_transport_api::Error) -> Self {
        Self::Disconnected
    }
}

/// The lowest `max_deliveries` with which clients may join second deliveries.
const MIN_REJOIN_DELIVERIES: u16 = 5;
