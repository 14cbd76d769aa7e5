//! The bodies of typed calls, topics and shared values.

use std::{collections::BTreeMap, fmt::Debug};

use rumormill_codec::Codec;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// Decodes the input with each codec, and encodes it again.
///
/// # Panics
/// If that fails, or does not decode to the same.
pub fn codecs(input: &[u8]) {
    for codec in [Codec::Json, Codec::MarkedMessagePack, Codec::MessagePack, Codec::Postcard] {
        round_trip::<Sample>(codec, input);
    }
    // These also accept forms that have fewer levels than those that they write.
    drop(Codec::MessagePack.decode::<Tree>(input));
    drop(Codec::MarkedMessagePack.decode::<Tree>(input));
    drop(Codec::Json.decode::<Tree>(input));
    round_trip::<Tree>(Codec::Postcard, input);
}

fn round_trip<T: Serialize + DeserializeOwned + PartialEq + Debug>(codec: Codec, input: &[u8]) {
    if let Ok(value) = codec.decode::<T>(input) {
        let again = codec.encode(&value, Vec::new()).expect("what has arrived can be sent");
        assert_eq!(codec.decode(&again), Ok(value));
    }
}

/// The type of the vectors in docs/reference/wire.md.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sample {
    id: u32,
    tags: BTreeMap<String, Result<bool, ()>>,
}

/// A type that contains itself in each way that serde has.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Tree {
    Leaf(String),
    One(Box<Self>),
    Many(Vec<Self>),
    Two(Box<Self>, Box<Self>),
    Named { next: Option<Box<Self>> },
    Map(BTreeMap<u8, Self>),
    Count(Count),
    Extensions(Vec<u8>, i128, u128),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Count(Option<Box<Self>>);
