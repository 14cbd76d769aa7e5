//! Checks of a node: its cluster, admission, limits and addresses.

use rumormill_endpoint::{Signing, handshake::message::MAX_HANDSHAKE_MESSAGE};
use rumormill_gossip::{Profile, ProfileError, pack};
use rumormill_transport_api::{
    Addr, AddrSyntax, AddrUse, Caps, Delivery, HostPort, IpProtocol, Transport, excerpt,
};

use super::{Checks, ListenAddr};
use crate::{
    Tls,
    draft::Draft,
    files::NEW_INVITATION,
    problem::{Fault, Severity},
};

impl Checks<'_, Draft> {
    pub(crate) fn check_node(&mut self) {
        self.check_cluster();
        self.check_admission();
        self.check_gossip();
        self.check_endpoint();
        self.check_members_max();
        self.check_common();
        self.check_addresses();
        self.check_discovery();
        self.check_transports();
        self.check_topics();
        #[cfg(feature = "broker")]
        self.check_hosted_broker();
    }

    #[cfg(feature = "broker")]
    fn check_hosted_broker(&mut self) {
        let addrs = self.draft.hosted.broker.listen.clone();
        self.check_listen_addresses("broker.listen", &addrs);
        self.check_streams("broker.listen", &addrs);
        self.check_broker(Some(&addrs));
        if !addrs.is_empty()
            && self.draft.hosted.topics.is_empty()
            && !self.invalid_keys.contains("topics")
        {
            let problem = "but there are no topics; add tables [[topics]]";
            self.reject("broker.listen", problem);
        } else if addrs.is_empty() && !self.draft.hosted.topics.is_empty() {
            let location = self.location_of("topics[0]");
            let fault = Fault::Missing { remedy: "say where the broker of these topics listens" };
            self.diagnostics.push(&location, "broker.listen", None, fault);
        }
    }

    fn check_cluster(&mut self) {
        if !self.locations.contains_key("node.cluster") {
            self.missing("node.cluster", "give the cluster a name that no other has");
        }
    }

    fn check_gossip(&mut self) {
        let gossip = &self.draft.gossip;
        let is_timeout_long = gossip.probe_interval <= gossip.probe_timeout;
        let is_interval_long = gossip.record_age_max <= gossip.resign_interval;
        let is_kept_short = gossip.tombstones_kept < gossip.record_age_max;
        if is_timeout_long {
            let remedy = "make the timeout shorter than the interval";
            self.clash("gossip.probe_timeout", "gossip.probe_interval", remedy);
        }
        if is_interval_long {
            let remedy = "make the interval shorter than that age, by half or more";
            self.clash("gossip.resign_interval", "gossip.record_age_max", remedy);
        }
        if is_kept_short {
            let remedy = "keep tombstones at least for that age, or the dead return by replay";
            self.clash("gossip.tombstones_kept", "gossip.record_age_max", remedy);
        }
    }

    /// Warns if both limits are set, and that of the members cannot be reached. A default follows the
    /// other limit.
    fn check_members_max(&mut self) {
        let key = "gossip.members_max";
        if let Some(max_peers) = self.draft.endpoint.max_peers
            && self.locations.contains_key(key)
            && self.draft.gossip.members_max > max_peers
        {
            let problem = format!(
                "but endpoint.max_peers is {max_peers}, and each member is a peer; raise that, too"
            );
            let location = self.location_of(key);
            let value = self.value_excerpt(key);
            let fault = Fault::Contradiction { problem: problem.into() };
            self.diagnostics.report(Severity::Warning, &location, key, value, fault);
        }
    }

    fn check_endpoint(&mut self) {
        let endpoint = &self.draft.endpoint;
        let needed = endpoint.max_message.saturating_add(MESSAGE_OVERHEAD_BYTES);
        let is_cap_low = endpoint.retry.cap < endpoint.retry.base;
        let queues =
            [("endpoint.outbox.bytes", endpoint.outbox), ("endpoint.inbox.bytes", endpoint.inbox)];
        if is_cap_low {
            let remedy = "make the longest wait at least the first";
            self.clash("endpoint.retry.cap", "endpoint.retry.base", remedy);
        }
        for (key, queue) in queues {
            // A queue whose limit is not set takes one message of any allowed length.
            if queue.bytes.is_some_and(|bytes| bytes < needed) {
                let remedy = "make room for one of the longest, and 64 bytes more";
                self.clash(key, "endpoint.max_message", remedy);
            }
        }
    }

    fn check_admission(&mut self) {
        match *self.chosen_admissions() {
            [] if !self.invalid_keys.iter().any(|key| key.starts_with(OPEN)) => {
                self.missing(OPEN, ADMISSION_REMEDY);
            }
            [NODES] => self.check_nodes(),
            [ISSUERS] => self.check_issuers(),
            [] | [_] => (),
            [first, ref others @ ..] => {
                others.iter().for_each(|other| self.reject_both(first, other));
            }
        }
        if !self.draft.admission.revocations.is_empty() && !self.draft.admission.has_tickets() {
            self.reject("admission.revocations", "but tickets count only with admission.issuers");
        }
        self.check_permissive();
        if self.draft.identity.is_some() {
            self.check_passed_identity();
        } else if self.draft.node.ticket.is_some() && self.draft.node.identity.is_none() {
            let problem = "but a ticket is for one key; name that key's file by node.identity";
            self.reject_beside("node.ticket", IDENTITY, problem);
        }
    }

    fn check_permissive(&mut self) {
        let key = "admission.permissive";
        let admission = &self.draft.admission;
        if !admission.permissive {
            return;
        }
        if admission.issuer_key.is_some() {
            self.reject(key, "but a node with the issuer's key has to check tickets; leave it out");
        } else if admission.open || admission.nodes.is_some() {
            self.reject(
                key,
                "but this node has no ticket; set admission.secret_file as its admission",
            );
        }
    }

    /// Refuses the files of what the program passes.
    fn check_passed_identity(&mut self) {
        let has_ticket = self.draft.identity.iter().any(|identity| identity.ticket.is_some());
        if self.draft.has_passed_key() && self.draft.node.identity.is_some() {
            self.reject(IDENTITY, "but the program passes a key; leave one of them out");
        }
        if has_ticket && self.draft.node.ticket.is_some() {
            self.reject("node.ticket", "but the program passes a ticket; leave one of them out");
        }
    }

    /// Returns the keys that say which nodes may be members. Exactly one is valid.
    fn chosen_admissions(&self) -> Vec<&'static str> {
        let admission = &self.draft.admission;
        let open = admission.open.then_some(OPEN);
        let nodes = admission.nodes.as_ref().map(|_| NODES);
        let tickets = [
            (!admission.secrets.is_empty()).then_some("admission.secrets"),
            admission.secret_file.as_ref().map(|_| "admission.secret_file"),
            admission.issuer_key.as_ref().map(|_| "admission.issuer_key"),
            admission.issuers.as_ref().map(|_| ISSUERS),
        ];
        // All of these mean tickets, so they go together.
        [open, nodes, tickets.into_iter().flatten().next()].into_iter().flatten().collect()
    }

    fn reject_both(&mut self, key: &'static str, other: &'static str) {
        let (later, first) = self.by_order(other, key);
        let is_move = key == OPEN && other.starts_with("admission.secret");
        let hint = if is_move {
            ", and admission.permissive while the cluster moves to the secret"
        } else {
            ""
        };
        let problem = format!("but {first} is set, too; choose one of them{hint}");
        self.reject_beside(later, first, &problem);
    }

    fn check_nodes(&mut self) {
        if self.draft.admission.nodes.iter().any(|nodes| nodes.is_empty()) {
            let problem = "but then no node may join; list the cluster's nodes";
            self.reject(NODES, problem);
        } else if self.draft.identity.is_none() && self.draft.node.identity.is_none() {
            let problem = "but no list has the fresh key that this node makes at each start; name \
                           its key's file by node.identity";
            self.reject_beside(NODES, IDENTITY, problem);
        }
    }

    fn check_issuers(&mut self) {
        let is_passed = self.draft.identity.iter().any(|identity| identity.ticket.is_some());
        if self.draft.admission.issuers.iter().any(|issuers| issuers.is_empty()) {
            self.reject(ISSUERS, "but then no node may join; list the issuers whose tickets count");
        } else if !is_passed && self.draft.node.ticket.is_none() {
            let problem = if self.draft.node.state_dir.is_some() {
                &format!("but the state directory has no ticket; {NEW_INVITATION}")
            } else {
                "but this node has none of their tickets; name its file by node.ticket"
            };
            self.reject_beside(ISSUERS, "node.ticket", problem);
        }
    }

    fn check_addresses(&mut self) {
        self.check_listen_addresses("listen", &self.addrs("listen"));
        self.check_datagram_sizes();
        self.check_dialled();
        self.check_schemes();
        self.check_confidential();
        self.check_post_quantum();
        self.check_mutual_tls();
        self.check_advertised();
        let listeners = self.listeners();
        self.check_listeners(listeners);
    }

    fn listeners(&self) -> Vec<ListenAddr> {
        #[cfg(feature = "broker")]
        let of_broker = &*self.draft.hosted.broker.listen;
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
    fn listen_only_fault(&mut self, addr: &Addr) -> Option<Fault> {
        let factory = self.factory(addr.scheme())?;
        let info = self.describe(addr).filter(|_| !factory.caps.local_only)?;
        let problem = "which no node can dial; write the address and port that others reach";
        info.hosts()
            .iter()
            .any(is_listen_only)
            .then(|| Fault::Contradiction { problem: problem.into() })
    }

    /// Refuses listeners whose datagrams cannot carry a handshake. Beside one that works, they get a warning.
    fn check_datagram_sizes(&mut self) {
        let addrs = self.addrs("listen");
        let too_small = |(index, addr): (usize, &Addr)| {
            let caps = self.trial(addr.scheme(), addr.options())?.caps();
            let is_too_small =
                caps.delivery == Delivery::Datagram && caps.max_message < MAX_HANDSHAKE_MESSAGE;
            is_too_small.then_some((index, caps.max_message))
        };
        let found: Vec<_> = addrs.iter().enumerate().filter_map(too_small).collect();
        let severity = if found.len() == addrs.len() { Severity::Error } else { Severity::Warning };
        for (index, len) in found {
            let problem = format!(
                "but its datagrams have at most {len} bytes, and a node needs {MAX_HANDSHAKE_MESSAGE}; raise the \
                 transport's max_message, or listen on another transport, such as tcp"
            );
            let location = self.item_location("listen", index);
            let value = Some(format!("\"{}\"", excerpt(&addrs[index].to_string())).into());
            let fault = Fault::Contradiction { problem: problem.into() };
            self.diagnostics.report(severity, &location, "listen", value, fault);
        }
    }

    fn check_post_quantum(&mut self) {
        let endpoint = &self.draft.endpoint;
        if endpoint.require_post_quantum && endpoint.signing == Signing::Always {
            let key = "endpoint.require_post_quantum";
            let problem = "but endpoint.signing is \"always\", which leaves out the key exchange; remove one of them";
            let (location, value) = (self.location_of(key), self.value_excerpt(key));
            let fault = Fault::Contradiction { problem: problem.into() };
            self.diagnostics.report(Severity::Error, &location, key, value, fault);
        }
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

    fn check_mutual_tls(&mut self) {
        let tls = self.draft.tls.clone();
        let has_files = self.has_certificates(Tls::KEYS, &tls.certificates());
        if !has_files && (tls.required || !tls.names.is_empty()) {
            let key = if tls.required { "tls.required" } else { "tls.names" };
            let problem = "but the node has no certificate; set tls.ca, tls.cert and tls.key";
            return self.reject_beside(key, "tls.cert", problem);
        }
        for key in ["listen", "advertise", "join"].into_iter().filter(|_| tls.required) {
            for (index, addr) in self.addrs(key).iter().enumerate() {
                if self.describe(addr).is_some_and(|info| !info.supports_mutual_tls()) {
                    let problem = "which has no mutual TLS, but tls.required is true; use tls, \
                                   quic, or wss and wt without the options ca and cert_hash"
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
        self.check_advertised_schemes(&addrs);
    }

    /// Warns of an advertised transport at which the node does not listen.
    fn check_advertised_schemes(&mut self, addrs: &[Addr]) {
        let listen = self.addrs("listen");
        let has_plain_url =
            listen.iter().any(|own| self.url_caps(own).is_some_and(|caps| !caps.secure));
        let mut is_served = |addr: &Addr| {
            // A proxy may end the TLS of a URL.
            listen.iter().any(|own| own.scheme() == addr.scheme())
                || has_plain_url && self.url_caps(addr).is_some_and(|caps| caps.secure)
        };
        let Some(addr) = addrs.iter().find(|addr| !is_served(addr)) else { return };
        let scheme = addr.scheme();
        let problem = format!(
            "but the node does not listen at {scheme}; advertise the schemes of listen, or add {scheme} there"
        );
        let location = self.location_of("advertise");
        let value = Some(format!("\"{}\"", excerpt(&addr.to_string())).into());
        let fault = Fault::Contradiction { problem: problem.into() };
        self.diagnostics.report(Severity::Warning, &location, "advertise", value, fault);
    }

    /// Returns the capabilities of the transport, if the address is a URL over TCP.
    fn url_caps(&mut self, addr: &Addr) -> Option<Caps> {
        let info =
            self.describe(addr).filter(|info| info.ip_protocol() == Some(IpProtocol::Tcp))?;
        let caps = self.factory(addr.scheme())?.caps;
        matches!(info.syntax()?, AddrSyntax::Url { .. }).then_some(caps)
    }

    fn check_discovery(&mut self) {
        for (index, source) in self.draft.discover.clone().iter().enumerate() {
            let built = self.draft.source_context(source).build();
            let scheme = source.options().get("scheme");
            let problem = built.err().map(|error| error.to_string());
            if let Some(problem) = problem.or_else(|| self.scheme_problem(scheme?)) {
                let fault = Fault::Transport { problem: problem.into() };
                self.reject_item("discover", index, source, fault);
            }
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

/// What the endpoint counts for a message in addition to its length.
const MESSAGE_OVERHEAD_BYTES: usize = 64;
const OPEN: &str = "admission";
const NODES: &str = "admission.nodes";
const ISSUERS: &str = "admission.issuers";
const IDENTITY: &str = "node.identity";
const ADMISSION_REMEDY: &str = "choose which nodes may join: admission.secret_file, admission.nodes, \
                      admission.issuers, or admission = \"open\" for all";
