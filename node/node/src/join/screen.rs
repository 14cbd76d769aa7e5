//! Which candidates of a source may be dialled.
//!
//! Names are resolved first, and the dial policy judges their addresses. So a name cannot lead to an
//! address that the policy denies. A name that only its transport resolves needs `reach.names`.

use std::{cell::LazyCell, collections::BTreeMap, sync::Arc};

use rumormill_discovery::Candidate;
use rumormill_endpoint::{DialDenied, DialPolicy};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, NameLookup, NodeId, Transport, with_causes};
use tokio::task::JoinSet;
use tracing::debug;

use super::lookups::{Lookup, Resolver};
use crate::addresses::OwnAddressReader;

/// What decides whether a node dials a candidate.
pub(super) struct Screen {
    pub(super) node: NodeId,
    pub(super) registry: Arc<Registry>,
    pub(super) policy: DialPolicy,
    /// `None` for a client, which has no address.
    pub(super) own_addrs: Option<OwnAddressReader>,
}

/// The result for a list.
#[derive(Default)]
pub(super) struct Screened {
    pub(super) allowed: Vec<Candidate>,
    /// The number of candidates without an allowed address, and the reason for the first of them.
    pub(super) skipped: usize,
    pub(super) reason: Option<String>,
}

/// The look-ups of the names in a list. Dropping it ends them.
pub(super) struct Names {
    waiting: Vec<(Addr, Lookup)>,
    running: JoinSet<Option<(Addr, Vec<Addr>)>>,
}

impl Screen {
    pub(super) fn look_up(&self, listed: &[Candidate]) -> Names {
        let look_up = |addr: &Addr| Some((addr.clone(), self.registry.look_up(addr)?));
        let waiting = listed.iter().filter_map(|candidate| look_up(&candidate.addr)).collect();
        Names { waiting, running: JoinSet::new() }
    }

    pub(super) fn name_lookup(&self, addr: &Addr) -> NameLookup {
        self.registry.describe_addr(addr).map_or(NameLookup::Never, |info| info.name_lookup())
    }

    /// Replaces the names of a list by their addresses, and keeps what may be dialled.
    pub(super) fn apply(
        &self,
        listed: &[Candidate],
        names: &BTreeMap<Addr, Vec<Addr>>,
    ) -> Screened {
        let mut screened = Screened::default();
        let own = LazyCell::new(|| self.own_addrs.as_ref().map(|reader| (reader, reader.read())));
        let is_own = |addr: &Addr| {
            own.as_ref().is_some_and(|(reader, own)| own.contains(addr) || reader.is_own_name(addr))
        };
        for candidate in listed {
            let itself = std::slice::from_ref(&candidate.addr);
            let addrs = names.get(&candidate.addr).map_or(itself, Vec::as_slice);
            let before = screened.allowed.len();
            let mut reason = String::new();
            for addr in addrs {
                // This node is never dialled.
                match if candidate.node == Some(self.node) { Ok(()) } else { self.check(addr) } {
                    Ok(()) => screened.allowed.push(at(candidate, addr)),
                    // That is no problem of the list. With this node's id, the address is never dialled.
                    Err(_) if candidate.node.is_none() && is_own(addr) => {
                        debug!(%addr, "a source lists this node at an address that it may not dial");
                        let mut own = at(candidate, addr);
                        own.node = Some(self.node);
                        screened.allowed.push(own);
                    }
                    Err(why) => reason = format!("{addr} is not dialled: {why}"),
                }
            }
            if screened.allowed.len() == before {
                screened.skipped += 1;
                screened.reason.get_or_insert(reason);
            }
        }
        screened
    }

    /// Whether the address of a member is worth remembering. A name is resolved and checked when it is listed.
    pub(super) fn may_allow(&self, addr: &Addr) -> bool {
        let transport = self.registry.transport(addr.scheme());
        transport.is_ok_and(|transport| self.policy.check_unresolved(addr, &transport).is_ok())
    }

    /// Checks an address that is dialled as it is.
    pub(super) fn check(&self, addr: &Addr) -> Result<(), String> {
        let transport = self.registry.transport(addr.scheme());
        let transport = transport.map_err(|error| error.for_operators())?;
        transport.check_addr(addr, AddrUse::DialReceived).map_err(|error| with_causes(&error))?;
        self.policy.check(addr, &transport).map_err(|denied| match denied {
            DialDenied::Name if self.name_lookup(addr) != NameLookup::Never => {
                "its name is not resolved; check the name and the name servers".into()
            }
            DialDenied::Options => "it has options; set them in [transports] instead".into(),
            denied => format!("{denied} (in [reach])"),
        })
    }
}

impl Names {
    pub(super) fn is_done(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    /// Runs the look-ups to their end. A name that fails keeps what it has in `resolved`. Cancel-safe.
    pub(super) async fn finish(&mut self, resolved: &mut BTreeMap<Addr, Vec<Addr>>) {
        loop {
            while self.running.len() < MAX_CONCURRENT_LOOKUPS
                && let Some((name, lookup)) = self.waiting.pop()
            {
                self.running.spawn(async move {
                    let mut addrs = lookup.await.ok().filter(|addrs| !addrs.is_empty())?;
                    addrs.truncate(MAX_ADDRS_OF_NAME);
                    Some((name, addrs))
                });
            }
            let Some(ended) = self.running.join_next().await else { return };
            resolved.extend(ended.ok().flatten());
        }
    }
}

fn at(candidate: &Candidate, addr: &Addr) -> Candidate {
    let mut candidate = candidate.clone();
    candidate.addr = addr.clone();
    candidate
}

/// Each look-up blocks a thread.
const MAX_CONCURRENT_LOOKUPS: usize = 8;
/// The addresses of one name that are used.
const MAX_ADDRS_OF_NAME: usize = 32;
