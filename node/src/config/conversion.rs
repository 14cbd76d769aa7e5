//! The conversions between `Config` and `Settings`.
//!
//! `Config::transports` holds four settings under names that are no schemes. Only this file knows of those entries.

use std::collections::BTreeMap;

use rumormill_transport_api::Options;

use super::{Config, Settings};

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self::new(config.clone()).with_released(config)
    }
}

impl Settings {
    /// Replaces all settings that a [`Config`] holds, and keeps the newer ones.
    pub(super) fn with_released(mut self, mut config: Config) -> Self {
        self.relay = option(&config.transports, RELAY, "enabled") != Some("false");
        self.admin_origins = origins(&config.transports);
        #[cfg(feature = "broker")]
        self.broker.read_released(&config.transports);
        config.transports.retain(|name, _| is_transport(name));
        Self { config, ..self }
    }

    /// Returns all settings that a [`Config`] can hold.
    pub(crate) fn to_released(&self) -> Config {
        let mut config = self.config.clone();
        put(&mut config.transports, RELAY, (!self.relay).then_some(("enabled", "false")));
        put_origins(&mut config.transports, &self.admin_origins);
        #[cfg(feature = "broker")]
        self.broker.write_released(&mut config.transports);
        config
    }
}

#[cfg(feature = "broker")]
mod of_brokers {
    use std::path::PathBuf;

    use rumormill_identity::PkiFiles;

    use super::{CERTIFICATES, Transports, is_transport, option, origins, put, put_origins};
    use crate::config::{BrokerSettings, broker};

    impl From<broker::Config> for broker::Settings {
        fn from(config: broker::Config) -> Self {
            Self::default().with_released(config)
        }
    }

    impl broker::Settings {
        /// Replaces all settings that a [`broker::Config`] holds, and keeps the newer ones.
        pub(in crate::config) fn with_released(mut self, mut config: broker::Config) -> Self {
            self.admin_origins = origins(&config.transports);
            self.broker.read_released(&config.transports);
            config.transports.retain(|name, _| is_transport(name));
            Self { config, ..self }
        }

        /// Returns all settings that a [`broker::Config`] can hold.
        pub(crate) fn to_released(&self) -> broker::Config {
            let mut config = self.config.clone();
            put_origins(&mut config.transports, &self.admin_origins);
            self.broker.write_released(&mut config.transports);
            config
        }
    }

    impl BrokerSettings {
        pub(super) fn read_released(&mut self, from: &Transports) {
            self.certificates = certificates(from);
        }

        pub(super) fn write_released(&self, into: &mut Transports) {
            put_certificates(into, self.certificates.as_ref());
        }
    }

    fn certificates(transports: &Transports) -> Option<PkiFiles> {
        let path = |name| option(transports, CERTIFICATES, name).map(PathBuf::from);
        Some(PkiFiles { ca: path("ca")?, cert: path("cert")?, key: path("key")? })
    }

    fn put_certificates(transports: &mut Transports, files: Option<&PkiFiles>) {
        let paths =
            files.map(|PkiFiles { ca, cert, key }| [("ca", ca), ("cert", cert), ("key", key)]);
        let texts =
            paths.into_iter().flatten().map(|(name, path)| (name, path.display().to_string()));
        put(transports, CERTIFICATES, texts);
    }
}

/// Whether an entry of a released struct's `transports` has the options of a transport.
pub(super) fn is_transport(name: &str) -> bool {
    ![CERTIFICATES, ORIGINS, RELAY].contains(&name)
}

type Transports = BTreeMap<Box<str>, Options>;

fn option<'a>(transports: &'a Transports, entry: &str, name: &str) -> Option<&'a str> {
    transports.get(entry)?.get(name)
}

/// Replaces an entry. One without options is removed.
fn put<'a>(
    transports: &mut Transports,
    entry: &str,
    options: impl IntoIterator<Item = (&'a str, impl Into<String>)>,
) {
    let options: Options = options.into_iter().collect();
    transports.remove(entry);
    if !options.is_empty() {
        transports.insert(entry.into(), options);
    }
}

fn origins(transports: &Transports) -> Vec<Box<str>> {
    let list = option(transports, ORIGINS, "list").unwrap_or_default();
    list.split_whitespace().map(Into::into).collect()
}

fn put_origins(transports: &mut Transports, origins: &[Box<str>]) {
    put(transports, ORIGINS, (!origins.is_empty()).then(|| ("list", origins.join(" "))));
}

const CERTIFICATES: &str = "broker_certificates";
const ORIGINS: &str = "admin_origins";
const RELAY: &str = "relay";

#[cfg(all(test, feature = "broker"))]
mod tests {
    use rumormill_identity::PkiFiles;

    use super::*;
    use crate::config::Admission;

    #[test]
    fn settings_are_the_same_after_a_conversion_to_a_config_and_back() {
        let mut settings = Settings::from(Config::new("c", Admission::Open));
        let options = [("nodelay", "false")].into_iter().collect();
        settings.config.transports.insert("tcp".into(), options);
        settings.relay = false;
        settings.admin_origins = ["https://a", "https://b"].map(Box::from).into();
        settings.broker.certificates =
            Some(PkiFiles { ca: "a".into(), cert: "b".into(), key: "c".into() });
        assert_eq!(Settings::from(settings.to_released()), settings);
    }
}
