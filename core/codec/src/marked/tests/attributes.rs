//! Shows with random values that the default codec carries whatever JSON carries intact, under each attribute of serde.

use std::{
    collections::{BTreeMap, BTreeSet},
    env,
    marker::PhantomData,
    net::IpAddr,
    ops::Range,
    time::Duration,
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};
use serde_json::{Value, json};

use super::{Bytes, Json, Marked, Random, Sample, Shape, draw, forms::some, random, types};
use crate::{Codec, CodecError};

types! {
    struct Marker;
    struct Field<T> { value: T }
    #[serde(transparent)]
    struct Transparent<T> { value: T }

    #[serde(rename_all = "kebab-case", rename_all_fields = "camelCase")]
    enum External<T> {
        Unit,
        #[serde(rename = "1", alias = "one")]
        Newtype(T),
        #[serde(skip)]
        Skipped,
        Tuple(T, #[serde(skip)] u8, #[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>),
        Struct { the_value: T },
        #[serde(untagged)]
        Rest { rest: T },
    }
    #[serde(tag = "type")]
    enum Internal<T> { Unit, Newtype(T), Struct { value: T }, #[serde(other)] Other }
    #[serde(tag = "type", content = "content")]
    enum Adjacent<T> { Unit, Newtype(T), Tuple(T, u8), Struct { value: T } }
    #[serde(untagged)]
    enum Untagged<T> { Struct { value: T }, Tuple(T, bool), Newtype(T), Unit }
    /// Its variants differ only in their forms.
    #[serde(untagged)]
    enum Loose { List(Vec<u16>), Marker(Marker), Bool(bool), Integer(i64), Float(f64), Text(String), Map(BTreeMap<String, u8>) }

    struct Flat<T> {
        id: u8,
        #[serde(flatten)]
        field: Field<T>,
        #[serde(flatten)]
        optional: Option<Rank>,
        #[serde(flatten)]
        unit: Marker,
    }
    struct Rank { rank: u8 }
    struct FlatAny<T> { #[serde(flatten)] inner: T }

    #[serde(tag = "type", rename_all = "camelCase", bound(deserialize = "T: Deserialize<'de>"))]
    struct Fields<T> {
        #[serde(alias = "login")]
        first_value: T,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        optional: Option<T>,
        #[serde(rename(serialize = "written"), alias = "written")]
        renamed: u8,
        #[serde(skip)]
        skipped: u8,
        #[serde(skip_deserializing)]
        only_written: u8,
        #[serde(default, skip_serializing)]
        only_read: u8,
    }
    #[serde(deny_unknown_fields)]
    struct Strict<T> { value: T }
    #[serde(bound = "T: Sample")]
    struct ThroughValue<T> {
        #[serde(serialize_with = "to_value")]
        written: T,
        #[serde(deserialize_with = "from_value")]
        read: T,
    }

    #[derive(Default)]
    #[serde(default)]
    struct Defaults {
        #[serde(skip_serializing_if = "String::is_empty")]
        name: String,
    }
    struct Patch {
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        limit: Option<Option<u8>>,
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        defaults: Option<Option<Defaults>>,
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        body: Option<Value>,
    }
    #[derive(Clone)]
    #[serde(from = "Vec<u8>", into = "Vec<u8>")]
    struct Converted(Vec<u8>);

    /// Any form inside any other.
    enum Tree {
        Marker(Marker),
        Loose(Loose),
        Bytes(Bytes),
        Patch(Patch),
        Shape(Shape),
        Keys(BTreeMap<i32, Marker>),
        Optional(Option<Box<Self>>),
        Pair(Box<(Self, Self)>),
        External(Box<External<Self>>),
        Internal(Box<Internal<Field<Self>>>),
        Adjacent(Box<Adjacent<Self>>),
        Untagged(Box<Untagged<Self>>),
        Flat(Box<Flat<Self>>),
        Fields(Box<Fields<Self>>),
    }
}

impl From<Vec<u8>> for Converted {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes)
    }
}

impl From<Converted> for Vec<u8> {
    fn from(converted: Converted) -> Self {
        converted.0
    }
}

fn to_value<S: Serializer>(value: &impl Serialize, into: S) -> Result<S::Ok, S::Error> {
    serde_json::to_value(value).map_err(serde::ser::Error::custom)?.serialize(into)
}

fn from_value<'de, T: Sample, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    T::deserialize(Value::deserialize(from)?).map_err(D::Error::custom)
}

