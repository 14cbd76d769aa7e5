//! Finds the values that a codec with names encodes without an error, but that would arrive as other ones.
//!
//! Only their type knows that, so they are decoded on trial: those with a new struct, tuple or variant, and those with
//! a nil inside `Some`. A type may read `Some(None)` from a plain nil, as it does for the fields of a JSON merge patch.
//!
//! With the default codec, each struct and variant also has to arrive. The others serve peers with other types.

#[cfg(test)]
mod tests;

use std::{
    cell::{Cell, OnceCell, RefCell},
    collections::BTreeSet,
    fmt,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{
    Serialize,
    de::{DeserializeOwned, DeserializeSeed, SeqAccess, Visitor},
};

use crate::{
    Codec, CodecError, LimitedCodec,
    limits::Limits,
    tried::{Untried, address},
};

/// What the encoding of one value has met.
#[derive(Default)]
pub(crate) struct Shape {
    untried: RefCell<Untried>,
    /// How many `Some` are directly around a nil.
    somes: Cell<usize>,
    /// Whether those are written as a plain nil even by the default codec.
    pub(crate) has_plain_nils: bool,
    /// The parts of the value, if they are listed for a comparison.
    parts: Option<RefCell<BTreeSet<Part>>>,
}

/// A struct, a variant or an omitted field in a value.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Part {
    /// The second one is that of a variant, or empty.
    pub(crate) names: [&'static str; 2],
    /// How many fields are written; for a variant with at most one, its index.
    pub(crate) number: usize,
}

/// What the decoding of one value on trial has met.
#[derive(Default)]
pub(crate) struct Trial {
    loss: OnceCell<CodecError>,
}

/// The visitor of a tuple struct or variant with `len` fields, or its elements of which so many remain.
pub(crate) struct Tuple<'a, T> {
    pub(crate) inner: T,
    pub(crate) len: usize,
    pub(crate) trial: Option<&'a Trial>,
}

/// What has become of a value that was decoded on trial.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Arrives,
    LosesSome,
    /// Its type may have refused it by rules of its own, which may differ at the receiver.
    Refused,
}

/// Appends the encoding of a value to `into`, unless it would arrive as another one.
#[inline]
pub(crate) fn encode<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
    into: Vec<u8>,
) -> Result<Vec<u8>, CodecError> {
    let start = into.len();
    let untried = RefCell::new(Untried::of::<T>());
    let limits = Limits::for_encoding(codec).with_shape(Shape { untried, ..Shape::default() });
    let bytes = codec.write(value, into, &limits)?;
    let shape = limits.into_shape();
    if shape.somes.get() == 0 && shape.untried.borrow().is_empty() {
        return Ok(bytes);
    }
    try_out(codec, value, bytes, start, shape)
}

/// Returns `bytes`, which have the encoding of the value from `start` on, or another encoding that arrives.
#[cold]
fn try_out<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
    bytes: Vec<u8>,
    start: usize,
    shape: Shape,
) -> Result<Vec<u8>, CodecError> {
    let somes = shape.somes.get();
    let fate = fate_of(codec, value, &bytes[start..], somes)?;
    if fate == Fate::Arrives {
        shape.untried.into_inner().pass();
        return Ok(bytes);
    }
    if somes == 0 {
        return Ok(bytes);
    }
    if codec.codec != Codec::MarkedMessagePack {
        return Err(CodecError::nil_in_some());
    }
    let plain = Shape { has_plain_nils: true, ..Shape::default() };
    let limits = Limits::for_encoding(codec).with_shape(plain);
    let plain = codec.write(value, bytes[..start].to_vec(), &limits)?;
    match (fate, fate_of(codec, value, &plain[start..], somes)?) {
        (_, Fate::Arrives) => Ok(plain),
        (Fate::Refused, Fate::Refused) => Ok(bytes),
        _ => Err(CodecError::nil_in_some()),
    }
}

