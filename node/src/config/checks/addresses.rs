//! Checks of a node's addresses: those to listen at, to advertise and to join.

use rumormill_endpoint::Signing;
use rumormill_gossip::{Profile, ProfileError, pack};
use rumormill_transport_api::{Addr, AddrUse, HostPort, excerpt};

use super::{Checks, ListenAddr};
use crate::config::{draft::Draft, problem::Fault};

impl Checks<'_, Draft> {
    pub(super) fn check_addresses(&mut self) {
        self.check_listen_addresses("listen", &self.addrs("listen"));
        self.check_dialled();
        self.check_schemes();
        self.check_confidential();
        self.check_advertised();
        let listeners = self.listeners();
        self.check_listeners(listeners);
    }

    fn listeners(&self) -> Vec<ListenAddr> {
        #[cfg(feature = "broker")]
        let of_broker = &*self.draft.broker.listen;
        #[cfg(not(feature = "broker"))]
        let of_broker = &[];
        let listeners = ListenAddr::list("listen", &self.draft.listen);
        listeners.into_iter().chain(ListenAddr::list("broker.listen", of_broker)).collect()
    }

    fn addrs(&self, key: &str) -> Vec<Addr> {
        match key {
            "listen" => self.draft.listen.clone(),
            "advertise" => self.draft.advertise.clone(),
            _ => self.draft.join.clone(),
        }
    }

    fn check_schemes(&mut self) {
        let schemes = self.draft.reach.schemes.clone().unwrap_or_default();
        for scheme in &schemes {
            if let Some(problem) = self.scheme_problem(scheme) {
                let location = self.location_of("reach.schemes");
                let value = format!("\"{}\"", excerpt(scheme)).into();
                let fault = Fault::Transport { problem: problem.into() };
                self.diagnostics.push(&location, "reach.schemes", Some(value), fault);
            }
        }
    }

    /// Checks that this node, or others, can dial the addresses.
    fn check_dialled(&mut self) {
        for key in ["advertise", "join"] {
            for (index, addr) in self.addrs(key).iter().enumerate() {
                // Peers dial an advertised address without its options.
                let is_own = key == "join";
                let dialled = if is_own { addr.clone() } else { addr.clone().without_options() };
                let fault = self.options_fault(addr);
                let purpose = if is_own { AddrUse::Dial } else { AddrUse::DialReceived };
                let fault = fault.or_else(|| self.address_fault(&dialled, purpose));
                if let Some(fault) = fault.or_else(|| self.listen_only_fault(addr)) {
                    self.reject_item(key, index, addr, fault);
                }
            }
        }
    }

    /// Refuses addresses without a specific IP and port, whatever their transport says.
    fn listen_only_fault(&self, addr: &Addr) -> Option<Fault> {
        let factory = self.factory(addr.scheme())?;
        let host = HostPort::parse(addr).ok().filter(|_| !factory.caps.local_only)?;
        let problem = "which no node can dial; write the address and port that others reach";
        is_listen_only(&host).then(|| Fault::Contradiction { problem: problem.into() })
    }

    fn check_confidential(&mut self) {
        let endpoint = &self.draft.endpoint;
        if !endpoint.confidential || endpoint.signing != Signing::Always {
            return;
        }
        for key in ["listen", "advertise", "join"] {
            for (index, addr) in self.addrs(key).iter().enumerate() {
                let caps = self.factory(addr.scheme()).map(|factory| factory.caps);
                if caps.is_some_and(|caps| !caps.secure && !caps.local_only) {
                    let problem = "which others can read, because endpoint.signing is \"always\", \
                                   but endpoint.confidential is true; use \"unless-secure\", or a \
                                   transport that encrypts"
                        .into();
                    self.reject_item(key, index, addr, Fault::Contradiction { problem });
                }
            }
        }
    }

    fn check_advertised(&mut self) {
        let addrs = self.addrs("advertise");
        if !addrs.is_empty() && self.draft.listen.is_empty() {
            let problem = "but it listens nowhere; set listen, too";
            return self.reject_beside("advertise", "listen", problem);
        }
        for (index, addr) in addrs.iter().enumerate() {
            if pack(addr).is_none() {
                let fault = Fault::Refused { problem: "is too long for a record".into() };
                return self.reject_item("advertise", index, addr, fault);
            }
        }
        if let Some(error) = too_many(&addrs) {
            self.reject("advertise", &format!("but that is too much for a record: {error}"));
        }
    }
}

/// Whether a node can listen there, but no peer can dial it: an unspecified IP, or port 0.
fn is_listen_only(host: &HostPort) -> bool {
    let is_any = matches!(host, HostPort::Socket(socket) if socket.ip().is_unspecified());
    is_any || host.port() == 0
}

fn too_many(addrs: &[Addr]) -> Option<ProfileError> {
    let addresses = addrs.iter().filter_map(pack).collect();
    Profile { addresses, ..Profile::default() }.check().err()
}
