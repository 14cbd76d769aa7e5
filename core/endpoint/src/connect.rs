//! What the dials of the pool and those of peers have in common. Nothing here knows a peer.

pub(crate) mod checked_transport;
pub(crate) mod local_faults;
pub(crate) mod open;
pub(crate) mod policy;
pub(crate) mod race;
pub(crate) mod tested_addrs;

use rumormill_transport_api::Addr;

pub(crate) fn host(addr: &Addr) -> &str {
    addr.rest().rsplit_once(':').map_or_else(|| addr.rest(), |(host, _)| host)
}
