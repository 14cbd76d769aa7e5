//! Tests of single forms of serde with the default codec.

use std::{collections::BTreeMap, marker::PhantomData};

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::{Bytes, MARK, Marked, Sample, carries, convert, encode, types};
use crate::CodecError;

types! {
    struct Marker;
    #[serde(tag = "type")]
    enum Tagged<T> { Only(T) }
    #[serde(untagged)]
    enum Untagged<T> { Only(T) }
    struct Flat<T> { #[serde(flatten)] inner: T }
    struct Field<T> { value: T }
    #[serde(bound(deserialize = "T: Deserialize<'de>"))]
    struct Patch<T> {
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        limit: Option<Option<T>>,
    }
}

/// Reads a field of a merge patch, in which a nil differs from a missing field.
pub(super) fn some<'de, T, D>(from: D) -> Result<Option<T>, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    T::deserialize(from).map(Some)
}

/// Checks a value alone, and in each place where serde buffers it.
#[track_caller]
fn carries_buffered<T: Sample>(value: impl Fn() -> T) {
    carries(value());
    carries(Untagged::Only(value()));
    carries(Tagged::Only(Field { value: value() }));
    carries(Flat { inner: Field { value: value() } });
}

#[test]
fn a_unit_struct_arrives_inside_untagged() {
    types! {
        struct Id { number: u32, of: PhantomData<String> }
        #[serde(untagged)]
        enum Reference { ById { id: Id }, Marked { marker: Marker }, List(Vec<u32>), Bare(Marker) }
    }

    carries(Reference::ById { id: Id { number: 1, of: PhantomData } });
    carries(Reference::Marked { marker: Marker });
    carries(vec![Reference::List(Vec::new()), Reference::Bare(Marker)]);
}

