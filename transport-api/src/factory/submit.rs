//! How a transport's crate makes its factory known to the programs that link it.

use crate::Factory;

/// Submits a [`Factory`], so that [`Factory::linked`] returns it in every program that links the
/// crate. It stands outside of functions.
///
/// It forwards to `inventory::submit!`, so the crate of a transport need not depend on `inventory`.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// use rumormill::transport::{Caps, Error, Factory, submit};
///
/// pub const FACTORY: Factory = Factory {
///     scheme: "example",
///     provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
///     caps: Caps::STREAM,
///     options: &[],
///     build: |_| Err(Error::unsupported("carrying messages", "take a real transport")),
/// };
/// submit! { FACTORY }
///
/// # fn main() {
/// assert!(Factory::linked().any(|factory| factory.scheme == "example"));
/// # }
/// ```
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        $crate::inventory::submit! { $factory }
    };
}

impl Factory {
    /// The factories that the linked crates have submitted, in no particular order.
    pub fn linked() -> impl Iterator<Item = Self> {
        inventory::iter::<Self>.into_iter().copied()
    }
}
