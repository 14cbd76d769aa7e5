//! Tests of the codecs with the forms that serde has.

use std::{collections::BTreeMap, fmt::Debug, net::IpAddr};

use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::json;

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

/// Checks that the codecs with names carry a value, and that postcard refuses it on one side for this cause.
#[track_caller]
fn needs_names<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T, cause: &str) {
    let arrived =
        Postcard.encode(&value, Vec::new()).and_then(|bytes| Postcard.decode::<T>(&bytes));
    let error = arrived.unwrap_err().to_string();
    assert!(error.contains(cause) && error.contains("Codec::MessagePack"), "{error}");
    for codec in [Json, MarkedMessagePack, MessagePack] {
        let bytes = codec.encode(&value, Vec::new()).unwrap();
        assert_eq!(codec.with_max_depth(128).encoded_len(&value), Ok(bytes.len()));
        assert_eq!(codec.decode::<T>(&bytes).as_ref(), Ok(&value));
    }
}

#[test]
fn postcard_names_what_it_cannot_carry_and_message_pack_carries_it() {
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
fn postcard_refuses_an_omitted_field_even_if_the_rest_happens_to_decode() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Shifted(Page, u8, Vec<u8>);

    needs_names(Shifted(Page::default(), 0, vec![0]), "leaves out 'limit'");
    needs_names(Shifted(Page::default(), 1, vec![0, 0]), "leaves out 'limit'");
    assert!(Postcard.encode(&Page::default(), Vec::new()).unwrap_err().is_of_omitted_field());
}

#[test]
fn a_value_is_encoded_without_its_decoder() {
    #[derive(Serialize)]
    struct Report {
        limit: Option<u8>,
        order: Order,
    }

    impl<'de> Deserialize<'de> for Report {
        fn deserialize<D: serde::Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            panic!("the sender has run the decoder")
        }
    }

    for codec in [Json, MarkedMessagePack, MessagePack, Postcard] {
        codec.encode(&Report { limit: None, order: Order::Read }, Vec::new()).unwrap();
    }
}

#[test]
fn json_and_message_pack_write_a_nil_inside_some_as_a_plain_one() {
    for codec in [Json, MessagePack] {
        let bytes = codec.encode(&Some(None::<u8>), Vec::new()).unwrap();
        assert_eq!(codec.decode(&bytes), Ok(None::<Option<u8>>));
    }
}

#[test]
fn message_pack_refuses_a_negative_number_for_a_u128() {
    for number in [-1, -33, -129, -32_769, i64::MIN] {
        let bytes = MessagePack.encode(&number, Vec::new()).unwrap();
        let error = MessagePack.decode::<u128>(&bytes).unwrap_err();
        assert!(error.to_string().contains("expected u128"), "{error}");
        MessagePack.decode::<Option<u128>>(&bytes).unwrap_err();
        assert_eq!(MessagePack.decode(&bytes), Ok(i128::from(number)));
    }
    // Peers in other languages may write a positive number with a signed marker.
    for bytes in [&b"\x07"[..], b"\xcc\x07", b"\xd0\x07"] {
        assert_eq!(MessagePack.decode(bytes), Ok(7_u128));
    }
    for number in [0, 7, u128::MAX] {
        let bytes = MessagePack.encode(&Some(number), Vec::new()).unwrap();
        assert_eq!(MessagePack.decode(&bytes), Ok(Some(number)));
    }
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
            include_str!("../../../docs/reference/wire.md").contains(&format!(": {hex}\n")),
            "{hex}"
        );
    }
}