#[test]
fn a_unit_struct_is_read_from_the_empty_array_of_0_13_and_may_gain_fields() {
    types! {
        struct Grown { #[serde(default)] is_verbose: bool }
    }

    assert_eq!(Marked.decode(&[MARK, &b"\x90"[..]].concat()), Ok(Marker));
    assert_eq!(convert(Marker), Ok(Grown { is_verbose: false }));
    assert_eq!(convert(Some(Marker)), Ok(Some(Grown { is_verbose: false })));
    carries(Patch::<Grown> { limit: Some(None) });
}

#[test]
fn a_field_that_is_only_written_is_carried_beside_an_alias_or_an_omitted_one() {
    types! {
        struct Order {
            #[serde(skip_deserializing)]
            total: u32,
            #[serde(default, skip_serializing_if = "Option::is_none")]
            note: Option<String>,
        }
        struct Customer {
            #[serde(alias = "login")]
            name: String,
            #[serde(skip_deserializing)]
            rank: u32,
        }
    }

    carries(Order { total: 0, note: Some("ring twice".into()) });
    carries(Order { total: 0, note: None });
    carries(Customer { name: "ada".into(), rank: 0 });
}

#[test]
fn an_ambiguous_value_is_sent_whatever_was_sent_before() {
    types! {
        struct Narrow { id: u8 }
        struct Wide { id: u64 }
        #[serde(untagged)]
        enum Key { Narrow(Narrow), Wide(Wide) }
    }

    for _ in 0..2 {
        assert_eq!(convert(Key::Wide(Wide { id: 7 })), Ok(Key::Narrow(Narrow { id: 7 })));
        carries(Key::Wide(Wide { id: 300 }));
    }
}

#[test]
fn a_nil_inside_some_arrives() {
    carries_buffered(|| Some(Some(None::<u8>)));
    carries_buffered(|| Some(()));
    carries_buffered(|| Some(Value::Null));
    carries_buffered(|| vec![None, Some(Some(1)), Some(None), None]);
    carries(Some(PhantomData::<u8>));
}

#[test]
fn a_type_that_reads_some_none_from_a_plain_nil_is_carried() {
    for limit in [None, Some(None), Some(Some(1))] {
        carries_buffered(|| Patch { limit });
    }
    carries(Patch::<Marker> { limit: Some(None) });
    carries(Patch::<Value> { limit: Some(None) });
    // That is what 0.13 reads.
    assert_eq!(
        encode(&Patch::<u8> { limit: Some(None) }),
        [MARK, &b"\x81\xa5limit\xc0"[..]].concat()
    );
}

#[test]
fn a_patch_arrives_where_serde_would_hide_its_failure() {
    types! {
        #[serde(untagged)]
        enum Change { Patch(Patch<u8>), Other(Value) }
    }

    carries(Flat { inner: Some(Patch::<u8> { limit: Some(None) }) });
    carries(Change::Patch(Patch { limit: Some(None) }));
}

#[test]
fn a_type_that_refuses_some_none_does_not_get_none() {
    #[derive(Debug, Deserialize)]
    #[serde(try_from = "Option<Option<u8>>")]
    struct Kept;

    impl TryFrom<Option<Option<u8>>> for Kept {
        type Error = &'static str;

        fn try_from(value: Option<Option<u8>>) -> Result<Self, Self::Error> {
            if value == Some(None) { Err("it may not be cleared") } else { Ok(Self) }
        }
    }

    Marked.decode::<Kept>(&encode(&Some(None::<u8>))).unwrap_err();
}

#[test]
fn another_pass_does_not_count_the_elements_again() {
    let sent = (vec![0_u16; 100_000], Bytes(vec![1, 200]));
    assert_eq!(convert(sent), Ok((vec![0_u16; 100_000], [1_u8, 200])));
}

#[test]
fn bytes_are_read_as_a_list_where_a_type_needs_one() {
    carries_buffered(|| (Bytes(vec![1, 200]), Some(None::<u8>)));
    assert_eq!(convert(Bytes(vec![1, 200])), Ok([1_u8, 200]));
}

#[test]
fn only_keys_change_between_strings_and_numbers() {
    let numbers = || BTreeMap::from([(-7, 1)]);
    let strings = || BTreeMap::from([("-7".to_owned(), 1)]);
    assert_eq!(convert(numbers()), Ok(strings()));
    assert_eq!(convert(strings()), Ok(numbers()));
    convert::<BTreeMap<i32, String>>(numbers()).unwrap_err();
    convert::<(BTreeMap<i32, i32>, String)>((numbers(), 1)).unwrap_err();
    convert::<BTreeMap<i32, i32>>(BTreeMap::from([(1, "1".to_owned())])).unwrap_err();
}

#[test]
fn an_extension_type_is_skipped_in_an_ignored_field_and_refused_in_another() {
    types! {
        struct Level(Option<u8>);
        struct Open { level: Option<u8> }
    }

    fn decode<T: Sample>(ignored: &[u8], value: &[u8]) -> Result<T, CodecError> {
        Marked.decode(
            &[MARK, &b"\x83\xa4type\xa4Only\xa5later"[..], ignored, b"\xa5value", value].concat(),
        )
    }

    fn check_refused<T: Sample>(extension: &[u8]) {
        decode::<Field<T>>(b"\x00", extension).unwrap_err();
        decode::<Tagged<Field<T>>>(b"\x00", extension).unwrap_err();
        decode::<Untagged<Field<T>>>(b"\x00", extension).unwrap_err();
        decode::<Flat<Field<T>>>(b"\x00", extension).unwrap_err();
    }

    let wide = encode(&u128::MAX).split_off(MARK.len());
    let extensions: [&[u8]; 5] = [
        b"\xd4\x05\x00",
        b"\xc7\x00\x7f",
        b"\xd6\xff\x00\x00\x00\x01",
        b"\xc8\x00\x01\x00\xc1",
        &wide,
    ];
    for extension in extensions {
        for ignored in [extension, &[b"\x91\x81\xa1a", extension].concat()] {
            let field = || Field { value: 7_u8 };
            assert_eq!(decode(ignored, b"\x07"), Ok(field()));
            assert_eq!(decode(ignored, b"\x07"), Ok(Tagged::Only(field())));
            assert_eq!(decode(ignored, b"\x07"), Ok(Untagged::Only(field())));
            assert_eq!(decode(ignored, b"\x07"), Ok(Flat { inner: field() }));
        }
        check_refused::<()>(extension);
        check_refused::<Option<u8>>(extension);
        check_refused::<Level>(extension);
        check_refused::<Open>(extension);
        check_refused::<Vec<u8>>(extension);
        check_refused::<Value>(extension);
    }
    let error = decode::<Field<u8>>(b"\x00", extensions[0]).unwrap_err();
    assert!(error.to_string().contains("extension type 5"), "{error}");
}
