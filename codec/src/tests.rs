//! Tests of the codecs with the forms that serde has.

use std::{
    cell::Cell,
    collections::{BTreeMap, HashMap},
    fmt::Debug,
    net::IpAddr,
};

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use crate::Codec::{Json, MarkedMessagePack, MessagePack, Postcard};

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Order {
    Read,
    #[serde(skip)]
    Internal,
    Flush,
    Delete,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Dial { host: IpAddr },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(u32),
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Page {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limit: Option<u32>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    page: Page,
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Document {
    title: Option<String>,
    body: Option<Value>,
    orders: Vec<Order>,
}

/// Checks that the codecs with names carry a value, and that postcard refuses it each time for this cause.
#[track_caller]
fn needs_names<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T, cause: &str) {
    for _ in 0..2 {
        let error = Postcard.encode(&value, Vec::new()).unwrap_err().to_string();
        assert!(error.contains(cause) && error.contains("Codec::MessagePack"), "{error}");
    }
    for codec in [Json, MarkedMessagePack, MessagePack] {
        let bytes = codec.encode(&value, Vec::new()).unwrap();
        assert_eq!(codec.with_max_depth(128).encoded_len(&value), Ok(bytes.len()));
        assert_eq!(codec.decode::<T>(&bytes).as_ref(), Ok(&value));
    }
}

#[test]
fn postcard_names_what_it_cannot_carry_and_message_pack_carries_it() {
    needs_names(Order::Flush, "would arrive as Order::Delete");
    needs_names(Order::Delete, "skips fields or variants");
    needs_names(json!({"a": [1, null]}), "serde_json::Value");
    needs_names(Tagged::Dial { host: [10, 0, 0, 1].into() }, "#[serde(tag)]");
    needs_names(Untagged::Number(1), "#[serde(untagged)]");
    needs_names(Page::default(), "leaves out 'limit'");
    needs_names(Flat { page: Page { limit: Some(1) } }, "#[serde(flatten)]");
    for codec in [Postcard, MessagePack] {
        let error = codec.encode(&Order::Internal, Vec::new()).unwrap_err().to_string();
        assert!(error.contains("Order::Internal cannot be serialized"), "{error}");
    }
}

#[test]
fn a_branch_is_checked_even_if_other_values_of_its_type_have_passed() {
    let passing = Document { title: Some("a".into()), body: None, orders: vec![Order::Read] };
    Postcard.encode(&passing, Vec::new()).unwrap();
    needs_names(Document { body: Some(json!(1)), ..Document::default() }, "serde_json::Value");
    needs_names(Document { orders: vec![Order::Read, Order::Flush], ..passing }, "Order::Delete");
}

#[test]
fn postcard_carries_what_a_type_refuses_converts_or_omits_by_its_own_rules() {
    /// Only the receiver knows the tenants.
    #[derive(Serialize, Deserialize)]
    #[serde(try_from = "u32")]
    struct Tenant(u32);

    impl TryFrom<u32> for Tenant {
        type Error = &'static str;

        fn try_from(_: u32) -> Result<Self, Self::Error> {
            Err("there is no such tenant")
        }
    }

    #[derive(Serialize, Deserialize)]
    enum Level {
        Info,
        Verbose,
    }

    #[derive(Serialize, Deserialize)]
    struct Line(#[serde(deserialize_with = "as_info")] Level);

    fn as_info<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Level, D::Error> {
        Level::deserialize(deserializer).map(|_| Level::Info)
    }

    #[derive(Serialize, Deserialize)]
    struct Draft {
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        id: Option<u32>,
        len: u8,
    }

    assert_eq!(Postcard.encode(&Tenant(7), Vec::new()), Ok(vec![7]));
    assert_eq!(Postcard.encode(&Line(Level::Verbose), Vec::new()), Ok(vec![1]));
    assert_eq!(Postcard.encode(&Draft { id: None, len: 3 }, Vec::new()), Ok(vec![3]));

    // A refusal by the type does not count as a trial of the other branches.
    Postcard.encode(&(Order::Flush, Some(Tenant(7))), Vec::new()).unwrap();
    Postcard.encode(&(Order::Flush, None::<Tenant>), Vec::new()).unwrap_err();
}

#[test]
fn postcard_refuses_an_omitted_field_even_if_the_rest_happens_to_decode() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Shifted(Page, u8, Vec<u8>);

    needs_names(Shifted(Page::default(), 0, vec![0]), "leaves out 'limit'");
    needs_names(Shifted(Page::default(), 1, vec![0, 0]), "leaves out 'limit'");
}

#[test]
fn only_the_first_value_with_a_branch_is_decoded_on_trial() {
    thread_local!(static DECODED: Cell<u32> = const { Cell::new(0) });

    #[derive(Serialize)]
    struct Counted(HashMap<u32, Result<u8, String>>);

    impl<'de> Deserialize<'de> for Counted {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            DECODED.set(DECODED.get() + 1);
            HashMap::deserialize(deserializer).map(Self)
        }
    }

    for len in 2..100 {
        let entry = |key| (key, if key % 2 == 0 { Ok(1) } else { Err("odd".into()) });
        let value = Counted((0..len).map(entry).collect());
        assert_eq!(Postcard.encode(&value, Vec::new()).ok(), postcard::to_vec(&value).ok());
    }
    assert_eq!(DECODED.get(), 1);
}

#[test]
fn message_pack_refuses_deep_values_claimed_lengths_and_further_bytes() {
    #[derive(Debug, Deserialize)]
    enum Chain {
        End,
        Link(#[expect(dead_code, reason = "it is only decoded")] Box<Self>),
    }

    let chain = |depth| [b"\x81\xa4Link".repeat(depth), b"\xa3End".to_vec()].concat();
    MessagePack.decode::<Chain>(&chain(128)).unwrap();
    for depth in [129, 100_000] {
        let error = MessagePack.decode::<Chain>(&chain(depth)).unwrap_err();
        assert!(error.to_string().starts_with("it nests more than 128 levels deep;"), "{error}");
    }
    for bytes in [&b""[..], b"\xdd\xff\xff\xff\xff", b"\xc6\xff\xff\xff\xff", b"\x90\x00"] {
        let error = MessagePack.decode::<Vec<u8>>(bytes).unwrap_err();
        assert!(error.to_string().contains("not MessagePack"), "{error}");
    }
}

#[test]
fn an_error_quotes_little_of_the_input() {
    let bytes = MessagePack.encode(&"\n".repeat(10_000), Vec::new()).unwrap();
    let error = MessagePack.decode::<Order>(&bytes).unwrap_err().to_string();
    assert!(error.starts_with("unknown variant") && error.len() <= 256 && !error.contains('\n'));
}

#[test]
fn the_page_has_a_vector_of_each_codec() {
    #[derive(Serialize, Deserialize)]
    struct Sample {
        id: u32,
        tags: BTreeMap<String, Result<bool, ()>>,
    }

    let sample = Sample { id: 300, tags: [("a".into(), Ok(true))].into() };
    let extensions = (vec![1_u8, 2, 3], Some(None::<u8>), i128::MIN, u128::MAX);
    let encoded =
        [Postcard, MessagePack, MarkedMessagePack].map(|codec| codec.encode(&sample, Vec::new()));
    for bytes in encoded.into_iter().chain([MarkedMessagePack.encode(&extensions, Vec::new())]) {
        let bytes = bytes.unwrap();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert!(
            include_str!("../../docs/reference/wire.md").contains(&format!(": {hex}\n")),
            "{hex}"
        );
    }
}
