//! Fuzz targets for everything that decodes bytes of other programs.
//!
//! A target is a function that takes any bytes, and panics if a decoder breaks a rule: what was
//! decoded is encoded to the same bytes again, and no peer that has proven nothing changes any state.
//! `cargo test` replays `corpus/` and mutations of it. `.ci/fuzz` looks for new inputs with
//! libFuzzer, whose programs are in `fuzz_targets/`.

mod addresses;
mod broker_frames;
mod certificates;
mod client_hellos;
mod client_lists;
mod codecs;
mod compression;
mod discovery;
mod endpoints;
mod frames;
mod framing;
mod gossip;
mod handshakes;
mod hub_ops;
mod key_files;
mod nats_ops;
mod protocols;
mod proxy_headers;
mod relay;
mod search;
mod shards;
mod signed_messages;
mod states;
mod tickets;
mod tree;
mod web_sockets;

mod messages;
pub mod seeds;

pub use addresses::addresses;
pub use broker_frames::broker_frames;
pub use certificates::certificates;
pub use client_hellos::client_hellos;
pub use client_lists::client_lists;
pub use codecs::codecs;
pub use compression::compression;
pub use discovery::discovery;
pub use endpoints::endpoints;
pub use frames::frames;
pub use framing::framing;
pub use gossip::gossip;
pub use handshakes::handshakes;
pub use hub_ops::hub_ops;
pub use key_files::key_files;
pub use nats_ops::nats_ops;
pub use protocols::protocols;
pub use proxy_headers::proxy_headers;
pub use relay::relay;
pub use search::search;
pub use shards::shards;
pub use signed_messages::signed_messages;
pub use states::states;
pub use tickets::tickets;
pub use tree::tree;
pub use web_sockets::web_sockets;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The name of its program and of its folder in `corpus/`.
    pub name: &'static str,
    /// Decodes an input.
    pub run: fn(&[u8]),
}

/// All targets by name.
pub const TARGETS: &[Target] = &[
    Target { name: "addresses", run: addresses },
    Target { name: "broker_frames", run: broker_frames },
    Target { name: "certificates", run: certificates },
    Target { name: "client_hellos", run: client_hellos },
    Target { name: "client_lists", run: client_lists },
    Target { name: "codecs", run: codecs },
    Target { name: "compression", run: compression },
    Target { name: "discovery", run: discovery },
    Target { name: "endpoints", run: endpoints },
    Target { name: "frames", run: frames },
    Target { name: "framing", run: framing },
    Target { name: "gossip", run: gossip },
    Target { name: "handshakes", run: handshakes },
    Target { name: "hub_ops", run: hub_ops },
    Target { name: "key_files", run: key_files },
    Target { name: "nats_ops", run: nats_ops },
    Target { name: "protocols", run: protocols },
    Target { name: "proxy_headers", run: proxy_headers },
    Target { name: "relay", run: relay },
    Target { name: "search", run: search },
    Target { name: "shards", run: shards },
    Target { name: "signed_messages", run: signed_messages },
    Target { name: "states", run: states },
    Target { name: "tickets", run: tickets },
    Target { name: "tree", run: tree },
    Target { name: "web_sockets", run: web_sockets },
];
