//! What all encodings of this crate share: the form of addresses, and the error of decoders.

use std::net::SocketAddr;

use bytes::{Buf, BufMut, Bytes, BytesMut, TryGetError};
use rumormill_endpoint::Features;
use rumormill_primitives::cursor::{array, slice};
use rumormill_transport_api::Addr;

/// Why a message, record or address could not be decoded. No part of it was used.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Malformed {
    /// A part of it exceeds its limit.
    #[error("a part of it is longer than allowed")]
    Long,
    /// It ends too early.
    #[error("it is cut short")]
    Short,
    /// A field has an unknown value, or bytes are left over.
    #[error("a field has an unknown value")]
    Unknown,
    /// Its version is not supported.
    #[error("it is of another version")]
    Version,
}

/// The hash of the name of a member's zone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Zone(u32);

impl Zone {
    /// The members without a zone, which count as one.
    pub(crate) const NONE: Self = Self(0);

    pub(crate) fn named(name: &str) -> Self {
        let [a, b, c, d, ..] = *blake3::hash(name.as_bytes()).as_bytes();
        Self(u32::from_be_bytes([a, b, c, d]))
    }
}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

/// Reads a slice that is preceded by its length in one byte.
pub(crate) fn short_slice<'a>(rest: &mut &'a [u8], max: usize) -> Result<&'a [u8], Malformed> {
    let len = usize::from(rest.try_get_u8()?);
    if len <= max { Ok(slice(rest, len)?) } else { Err(Malformed::Long) }
}

/// Checks that no bytes are left over.
pub(crate) fn end(rest: &[u8]) -> Result<(), Malformed> {
    if rest.is_empty() { Ok(()) } else { Err(Malformed::Unknown) }
}

/// Encodes an address for a record. Options are left out, since the dialer chooses them. Returns
/// `None` if it takes more than [`MAX_ADDRESS`] bytes.
pub fn pack(addr: &Addr) -> Option<Bytes> {
    pack_as(addr, 0)
}

/// Encodes an address of the broker that a member hosts, as [`pack`] does. No member dials it to
/// reach the node.
pub fn pack_broker(addr: &Addr) -> Option<Bytes> {
    pack_as(addr, OF_BROKER)
}

/// Encodes the features of a member as an entry among the addresses of its record. It takes one of
/// their places. A [`Profile`](crate::Profile) without such an entry gets all features of this version.
pub fn pack_features(features: Features) -> Bytes {
    [&FEATURES[..], &features.to_bytes()].concat().into()
}

/// Returns the features among the addresses of a record; none if it has no entry for them.
pub fn unpack_features(addresses: &[Bytes]) -> Features {
    let entry = addresses.iter().find_map(|address| address.strip_prefix(&FEATURES));
    entry.map_or(Features::NONE, Features::from_bytes)
}

/// Removes features from the addresses of a record.
pub(crate) fn remove_features(addresses: &mut [Bytes], removed: Features) {
    for entry in addresses {
        let features = unpack_features(std::slice::from_ref(entry));
        if features.contains(removed) {
            let mut bytes = pack_features(features.difference(removed)).to_vec();
            if entry.len() > CONDITION_AT {
                bytes.resize(CONDITION_AT, 0);
                bytes.put_slice(&entry[CONDITION_AT..]);
            }
            *entry = bytes.into();
        }
    }
}

/// Adds a zone to the entry with the features, behind the eight bytes that those can take.
pub(crate) fn pack_zone(addresses: &mut [Bytes], zone: Zone) {
    let entry = addresses.iter_mut().find(|address| address.starts_with(&FEATURES));
    if let Some(entry) = entry.filter(|_| zone != Zone::NONE) {
        let mut bytes = entry.to_vec();
        bytes.resize(bytes.len().max(LAST_ADDRESS_AT), 0);
        bytes[ZONE_AT..LAST_ADDRESS_AT].copy_from_slice(&zone.0.to_be_bytes());
        *entry = bytes.into();
    }
}

/// Returns the zone among the addresses of a record.
pub(crate) fn unpack_zone(addresses: &[Bytes]) -> Zone {
    let entry = addresses.iter().find(|address| address.starts_with(&FEATURES));
    let bytes = entry.and_then(|entry| entry.get(ZONE_AT..)?.first_chunk());
    bytes.map_or(Zone::NONE, |bytes| Zone(u32::from_be_bytes(*bytes)))
}

fn pack_as(addr: &Addr, flag: u8) -> Option<Bytes> {
    let mut buf = BytesMut::with_capacity(32);
    buf.put_u8(u8::try_from(addr.scheme().len()).ok()?);
    buf.put_slice(addr.scheme().as_bytes());
    match plain_socket(addr.rest()) {
        Some(SocketAddr::V4(socket)) => {
            buf.put_u8(V4 | flag);
            buf.put_slice(&socket.ip().octets());
            buf.put_u16(socket.port());
        }
        Some(SocketAddr::V6(socket)) => {
            buf.put_u8(V6 | flag);
            buf.put_slice(&socket.ip().octets());
            buf.put_u16(socket.port());
        }
        None => {
            buf.put_u8(TEXT | flag);
            buf.put_slice(addr.rest().as_bytes());
        }
    }
    (buf.len() <= MAX_ADDRESS).then(|| buf.freeze())
}

/// Parses an IP address and port, if its text is the canonical one, so that decoding restores the
/// same text.
fn plain_socket(rest: &str) -> Option<SocketAddr> {
    rest.parse().ok().filter(|socket: &SocketAddr| socket.to_string() == rest && !has_scope(socket))
}

fn has_scope(socket: &SocketAddr) -> bool {
    matches!(socket, SocketAddr::V6(socket) if socket.scope_id() != 0 || socket.flowinfo() != 0)
}

