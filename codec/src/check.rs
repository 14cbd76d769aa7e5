//! Finds the values that postcard encodes without an error, but that would not arrive as they are.
//!
//! Only decoding shows that. It depends on the branches of the type that a value takes, and not on its numbers
//! and texts. So a value is decoded on trial only if it is the first of its thread to take one of them.

use std::{
    any::type_name,
    cell::RefCell,
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Codec, CodecError,
    probe::{Branch, visit_branches},
};

#[inline]
pub(crate) fn check<T: Serialize + DeserializeOwned>(value: &T) -> Result<(), CodecError> {
    let root = address(type_name::<T>());
    let mut is_known = has_passed(root);
    // The elements of a long list take the same few branches.
    let mut recent = [0; 8];
    visit_branches(value, |branch| {
        let key = key(root, branch);
        if std::mem::replace(&mut recent[(key >> 61) as usize], key) != key {
            is_known &= has_passed(key);
        }
    })?;
    if is_known { Ok(()) } else { try_out(value, root) }
}

/// Encodes and decodes a value, and notes its branches if it has arrived.
#[cold]
fn try_out<T: Serialize + DeserializeOwned>(value: &T, root: u64) -> Result<(), CodecError> {
    let bytes = Codec::Postcard.encode_unchecked(value, Vec::new())?;
    // A decoder that panics says nothing about postcard, and is left to the receiver.
    match catch_unwind(AssertUnwindSafe(|| postcard::take_from_bytes::<T>(&bytes))) {
        Ok(Ok((arrived, []))) => compare_variants(&branches(value)?, &branches(&arrived)?)?,
        Ok(Err(error @ postcard::Error::WontImplement)) => {
            return Err(CodecError::of_postcard_decoder(&error));
        }
        Ok(_) => {
            return Err(CodecError::new(
                "its own type refuses its encoding; if serde skips fields or variants of it, choose \
                 Codec::MessagePack",
            ));
        }
        Err(_) => (),
    }
    let mut keys = BTreeSet::from([root]);
    visit_branches(value, |branch| _ = keys.insert(key(root, branch)))?;
    note_passed(keys);
    Ok(())
}

fn branches(value: &impl Serialize) -> Result<BTreeSet<Branch>, CodecError> {
    let mut branches = BTreeSet::new();
    visit_branches(value, |branch| _ = branches.insert(branch))?;
    Ok(branches)
}

/// serde counts skipped variants when it encodes, and not when it decodes. So later ones move up.
fn compare_variants(sent: &BTreeSet<Branch>, arrived: &BTreeSet<Branch>) -> Result<(), CodecError> {
    for branch in arrived.difference(sent) {
        if let Branch::Variant { of, name } = branch {
            return Err(CodecError::not_for_postcard(format_args!(
                "the variants behind a skipped one: one would arrive as {of}::{name}"
            )));
        }
    }
    Ok(())
}

#[inline]
fn has_passed(key: u64) -> bool {
    PASSED.try_with(|passed| passed.borrow().contains(&key)).unwrap_or(false)
}

fn note_passed(keys: BTreeSet<u64>) {
    let note = |passed: &RefCell<BTreeSet<u64>>| {
        let mut passed = passed.borrow_mut();
        if passed.len() >= MAX_PASSED {
            passed.clear();
        }
        passed.extend(keys);
    };
    PASSED.try_with(note).unwrap_or_default();
}

/// Returns a hash of a branch of the type `root`.
#[inline]
fn key(root: u64, branch: Branch) -> u64 {
    let parts = match branch {
        Branch::Elements { field } => [address(field), 0],
        Branch::Some { field } => [address(field), 1],
        Branch::Variant { of, name } => [address(of), address(name)],
    };
    let mix =
        |hash: u64, part: u64| (hash.rotate_left(26) ^ part).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    parts.into_iter().fold(mix(0, root), mix)
}

/// Names are constants of the program, so their addresses stand for them.
#[inline]
fn address(name: &'static str) -> u64 {
    name.as_ptr().addr() as u64
}

thread_local! {
    /// The types and their branches that have arrived in a trial.
    static PASSED: RefCell<BTreeSet<u64>> = const { RefCell::new(BTreeSet::new()) };
}

/// A thread that has noted so many branches forgets them, and tries them again.
const MAX_PASSED: usize = 1 << 16;
