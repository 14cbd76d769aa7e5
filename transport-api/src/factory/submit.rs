//! How a transport's crate makes its factory known to the programs that link it. The crates of sources
//! of addresses do it in the same way.
//!
//! On Linux the macros have a constructor of their own. `inventory::submit!` expands to conditions for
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
        $crate::submit_to! { $crate::__private::FACTORIES, $crate::Factory, $factory }
    };
}

/// Adds a constant to a static of the type [`Submissions`] before `main`.
#[cfg(target_os = "linux")]
#[doc(hidden)]
#[macro_export]
macro_rules! submit_to {
    ($list:expr, $type:ty, $value:expr) => {
        const _: () = {
            static SUBMISSION: $crate::__private::Submission<$type> =
                $crate::__private::Submission::new($value);

            extern "C" fn submit() {
                $list.add(&SUBMISSION);
            }

            // The system calls the functions in this section before `main`.
            #[used]
            #[unsafe(link_section = ".init_array")]
            static CONSTRUCTOR: extern "C" fn() = submit;
        };
    };
}

/// Submits a constant to `inventory`, where [`Submissions`] finds it, too.
#[cfg(not(target_os = "linux"))]
#[doc(hidden)]
#[macro_export]
macro_rules! submit_to {
    ($list:expr, $type:ty, $value:expr) => {
        $crate::inventory::submit! { $value }
    };
}

impl Factory {
    /// The factories that the linked crates have submitted, in no particular order.
    pub fn linked() -> impl Iterator<Item = Self> {
        FACTORIES.all()
    }
}

/// The submitted values of one type: a list that needs no allocation, since it is built before `main`.
#[derive(Debug)]
pub struct Submissions<T: 'static> {
    last: Mutex<Option<&'static Submission<T>>>,
}

/// A submitted value, and the one that was submitted before.
#[derive(Debug)]
pub struct Submission<T: 'static> {
    value: T,
    previous: OnceLock<Option<&'static Self>>,
}

impl<T: Copy + inventory::Collect> Submissions<T> {
    /// Returns a list without values.
    pub const fn empty() -> Self {
        Self { last: Mutex::new(None) }
    }

    /// Adds a submission, unless it was added before.
    pub fn add(&self, submission: &'static Submission<T>) {
        let mut last = self.last.lock();
        if submission.previous.set(*last).is_ok() {
            *last = Some(submission);
        }
    }

    /// Returns the values of this list and those of `inventory`, in no particular order.
    pub fn all(&self) -> impl Iterator<Item = T> + use<T> {
        let last = *self.last.lock();
        let submitted = successors(last, |submission| submission.previous.get().copied().flatten());
        let by_inventory = inventory::iter::<T>.into_iter().copied();
        submitted.map(|submission| submission.value).chain(by_inventory)
    }
}

impl<T> Submission<T> {
    /// Returns a submission that is in no list.
    pub const fn new(value: T) -> Self {
        Self { value, previous: OnceLock::new() }
    }
}

/// The submitted factories of transports.
pub static FACTORIES: Submissions<Factory> = Submissions::empty();
