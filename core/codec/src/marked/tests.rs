//! Tests of the default codec: what it carries, how its types may change, and that no other codec mistakes it.

mod attributes;
mod forms;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt::Debug,
    net::IpAddr,
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Value, json};

use super::MARK;
use crate::{
    Codec::{Json, MarkedMessagePack as Marked, MessagePack, Postcard},
    CodecError,
};

trait Sample: Serialize + DeserializeOwned + PartialEq + Debug {}

impl<T: Serialize + DeserializeOwned + PartialEq + Debug> Sample for T {}

fn encode(value: &impl Sample) -> Vec<u8> {
    Marked.encode(value, Vec::new()).unwrap()
}

fn convert<To: Sample>(from: impl Sample) -> Result<To, CodecError> {
    Marked.decode(&encode(&from))
}

#[track_caller]
fn carries<T: Sample>(value: T) {
    assert_eq!(Marked.decode::<T>(&encode(&value)), Ok(value));
}

/// Derives what a [`Sample`] needs for each of the types.
macro_rules! types {
    ($($item:item)*) => {$(
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        $item
    )*};
}

use types;

/// It is written as `bin`, as `bytes::Bytes` is.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Bytes(#[serde(serialize_with = "as_bin")] Vec<u8>);

fn as_bin<S: Serializer>(bytes: &[u8], into: S) -> Result<S::Ok, S::Error> {
    into.serialize_bytes(bytes)
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Blob {
    data: Vec<u8>,
    limit: Option<Option<u8>>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Blob(Blob),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    blob: Blob,
}

#[test]
fn a_list_of_bytes_takes_one_piece_and_arrives_inside_tag_and_flatten() {
    for len in [0, 1, 2, 3, 16, 255, 256, 70_000] {
        let blob = Blob { data: vec![0xff; len], limit: Some(None) };
        assert!(encode(&blob.data).len() <= MARK.len() + 6 + len);
        assert!(encode(&VecDeque::from(blob.data.clone())) == encode(&blob.data));
        assert_eq!(convert::<Value>(blob.data.clone()), Ok(json!(blob.data)));
        carries(Tagged::Blob(blob.clone()));
        carries(Flat { blob: blob.clone() });
        carries(blob);
    }
}

#[test]
fn the_types_of_fields_may_change_if_their_values_fit() {
    assert_eq!(convert(250_u64), Ok(250_i16));
    assert_eq!(convert(250_u128), Ok(250_u8));
    assert_eq!(convert(-1_i8), Ok(-1_i128));
    assert_eq!(convert(7_u8), Ok(Some(7_u8)));
    assert_eq!(convert(vec![200_u8]), Ok(vec![200_u32]));
    assert_eq!(convert(vec![200_u32]), Ok(vec![200_u8]));
    assert_eq!(convert(vec![200_u8]), Ok(Bytes(vec![200])));
    assert_eq!(convert(Bytes(vec![200])), Ok(vec![200_u8]));
    assert_eq!(convert([200_u8; 32]), Ok(vec![200_u8; 32]));
    assert_eq!(convert(vec![200_u8; 32]), Ok([200_u8; 32]));

    convert::<u8>(256_u16).unwrap_err();
    convert::<u128>(-1_i128).unwrap_err();
    convert::<u128>(i128::MIN).unwrap_err();
    convert::<i128>(u128::MAX).unwrap_err();
    convert::<[u8; 2]>(vec![1_u8; 3]).unwrap_err();
    convert::<(u8, u8)>((1, 2, 3)).unwrap_err();
    convert::<Option<u8>>(Some(None::<u8>)).unwrap_err();
    convert::<Shape>(0_u8).unwrap_err();
}

#[test]
fn damaged_input_is_refused() {
    let bytes = encode(&Order::random(&mut StdRng::seed_from_u64(1)));
    for len in 0..bytes.len() {
        Marked.decode::<Order>(&bytes[..len]).unwrap_err();
    }
    let tails: [&[u8]; 6] = [
        b"\xdd\xff\xff\xff\xff",
        b"\xc9\xff\xff\xff\xff\x01",
        b"\x90\x00",
        b"\xd4\x7f\x00",
        b"\xa1\xff",
        b"\xc1",
    ];
    for tail in tails {
        let error = Marked.decode::<Value>(&[MARK, tail].concat()).unwrap_err();
        assert!(error.to_string().contains("no valid MessagePack"), "{error}");
    }
    let deep = [&MARK[..], &[0x91; 100_000], &[0]].concat();
    assert!(Marked.decode::<Value>(&deep).unwrap_err().is_too_deep());
}

/// A type of which a test can draw values.
trait Random: Sample {
    fn random(rng: &mut StdRng) -> Self;
}

macro_rules! random_integers {
    ($($type:ty)*) => {$(
        impl Random for $type {
            fn random(rng: &mut StdRng) -> Self {
                rng.random::<Self>() >> rng.random_range(0..Self::BITS)
            }
        }
    )*};
}

random_integers!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128);

