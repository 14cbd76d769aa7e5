//! How a transport's crate makes its factory known to the programs that link it.
//!
//! On Linux the macro has a constructor of its own. `inventory::submit!` expands to conditions for
//! systems that older compilers do not know, and no macro can silence their warning
//! (rust-lang/rust#155118). Factories that were submitted in either way are found.

use std::{iter::successors, sync::OnceLock};

use crate::{Factory, sync::Mutex};

/// Submits a [`Factory`], so that [`Factory::linked`] returns it in every program that links the
/// crate. It stands outside of functions.
///
/// It does what `inventory::submit!` does, without the warning about `target_os = "qnx"` that this
/// causes in the crate of the transport if the compiler does not know that name yet.
///
/// ```
/// use rumormill_transport_api::{Caps, Error, Factory, submit};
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
#[cfg(target_os = "linux")]
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        const _: () = {
            static SUBMISSION: $crate::__private::Submission =
                $crate::__private::Submission::new($factory);

            extern "C" fn submit() {
                SUBMISSION.submit();
            }

            // The system calls the functions in this section before `main`.
            #[used]
            #[unsafe(link_section = ".init_array")]
            static CONSTRUCTOR: extern "C" fn() = submit;
        };
    };
}

/// `inventory::submit!` for a [`Factory`].
#[cfg(not(target_os = "linux"))]
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        $crate::inventory::submit! { $factory }
    };
}

/// A submitted factory, and the one that was submitted before.
#[derive(Debug)]
pub struct Submission {
    factory: Factory,
    previous: OnceLock<Option<&'static Self>>,
}

/// The factory that was submitted last. A list that needs no allocation, since it is built before
/// `main`.
static LAST: Mutex<Option<&'static Submission>> = Mutex::new(None);

impl Submission {
    #[doc(hidden)]
    pub const fn new(factory: Factory) -> Self {
        Self { factory, previous: OnceLock::new() }
    }

    #[doc(hidden)]
    pub fn submit(&'static self) {
        let mut last = LAST.lock();
        if self.previous.set(*last).is_ok() {
            *last = Some(self);
        }
    }
}

impl Factory {
    /// The factories that the linked crates have submitted, in no particular order.
    pub fn linked() -> impl Iterator<Item = Self> {
        let last = *LAST.lock();
        let submitted = successors(last, |submission| submission.previous.get().copied().flatten());
        let by_inventory = inventory::iter::<Self>.into_iter().copied();
        submitted.map(|submission| submission.factory).chain(by_inventory)
    }
}
