//! The certificates by which nodes, or a broker and its clients, prove names to each other.

#[cfg(feature = "identity")]
use std::path::Path;
use std::path::PathBuf;

use rumormill_identity::{PkiFiles, SecretKey};
#[cfg(feature = "identity")]
use rumormill_identity::{Timestamp, read_certificate_key, read_certificates, tls::check_dates};
#[cfg(feature = "broker")]
use rumormill_transport_api::Addr;
#[cfg(feature = "identity")]
use rumormill_transport_api::{Credentials, Error, with_causes};

#[cfg(feature = "broker")]
use super::hosted::BrokerKeys;
#[cfg(feature = "identity")]
use super::{
    MutualTls,
    origin::whole_path,
    problem::{Fault, Severity},
};
use super::{Settings, Tls, checks::Checks, files::FileLoader, kind::ConfigKind};
use crate::live_certificates::LiveCertificates;

/// The keys that name the files of the authorities, the certificate and its key.
pub(super) type CertificateKeys = [&'static str; 3];

/// The files of certificates. All of them are needed, or none.
#[derive(Clone, Debug, Default)]
pub(super) struct Certificates {
    pub(super) ca: Option<PathBuf>,
    pub(super) cert: Option<PathBuf>,
    pub(super) key: Option<PathBuf>,
}

impl Certificates {
    pub(super) fn files(self) -> Option<PkiFiles> {
        Some(PkiFiles { ca: self.ca?, cert: self.cert?, key: self.key? })
    }
}

impl From<Option<PkiFiles>> for Certificates {
    fn from(files: Option<PkiFiles>) -> Self {
        files.map_or_else(Self::default, |PkiFiles { ca, cert, key }| Self {
            ca: Some(ca),
            cert: Some(cert),
            key: Some(key),
        })
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks that all of the files are configured, or none. Returns whether all are.
    pub(super) fn has_certificates(&mut self, keys: CertificateKeys, files: &Certificates) -> bool {
        let [ca, cert, key] = keys;
        let all = [(ca, &files.ca), (cert, &files.cert), (key, &files.key)];
        let Some((set, _)) = all.iter().find(|(_, path)| path.is_some()) else { return false };
        let Some((missing, _)) = all.iter().find(|(_, path)| path.is_none()) else { return true };
        let problem = format!("but {missing} is not set; {ca}, {cert} and {key} go together");
        self.reject_beside(set, missing, &problem);
        false
    }

    /// Checks the certificates of a broker, and that a listener needs them.
    #[cfg(feature = "broker")]
    pub(super) fn check_certificates(&mut self, addrs: &[Addr]) {
        let BrokerKeys { certificates: keys, listen, .. } = K::BROKER_KEYS;
        let files = self.draft.hosted().certificates.clone();
        if self.has_certificates(keys, &files) && !self.is_any(addrs, |caps| caps.secure) {
            let problem = format!(
                "but the broker listens over no transport that encrypts; add one to {listen}, as in \
                 \"tls://0.0.0.0:4323\""
            );
            self.reject_beside(keys[0], listen, &problem);
        }
    }
}

#[cfg(feature = "identity")]
impl FileLoader<'_> {
    /// Reads the files if all are configured, and checks that they belong together. `node` is the
    /// key by which the broker proves its node id above the transports.
    pub(super) fn certificates(
        &mut self,
        [ca_key, cert_key, key_key]: CertificateKeys,
        files: &Certificates,
        node: &SecretKey,
    ) -> Option<LiveCertificates> {
        let authorities = self.load(ca_key, files.ca.as_deref(), load_certificates);
        let chain = self.load(cert_key, files.cert.as_deref(), load_certificates);
        let key = self.load(key_key, files.key.as_deref(), |path| {
            read_certificate_key(path).map_err(|error| with_causes(&error))
        });
        let authorities = authorities?;
        let chain = chain?;
        let key = key?;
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
            "ca" | "authorities" => (ca_key, &files.ca),
            "key" => (key_key, &files.key),
            _ => (cert_key, &files.cert),
        };
        let location = self.location(key, None);
        self.push(&location, key, path.as_deref()?, problem);
        None
    }

    /// Also checks the node's certificate as its peers will. That only warns, since they may have other settings.
    pub(super) fn check_mutual_tls(&mut self, settings: &Settings, node: &SecretKey) -> Option<()> {
        let Settings { tls, listen, .. } = settings;
        let own = self.certificates(Tls::KEYS, &tls.certificates(), node)?.credentials();
        let problem =
            MutualTls::refusal(&own.chain, &own.authorities, &tls.names, !listen.is_empty())?;
        let location = self.location("tls.cert", None);
        let value = format!("\"{}\"", whole_path(tls.cert.as_ref()?)).into();
        let fault = Fault::File { problem: problem.into() };
        self.diagnostics.report(Severity::Warning, &location, "tls.cert", Some(value), fault);
        Some(())
    }
}

#[cfg(not(feature = "identity"))]
impl FileLoader<'_> {
    /// Refuses the certificates if all of their files are configured, since this build cannot check them.
    pub(super) fn certificates(
        &mut self,
        [_, cert_key, _]: CertificateKeys,
        files: &Certificates,
        _: &SecretKey,
    ) -> Option<LiveCertificates> {
        let files = files.clone().files()?;
        let location = self.location(cert_key, None);
        let problem = "needs TLS: build the program with the cargo feature `tls` or `quic`";
        self.push(&location, cert_key, &files.cert, problem.into());
        None
    }

    pub(super) fn check_mutual_tls(&mut self, settings: &Settings, node: &SecretKey) {
        self.certificates(Tls::KEYS, &settings.tls.certificates(), node);
    }
}

#[cfg(feature = "identity")]
fn load_certificates(path: &Path) -> Result<Vec<Vec<u8>>, String> {
    read_certificates(path).map_err(|error| with_causes(&error))
}

#[cfg(all(test, feature = "identity"))]
mod tests {
    use std::fs;

    use crate::{
        Sources,
        tests::{load_sources, write_certificate},
    };

    #[test]
    fn an_expired_certificate_is_an_error() {
        let folder = tempfile::tempdir().expect("a folder");
        write_certificate(folder.path(), 2020);
        let path = folder.path().to_str().expect("a path in UTF-8");
        let registry = rumormill_registry::Registry::linked().expect("transports");
        if !registry.contains("tls") {
            return;
        }
        let files = |section: &str| {
            let key = |name: &str| format!("{section}.{name} = '{path}/{name}.pem'\n");
            let listen = format!("{section}.listen = ['tls://127.0.0.1:0']\n");
            let sources = |text: String| {
                let file = folder.path().join("a.toml");
                fs::write(&file, listen.clone() + &text + "[[topics]]\nname = 'a'")
                    .expect("a file");
                Sources { file: Some(file), ..Sources::default() }
            };
            sources(["ca", "cert", "key"].map(key).concat())
        };
        let broker = files("server").load_broker(&registry).expect_err("it has expired");
        let mut node = files("broker");
        node.flags = ["node.cluster=c", "admission=open"].map(String::from).into();
        let node = load_sources(&node).expect_err("it has expired");
        for (error, key) in [(broker, "server.cert"), (node, "broker.cert")] {
            let expected = format!(
                "{path}/a.toml:3: {key} is \"{path}/cert.pem\": has expired at \
                 2020-01-01T00:00:00Z; renew it"
            );
            assert_eq!(error.to_string(), expected);
        }
    }
}
