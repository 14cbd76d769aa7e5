//! The addresses of a node: which ones its machine has, which it advertises, and what is wrong with them.

pub(crate) mod advertise;
mod conflicts;
mod evidence;
pub(crate) mod interfaces;
mod internal;
pub(crate) mod ipv6;
mod lost;
mod machine;
mod own;
mod profile;
mod relayed;
mod steady;
mod undiallable;

pub(crate) use self::{
    conflicts::AddressConflicts,
    evidence::Evidence,
    lost::LostAddresses,
    machine::MachineAddresses,
    own::{OwnAddressReader, ip_of},
    profile::{Bound, MachineIps, OwnProfile, packed_addresses},
    relayed::warn_while_relayed,
    undiallable::warn_of_undiallable,
};
