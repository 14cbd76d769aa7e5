//! Every public item of each release, used as a dependant would use it.
//!
//! There is nothing to run: a public item that is gone or has changed is a compiler error here. Fix
//! the item, or keep its old form beside the new one; the fixtures never change. The record of a
//! release has only what the earlier ones lack.
#![cfg(unix)]
#![expect(deprecated, reason = "released names stay, and may be deprecated")]
#![expect(clippy::implied_bounds_in_impls, reason = "each trait is checked by itself")]
#![expect(clippy::type_complexity, reason = "types are written as the release has them")]
#![expect(unused_must_use, reason = "only the type of a field is checked")]

mod by_hand;
mod features;
/// Stands for the code of all dependants, and is written by the program `record`.
mod fixtures {
    mod v0_1;
    mod v0_10;
    mod v0_11;
    mod v0_2;
    mod v0_3;
    mod v0_4;
    mod v0_5;
    mod v0_6;
    mod v0_7;
    mod v0_8;
    mod v0_9;
}

/// Compiles while a field has the type that is named.
pub(crate) const fn is<T>(field: T) -> T {
    field
}

/// Keeps the expectation above fulfilled while no released name is deprecated.
#[deprecated = "an example"]
const DEPRECATED: () = ();
const _: () = is::<()>(DEPRECATED);
