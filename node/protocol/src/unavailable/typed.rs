//! Decides whether a typed error is unavailable, and describes it. Such an error need not implement `Debug`.

use std::{
    any::{Any, type_name},
    borrow::Cow,
    collections::BTreeMap,
    fmt::Debug,
};

use bytes::Bytes;
use rumormill_codec::Codec;
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};

use super::{Mark, Marks, Repetition, variant_of};
use crate::error::Cause;

impl Marks {
    /// Returns why the handler is unavailable, if it has marked its error or `is_unavailable` holds for it.
    pub(crate) fn cause_of<E>(
        self,
        error: &E,
        is_unavailable: fn(&E) -> bool,
        repetition: Repetition<'_>,
    ) -> Option<Cause>
    where
        E: Serialize + DeserializeOwned + 'static,
    {
        let is_declared = is_unavailable(error);
        let repetition = if is_declared { Repetition::Harmless } else { repetition };
        self.cause(repetition, |mark| mark.is_value(error))
            .or_else(|| is_declared.then(|| Cause::of_unavailable(describe(error))))
    }
}

impl Mark {
    /// Returns whether the marked error equals this one; `None` if that cannot be told.
    fn is_value<E: Serialize + DeserializeOwned + 'static>(&self, error: &E) -> Option<bool> {
        if let Some(bytes) = as_bytes(error) {
            self.is_bytes(bytes)
        } else if self.type_name != type_name::<E>() {
            None
        } else if let Some(text) = exact_text(error) {
            Some(text == self.debug)
        } else if self.variant != variant_of(error) {
            Some(false)
        } else {
            (size_of::<E>() == 0 || unit_variant(error).is_some()).then_some(true)
        }
    }
}

/// Returns a text itself, and otherwise the type and the variant. Callers log this, and fields may be secret.
fn describe<E: Serialize + DeserializeOwned + 'static>(error: &E) -> String {
    if let Some(bytes) = as_bytes(error) {
        return String::from_utf8_lossy(bytes).into_owned();
    }
    // MessagePack has a variant with fields as a map from its name.
    let map = transcode::<BTreeMap<String, IgnoredAny>, _>(error).filter(|map| map.len() == 1);
    match unit_variant(error).or_else(|| map?.into_keys().next()) {
        Some(variant) => format!("{}::{variant}", type_name::<E>()),
        None => type_name::<E>().to_owned(),
    }
}

/// Returns the `Debug` text of the standard types for which it is an exact encoding.
fn exact_text(error: &dyn Any) -> Option<String> {
    fn of<T: Debug + 'static>(error: &dyn Any) -> Option<String> {
        error.downcast_ref::<T>().map(|error| format!("{error:?}"))
    }
    let texts = [of::<Box<str>>, of::<Cow<'static, str>>, of::<Vec<u8>>];
    let numbers =
        [of::<u8>, of::<u16>, of::<u32>, of::<u64>, of::<i8>, of::<i16>, of::<i32>, of::<i64>];
    texts.iter().chain(&numbers).find_map(|text_of| text_of(error))
}

fn as_bytes(error: &dyn Any) -> Option<&[u8]> {
    let text = error.downcast_ref::<String>().map(String::as_bytes);
    text.or_else(|| error.downcast_ref::<Bytes>().map(AsRef::as_ref))
}

/// Returns the name of a variant without fields. Only that is a text in MessagePack and a single byte in postcard.
fn unit_variant<E: Serialize + DeserializeOwned>(error: &E) -> Option<String> {
    let len = Codec::Postcard.encode(error, Vec::new()).ok()?.len();
    transcode::<String, _>(error).filter(|name| len == 1 && !name.is_empty())
}

fn transcode<T: DeserializeOwned, E: Serialize + DeserializeOwned>(error: &E) -> Option<T> {
    Codec::MessagePack.decode(&Codec::MessagePack.encode(error, Vec::new()).ok()?).ok()
}
