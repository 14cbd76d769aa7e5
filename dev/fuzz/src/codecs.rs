//! The bodies of typed calls, topics and shared values.

use std::collections::BTreeMap;

use rumormill_codec::Codec;
use serde::{Deserialize, Serialize};

/// Decodes the input with each codec, and encodes it again.
///
/// # Panics
/// If that fails, or does not decode to the same.
pub fn codecs(input: &[u8]) {
    for codec in [Codec::MessagePack, Codec::Postcard] {
        if let Ok(sample) = codec.decode::<Sample>(input) {
            let again = codec.encode(&sample, Vec::new()).expect("what has arrived can be sent");
            assert_eq!(codec.decode(&again), Ok(sample));
        }
    }
    // Only MessagePack limits the depth of a type that contains itself.
    drop(Codec::MessagePack.decode::<Tree>(input));
}

/// The type of the vectors in docs/reference/wire.md.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sample {
    id: u32,
    tags: BTreeMap<String, Result<bool, ()>>,
}

#[derive(Serialize, Deserialize)]
enum Tree {
    Leaf(String),
    One(Box<Self>),
    Many(Vec<Self>),
}
