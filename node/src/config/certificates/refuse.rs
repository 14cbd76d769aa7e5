//! Refuses the certificates of a broker in builds that cannot check them.

use rumormill_identity::SecretKey;

use super::Certificates;
use crate::{
    config::{broker::BrokerKeys, files::FileLoader},
    live_certificates::LiveCertificates,
};

impl FileLoader<'_> {
    /// Reports the certificates, if all of their files are configured.
    pub(in crate::config) fn certificates(
        &mut self,
        keys: &BrokerKeys,
        files: &Certificates,
        _: &SecretKey,
    ) -> Option<LiveCertificates> {
        let files = files.clone().files()?;
        let location = self.location(keys.cert, None);
        let problem = "needs TLS: build the program with the cargo feature `tls` or `quic`";
        self.push(&location, keys.cert, &files.cert, problem.into());
        None
    }
}
