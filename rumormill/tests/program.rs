//! Runs the program as its users do.

pub(crate) mod process;

#[cfg(all(feature = "admin", feature = "tcp", feature = "udp", unix))]
mod admin;
#[cfg(all(feature = "admin", feature = "tcp", feature = "udp", unix))]
mod admin_untrusted_clients;
#[cfg(all(
    feature = "admin",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod admission;
#[cfg(any(feature = "quic", feature = "tls"))]
mod authority;
#[cfg(all(feature = "tcp", feature = "udp"))]
mod bench;
#[cfg(all(
    feature = "admin",
    feature = "broker",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod broker;
#[cfg(all(
    feature = "endpoint",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp"
))]
mod cluster;
#[cfg(all(
    feature = "node",
    feature = "quic",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    feature = "mem",
    unix
))]
mod config;
#[cfg(all(feature = "admin", feature = "tcp", feature = "udp", unix))]
mod dashboard;
#[cfg(all(
    feature = "demo",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "udp",
    feature = "unix",
    unix
))]
mod demo;
#[cfg(all(
    feature = "admin",
    feature = "broker",
    feature = "node",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod deploy;
#[cfg(all(
    feature = "broker",
    feature = "node",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod descriptors;
#[cfg(all(feature = "discover-file", feature = "node"))]
mod discover;
mod install_docs;
#[cfg(feature = "keys")]
mod keys;
#[cfg(all(
    feature = "node",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
pub(crate) mod node;
#[cfg(all(
    feature = "admin",
    feature = "broker",
    feature = "mem",
    feature = "quic",
    feature = "tcp",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod output;
#[cfg(all(feature = "tcp", feature = "udp"))]
mod ping;
#[cfg(all(
    feature = "node",
    feature = "quic",
    feature = "tls",
    feature = "udp",
    feature = "unix",
    feature = "mem",
    unix
))]
mod saved_files;
#[cfg(any(feature = "quic", feature = "tls"))]
mod secure;
#[cfg(all(feature = "tcp", feature = "udp", unix))]
mod serve;
#[cfg(feature = "stdio")]
mod stdio;
#[cfg(all(
    feature = "admin",
    feature = "quic",
    feature = "tcp",
    feature = "udp",
    feature = "unix",
    target_os = "linux"
))]
mod three_nodes;
#[cfg(feature = "node")]
mod ticket;
mod transports;
#[cfg(all(feature = "tcp", feature = "udp", feature = "unix", unix))]
mod unix_sockets;
mod usage;
