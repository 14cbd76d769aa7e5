//! Names of version 0.1, for programs that were written with them.

use super::{AdminAddr, AdminAddrParseError, Client};

/// [`AdminAddr`].
#[deprecated(note = "renamed to `AdminAddr`")]
#[doc(hidden)]
pub type Place = AdminAddr;

/// [`AdminAddrParseError`].
#[deprecated(note = "renamed to `AdminAddrParseError`")]
#[doc(hidden)]
pub type PlaceError = AdminAddrParseError;

impl Client {
    /// [`addr`](Self::addr).
    #[deprecated(note = "renamed to `addr`")]
    #[doc(hidden)]
    pub fn place(&self) -> &AdminAddr {
        self.addr()
    }
}
