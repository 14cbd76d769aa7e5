//! Finds the addresses of this node that its members cannot dial.
//!
//! Such a node still joins and works, as long as it can dial the others or a member relays. So without a
//! warning at the start, the mistake would show only when the seed is gone.

use rumormill_endpoint::{DialDenied, DialPolicy};
use rumormill_gossip::{MAX_ADDRESS, pack};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NameLookup, Transport, with_causes};

use super::advertise::is_loopback;
use crate::config::Config;

/// Logs a warning with the remedy for each address that members cannot dial.
pub(crate) fn warn_of_undiallable(
    registry: &Registry,
    config: &Config,
    bound: &[Addr],
    advertised: &[Addr],
) {
    // With `advertise`, members do not learn the addresses of the listeners.
    let listeners = if config.advertise.is_empty() { bound } else { &[] };
    let of_listeners =
        listeners.iter().filter_map(|addr| Some((addr, listener_problem(registry, addr)?)));
    let of_advertised = advertised
        .iter()
        .filter_map(|addr| Some((addr, policy_problem(registry, &config.reach, addr)?)));
    for (addr, problem) in of_listeners.chain(of_advertised) {
        tracing::warn!(%addr, "members cannot dial this address {problem}");
    }
}

/// Returns why the address of a listener does not get into the node's record whole.
fn listener_problem(registry: &Registry, addr: &Addr) -> Option<String> {
    if pack(&addr.for_peers()).is_none() {
        return Some(format!(
            "because it is too long to advertise; set advertise to an address of at most {MAX_ADDRESS} bytes"
        ));
    }
    if registry.describe_addr(addr).is_ok_and(|info| !info.needs_options()) {
        return None;
    }
    let scheme = addr.scheme();
    let configured = registry.context(scheme).ok()?.options;
    let (option, _) = addr.options().iter().find(|&(option, value)| {
        // The path of a URL is advertised, and members probably configure the transport as this node does.
        addr.path() != Some(value) && configured.get(option) != Some(value)
    })?;
    Some(format!(
        "if it needs the option {option}, since options are not advertised; set transports.{scheme}.{option} \
         on all nodes, or set advertise to an address that needs none"
    ))
}

/// Returns why members with the dial policy of this node would refuse an advertised address.
fn policy_problem(registry: &Registry, policy: &DialPolicy, addr: &Addr) -> Option<String> {
    let transport = registry.transport(addr.scheme()).ok()?;
    let is_never_looked_up =
        || transport.describe_addr(addr).is_ok_and(|info| info.name_lookup() == NameLookup::Never);
    Some(match policy.check(addr, &transport).err()? {
        DialDenied::Malformed { .. } => {
            "because reach cannot judge it; implement `Transport::describe_addr` for such addresses, \
             or set advertise to a host and a port"
                .into()
        }
        DialDenied::Name if is_never_looked_up() => {
            "because it has a name; set reach.names on all nodes".into()
        }
        // The start has its own warnings for a plain loopback address.
        DialDenied::Loopback { .. } if !is_loopback(addr) => {
            "because it is on the loopback; for a cluster on one machine set reach.loopback".into()
        }
        DialDenied::Denied { ip, .. } if ip.is_unspecified() => {
            format!("because it has {ip}; set advertise to where others reach this node")
        }
        denied @ (DialDenied::Scope | DialDenied::Transport { .. }) => {
            format!("because {}; set advertise to where others reach this node", with_causes(&denied))
        }
        // Members may well have other settings, and each logs what it refuses.
        _ => return None,
    })
}
