//! Errors of the registry, each with what to do about it.

use rumormill_transport_api::{self as api, Factory};

/// A result of the registry.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call of the registry failed.
///
/// The transports and settings of the registry are unchanged in any case.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The settings come too late: the transport was built before, and keeps the settings that it
    /// has.
    #[error("transport '{scheme}' is already built; configure it before its first use")]
    AlreadyBuilt {
        /// The scheme of the transport.
        scheme: &'static str,
    },
    /// Several transports have the same scheme. None of them is preferred, since the order of
    /// registration depends on the linker. A new registry was not created; an existing one is
    /// unchanged.
    #[error("transport '{scheme}' has several providers: {}; keep one of them", .providers.join(", "))]
    Duplicate {
        /// The scheme.
        scheme: &'static str,
        /// The providers, sorted. A provider that appears twice has registered itself twice.
        providers: Vec<&'static str>,
    },
    /// The scheme cannot be part of an address. Nothing was registered. Only the provider can fix
    /// this.
    #[error("{provider} provides a transport that no address can name")]
    Malformed {
        /// The provider.
        provider: &'static str,
        /// What is wrong with the scheme.
        source: api::Error,
    },
    /// The transport exists on other systems only. Nothing was built or opened.
    #[error("no transport '{scheme}' here: it needs {system}; use '{instead}' on this system")]
    OtherSystem {
        /// The scheme of the transport.
        scheme: &'static str,
        /// The system that has it.
        system: &'static str,
        /// The scheme of the transport for the same purpose on this system.
        instead: &'static str,
    },
    /// An error of the transport itself, which documents its effects.
    #[error(transparent)]
    Transport(#[from] api::Error),
    /// No transport has this name. Nothing was built or opened.
    #[error("no transport '{scheme}'{}", suggestion(linked, *nearest, *feature))]
    Unknown {
        /// The name as given, shortened and escaped.
        scheme: Box<str>,
        /// The registered schemes, sorted.
        linked: Vec<&'static str>,
        /// The scheme that was probably meant, among the registered ones and the hints.
        nearest: Option<&'static str>,
        /// The cargo feature of rumormill that adds the scheme, or otherwise the nearest one.
        feature: Option<&'static str>,
    },
}

rumormill_primitives::readable_debug!(Error);

impl Error {
    /// Whether the same call can succeed later without a change to the program, a name or a
    /// setting. For errors of a transport, the transport decides; for all others it is `false`.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Transport(error) => error.is_retryable(),
            Self::AlreadyBuilt { .. }
            | Self::Duplicate { .. }
            | Self::Malformed { .. }
            | Self::OtherSystem { .. }
            | Self::Unknown { .. } => false,
        }
    }

    /// Returns the error in the words of those who run a program and cannot change its code: which
    /// transports the program has, and which one was probably meant.
    pub fn for_operators(&self) -> String {
        let Self::Unknown { scheme, linked, nearest, feature } = self else {
            return self.to_string();
        };
        let linked = if linked.is_empty() { "none".into() } else { linked.join(", ") };
        let mut text = format!("no transport '{scheme}'; this build has {linked}");
        if let Some(nearest) = nearest {
            text += &format!("; did you mean '{nearest}'?");
        }
        if let Some(feature) = feature {
            text += &format!("; the cargo feature '{feature}' adds it to a build");
        }
        text
    }

    /// Creates an [`Error::Duplicate`] for `factories`, which all have the same scheme.
    pub(crate) fn duplicate(factories: &[Factory]) -> Self {
        let mut providers: Vec<_> = factories.iter().map(|factory| factory.provider).collect();
        providers.sort_unstable();
        let scheme = factories.first().map_or("", |factory| factory.scheme);
        Self::Duplicate { scheme, providers }
    }

    pub(crate) fn malformed(factory: &Factory, source: api::Error) -> Self {
        Self::Malformed { provider: factory.provider, source }
    }
}

fn suggestion(linked: &[&str], nearest: Option<&str>, feature: Option<&str>) -> String {
    let linked = match linked {
        [] => "none".into(),
        _ => linked.join(", "),
    };
    match (nearest, feature) {
        (None, None) => format!("; linked: {linked}; {HOW_TO_LINK}"),
        (Some(nearest), None) => format!("; linked: {linked}; did you mean '{nearest}'?"),
        (None, Some(feature)) => {
            format!(" in this build; linked: {linked}; {}", how_to_enable(feature))
        }
        (Some(nearest), Some(feature)) => {
            let enable = how_to_enable(feature);
            format!("; linked: {linked}; did you mean '{nearest}'? If so, {enable}")
        }
    }
}

fn how_to_enable(feature: &str) -> String {
    format!("enable the cargo feature '{feature}' of rumormill")
}

const HOW_TO_LINK: &str = "a transport crate that only Cargo.toml lists is not linked: name it in \
                           code, as in `use my_transport as _;`, or pass its FACTORY to \
                           Registry::of or Registry::register";
