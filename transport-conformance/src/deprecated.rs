//! Names of version 0.1, for tests that were written with them.

use crate::{Applicable, Traffic};

/// [`Applicable`].
#[doc(hidden)]
#[deprecated(note = "renamed to `Applicable`")]
pub type Asked = Applicable;

/// [`Traffic`].
#[doc(hidden)]
#[deprecated(note = "renamed to `Traffic`")]
pub type Road = Traffic;
