//! Addresses and node ids for serde: as strings, in the form of `Display` and `FromStr`.
//!
//! They are strings in binary formats too, so there is one form to document.

use std::{fmt, marker::PhantomData, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Visitor};

use crate::{Addr, Error, NodeId};

impl Serialize for Addr {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Addr {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(TextVisitor("an address as scheme://rest", PhantomData))
    }
}

impl Serialize for NodeId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for NodeId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(TextVisitor("a node id", PhantomData))
    }
}

/// Parses a string as a `T`, of which the text says what is expected.
struct TextVisitor<T>(&'static str, PhantomData<T>);

impl<T: FromStr<Err = Error>> Visitor<'_> for TextVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0)
    }

    fn visit_str<E: serde::de::Error>(self, text: &str) -> Result<T, E> {
        text.parse().map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const ID: &str = "node1qyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqszqgpqyqsnp67e9";

    #[test]
    fn addresses_and_node_ids_are_strings() {
        let addr: Addr = "unix:///a%20b?mode=0660".parse().expect("an address");
        let routes = BTreeMap::from([(NodeId([1; 32]), vec![addr])]);
        let json = serde_json::to_string(&routes).expect("they are strings");
        assert_eq!(json, format!(r#"{{"{ID}":["unix:///a%20b?mode=0660"]}}"#));
        assert_eq!(serde_json::from_str::<BTreeMap<_, _>>(&json).expect("they come back"), routes);
    }

    #[test]
    fn invalid_strings_have_the_errors_of_from_str() {
        let typo = ID.replace("qyq", "qyz");
        let error = serde_json::from_str::<NodeId>(&format!("\"{typo}\"")).expect_err("a typo");
        let expected = typo.parse::<NodeId>().expect_err("a typo").to_string();
        assert!(error.to_string().starts_with(&expected), "{error}");
        let error = serde_json::from_str::<Addr>("\"127.0.0.1:80\"").expect_err("no scheme");
        assert!(error.to_string().contains("write scheme://…, for example tcp://127"), "{error}");
        let error = serde_json::from_str::<NodeId>("7").expect_err("a number");
        assert!(error.to_string().contains("expected a node id"), "{error}");
    }
}
