//! The frames in which a member sends its list to a client.

use bytes::Bytes;
use rumormill_node::recode_client_frame;

/// Decodes the input as a frame, and again behind a correct length, so that mutations reach its fields.
///
/// # Panics
/// If the encoding of what was decoded is not stable. The input may differ from it: a frame may have fields and
/// addresses of later versions.
pub fn client_lists(input: &[u8]) {
    let body = input.get(4..).unwrap_or_default();
    for frame in [input.to_vec(), [&(body.len() as u32).to_be_bytes(), body].concat()] {
        if let Some(encoded) = recode_client_frame(Bytes::from(frame)) {
            assert_eq!(recode_client_frame(encoded.clone()), Some(encoded));
        }
    }
}
