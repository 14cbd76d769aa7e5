//! The crates whose API is recorded.

/// A crate for users.
pub(crate) struct Crate {
    pub(crate) package: &'static str,
    pub(crate) reach: Reach,
}

/// How a program reaches the items of a crate.
#[derive(Clone, Copy)]
pub(crate) enum Reach {
    /// It depends on the crate.
    Direct,
    /// Other crates export some of the items, which are used by their paths there.
    Reexported,
    /// The facade has all items under this path.
    Under(&'static str),
}

impl Crate {
    const fn new(package: &'static str, reach: Reach) -> Self {
        Self { package, reach }
    }

    /// Returns the name of the crate in code.
    pub(crate) fn name(&self) -> String {
        self.package.replace('-', "_")
    }

    /// Returns the path of the root of the crate, as a program writes it.
    pub(crate) fn path(&self) -> String {
        match self.reach {
            Reach::Direct | Reach::Reexported => self.name(),
            Reach::Under(path) => path.into(),
        }
    }

    /// Returns the name of its fixture: `transport_api`, or `facade` for the crate above all others.
    pub(crate) fn module(&self) -> String {
        self.package.strip_prefix("rumormill-").unwrap_or("facade").replace('-', "_")
    }
}

/// All released crates, each of which is recorded with all features.
pub(crate) const CRATES: &[Crate] = &[
    Crate::new("rumormill", Reach::Direct),
    Crate::new("rumormill-broker", Reach::Direct),
    Crate::new("rumormill-cli", Reach::Under("rumormill::cli")),
    Crate::new("rumormill-discovery", Reach::Direct),
    Crate::new("rumormill-discovery-sources", Reach::Direct),
    Crate::new("rumormill-endpoint", Reach::Direct),
    Crate::new("rumormill-gossip", Reach::Direct),
    Crate::new("rumormill-identity", Reach::Direct),
    Crate::new("rumormill-node", Reach::Under("rumormill")),
    Crate::new("rumormill-protocol", Reach::Direct),
    Crate::new("rumormill-registry", Reach::Direct),
    Crate::new("rumormill-state", Reach::Direct),
    Crate::new("rumormill-transport-api", Reach::Direct),
    Crate::new("rumormill-transport-conformance", Reach::Direct),
    Crate::new("rumormill-transport-dtls", Reach::Direct),
    Crate::new("rumormill-transport-faulty", Reach::Direct),
    Crate::new("rumormill-transport-mem", Reach::Direct),
    Crate::new("rumormill-transport-quic", Reach::Direct),
    Crate::new("rumormill-transport-stdio", Reach::Direct),
    Crate::new("rumormill-transport-tcp", Reach::Direct),
    Crate::new("rumormill-transport-udp", Reach::Direct),
    Crate::new("rumormill-transport-unix", Reach::Direct),
    Crate::new("rumormill-transport-webtransport", Reach::Direct),
    Crate::new("rumormill-transport-ws", Reach::Direct),
    Crate::new("rumormill-child-process", Reach::Reexported),
    Crate::new("rumormill-codec", Reach::Reexported),
    Crate::new("rumormill-named-pipe", Reach::Reexported),
    Crate::new("rumormill-quic-socket", Reach::Reexported),
    Crate::new("rumormill-socket-file", Reach::Reexported),
    Crate::new("rumormill-tcp-socket", Reach::Reexported),
    Crate::new("rumormill-udp-socket", Reach::Reexported),
    Crate::new("rumormill-web-listener", Reach::Reexported),
];

/// It has items only on Windows, which its `tests/released.rs` uses.
pub(crate) const EMPTY: &str = "rumormill-transport-pipe";

/// A module of `rumormill-node` that the facade has only as `admin::json`.
pub(crate) const NOT_IN_FACADE: &str = "rumormill::json";