/// Decodes an address of a record.
///
/// # Errors
/// [`Malformed`], also for kinds that this version does not know. The other addresses of the record
/// may still be good.
pub fn unpack(bytes: &[u8]) -> Result<Addr, Malformed> {
    unpack_as(bytes, 0)
}

/// Decodes an address of the broker that a member hosts.
///
/// # Errors
/// [`Malformed`], also for the addresses of the node itself.
pub fn unpack_broker(bytes: &[u8]) -> Result<Addr, Malformed> {
    unpack_as(bytes, OF_BROKER)
}

fn unpack_as(mut bytes: &[u8], flag: u8) -> Result<Addr, Malformed> {
    let scheme = text(short_slice(&mut bytes, Addr::MAX_SCHEME)?)?;
    let socket = |ip: std::net::IpAddr, port| SocketAddr::new(ip, port).to_string();
    let rest = match bytes.try_get_u8()? ^ flag {
        TEXT => text(std::mem::take(&mut bytes))?.to_owned(),
        V4 => socket(array::<4>(&mut bytes)?.into(), bytes.try_get_u16()?),
        V6 => socket(array::<16>(&mut bytes)?.into(), bytes.try_get_u16()?),
        _ => return Err(Malformed::Unknown),
    };
    end(bytes)?;
    Addr::new(scheme, &rest).map_err(|_| Malformed::Unknown)
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed::Unknown)
}

/// Bytes of an address, at most.
pub const MAX_ADDRESS: usize = 128;

const TEXT: u8 = 0;
const V4: u8 = 4;
const V6: u8 = 6;

/// Added to the kind of an address of a broker.
const OF_BROKER: u8 = 0x80;

/// The beginning of the entry with a member's features: an empty scheme, and a kind that no address has.
pub(crate) const FEATURES: [u8; 2] = [0, 0x40];
/// Where that entry has the condition of its member, behind all 64 bits of the features.
pub(crate) const CONDITION_AT: usize = FEATURES.len() + 8;
/// Where it has the zone.
const ZONE_AT: usize = CONDITION_AT + 1;
/// Where it has the last address of a member with eight, behind a byte with its length.
pub(crate) const LAST_ADDRESS_AT: usize = ZONE_AT + 4;

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Calls `read` with every prefix of `whole`, with each bit of it flipped, and with a byte
    /// appended.
    ///
    /// This shows that malformed bytes cause no panic. `read` itself asserts what else must hold
    /// for them.
    pub(crate) fn for_each_corruption(whole: &[u8], mut read: impl FnMut(&[u8])) {
        for len in 0..whole.len() {
            read(&whole[..len]);
        }
        for bit in 0..8 * whole.len() {
            let mut bent = whole.to_vec();
            bent[bit / 8] ^= 1 << (bit % 8);
            read(&bent);
        }
        let longer: Vec<u8> = whole.iter().copied().chain([0]).collect();
        read(&longer);
    }

    #[test]
    fn features_are_an_entry_that_is_no_address() {
        let (entry, address) = (pack_features(Features::CRASHES), "tcp://a:1".parse().unwrap());
        assert_eq!(*entry, [0, 0x40, 0, 1]);
        assert!(unpack(&entry).is_err() && unpack_broker(&entry).is_err());
        let address = pack(&address).unwrap();
        assert_eq!(unpack_features(std::slice::from_ref(&address)), Features::NONE);
        assert_eq!(unpack_features(&[address, entry]), Features::CRASHES);
        let with_unknown_bits = vec![0, 0x40, 0, 1, 0, 0, 0, 0, 7, 7];
        assert_eq!(unpack_features(&[with_unknown_bits.into()]), Features::CRASHES);
    }

    #[test]
    fn a_zone_follows_the_features_and_changes_none() {
        let mut addresses = [pack_features(Features::CRASHES)];
        assert_eq!(unpack_zone(&addresses), Zone::NONE);
        pack_zone(&mut addresses, Zone::named("a"));
        assert_eq!(*addresses[0], [0, 0x40, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0x17, 0x76, 0x2f, 0xdd]);
        assert_eq!(unpack_zone(&addresses), Zone::named("a"));
        assert_eq!(unpack_features(&addresses), Features::CRASHES);
        for_each_corruption(&addresses[0], |bytes| _ = unpack_zone(&[bytes.to_vec().into()]));
    }

    fn check(text: &str, len: usize) {
        let addr: Addr = text.parse().unwrap();
        let packed = pack(&addr).unwrap();
        assert_eq!(packed.len(), len, "{text}");
        assert_eq!(unpack(&packed).unwrap(), addr);
        let of_broker = pack_broker(&addr).unwrap();
        assert_eq!(unpack_broker(&of_broker).unwrap(), addr);
        assert!(unpack(&of_broker).is_err() && unpack_broker(&packed).is_err());
        for_each_corruption(&packed, |bytes| drop(unpack(bytes)));
    }

    #[test]
    fn addresses_come_back_as_they_were() {
        check("tcp://127.0.0.1:7946", 4 + 1 + 6);
        check("quic://[::1]:7946", 5 + 1 + 18);
        check("tcp://node.example:7946", 4 + 1 + 17);
        check("unix:///run/a.sock", 5 + 1 + 11);
        check("mem://a", 4 + 1 + 1);
    }

    #[test]
    fn unusual_texts_stay_texts() {
        for text in ["tcp://[::0001]:1", "tcp://[fe80::1%252]:80", "tcp://127.0.0.1:007"] {
            let addr: Addr = text.parse().unwrap();
            assert_eq!(unpack(&pack(&addr).unwrap()).unwrap(), addr, "{text}");
        }
        assert_eq!(pack(&Addr::new("unix", &"/a".repeat(100)).unwrap()), None);
    }
}