/// Decodes the bytes of a value that has so many `Some` around its nils. Fails if a field or a variant is lost.
fn fate_of<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
    bytes: &[u8],
    somes: usize,
) -> Result<Fate, CodecError> {
    let limits = Limits::for_decoding(codec, bytes.len()).with_trial();
    // A decoder that panics says nothing about the codec, and is left to the receiver.
    let decoded = catch_unwind(AssertUnwindSafe(|| codec.read::<T>(bytes, &limits)));
    if let Some(loss) = limits.trial().and_then(|trial| trial.loss.get()) {
        return Err(loss.clone());
    }
    let Ok(Ok(arrived)) = decoded else { return Ok(Fate::Refused) };
    let limits = Limits::for_encoding(codec);
    if somes > 0 {
        codec.write(&arrived, Vec::new(), &limits)?;
    }
    if limits.shape().somes.get() < somes {
        return Ok(Fate::LosesSome);
    }
    if codec.codec == Codec::MarkedMessagePack {
        compare_parts(codec, value, &arrived)?;
    }
    Ok(Fate::Arrives)
}

/// Fails if a part of a value has not arrived, as when an earlier variant of an untagged enum fits, too.
fn compare_parts<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    sent: &T,
    arrived: &T,
) -> Result<(), CodecError> {
    // A type may read a value that it cannot write.
    let Ok(arrived) = parts_of(codec, arrived) else { return Ok(()) };
    let mut lost = &parts_of(codec, sent)? - &arrived;
    // A type may also convert a value by rules of its own. It then does the same with postcard.
    if !lost.is_empty()
        && let Some(converted) = through_postcard(codec, sent)
    {
        lost = &lost & &parts_of(codec, &converted).unwrap_or_default();
    }
    lost.first().map_or(Ok(()), |part| Err(CodecError::lost_part(part.names)))
}

fn parts_of(codec: LimitedCodec, value: &impl Serialize) -> Result<BTreeSet<Part>, CodecError> {
    let shape = Shape { parts: Some(RefCell::default()), ..Shape::default() };
    let limits = Limits::for_encoding(codec).with_shape(shape);
    codec.write(value, Vec::new(), &limits)?;
    Ok(limits.into_shape().parts.unwrap_or_default().into_inner())
}

/// Returns what arrives of a value through postcard, if that carries it.
fn through_postcard<T: Serialize + DeserializeOwned>(codec: LimitedCodec, value: &T) -> Option<T> {
    let postcard = Codec::Postcard.with_max_depth(codec.max_depth);
    let bytes = postcard.encode(value, Vec::new()).ok()?;
    catch_unwind(|| postcard.decode(&bytes).ok()).ok()?
}

impl Shape {
    #[inline]
    pub(crate) fn add_part(&self, codec: Codec, part: Part) {
        if let Some(parts) = &self.parts {
            return list(parts, part);
        }
        let [of, name] = part.names.map(address);
        // A value that has passed with one codec may still fail with another.
        let kind = (part.number as u64) << 8 | codec as u64;
        self.untried.borrow_mut().add([of ^ name.rotate_left(32), kind]);
    }

    #[inline]
    pub(crate) fn add_somes(&self, count: u32) {
        self.somes.set(self.somes.get() + count as usize);
    }
}

#[cold]
fn list(parts: &RefCell<BTreeSet<Part>>, part: Part) {
    parts.borrow_mut().insert(part);
}

impl Trial {
    pub(crate) fn note_loss(&self, loss: CodecError) {
        self.loss.get_or_init(|| loss);
    }
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Tuple<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(f)
    }

    #[inline]
    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(Tuple { inner: elements, len: self.len, trial: self.trial })
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Tuple<'_, A> {
    type Error = A::Error;

    #[inline]
    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, A::Error> {
        let element = self.inner.next_element_seed(seed)?;
        // serde does not say which field was left out, so any may have moved up.
        if let Some(trial) = self.trial
            && element.is_none()
            && self.len > 0
        {
            trial.note_loss(CodecError::short_tuple());
        }
        self.len = self.len.saturating_sub(1);
        Ok(element)
    }

    #[inline]
    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}
