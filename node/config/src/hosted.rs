//! The settings that all brokers have, whether a node hosts them or they stand alone.

use rumormill_identity::PkiFiles;
use rumormill_transport_api::Addr;

use super::{
    certificates::{CertificateKeys, Certificates},
    topic,
};

/// The broker that a node hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Broker {
    /// The addresses at which the broker listens; none, the default, for no broker.
    pub listen: Vec<Addr>,
    /// The NATS servers to which the broker attaches as a leaf node; by default none.
    #[cfg(feature = "nats")]
    pub uplink: Vec<Addr>,
    /// Whether topics without an access list admit all clients, and not only the
    /// [trusted](rumormill_broker::Access::Trusted) ones. The default is false.
    pub open: bool,
    /// The files of the certificates by which the broker and its clients prove names over transports
    /// that encrypt. The default is none: they prove node ids.
    pub certificates: Option<PkiFiles>,
    /// The topics and limits of the broker.
    pub config: rumormill_broker::Config,
}

/// A [`Broker`] while the sources are merged.
#[derive(Clone, Debug, Default)]
pub(super) struct HostedDraft {
    /// The other fields replace its topics, its certificates and its publish window.
    pub(super) broker: Broker,
    pub(super) topics: Vec<topic::Draft>,
    /// The files of the certificates, of which some may be missing.
    pub(super) certificates: Certificates,
    /// The publish window, if it is configured.
    pub(super) publish_window: Option<usize>,
}

/// The paths of the keys of a [`HostedDraft`] that checks name. Each kind of configuration has them in
/// another section.
pub(super) struct BrokerKeys {
    pub(super) listen: &'static str,
    #[cfg(feature = "nats")]
    pub(super) uplink: &'static str,
    pub(super) certificates: CertificateKeys,
    pub(super) memory: &'static str,
    pub(super) publish_window: &'static str,
}

impl HostedDraft {
    pub(super) fn of(broker: Broker) -> Self {
        Self {
            topics: topic::drafts(&broker.config.topics),
            certificates: broker.certificates.clone().into(),
            publish_window: topic::explicit_publish_window(&broker.config),
            broker,
        }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(super) fn finish(self) -> Broker {
        let config = topic::config(self.broker.config.limits, self.topics, self.publish_window);
        Broker { certificates: self.certificates.files(), config, ..self.broker }
    }
}
