//! Factories, which the crates of sources submit, and how one is found by its scheme.

use std::time::Duration;

use rumormill_transport_api::OptionSpec;

use crate::{AnySource, Context, Error};

/// Describes a source and builds it. The crate of the source [submits](crate::submit) it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Factory {
    /// The name of the source: what a configuration has before `://`.
    pub scheme: &'static str,
    /// The crate that provides it, shown to users.
    pub provider: &'static str,
    /// Its options, besides the [common ones](Self::COMMON_OPTIONS).
    pub options: &'static [OptionSpec],
    build: fn(&Context) -> Result<AnySource, Error>,
}

inventory::collect!(Factory);

impl Factory {
    /// The options that all sources have. A source need not read them.
    pub const COMMON_OPTIONS: &[OptionSpec] = &[
        OptionSpec::new("interval", "10s", "How long a node that has members uses an answer."),
        OptionSpec::new("timeout", "10s", "How long an answer may take."),
    ];

    /// Returns the factory of a source without options of its own.
    ///
    /// `build` refuses invalid values with [`Error::Config`]. It opens nothing, starts no task and does not
    /// block, since it also checks configurations, outside of a runtime.
    pub const fn new(
        scheme: &'static str,
        provider: &'static str,
        build: fn(&Context) -> Result<AnySource, Error>,
    ) -> Self {
        Self { scheme, provider, options: &[], build }
    }

    /// Sets the options. Others are refused before `build` is called.
    #[must_use]
    pub const fn with_options(self, options: &'static [OptionSpec]) -> Self {
        Self { options, ..self }
    }

    /// Builds a source.
    ///
    /// # Errors
    /// [`Error::Config`].
    pub fn build(&self, context: &Context) -> Result<AnySource, Error> {
        let options = context.options();
        options.check(&[self.options, Self::COMMON_OPTIONS].concat())?;
        let duration = |key| options.duration_within(key, MIN_DURATION..=MAX_DURATION);
        let mut source = (self.build)(context)?;
        source.interval = duration("interval")?.unwrap_or(source.interval);
        source.timeout = duration("timeout")?.unwrap_or(source.timeout);
        Ok(source)
    }

    /// Returns the factories that the linked crates have submitted, sorted by scheme.
    pub fn linked() -> Vec<Self> {
        let mut factories: Vec<_> = inventory::iter::<Self>.into_iter().copied().collect();
        factories.sort_by_key(|factory| (factory.scheme, factory.provider));
        factories
    }
}

/// Submits a [`Factory`], so that every program that links the crate has the source. It is written outside
/// of functions.
#[macro_export]
macro_rules! submit {
    ($factory:expr) => {
        $crate::__private::inventory::submit! { $factory }
    };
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

const MIN_DURATION: Duration = Duration::from_millis(100);
const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);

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
