//! Links the transports of this crate. No other file of the crate names them.
//!
//! Each `use` links one transport. Without it, the transport is missing at run time although
//! Cargo.toml lists it.

use rumormill_registry::Catalog;
use rumormill_transport_api::inventory;
#[cfg(feature = "dtls")]
use rumormill_transport_dtls as _;
#[cfg(feature = "mem")]
use rumormill_transport_mem as _;
#[cfg(feature = "pipe")]
use rumormill_transport_pipe as _;
#[cfg(feature = "quic")]
use rumormill_transport_quic as _;
#[cfg(feature = "stdio")]
use rumormill_transport_stdio as _;
// With the feature `tls`, this crate provides both `tcp` and `tls`.
#[cfg(feature = "tcp")]
use rumormill_transport_tcp as _;
#[cfg(feature = "udp")]
use rumormill_transport_udp as _;
#[cfg(feature = "unix")]
use rumormill_transport_unix as _;
#[cfg(feature = "wt")]
use rumormill_transport_webtransport as _;
// With the feature `wss`, this crate provides both `ws` and `wss`.
#[cfg(feature = "ws")]
use rumormill_transport_ws as _;

inventory::submit! {
    Catalog { features: FEATURES, other_systems: OTHER_SYSTEMS, wait_for_programs }
}

/// Blocks until the programs have ended that transports have started. The runtimes must have been shut down.
pub fn wait_for_programs() {
    #[cfg(feature = "stdio")]
    rumormill_transport_stdio::wait_for_programs();
}

/// Every scheme, and the cargo feature that enables it.
const FEATURES: &[(&str, &str)] = &[
    ("dtls", "dtls"),
    ("mem", "mem"),
    ("pipe", "pipe"),
    ("quic", "quic"),
    ("stdio", "stdio"),
    ("tcp", "tcp"),
    ("tls", "tls"),
    ("udp", "udp"),
    ("unix", "unix"),
    ("ws", "ws"),
    ("wss", "wss"),
    ("wt", "wt"),
];

/// The schemes that this system lacks, the system that has them, and the schemes to use instead.
const OTHER_SYSTEMS: &[(&str, &str, &str)] =
    if cfg!(windows) { &[("unix", "Unix", "pipe")] } else { &[("pipe", "Windows", "unix")] };

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_feature_that_an_error_can_name_exists() {
        let manifest = include_str!("../Cargo.toml");
        for (scheme, feature) in FEATURES {
            let line = format!("\n{feature} = [");
            assert!(manifest.contains(&line), "{scheme}: no feature '{feature}'");
        }
    }
}
