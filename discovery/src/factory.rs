//! Factories, which the crates of sources submit.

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
}

const MIN_DURATION: Duration = Duration::from_millis(100);
const MAX_DURATION: Duration = Duration::from_secs(24 * 3600);
