//! Tests that a value arrives as it is, or is refused at its sender.

use std::{cell::Cell, collections::BTreeMap, fmt::Debug, marker::PhantomData};

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::Codec::{self, Json, MarkedMessagePack as Marked, MessagePack};

/// Checks that just these codecs refuse a value, each time and for this cause, and that the others carry it.
#[track_caller]
fn check<T>(value: T, refusing: &[Codec], cause: &str)
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    for codec in [Marked, MessagePack, Json].repeat(2) {
        match codec.encode(&value, vec![7]) {
            Ok(bytes) => {
                assert_eq!(codec.decode(&bytes[1..]).as_ref(), Ok(&value), "{codec:?}");
                assert!(bytes[0] == 7 && !refusing.contains(&codec), "{codec:?}");
            }
            Err(error) => assert!(
                refusing.contains(&codec) && error.to_string().contains(cause),
                "{codec:?}: {error}"
            ),
        }
    }
}

#[test]
fn the_default_carries_a_nil_inside_some_and_the_others_refuse_it() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Limit(Option<u8>);

    const CAUSE: &str = "would arrive as None";
    let plain = &[MessagePack, Json];
    check(Some(None::<u8>), plain, CAUSE);
    check(Some(Some(None::<u8>)), plain, CAUSE);
    check(Some(()), plain, CAUSE);
    check(Some(Value::Null), plain, CAUSE);
    check(Some(Box::new(Limit(None))), plain, CAUSE);
    check(vec![None, Some(Some(1)), Some(None), None], plain, CAUSE);
    check(BTreeMap::from([("a".to_owned(), Ok::<_, ()>(Some(())))]), plain, CAUSE);
    check(Some(PhantomData::<u8>), &[Json], CAUSE);

    check(Some((None::<u8>, ())), &[], "");
    check(Some(json!([null, {"a": null}])), &[], "");
    check(Some(Ok::<_, ()>(None::<u8>)), &[], "");
}

#[test]
fn a_type_that_reads_some_none_from_a_plain_nil_is_carried() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Patch {
        #[serde(default, deserialize_with = "some", skip_serializing_if = "Option::is_none")]
        limit: Option<Option<u8>>,
    }

    fn some<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Option<u8>>, D::Error> {
        Option::deserialize(from).map(Some)
    }

    for limit in [None, Some(None), Some(Some(1))] {
        check(Patch { limit }, &[], "");
    }
    let both = (Patch { limit: Some(None) }, Some(None::<u8>));
    check(both, &[Marked, MessagePack, Json], "would arrive as None");
}

#[test]
fn a_tuple_that_leaves_out_a_field_is_refused() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Range(
        #[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>,
        #[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>,
    );
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Command {
        Move(
            #[serde(default, skip_serializing_if = "Option::is_none")] Option<u8>,
            #[serde(default)] u8,
        ),
        Stop(u8, #[serde(skip)] u8, u8),
    }

    let all = &[Marked, MessagePack, Json];
    check(Range(Some(1), Some(2)), &[], "");
    check(Range(None, Some(2)), all, "leaves out a field");
    check(vec![Command::Move(Some(1), 2), Command::Stop(1, 0, 2)], &[], "");
    check(vec![Command::Move(None, 2)], all, "leaves out a field");
}

#[test]
fn the_default_refuses_a_field_that_its_type_reads_under_another_name() {
    #[derive(Serialize, Deserialize)]
    #[serde(rename_all(serialize = "camelCase"))]
    struct User {
        nick_name: Option<String>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Ping {
        count: u8,
    }

    let user = User { nick_name: Some("a".into()) };
    let error = Marked.encode(&user, Vec::new()).unwrap_err();
    assert!(error.to_string().contains("writes the field 'nickName'"), "{error}");
    // A peer in another language may read that name.
    Json.encode(&user, Vec::new()).unwrap();
    check(Ping { count: 1 }, &[], "");
}

#[test]
fn only_the_first_value_with_a_shape_is_decoded_on_trial() {
    thread_local!(static DECODED: Cell<u32> = const { Cell::new(0) });

    #[derive(Serialize, Deserialize)]
    struct Counted {
        #[serde(deserialize_with = "count")]
        number: u32,
    }

    fn count<'de, D: Deserializer<'de>>(from: D) -> Result<u32, D::Error> {
        DECODED.set(DECODED.get() + 1);
        u32::deserialize(from)
    }

    for number in 0..100 {
        Marked.encode(&Counted { number }, Vec::new()).unwrap();
    }
    assert_eq!(DECODED.get(), 1);
}

#[test]
fn a_struct_with_a_tag_may_leave_out_a_field() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(tag = "type")]
    struct Ping {
        #[serde(skip_serializing_if = "Option::is_none")]
        count: Option<u8>,
    }

    check(Ping { count: None }, &[], "");
}

/// Checks that the default codec refuses a value, each time and for this cause.
#[track_caller]
fn refuses<T: Serialize + DeserializeOwned>(value: T, cause: &str) {
    for _ in 0..2 {
        let error = Marked.encode(&value, Vec::new()).unwrap_err();
        assert!(error.to_string().contains(cause), "{error}");
    }
}

#[test]
fn the_default_refuses_an_untagged_variant_that_an_earlier_one_would_take() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct User(u64);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Group(u64);
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Target {
        User(User),
        Group(Group),
        Table { table: String },
        Row { table: String, row: u64 },
        Path(String),
    }

    check(Target::User(User(1)), &[], "");
    check(Target::Table { table: "a".into() }, &[], "");
    check(Target::Path("a".into()), &[], "");
    refuses(Target::Group(Group(1)), "'Group' would arrive as something else");
    refuses(Target::Row { table: "a".into(), row: 1 }, "'Target' would arrive as something else");
}

#[test]
fn the_default_refuses_a_variant_whose_name_stands_for_another_one() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Command {
        Create(u8),
        #[serde(rename(serialize = "Create"))]
        Delete(u8),
        #[serde(rename(serialize = "stop"))]
        Stop,
        #[serde(other)]
        Unknown,
    }

    check(Command::Create(1), &[], "");
    check(Command::Unknown, &[], "");
    refuses(Command::Delete(1), "would arrive as something else");
    refuses(Command::Stop, "'Command::stop' would arrive as something else");
}

#[test]
fn the_default_refuses_an_omitted_field_that_would_arrive_with_a_value() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Limits {
        #[serde(skip_serializing_if = "Option::is_none")]
        seconds: Option<u8>,
        #[serde(default = "three", skip_serializing_if = "Option::is_none")]
        retries: Option<u8>,
    }

    fn three<T: From<u8>>() -> T {
        3.into()
    }

    check(Limits { seconds: None, retries: Some(1) }, &[], "");
    refuses(Limits { seconds: Some(1), retries: None }, "would arrive as something else");
}

#[test]
fn a_type_may_convert_its_values_by_rules_of_its_own() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Level {
        High,
        Low,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Job(#[serde(deserialize_with = "lower")] Level);

    fn lower<'de, D: Deserializer<'de>>(from: D) -> Result<Level, D::Error> {
        Level::deserialize(from).map(|_| Level::Low)
    }

    let bytes = Marked.encode(&Job(Level::High), Vec::new()).unwrap();
    assert_eq!(Marked.decode(&bytes), Ok(Job(Level::Low)));
}
