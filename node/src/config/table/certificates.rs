//! The keys of a broker's certificates, which the configurations of brokers and of nodes share.

use crate::config::certificates::CertificateKeys;

macro_rules! certificates {
    ($kind:ty, $section:literal, |$c:ident| $certificates:expr) => {
        $crate::config::key::keys! {
            $kind:
            concat!($section, ".ca"), Restart $crate::config::rule::OrKeyword("off", $crate::config::rule::file("the path of a file of certificates", "/etc/rumormill/ca.pem")), |$c| $certificates.ca,
                "Certificates of the authorities that certify the names of clients, in PEM. With these three files, the broker and its clients prove names in place of node ids over tls and quic, and topics can admit \"name:NAME\". They are read again at every reload.";
            concat!($section, ".cert"), Restart $crate::config::rule::OrKeyword("off", $crate::config::rule::file("the path of a certificate's file", "/etc/rumormill/broker.pem")), |$c| $certificates.cert,
                "The certificate of the broker, and those between it and an authority, in PEM. Clients look in it for the name that they dial.";
            concat!($section, ".key"), Restart $crate::config::rule::OrKeyword("off", $crate::config::rule::file("the path of a certificate's secret key", "/etc/rumormill/broker-key.pem")), |$c| $certificates.key,
                "The secret key of that certificate, in PEM; only the owner of the file may read it.";
        }
    };
}
pub(super) use certificates;

/// The keys in the configuration of a broker.
pub(in crate::config) const OF_BROKER: CertificateKeys = CertificateKeys {
    ca: "server.ca",
    cert: "server.cert",
    key: "server.key",
    listen: "server.listen",
};

/// The keys in the configuration of a node that hosts a broker.
pub(in crate::config) const OF_NODE: CertificateKeys = CertificateKeys {
    ca: "broker.ca",
    cert: "broker.cert",
    key: "broker.key",
    listen: "broker.listen",
};
