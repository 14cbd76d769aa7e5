//! Reads the certificates of a broker, and checks them.

use std::path::Path;

use rumormill_identity::{
    SecretKey, Timestamp, read_certificate_key, read_certificates, tls::check_dates,
};
use rumormill_transport_api::{Credentials, Error, with_causes};

use super::Certificates;
use crate::{
    config::{broker::BrokerKeys, files::FileLoader},
    live_certificates::LiveCertificates,
};

impl FileLoader<'_> {
    /// Reads the files if all are configured, and checks that they belong together. `node` is the
    /// key by which the broker proves its node id above the transports.
    pub(in crate::config) fn certificates(
        &mut self,
        keys: &BrokerKeys,
        files: &Certificates,
        node: &SecretKey,
    ) -> Option<LiveCertificates> {
        let authorities = self.load(keys.ca, files.ca.as_deref(), load_certificates);
        let chain = self.load(keys.cert, files.cert.as_deref(), load_certificates);
        let key = self.load(keys.key, files.key.as_deref(), |path| {
            read_certificate_key(path).map_err(|error| with_causes(&error))
        });
        let (authorities, chain, key) = (authorities?, chain?, key?);
        let credentials = Credentials { node: node.node(), chain, key, authorities };
        let checked = LiveCertificates::new(credentials).and_then(|certificates| {
            check_dates(&certificates.credentials(), Timestamp::now()).map(|()| certificates)
        });
        let error = match checked {
            Ok(certificates) => return Some(certificates),
            Err(error) => error,
        };
        let (option, problem) = match error {
            Error::Option { key, problem } => (key, problem.into()),
            error => ("cert".into(), with_causes(&error)),
        };
        let (key, path) = match &*option {
            "ca" | "authorities" => (keys.ca, &files.ca),
            "key" => (keys.key, &files.key),
            _ => (keys.cert, &files.cert),
        };
        let location = self.location(key, None);
        self.push(&location, key, path.as_deref()?, problem);
        None
    }
}

fn load_certificates(path: &Path) -> Result<Vec<Vec<u8>>, String> {
    read_certificates(path).map_err(|error| with_causes(&error))
}
