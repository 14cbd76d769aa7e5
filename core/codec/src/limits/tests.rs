//! Tests of the limits with each way in which a type can contain itself. A test has a stack of 2 MiB, as a task has.

use std::{collections::BTreeMap, fmt::Debug, hint::black_box, mem::ManuallyDrop, thread};

use serde::{Deserialize, Deserializer, Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::MAX_SURPLUS_ELEMENTS;
use crate::Codec::{self, Json, MarkedMessagePack, MessagePack, Postcard};

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Tree {
    End,
    Unit(Unit),
    Not(Box<Self>),
    Or(Box<Self>, u8),
    Named { inner: Box<Self> },
    List(Vec<Self>),
    Keys(BTreeMap<Self, u8>),
    Values(BTreeMap<u8, Self>),
    Tuple(Box<(Self, u8)>),
    Pair(Box<Pair>),
    Bytes(Vec<u8>),
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Pair(Tree, u8);

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Link {
    next: Option<Box<Self>>,
}

/// Returns how often a value can be wrapped. Checks that the receiver refuses just what the sender refuses, and
/// that the sender survives a far deeper value.
fn max_wraps<T>(codec: Codec, mut value: T, wrap: fn(T) -> T) -> usize
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let mut wraps = 0;
    let refusal = loop {
        value = wrap(value);
        match codec.encode(&value, Vec::new()) {
            Ok(bytes) => assert_eq!(codec.decode::<T>(&bytes).as_ref(), Ok(&value)),
            Err(error) => break error,
        }
        wraps += 1;
    };
    let raised = codec.with_max_depth(140);
    let bytes = raised.encode(&value, Vec::new()).unwrap();
    assert_eq!(raised.decode::<T>(&bytes).as_ref(), Ok(&value));
    assert_eq!(codec.decode::<T>(&bytes), Err(refusal));

    // Dropping it would overflow the stack.
    let deep = ManuallyDrop::new((0..20_000).fold(value, |value, _| wrap(value)));
    assert!(codec.encode(&*deep, Vec::new()).unwrap_err().is_too_deep());
    assert!(raised.encoded_len(&*deep).unwrap_err().is_too_deep());
    wraps
}

#[test]
fn sender_and_receiver_agree_on_the_depth_of_each_form() {
    let both = |wrap| [Postcard, MessagePack].map(|codec| max_wraps(codec, Tree::End, wrap));
    assert_eq!(both(|tree| Tree::Not(tree.into())), [128, 128]);
    assert_eq!(both(|tree| Tree::Or(tree.into(), 0)), [128, 64]);
    assert_eq!(both(|tree| Tree::Named { inner: tree.into() }), [128, 64]);
    assert_eq!(both(|tree| Tree::List(vec![tree])), [64, 64]);
    assert_eq!(both(|tree| Tree::Keys([(tree, 0)].into())), [64, 64]);
    assert_eq!(both(|tree| Tree::Values([(0, tree)].into())), [64, 64]);
    assert_eq!(both(|tree| Tree::Tuple((tree, 0).into())), [64, 64]);
    assert_eq!(both(|tree| Tree::Pair(Pair(tree, 0).into())), [64, 64]);

    let unit = |codec| max_wraps(codec, Tree::Unit(Unit), |tree| Tree::Not(tree.into()));
    assert_eq!([Postcard, MessagePack].map(unit), [127, 126]);
    let links = |codec| max_wraps(codec, Link::default(), |link| Link { next: Some(link.into()) });
    assert_eq!([Postcard, MessagePack].map(links), [63, 127]);
}

#[test]
fn json_has_the_levels_of_message_pack() {
    let wraps = |wrap| max_wraps(Json, Tree::End, wrap);
    assert_eq!(wraps(|tree| Tree::Not(tree.into())), 128);
    assert_eq!(wraps(|tree| Tree::Or(tree.into(), 0)), 64);
    assert_eq!(wraps(|tree| Tree::Named { inner: tree.into() }), 64);
    assert_eq!(wraps(|tree| Tree::Values([(0, tree)].into())), 64);
    assert_eq!(max_wraps(Json, Link::default(), |link| Link { next: Some(link.into()) }), 127);
}

#[test]
fn the_default_has_the_levels_of_message_pack() {
    let wraps = |wrap| max_wraps(MarkedMessagePack, Tree::End, wrap);
    assert_eq!(wraps(|tree| Tree::Not(tree.into())), 128);
    assert_eq!(wraps(|tree| Tree::Or(tree.into(), 0)), 64);
    assert_eq!(wraps(|tree| Tree::Named { inner: tree.into() }), 64);
    assert_eq!(wraps(|tree| Tree::Keys([(tree, 0)].into())), 64);
    assert_eq!(wraps(|tree| Tree::Pair(Pair(tree, 0).into())), 64);
    for leaf in [Tree::Unit(Unit), Tree::Bytes(vec![1])] {
        assert_eq!(max_wraps(MarkedMessagePack, leaf, |tree| Tree::Not(tree.into())), 126);
    }
    assert_eq!(max_wraps(MarkedMessagePack, json!(1), |inner| Value::Array(vec![inner])), 128);
}

#[test]
fn forms_that_serde_buffers_or_ignores_have_the_limit_too() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Untagged {
        List(Vec<Self>),
    }
    #[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        rest: BTreeMap<String, Self>,
    }

    let list = |inner| Untagged::List(vec![inner]);
    assert_eq!(max_wraps(MessagePack, Untagged::List(Vec::new()), list), 127);
    let flat = |inner| Flat { rest: [("a".into(), inner)].into() };
    assert_eq!(max_wraps(MessagePack, Flat::default(), flat), 127);
    assert_eq!(max_wraps(MessagePack, json!(1), |inner| Value::Array(vec![inner])), 128);

    let unknown = |depth| [&b"\x81\xa1x"[..], &vec![0x91; depth], &[0]].concat();
    MessagePack.decode::<Link>(&unknown(127)).unwrap();
    assert!(MessagePack.decode::<Link>(&unknown(100_000)).unwrap_err().is_too_deep());
}