macro_rules! random {
    ($(<$($part:ident),*> $type:ty = |$rng:pat_param| $value:expr;)*) => {$(
        impl<$($part: Random),*> Random for $type {
            fn random($rng: &mut StdRng) -> Self {
                $value
            }
        }
    )*};
}

use random;

fn draw<T: Random>(rng: &mut StdRng) -> T {
    T::random(rng)
}

random! {
    <> () = |_| ();
    <> bool = |rng| rng.random();
    <> char = |rng| rng.random();
    <> f32 = |rng| draw::<i32>(rng) as f32 / 7.0;
    <> f64 = |rng| draw::<i64>(rng) as f64 / 7.0;
    <> String = |rng| draw::<Vec<u8>>(rng).into_iter().map(char::from).collect();
    <> Bytes = |rng| Bytes(draw(rng));
    <> Duration = |rng| Duration::from_nanos(draw(rng));
    <> IpAddr = |rng| rng.random::<[u8; 4]>().into();
    <> [u8; 8] = |rng| rng.random();
    <> [u8; 32] = |rng| rng.random();
    <> BTreeSet<u16> = |rng| draw::<Vec<_>>(rng).into_iter().collect();
    <T> BTreeMap<String, T> = |rng| draw::<Vec<_>>(rng).into_iter().collect();
    <T> Vec<T> = |rng| (0..draw::<u8>(rng) / 2).map(|_| draw(rng)).collect();
    <T> Option<T> = |rng| draw::<bool>(rng).then(|| draw(rng));
    <T, E> Result<T, E> = |rng| if draw(rng) { Ok(draw(rng)) } else { Err(draw(rng)) };
    <A, B> (A, B) = |rng| (draw(rng), draw(rng));
    <A, B> Named<A, B> = |rng| Named { first: draw(rng), second: draw(rng) };
    <> Order = |rng| Order { id: draw(rng), note: draw(rng), shapes: draw(rng) };
    <> Shape = |rng| match rng.random_range(0..4) {
        0 => Shape::Unit,
        1 => Shape::Newtype(draw(rng)),
        2 => Shape::Tuple(draw(rng), draw(rng)),
        _ => Shape::Struct { data: draw(rng) },
    };
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Named<A, B> {
    first: A,
    second: B,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u64,
    note: Option<Option<String>>,
    shapes: Vec<Shape>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Newtype(Option<()>),
    Tuple(i32, f32),
    Struct { data: Vec<u8> },
}

/// Draws values of a type. Each has to arrive, and each codec has to refuse the bytes of the default, which has to
/// refuse theirs.
fn check_values<T: Random>(rng: &mut StdRng) {
    for _ in 0..VALUES {
        let value = T::random(rng);
        let marked = encode(&value);
        assert_eq!(Marked.decode(&marked).as_ref(), Ok(&value));
        assert_eq!(Marked.with_max_depth(128).encoded_len(&value), Ok(marked.len()));
        let error = Marked.decode::<T>(&postcard::to_vec(&value).unwrap()).unwrap_err();
        assert!(error.to_string().contains("name that codec"), "{error}");
        for codec in [Json, MessagePack, Postcard] {
            assert!(codec.decode::<T>(&marked).unwrap_err().is_of_other_codec());
        }
    }
}

#[test]
fn no_value_is_decoded_wrongly_between_the_default_and_another_codec() {
    /// Checks each of the types alone, in containers, and in front of the ends that take most bytes.
    macro_rules! check {
        ($rng:ident: $($type:ty),*) => {$(
            check_values::<$type>($rng);
            check_values::<Option<$type>>($rng);
            check_values::<($type, Vec<u8>)>($rng);
            check_values::<Named<$type, (u64, Bytes)>>($rng);
        )*};
    }

    let rng = &mut StdRng::seed_from_u64(1);
    check!(rng: (), bool, char, u8, u16, u32, u64, u128, i8, i16, i32, i64, i128, f32, f64, [u8; 8]);
    check!(rng: String, Bytes, Duration, IpAddr, Vec<u8>, Vec<f32>, Option<u8>, Result<u8, String>);
    check!(rng: BTreeSet<u16>, BTreeMap<String, i32>, Shape, Order, [u8; 32]);
}

/// How many values of a type are drawn.
const VALUES: usize = 300;
