//! The kinds of networks, and the defaults that they decide.

use rumormill_gossip as gossip;
use rumormill_transport_api::Timeouts;

/// A kind of network, which decides the defaults of gossip, of timeouts, and of `reach`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Preset {
    /// One data centre.
    #[default]
    Lan,
    /// One machine: gossip as on one machine, and members are dialled at all loopback addresses and
    /// sockets of this machine.
    Local,
    /// Round trips of more than half a second: gossip as across continents, and the longest
    /// timeouts.
    Satellite,
    /// Several continents.
    Wan,
}

impl Preset {
    /// Returns the value of `node.preset`.
    #[doc(hidden)]
    pub fn name(self) -> &'static str {
        let name = PRESETS.iter().find(|(_, preset)| *preset == self);
        name.expect("invariant: every preset is in the table").0
    }

    pub(super) fn gossip(self) -> gossip::Config {
        match self {
            Self::Lan => gossip::Config::lan(),
            Self::Local => gossip::Config::local(),
            Self::Satellite | Self::Wan => gossip::Config::wan(),
        }
    }

    pub(super) fn timeouts(self) -> Timeouts {
        match self {
            Self::Lan | Self::Local => Timeouts::lan(),
            Self::Satellite => Timeouts::satellite(),
            Self::Wan => Timeouts::wan(),
        }
    }
}

pub(super) const PRESETS: &[(&str, Preset)] = &[
    ("lan", Preset::Lan),
    ("wan", Preset::Wan),
    ("satellite", Preset::Satellite),
    ("local", Preset::Local),
];