random! {
    <> Marker = |_| Marker;
    <> PhantomData<u8> = |_| PhantomData;
    <> Rank = |rng| Rank { rank: draw(rng) };
    <> Converted = |rng| Converted(draw(rng));
    <> Defaults = |rng| Defaults { name: draw(rng) };
    <> Patch = |rng| Patch { limit: draw(rng), defaults: draw(rng), body: draw(rng) };
    <> Value = |rng| json!(draw::<Untagged<Loose>>(rng));
    <T> BTreeMap<i32, T> = |rng| draw::<Option<_>>(rng).into_iter().collect();
    <T> BTreeMap<bool, T> = |rng| draw::<Option<_>>(rng).into_iter().collect();
    <T> Box<T> = |rng| Box::new(draw(rng));
    <T> Field<T> = |rng| Field { value: draw(rng) };
    <T> Transparent<T> = |rng| Transparent { value: draw(rng) };
    <T> Strict<T> = |rng| Strict { value: draw(rng) };
    <T> ThroughValue<T> = |rng| ThroughValue { written: draw(rng), read: draw(rng) };
    <T> FlatAny<T> = |rng| FlatAny { inner: draw(rng) };
    <T> Flat<T> = |rng| Flat { id: draw(rng), field: draw(rng), optional: draw(rng), unit: Marker };
    <T> Fields<T> = |rng| Fields {
        first_value: draw(rng),
        optional: draw(rng),
        renamed: draw(rng),
        skipped: 0,
        only_written: 0,
        only_read: 0,
    };
    <T> External<T> = |rng| match rng.random_range(0..6) {
        0 => External::Unit,
        1 => External::Newtype(draw(rng)),
        2 => External::Skipped,
        3 => External::Tuple(draw(rng), 0, draw(rng)),
        4 => External::Struct { the_value: draw(rng) },
        _ => External::Rest { rest: draw(rng) },
    };
    <T> Internal<T> = |rng| match rng.random_range(0..4) {
        0 => Internal::Unit,
        1 => Internal::Newtype(draw(rng)),
        2 => Internal::Struct { value: draw(rng) },
        _ => Internal::Other,
    };
    <T> Adjacent<T> = |rng| match rng.random_range(0..4) {
        0 => Adjacent::Unit,
        1 => Adjacent::Newtype(draw(rng)),
        2 => Adjacent::Tuple(draw(rng), draw(rng)),
        _ => Adjacent::Struct { value: draw(rng) },
    };
    <T> Untagged<T> = |rng| match rng.random_range(0..4) {
        0 => Untagged::Struct { value: draw(rng) },
        1 => Untagged::Tuple(draw(rng), draw(rng)),
        2 => Untagged::Newtype(draw(rng)),
        _ => Untagged::Unit,
    };
    <> Loose = |rng| match rng.random_range(0..7) {
        0 => Loose::List(draw(rng)),
        1 => Loose::Marker(Marker),
        2 => Loose::Bool(draw(rng)),
        3 => Loose::Integer(draw(rng)),
        4 => Loose::Float(draw(rng)),
        5 => Loose::Text(draw(rng)),
        _ => Loose::Map(draw(rng)),
    };
    <> Tree = |rng| match rng.random_range(0..14) {
        0 => Tree::Marker(Marker),
        1 => Tree::Loose(draw(rng)),
        2 => Tree::Bytes(draw(rng)),
        3 => Tree::Patch(draw(rng)),
        4 => Tree::Shape(draw(rng)),
        5 => Tree::Keys(draw(rng)),
        6 => Tree::Optional(draw(rng)),
        7 => Tree::Pair(draw(rng)),
        8 => Tree::External(draw(rng)),
        9 => Tree::Internal(draw(rng)),
        10 => Tree::Adjacent(draw(rng)),
        11 => Tree::Untagged(draw(rng)),
        12 => Tree::Flat(draw(rng)),
        _ => Tree::Fields(draw(rng)),
    };
}

fn send<T: Sample>(codec: Codec, value: &T) -> Result<T, CodecError> {
    codec.decode(&codec.encode(value, Vec::new())?)
}

/// Draws a value of a type for each seed, and returns how many of them JSON has carried.
fn compare<T: Random>(seeds: Range<u64>) -> usize {
    let mut carried = 0;
    for seed in seeds {
        let value = T::random(&mut StdRng::seed_from_u64(seed));
        if send(Json, &value).as_ref() == Ok(&value) {
            assert_eq!(send(Marked, &value).as_ref(), Ok(&value), "SEED={seed}");
            carried += 1;
        }
    }
    carried
}

/// Returns `count` seeds, unless `SEED` or `SEED_FACTOR` asks for others.
fn seeds(count: u64) -> Range<u64> {
    let number = |name| env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let all = 0..count * number("SEED_FACTOR").unwrap_or(1);
    number("SEED").map_or(all, |seed| seed..seed + 1)
}

/// Checks that JSON has carried enough of the values for the comparison to show something.
#[track_caller]
fn check_share(carried: usize, drawn: usize) {
    assert!(env::var_os("SEED").is_some() || carried > drawn / 4, "{carried} of {drawn}");
}

fn compare_under_each_attribute<T: Random>() {
    let carried = [
        compare::<Transparent<T>>,
        compare::<External<T>>,
        compare::<Internal<T>>,
        compare::<Adjacent<T>>,
        compare::<Untagged<T>>,
        compare::<Flat<T>>,
        compare::<FlatAny<T>>,
        compare::<Fields<T>>,
        compare::<Strict<T>>,
        compare::<ThroughValue<T>>,
    ]
    .map(|compare| compare(seeds(100)));
    check_share(carried.iter().sum(), carried.len() * seeds(100).count());
}

#[test]
fn the_default_carries_each_type_under_each_attribute_if_json_does() {
    macro_rules! check {
        ($($type:ty),*) => {$(compare_under_each_attribute::<$type>();)*};
    }

    check!((), Marker, Option<Option<u8>>, Loose, Value, Shape, Bytes, Converted, Defaults);
    check!(BTreeMap<i32, BTreeMap<bool, PhantomData<u8>>>, (u128, i128));
    check!(((char, (u64, f32)), ((IpAddr, Duration), ([u8; 8], BTreeSet<u16>))));
    check!(Patch);
}

#[test]
fn the_default_carries_nested_attributes_if_json_does() {
    check_share(compare::<Tree>(seeds(5000)), seeds(5000).count());
}