#[test]
fn recursion_that_takes_no_bytes_ends() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Count(Option<Box<Self>>);

    let next = |count: Count| Count(Some(count.into()));
    assert_eq!(max_wraps(Postcard, Count(None), next), 63);
    assert!(Postcard.decode::<Count>(&vec![1; 100_000]).unwrap_err().is_too_deep());
    let number = MarkedMessagePack.encode(&1, Vec::new()).unwrap();
    assert!(MarkedMessagePack.decode::<Count>(&number).unwrap_err().is_too_deep());
    assert!(MessagePack.decode::<Count>(&[1]).unwrap_err().is_too_deep());
}

#[test]
fn a_type_with_large_frames_is_refused_before_the_stack_ends() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Wide(#[serde(deserialize_with = "with_large_frame")] Vec<Self>);

    fn with_large_frame<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Wide>, D::Error> {
        let frame = [0_u8; 64 << 10];
        black_box(&frame);
        Vec::deserialize(deserializer)
    }

    let wide = (0..60).fold(Wide(Vec::new()), |inner, _| Wide(vec![inner]));
    for codec in [Postcard, MarkedMessagePack, MessagePack] {
        let bytes = codec.encode(&wide, Vec::new()).unwrap();
        let error = codec.decode::<Wide>(&bytes).unwrap_err();
        assert!(error.is_too_deep() && error.to_string().contains("1024 KiB of stack"), "{error}");
    }
}

#[test]
fn a_raised_limit_needs_the_stated_stack() {
    let carry = || {
        let tree = (0..2048).fold(Tree::End, |tree, _| Tree::Not(tree.into()));
        let lists = (0..1024).fold(Tree::End, |tree, _| Tree::List(vec![tree]));
        for codec in
            [Postcard, MarkedMessagePack, MessagePack].map(|codec| codec.with_max_depth(2048))
        {
            let bytes = codec.encode(&tree, Vec::new()).unwrap();
            assert!(codec.decode::<Tree>(&bytes).unwrap() == tree);
            let bytes = codec.encode(&lists, Vec::new()).unwrap();
            assert!(codec.decode::<Tree>(&bytes).unwrap() == lists);
        }
    };
    thread::Builder::new().stack_size(17 << 20).spawn(carry).unwrap().join().unwrap();
}

#[test]
fn a_few_bytes_cannot_claim_elements_without_end() {
    let endless = b"\xff\xff\xff\xff\x0f";
    Postcard.decode::<Vec<Box<()>>>(endless).unwrap_err();
    Postcard.decode::<BTreeMap<(), ()>>(endless).unwrap_err();

    // The length takes three bytes.
    let longest = vec![(); MAX_SURPLUS_ELEMENTS + 3];
    assert_eq!(Postcard.decode(&Postcard.encode(&longest, vec![]).unwrap()), Ok(longest));
    let lists = vec![vec![(); MAX_SURPLUS_ELEMENTS]; 2];
    let refusal = Postcard.encode(&lists, Vec::new()).unwrap_err();
    let bytes = postcard::to_vec(&lists).unwrap();
    assert_eq!(Postcard.decode::<Vec<Vec<()>>>(&bytes), Err(refusal));

    let bytes = vec![vec![(7_u8, ())]; 2 * MAX_SURPLUS_ELEMENTS];
    assert_eq!(Postcard.decode(&Postcard.encode(&bytes, vec![]).unwrap()), Ok(bytes));
}
