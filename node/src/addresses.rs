//! The addresses of a node: which ones its machine has, which it advertises, and what is wrong with them.

pub(crate) mod advertise;
mod conflicts;
pub(crate) mod interfaces;
pub(crate) mod ipv6;
mod lost;
mod own;
mod profile;
mod steady;
mod undiallable;

pub(crate) use self::{
    conflicts::AddressConflicts,
    lost::LostAddresses,
    own::{OwnAddressReader, OwnAddresses},
    profile::{Bound, OwnProfile, packed_addresses},
    steady::SteadyInterfaces,
    undiallable::warn_of_undiallable,
};
