//! Finds the factories of the linked crates by name.

use rumormill_transport_api::__private::Submissions;

use crate::{AnySource, Context, Error, Factory};

/// Submits a [`Factory`], so that every program that links the crate has the source. It is written outside
/// of functions.
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        $crate::__private::submit_to! { $crate::__private::FACTORIES, $crate::Factory, $factory }
    };
}

impl Factory {
    /// Returns the factories that the linked crates have submitted, sorted by scheme.
    pub fn linked() -> Vec<Self> {
        let mut factories: Vec<_> = FACTORIES.all().collect();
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

/// The submitted factories of sources.
pub static FACTORIES: Submissions<Factory> = Submissions::empty();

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
