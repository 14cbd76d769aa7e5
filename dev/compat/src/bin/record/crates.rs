//! The crates whose API is recorded.

/// A crate for users.
pub(crate) struct Crate {
    pub(crate) package: &'static str,
    /// The features that those of the facade turn on.
    pub(crate) features: &'static str,
    pub(crate) reach: Reach,
}

/// How a program reaches the items of a crate.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    /// It depends on the crate.
    Direct,
    /// Other crates export some of the items. The remaining ones are not for users.
    Reexported,
    /// The facade has all items under this path.
    Under(&'static str),
}

impl Crate {
    const fn new(package: &'static str, features: &'static str, reach: Reach) -> Self {
        Self { package, features, reach }
    }

    /// Returns the path of the root of the crate, as a program writes it.
    pub(crate) fn path(&self) -> String {
        match self.reach {
            Reach::Direct | Reach::Reexported => self.package.replace('-', "_"),
            Reach::Under(path) => path.into(),
        }
    }

    /// Returns the name of its fixture: `transport_api`, or `facade` for the crate above all others.
    pub(crate) fn module(&self) -> String {
        self.package.strip_prefix("rumormill-").unwrap_or("facade").replace('-', "_")
    }
}

/// `rumormill-transport-pipe` is missing, since it has items only on Windows.
pub(crate) const CRATES: &[Crate] = &[
    Crate::new("rumormill", "", Reach::Direct),
    Crate::new("rumormill-broker", "nats,nats-tls,stream", Reach::Direct),
    Crate::new("rumormill-cli", "", Reach::Under("rumormill::cli")),
    Crate::new("rumormill-endpoint", "stream", Reach::Direct),
    Crate::new("rumormill-gossip", "stream", Reach::Direct),
    Crate::new("rumormill-identity", "tls", Reach::Direct),
    Crate::new("rumormill-node", "admin,broker,identity,nats,stream", Reach::Under("rumormill")),
    Crate::new("rumormill-protocol", "tower", Reach::Direct),
    Crate::new("rumormill-registry", "", Reach::Direct),
    Crate::new("rumormill-state", "typed", Reach::Direct),
    Crate::new("rumormill-transport-api", "serde", Reach::Direct),
    Crate::new("rumormill-transport-conformance", "", Reach::Direct),
    Crate::new("rumormill-transport-dtls", "", Reach::Direct),
    Crate::new("rumormill-transport-faulty", "", Reach::Direct),
    Crate::new("rumormill-transport-mem", "", Reach::Direct),
    Crate::new("rumormill-transport-quic", "", Reach::Direct),
    Crate::new("rumormill-transport-stdio", "", Reach::Direct),
    Crate::new("rumormill-transport-tcp", "tls", Reach::Direct),
    Crate::new("rumormill-transport-udp", "", Reach::Direct),
    Crate::new("rumormill-transport-unix", "", Reach::Direct),
    Crate::new("rumormill-transport-webtransport", "", Reach::Direct),
    Crate::new("rumormill-transport-ws", "wss", Reach::Direct),
    Crate::new("rumormill-tcp-socket", "tls", Reach::Reexported),
    Crate::new("rumormill-udp-socket", "", Reach::Reexported),
    Crate::new("rumormill-web-listener", "tls", Reach::Reexported),
];
