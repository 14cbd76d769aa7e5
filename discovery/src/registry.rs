//! Finds the factories of the linked crates by name.
//!
//! On Linux the macro has a constructor of its own, as that of transports has: `inventory::submit!`
//! causes a warning in the calling crate that no macro can silence. Both kinds of submissions are found.

use std::{iter::successors, sync::OnceLock};

use rumormill_transport_api::sync::Mutex;

use crate::{AnySource, Context, Error, Factory};

/// Submits a [`Factory`], so that every program that links the crate has the source. It is written outside
/// of functions.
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

/// Submits a [`Factory`], so that every program that links the crate has the source. It is written outside
/// of functions.
#[cfg(not(target_os = "linux"))]
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        $crate::__private::inventory::submit! { $factory }
    };
}

impl Factory {
    /// Returns the factories that the linked crates have submitted, sorted by scheme.
    pub fn linked() -> Vec<Self> {
        let last = *LAST.lock();
        let submitted = successors(last, |submission| submission.previous.get().copied().flatten());
        let mut factories: Vec<_> = submitted.map(|submission| submission.factory).collect();
        factories.extend(inventory::iter::<Self>.into_iter().copied());
        factories.sort_by_key(|factory| (factory.scheme, factory.provider));
        factories
    }
}

impl Context {
    /// Builds the source with the linked factory of its scheme.
    ///
    /// # Errors
    /// [`Error::Config`], [`Error::Duplicate`] or [`Error::Unknown`].
    pub fn build(&self) -> Result<AnySource, Error> {
        find(&Factory::linked(), self.source.scheme())?.build(self)
    }
}

/// A submitted factory, and the one that was submitted before.
#[derive(Debug)]
pub struct Submission {
    factory: Factory,
    previous: OnceLock<Option<&'static Self>>,
}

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

fn find(linked: &[Factory], scheme: &str) -> Result<Factory, Error> {
    let found: Vec<_> = linked.iter().filter(|factory| factory.scheme == scheme).collect();
    match *found {
        [factory] => Ok(*factory),
        [] => Err(Error::Unknown {
            scheme: scheme.into(),
            linked: linked.iter().map(|factory| factory.scheme).collect(),
        }),
        [first, ..] => Err(Error::Duplicate {
            scheme: first.scheme,
            providers: found.iter().map(|factory| factory.provider).collect(),
        }),
    }
}

/// The head of a list that needs no allocation, since it is built before `main`.
static LAST: Mutex<Option<&'static Submission>> = Mutex::new(None);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scheme_of_two_crates_is_an_error_and_leaves_the_others_usable() {
        let factory = |scheme, provider| Factory::new(scheme, provider, |_| Err(Error::config("")));
        let linked = [factory("a", "one"), factory("a", "two"), factory("b", "three")];
        let error = find(&linked, "a").unwrap_err().to_string();
        assert_eq!(error, "the source 'a' is provided by one and two; link only one");
        assert_eq!(find(&linked, "b").unwrap().provider, "three");
        assert!(matches!(find(&linked, "c"), Err(Error::Unknown { .. })));
    }
}
