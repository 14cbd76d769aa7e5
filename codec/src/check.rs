//! Finds the values that postcard encodes without an error, but that would not arrive as they are.
//!
//! Only decoding shows that, so a value is decoded on trial if it takes a branch of its type that is [`Untried`].

use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Codec, CodecError, LimitedCodec,
    flavors::{Input, InputError, is_unsupported},
    limits::Limits,
    probe::{Branch, visit_branches},
    tried::{Untried, address},
};

type Branches = BTreeSet<Branch>;

#[inline]
pub(crate) fn check<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
) -> Result<(), CodecError> {
    let mut untried = Untried::of::<T>();
    // The type itself.
    untried.add([0, 0]);
    visit_branches(codec, value, |branch| untried.add(numbers(branch)))?;
    if untried.is_empty() { Ok(()) } else { try_out(codec, value, untried) }
}

/// Encodes and decodes a value, and notes its untried branches if it has arrived.
#[cold]
fn try_out<T>(codec: LimitedCodec, value: &T, untried: Untried) -> Result<(), CodecError>
where
    T: Serialize + DeserializeOwned,
{
    let sent = branches(codec, value)?;
    // A decoder that panics says nothing about postcard, and is left to the receiver.
    let has_arrived =
        catch_unwind(AssertUnwindSafe(|| arrives(codec, value, &sent))).unwrap_or(Ok(true));
    if has_arrived? {
        untried.pass();
    }
    Ok(())
}

/// Returns whether a value arrives, or why postcard is the cause that it does not.
///
/// A type may also refuse or convert a value by rules of its own, and those may differ at the receiver. It then
/// does the same with MessagePack.
fn arrives<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
    sent: &Branches,
) -> Result<bool, CodecError> {
    let bytes = codec.encode_unchecked(value, Vec::new())?;
    let limits = Limits::for_decoding(codec, bytes.len());
    let decoded = Input::take::<T>(&bytes, &limits);
    if let Some(error) = limits.check().err().filter(CodecError::is_too_deep) {
        return Err(error);
    }
    if let Err(error) = &decoded
        && is_unsupported(error)
    {
        return Err(CodecError::of_postcard_decoder(error));
    }
    // Decoded fields that have moved up leave bytes over, or are encoded to other bytes.
    let whole = decoded.as_ref().ok().filter(|(_, rest)| rest.is_empty()).map(|(value, _)| value);
    let arrived = whole.map(|value| branches(codec, value)).transpose()?;
    for branch in sent {
        if let Branch::Omitted { field } = branch
            && (arrived.as_ref() != Some(sent)
                || whole.map(|value| codec.encoded_len(value)) != Some(Ok(bytes.len())))
        {
            let form = format!("#[serde(skip_serializing_if)], which leaves out '{field}'");
            return Err(CodecError::not_for_postcard(form));
        }
    }
    match (arrived, decoded) {
        (Some(arrived), _) => compare_variants(codec, value, sent, &arrived).map(|()| true),
        (None, Err(InputError::Custom(_)))
            if limits.check().is_ok() && through_names(codec, value).is_none() =>
        {
            Ok(false)
        }
        (None, _) => Err(CodecError::not_for_postcard("a type that skips fields or variants")),
    }
}

/// serde counts skipped variants when it encodes, and not when it decodes. So later ones move up.
fn compare_variants<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
    sent: &Branches,
    arrived: &Branches,
) -> Result<(), CodecError> {
    for branch in arrived.difference(sent) {
        if let Branch::Variant { of, name } = branch
            && through_names(codec, value).is_none_or(|converted| !converted.contains(branch))
        {
            return Err(CodecError::not_for_postcard(format_args!(
                "the variants behind a skipped one: one would arrive as {of}::{name}"
            )));
        }
    }
    Ok(())
}

/// Returns the branches with which a value arrives through MessagePack, if it does.
fn through_names<T: Serialize + DeserializeOwned>(
    codec: LimitedCodec,
    value: &T,
) -> Option<Branches> {
    let with_names = Codec::MessagePack.with_max_depth(codec.max_depth);
    let bytes = with_names.encode_unchecked(value, Vec::new()).ok()?;
    branches(codec, &with_names.decode::<T>(&bytes).ok()?).ok()
}

fn branches(codec: LimitedCodec, value: &impl Serialize) -> Result<Branches, CodecError> {
    let mut branches = Branches::new();
    visit_branches(codec, value, |branch| _ = branches.insert(branch))?;
    Ok(branches)
}

/// Returns the numbers that stand for a branch.
#[inline]
fn numbers(branch: Branch) -> [u64; 2] {
    match branch {
        Branch::Elements { field } => [address(field), 0],
        Branch::Omitted { field } => [address(field), 1],
        Branch::Some { field } => [address(field), 2],
        Branch::Variant { of, name } => [address(of), address(name)],
    }
}
