//! Checks for each key that is a list of addresses.

#[cfg(feature = "broker")]
use rumormill_transport_api::Delivery;
use rumormill_transport_api::{Addr, AddrUse, Error, Options, Transport, excerpt};

use super::Checks;
use crate::config::{kind::ConfigKind, origin::SourceLocation, problem::Fault};

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks that the transports can listen at all addresses of a list.
    pub(in crate::config) fn check_listen_addresses(&mut self, key: &'static str, addrs: &[Addr]) {
        for (index, addr) in addrs.iter().enumerate() {
            let fault = if self.is_nats(addr) && key != "listen" {
                nats_fault(addr)
            } else {
                self.options_fault(addr).or_else(|| self.address_fault(addr, AddrUse::Listen))
            };
            if let Some(fault) = fault {
                self.reject_item(key, index, addr, fault);
            }
        }
    }

    /// Returns why the registry has no such transport, or why the transport refuses the options of
    /// the address.
    pub(super) fn options_fault(&self, addr: &Addr) -> Option<Fault> {
        if self.is_nats(addr) {
            let problem = "is for the clients of a broker; write it into broker.listen";
            return Some(Fault::Refused { problem: problem.into() });
        }
        let problem = self.options_problem(addr.scheme(), addr.options())?;
        Some(Fault::Transport { problem: problem.into() })
    }

    /// Whether an address is that of a broker's listener for NATS clients, which is no transport.
    pub(in crate::config) fn is_nats(&self, addr: &Addr) -> bool {
        ["nats", "nats+http", "nats+ws"].contains(&addr.scheme())
            && !self.registry.contains(addr.scheme())
    }

    /// Returns why the transport cannot use the address for this purpose.
    pub(super) fn address_fault(&mut self, addr: &Addr, purpose: AddrUse) -> Option<Fault> {
        let transport = self.trial(addr.scheme(), &Options::default())?;
        let checked = transport.check_addr(addr, purpose);
        Some(match checked.and_then(|()| transport.check_files(addr, purpose)).err()? {
            Error::Address { problem, .. } => Fault::Refused { problem },
            error => Fault::Transport { problem: error.to_string().into() },
        })
    }

    /// Checks that the transports deliver streams: a broker's messages must arrive, and in order.
    #[cfg(feature = "broker")]
    pub(in crate::config) fn check_streams(&mut self, key: &'static str, addrs: &[Addr]) {
        for (index, addr) in addrs.iter().enumerate() {
            let caps = self.factory(addr.scheme()).map(|factory| factory.caps);
            if caps.is_some_and(|caps| caps.delivery != Delivery::Stream) {
                let problem = "may lose messages, and a broker's must arrive; use a \
                               transport that delivers a stream, such as tcp";
                let fault = Fault::Refused { problem: problem.into() };
                self.reject_item(key, index, addr, fault);
            }
        }
    }

    pub(in crate::config) fn reject_item(
        &mut self,
        key: &'static str,
        index: usize,
        addr: &Addr,
        fault: Fault,
    ) {
        let value = format!("\"{}\"", excerpt(&addr.to_string())).into();
        let location = self.item_location(key, index);
        self.diagnostics.push(&location, key, Some(value), fault);
    }

    pub(in crate::config) fn item_location(&self, key: &str, index: usize) -> SourceLocation {
        let found = self.locations.get(key);
        let location = found.map(|found| found.items.get(index).unwrap_or(&found.location).clone());
        location.unwrap_or_else(SourceLocation::unset)
    }
}

/// Returns why a broker cannot listen for NATS clients at an address.
#[cfg(feature = "nats")]
fn nats_fault(addr: &Addr) -> Option<Fault> {
    Some(match rumormill_broker::nats::check_addr(addr).err()? {
        Error::Address { problem, .. } => Fault::Refused { problem },
        error => Fault::Transport { problem: error.to_string().into() },
    })
}

#[cfg(not(feature = "nats"))]
fn nats_fault(_: &Addr) -> Option<Fault> {
    Some(Fault::Refused { problem: "is for NATS clients; build with the feature nats".into() })
}
