//! Finds the addresses of this node that its members cannot dial.
//!
//! Such a node still joins and works, as long as it can dial the others or a member relays. So without a
//! warning at the start, the mistake would show only when the seed is gone.

use rumormill_config::Settings;
use rumormill_endpoint::{DialDenied, DialPolicy};
use rumormill_gossip::{MAX_ADDRESS, pack};
use rumormill_primitives::task::boxed;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort, with_causes};

use super::advertise::is_loopback;

/// Logs a warning with the remedy for each address that members cannot dial.
pub(crate) fn warn_of_undiallable(
    registry: &Registry,
    settings: &Settings,
    bound: &[Addr],
    advertised: &[Addr],
) {
    // With `advertise`, members do not learn the addresses of the listeners.
    let listeners = if settings.advertise.is_empty() { bound } else { &[] };
    let of_listeners =
        listeners.iter().filter_map(|addr| Some((addr, listener_problem(registry, addr)?)));
    of_listeners.for_each(|(addr, problem)| warn(addr, &problem));

    let check = |addr: &Addr| {
        let transport = registry.transport(addr.scheme()).ok()?;
        Some((addr.clone(), settings.reach.policy().check_unresolved(addr, &transport)))
    };
    let checked: Vec<_> = advertised.iter().filter_map(check).collect();
    // Beside an allowed address, listeners have others that the operator has not chosen, such as that of a bridge.
    let is_needed = !settings.advertise.is_empty() || checked.iter().all(|(_, it)| it.is_err());
    for (addr, result) in checked {
        match result {
            Ok(None) => (),
            Ok(Some(name)) => {
                drop(tokio::spawn(boxed(check_name(addr, name, settings.reach.policy()))))
            }
            Err(denied) => {
                if let Some(problem) = policy_problem(&addr, &denied, is_needed) {
                    warn(&addr, &problem);
                }
            }
        }
    }
}

/// Warns if the policy denies all addresses of an advertised name. The start does not wait for a name server.
async fn check_name(addr: Addr, name: HostPort, policy: DialPolicy) {
    // The name may be registered only once this node runs, and hosts often map their own name to the loopback.
    match name.resolve().await.map(|found| policy.allowed_sockets(found)) {
        Ok(Ok(_) | Err(DialDenied::Loopback { .. } | DialDenied::Scope)) | Err(_) => (),
        Ok(Err(denied)) => warn(&addr, &own_rules_problem(&denied)),
    }
}

fn warn(addr: &Addr, problem: &str) {
    tracing::warn!(%addr, "members cannot dial this address {problem}");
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

/// Returns why members with the dial policy of this node would refuse an advertised address, if that matters.
fn policy_problem(addr: &Addr, denied: &DialDenied, is_needed: bool) -> Option<String> {
    Some(match denied {
        DialDenied::Malformed { .. } => {
            "because reach cannot judge it; implement `Transport::describe_addr` for such addresses, \
             or set advertise to a host and a port"
                .into()
        }
        DialDenied::Name => {
            "because it has a name; set reach.names on all nodes".into()
        }
        // The start has its own warnings for a plain loopback address.
        DialDenied::Loopback { .. } if is_loopback(addr) => return None,
        DialDenied::Loopback { .. } => {
            "because it is on the loopback; for a cluster on one machine set reach.loopback".into()
        }
        DialDenied::Denied { ip, .. } if ip.is_unspecified() => {
            format!("because it has {ip}; set advertise to where others reach this node")
        }
        DialDenied::Scope | DialDenied::Transport { .. } => {
            format!("because {}; set advertise to where others reach this node", with_causes(denied))
        }
        _ if is_needed => own_rules_problem(denied),
        _ => return None,
    })
}

fn own_rules_problem(denied: &DialDenied) -> String {
    let key = denied.setting().unwrap_or("reach");
    format!("if they have the {key} of this node: {denied}")
}
