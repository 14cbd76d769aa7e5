//! The four settings that version 0.2 keeps in `Config::transports`, under names that are no schemes.
//!
//! Only this file knows of those entries. It moves them between the released structs and the typed
//! settings, which have all newer keys, too.
#![expect(deprecated, reason = "the conversions use the released accessors")]

use std::collections::BTreeMap;

use rumormill_transport_api::Options;

use super::{Config, Settings};

impl Config {
    /// Whether the node relays connections between members that cannot dial each other; the default
    /// is true.
    #[doc(hidden)]
    #[deprecated(note = "use `Settings::relay`")]
    pub fn relays(&self) -> bool {
        option(&self.transports, RELAY, "enabled") != Some("false")
    }

    /// Sets whether the node relays connections for others.
    #[doc(hidden)]
    #[deprecated(note = "use `Settings::relay`, or the key `gossip.relay` of the builder")]
    pub fn set_relays(&mut self, is_relaying: bool) {
        put(&mut self.transports, RELAY, (!is_relaying).then_some(("enabled", "false")));
    }

    /// The origins of web pages that may use the admin API over TCP.
    #[doc(hidden)]
    #[deprecated(note = "use `Settings::admin_origins`")]
    pub fn admin_origins(&self) -> Vec<Box<str>> {
        origins(&self.transports)
    }

    /// Sets those origins.
    #[doc(hidden)]
    #[deprecated(note = "use `Settings::admin_origins`, or the key `admin.origins` of the builder")]
    pub fn set_admin_origins(&mut self, origins: &[Box<str>]) {
        put_origins(&mut self.transports, origins);
    }
}

impl From<Config> for Settings {
    fn from(config: Config) -> Self {
        Self::new(config.clone()).with_released(config)
    }
}

impl Settings {
    /// Replaces all settings that a [`Config`] holds, and keeps the newer ones.
    pub(super) fn with_released(mut self, mut config: Config) -> Self {
        self.relay = config.relays();
        self.admin_origins = config.admin_origins();
        #[cfg(feature = "broker")]
        self.broker.read_released(&config.transports);
        config.transports.retain(|name, _| is_transport(name));
        Self { config, ..self }
    }

    /// Returns all settings that a [`Config`] can hold.
    pub(crate) fn to_released(&self) -> Config {
        let mut config = self.config.clone();
        config.set_relays(self.relay);
        config.set_admin_origins(&self.admin_origins);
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
    use crate::config::{BrokerSettings, Config, broker};

    impl Config {
        /// Returns the files of the certificates of the hosted broker, if there are any.
        #[doc(hidden)]
        #[deprecated(note = "use `BrokerSettings::certificates`")]
        pub fn broker_certificates(&self) -> Option<PkiFiles> {
            certificates(&self.transports)
        }

        /// Sets the files of those certificates.
        #[doc(hidden)]
        #[deprecated(note = "use `BrokerSettings::certificates`")]
        pub fn set_broker_certificates(&mut self, files: Option<PkiFiles>) {
            put_certificates(&mut self.transports, files.as_ref());
        }
    }

    impl broker::Config {
        /// Returns the files of the certificates of the broker, if there are any.
        #[doc(hidden)]
        #[deprecated(note = "use `BrokerSettings::certificates`")]
        pub fn certificates(&self) -> Option<PkiFiles> {
            certificates(&self.transports)
        }

        /// Sets the files of those certificates.
        #[doc(hidden)]
        #[deprecated(note = "use `BrokerSettings::certificates`")]
        pub fn set_certificates(&mut self, files: Option<PkiFiles>) {
            put_certificates(&mut self.transports, files.as_ref());
        }

        /// The origins of web pages that may use the admin API over TCP.
        #[doc(hidden)]
        #[deprecated(note = "use `broker::Settings::admin_origins`")]
        pub fn admin_origins(&self) -> Vec<Box<str>> {
            origins(&self.transports)
        }

        /// Sets those origins.
        #[doc(hidden)]
        #[deprecated(note = "use `broker::Settings::admin_origins`")]
        pub fn set_admin_origins(&mut self, origins: &[Box<str>]) {
            put_origins(&mut self.transports, origins);
        }
    }

    impl From<broker::Config> for broker::Settings {
        fn from(config: broker::Config) -> Self {
            Self::default().with_released(config)
        }
    }

    impl broker::Settings {
        /// Replaces all settings that a [`broker::Config`] holds, and keeps the newer ones.
        pub(in crate::config) fn with_released(mut self, mut config: broker::Config) -> Self {
            self.admin_origins = config.admin_origins();
            self.broker.read_released(&config.transports);
            config.transports.retain(|name, _| is_transport(name));
            Self { config, ..self }
        }

        /// Returns all settings that a [`broker::Config`] can hold.
        pub(crate) fn to_released(&self) -> broker::Config {
            let mut config = self.config.clone();
            config.set_admin_origins(&self.admin_origins);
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
    fn released_accessors_and_typed_settings_convert_into_each_other() {
        let files = PkiFiles { ca: "a".into(), cert: "b".into(), key: "c".into() };
        let origins = ["https://a", "https://b"].map(Box::from);
        let mut config = Config::new("c", Admission::Open);
        config.transports.insert("tcp".into(), [("nodelay", "false")].into_iter().collect());
        config.set_relays(false);
        config.set_admin_origins(&origins);
        config.set_broker_certificates(Some(files.clone()));

        let settings = Settings::from(config.clone());
        assert_eq!((settings.relay, &*settings.admin_origins), (false, &origins[..]));
        assert_eq!(settings.broker.certificates, Some(files));
        assert!(settings.config.transports.keys().eq([&"tcp".into()]));
        assert_eq!(settings.to_released(), config);
    }
}
