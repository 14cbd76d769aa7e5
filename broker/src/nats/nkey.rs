//! Public nkeys of users: Ed25519 keys as NATS writes them.

use data_encoding::BASE32_NOPAD;
use rumormill_transport_api::NodeId;

/// Returns the node id that has the key of a user's public nkey, or `None` if the text is none.
///
/// ```
/// # mod rumormill { pub use rumormill_broker as broker; }
/// use rumormill::broker::nats::parse_nkey;
///
/// assert!(parse_nkey("UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF4").is_some());
/// // The checksum shows a wrong letter.
/// assert!(parse_nkey("UDXU4RCSJNZOIQHZNWXHXORDPRTGNJAHAHFRGZNEEJCPQTT2M7NLCNF5").is_none());
/// ```
pub fn parse_nkey(text: &str) -> Option<NodeId> {
    let bytes = BASE32_NOPAD.decode(text.as_bytes()).ok()?;
    let (checked, checksum) = bytes.split_last_chunk()?;
    let (&USER, key) = checked.split_first()? else { return None };
    (crc16(checked).to_le_bytes() == *checksum).then_some(NodeId(key.try_into().ok()?))
}

/// Returns the public nkey of a user.
pub(super) fn encode(key: &[u8; 32]) -> String {
    let mut bytes = [&[USER], &key[..]].concat();
    bytes.extend(crc16(&bytes).to_le_bytes());
    BASE32_NOPAD.encode(&bytes)
}

/// Returns the secret key in the seed of a user's nkey, or `None` if the text is none.
pub(super) fn parse_seed(text: &str) -> Option<[u8; 32]> {
    let bytes = BASE32_NOPAD.decode(text.as_bytes()).ok()?;
    let (checked, checksum) = bytes.split_last_chunk()?;
    let seed = checked.strip_prefix(&USER_SEED)?.try_into().ok()?;
    (crc16(checked).to_le_bytes() == *checksum).then_some(seed)
}

/// CRC-16/XMODEM.
fn crc16(bytes: &[u8]) -> u16 {
    let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    bytes.iter().fold(0, |crc, byte| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift))
}

/// The first byte, which makes the text begin with `U`.
const USER: u8 = 20 << 3;
/// The first bytes of a seed, which make its text begin with `SU`.
const USER_SEED: [u8; 2] = [(18 << 3) | (USER >> 5), (USER & 31) << 3];
