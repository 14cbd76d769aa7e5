//! Checks of a broker and its topics, whether it stands alone or in a node.

use std::{collections::BTreeMap, path::Path};

use rumormill_broker::{
    Access, OverflowPolicy, Principal, Routing, TopicConfig, TopicName,
    wire::{Deliver, LENGTH_PREFIX_LEN},
};
use rumormill_transport_api::{Addr, Transport, excerpt};

use super::{Checks, ListenAddr};
use crate::{
    broker::{self, MAX_MESSAGE, Server, has_max_message},
    hosted::BrokerKeys,
    kind::ConfigKind,
    origin::SourceLocation,
    problem::{Fault, Severity},
    topic::{Draft, KEYS, LIST, path, show_principal, split},
};

impl<K: ConfigKind> Checks<'_, K> {
    /// Checks what all brokers have. `addrs` are those at which it listens; `None` if they are invalid.
    pub(super) fn check_broker(&mut self, addrs: Option<&[Addr]>) {
        if let Some(addrs) = addrs {
            self.check_fits_transports(addrs);
            self.check_certificates(addrs);
            self.check_access(addrs);
        }
        #[cfg(feature = "nats")]
        self.check_uplink(addrs);
        let publish_window = self.draft.hosted().publish_window;
        self.check_fits_largest_message(K::BROKER_KEYS.publish_window, publish_window);
        let memory = self.draft.hosted().broker.config.limits.memory;
        self.check_fits_largest_message(K::BROKER_KEYS.memory, Some(memory));
    }

    /// Checks the addresses of the uplink, their options, and the files that these name.
    #[cfg(feature = "nats")]
    fn check_uplink(&mut self, addrs: Option<&[Addr]>) {
        let key = K::BROKER_KEYS.uplink;
        let hubs = &self.draft.hosted().broker.uplink;
        if hubs.is_empty() {
            return;
        }
        // A broker that is no node always has an address.
        if addrs.is_some_and(<[Addr]>::is_empty) {
            let problem = "but the node hosts no broker; set broker.listen";
            self.reject_beside(key, "broker.listen", problem);
        } else if let Err(error) = rumormill_broker::nats::check_uplink(hubs) {
            // The value is not repeated, since it may have a password.
            let fault = Fault::Transport { problem: error.to_string().into() };
            self.diagnostics.push(&self.location_of(key), key, None, fault);
        }
    }

    pub(super) fn check_topics(&mut self) {
        let topics = self.draft.topics().clone();
        self.check_names(&topics);
        for (index, topic) in topics.iter().enumerate() {
            self.check_room(index, topic);
            self.check_buffer_size(index, topic);
            self.check_unused_keys(index, topic);
            self.check_groups(index, topic);
        }
        self.check_dead_letters(&topics);
    }

    fn check_names(&mut self, topics: &[Draft]) {
        let mut known: BTreeMap<&TopicName, usize> = BTreeMap::new();
        for (index, topic) in topics.iter().enumerate() {
            let key = path(index, "name");
            let Some(name) = &topic.name else {
                if !self.invalid_keys.contains(&key) {
                    let location = self.location_of(&format!("{LIST}[{index}]"));
                    let fault = Fault::Missing { remedy: "give the topic a name" };
                    self.diagnostics.push(&location, key, None, fault);
                }
                continue;
            };
            if let Some(first) = known.insert(name, index) {
                known.insert(name, first);
                let first = self.location_of(&path(first, "name"));
                self.reject_path(
                    &key,
                    &format!("but so is a topic at {}; choose another name", first.origin),
                );
            }
        }
    }

    /// Checks that the largest message of each topic fits into a limit, if the limit is set.
    fn check_fits_largest_message(&mut self, key: &'static str, max: Option<usize>) {
        let Some(max) = max.filter(|_| !self.invalid_keys.contains(key)) else { return };
        let size = |topic: &Draft| topic.topic.max_message_size;
        let topics = self.draft.topics().clone();
        let too_large = topics.iter().position(|topic| max < size(topic));
        if let Some(index) = too_large {
            let path = path(index, "max_message_size");
            let value = self.value_excerpt(&path).unwrap_or_default();
            let problem = format!("but {path} is {value}; make it at least as large");
            self.reject(key, &problem);
        }
    }

    /// Checks that the longest message of each topic fits into a frame of each transport over which
    /// subscribers come. Otherwise the broker refuses them.
    fn check_fits_transports(&mut self, addrs: &[Addr]) {
        let frames: Vec<_> =
            addrs.iter().filter_map(|addr| Some((self.max_frame(addr)?, addr))).collect();
        let Some((shortest, addr)) = frames.iter().min_by_key(|(max, _)| *max) else { return };
        let longest = frames.iter().map(|(max, _)| *max).max().unwrap_or_default();
        for (index, topic) in self.draft.topics().clone().iter().enumerate() {
            let name = topic.name.as_ref().map_or("", TopicName::as_str);
            let overhead = Deliver::head_len(name) + LENGTH_PREFIX_LEN;
            let needed = topic.topic.max_message_size.saturating_add(overhead);
            let key = path(index, "max_message_size");
            if needed <= *shortest || self.invalid_keys.contains(&key) {
                continue;
            }
            let max = shortest.saturating_sub(overhead);
            let problem = format!(
                "but {addr} delivers messages of {max}B at most; write no more, or let its option \
                 {MAX_MESSAGE} be {needed}B or more"
            );
            // The size may be a default. The topic itself is set.
            let is_set = self.locations.contains_key(&key);
            let located = if is_set { key.clone() } else { format!("{LIST}[{index}]") };
            let location = self.location_of(&located);
            let value = self.value_excerpt(&key);
            let severity = if longest < needed { Severity::Error } else { Severity::Warning };
            let fault = Fault::Contradiction { problem: problem.into() };
            self.diagnostics.report(severity, &location, key, value, fault);
        }
    }

    /// Returns the length of the longest frame that the transport of an address carries. Unless its
    /// option is set, the broker makes it long enough.
    fn max_frame(&mut self, addr: &Addr) -> Option<usize> {
        let of_transport = self.draft.transports().get(addr.scheme());
        let is_set = [Some(addr.options()), of_transport]
            .into_iter()
            .flatten()
            .any(|options| options.get(MAX_MESSAGE).is_some());
        if !is_set && self.factory(addr.scheme()).is_some_and(|it| has_max_message(&it)) {
            return Some(usize::MAX);
        }
        Some(self.trial(addr.scheme(), addr.options())?.caps().max_message)
    }

    /// Checks that each client that a topic admits can prove who it is at one of the addresses.
    fn check_access(&mut self, addrs: &[Addr]) {
        let BrokerKeys { certificates: [ca, cert, key], listen, .. } = K::BROKER_KEYS;
        let certificates = self.draft.hosted().certificates.clone();
        if self.invalid_keys.contains(listen) {
            return;
        }
        // A program may have given the transports certificates itself.
        let has_authorities = |addr: &Addr| {
            let credentials = self.registry.context(addr.scheme()).ok()?.credentials?;
            Some(!credentials.authorities.is_empty())
        };
        let has_users = |addr: &Addr| {
            self.is_nats(addr) && ["auth", "ca"].iter().any(|key| addr.options().get(key).is_some())
        };
        let names = certificates.files().is_some() && self.is_any(addrs, |caps| caps.secure)
            || addrs.iter().any(|addr| has_authorities(addr) == Some(true) || has_users(addr));
        let processes = self.is_any(addrs, |caps| caps.local_only);
        let no_names = format!(
            "which only a certificate proves; set {ca}, {cert} and {key}, and listen over tls or quic"
        );
        let no_processes = format!(
            "which only a Unix socket proves; add one to {listen}, as in \
             \"unix:///run/rumormill/broker.sock\""
        );
        for (index, topic) in self.draft.topics().clone().iter().enumerate() {
            let in_groups =
                Access::Only(topic.topic.groups.iter().map(|it| it.client.clone()).collect());
            let access = [
                ("publish", &topic.topic.publish),
                ("subscribe", &topic.topic.subscribe),
                (IN_GROUP, &in_groups),
            ];
            for (name, access) in access {
                let Access::Only(principals) = access else { continue };
                if self.invalid_keys.contains(&path(index, name)) {
                    continue;
                }
                let problem = |principal: &Principal| match principal {
                    #[cfg(feature = "nats")]
                    Principal::Name(name) if **name == *rumormill_broker::nats::UPLINK_NAME => None,
                    Principal::Name(_) if !names => Some(&*no_names),
                    Principal::Uid(_) | Principal::Gid(_) if !processes => Some(&*no_processes),
                    _ => None,
                };
                let is_closed = principals.iter().all(|it| problem(it).is_some());
                let severity = if is_closed { Severity::Error } else { Severity::Warning };
                for (item, principal) in principals.iter().enumerate() {
                    let Some(problem) = problem(principal) else { continue };
                    let path = path(index, name);
                    let location = self.item_location(&path, item);
                    let value = format!("\"{}\"", excerpt(&show_principal(principal))).into();
                    let fault = Fault::Contradiction { problem: problem.into() };
                    self.diagnostics.report(severity, &location, path, Some(value), fault);
                }
            }
        }
    }

    fn check_room(&mut self, index: usize, topic: &Draft) {
        let largest = topic.topic.max_message_size;
        let size = path(index, "max_message_size");
        let bytes = path(index, "buffer_bytes");
        let is_invalid = self.invalid_keys.contains(&size) || self.invalid_keys.contains(&bytes);
        if !is_invalid && topic.buffer_bytes.is_some_and(|bytes| bytes < largest) {
            let problem = "but one message of max_message_size needs more; make room for it";
            self.reject_path(&bytes, problem);
        }
    }

    /// Warns of a `buffer_size` that ordinary messages cannot reach with the default `buffer_bytes`.
    fn check_buffer_size(&mut self, index: usize, topic: &Draft) {
        let TopicConfig { max_messages, max_message_size, .. } = topic.topic;
        let len = max_message_size.min(ORDINARY_MESSAGE_LEN);
        let fitting = topic.max_bytes() / len;
        let is_set = max_messages != TopicConfig::default().max_messages;
        let has_bytes = topic.buffer_bytes.is_some()
            || self.invalid_keys.contains(&path(index, "buffer_bytes"));
        if !is_set || has_bytes || max_messages <= fitting {
            return;
        }
        let key = path(index, "buffer_size");
        let location = self.location_of(&key);
        let value = self.value_excerpt(&key);
        let problem = format!(
            "but the default of buffer_bytes holds only {fitting} messages of {len}B; set \
             buffer_bytes too, within {}",
            K::BROKER_KEYS.memory
        );
        let fault = Fault::Capped { problem: problem.into() };
        self.diagnostics.report(Severity::Warning, &location, key, value, fault);
    }

    /// Rejects keys that have no effect with this routing or policy.
    fn check_unused_keys(&mut self, index: usize, topic: &Draft) {
        let mut draft = topic.clone();
        if topic.topic.routing == Routing::Fanout
            && !self.invalid_keys.contains(&path(index, "routing"))
        {
            // Stored files may spell out the default of 0.12 for each topic.
            draft.max_deliveries.take_if(|max| *max == 5);
            for key in [
                "ack_timeout",
                "max_deliveries",
                "redelivery_delays",
                "dead_letter",
                "allow_unacked",
            ] {
                let problem =
                    "but this topic is no queue; set routing = \"queue\", or leave it out";
                self.reject_if_set(&path(index, key), &mut draft, problem);
            }
        }
        if topic.topic.routing == Routing::Queue {
            for key in ["keep_messages", "keep_time"] {
                let problem = "but a queue keeps its messages until they are acked; leave it out";
                self.reject_if_set(&path(index, key), &mut draft, problem);
            }
        } else if topic.topic.retention.messages == 0
            && !self.invalid_keys.contains(&path(index, "keep_messages"))
        {
            let problem = "but this topic keeps no messages; set keep_messages, or leave it out";
            self.reject_if_set(&path(index, "keep_time"), &mut draft, problem);
        }
        if topic.policy() != OverflowPolicy::Block
            && !self.invalid_keys.contains(&path(index, "policy"))
        {
            let problem = "but this topic does not block; set policy = \"block\", or leave it out";
            self.reject_if_set(&path(index, "block_timeout"), &mut draft, problem);
        }
    }

    /// Rejects permissions for groups that would not limit their client.
    fn check_groups(&mut self, index: usize, topic: &Draft) {
        let is_listed =
            |listed: &[_]| topic.topic.groups.iter().any(|it| listed.contains(&it.client));
        let problem = match &topic.topic.subscribe {
            _ if topic.topic.routing == Routing::Queue => {
                "but a queue has no groups; list its consumers in subscribe"
            }
            _ if self.invalid_keys.contains(&path(index, "subscribe")) => return,
            Access::Anybody | Access::Trusted => {
                "but subscribe admits all clients to all groups; list fewer there, or none with []"
            }
            Access::Only(listed) if is_listed(listed) => {
                "but subscribe admits one of these clients to all groups; list it in one key only"
            }
            _ => return,
        };
        self.reject_if_set(&path(index, IN_GROUP), &mut topic.clone(), problem);
    }

    fn check_dead_letters(&mut self, topics: &[Draft]) {
        let by_name: BTreeMap<_, _> =
            topics.iter().filter_map(|topic| Some((topic.name.as_ref()?, topic))).collect();
        let next = |topic: &Draft| topic.topic.dead_letter.clone();
        for (index, topic) in topics.iter().enumerate() {
            let key = path(index, "dead_letter");
            let Some(target) = next(topic) else { continue };
            // If a topic has no valid name, it may be this one.
            let is_known = by_name.contains_key(&target);
            if !is_known && by_name.len() == topics.len() {
                let names: Vec<_> = by_name.keys().map(|name| name.as_str()).take(10).collect();
                let problem = format!("which is no topic here; there are {}", names.join(", "));
                self.reject_path(&key, &problem);
                continue;
            }
            let largest = topic.topic.max_message_size;
            if by_name.get(&target).is_some_and(|it| it.topic.max_message_size < largest) {
                let problem =
                    "but that one's max_message_size is smaller than this one's; make it as large";
                self.reject_path(&key, problem);
                continue;
            }
            let mut seen = 0;
            let mut following = Some(target);
            while let Some(name) = following.filter(|_| seen <= topics.len()) {
                seen += 1;
                if Some(&name) == topic.name.as_ref() {
                    let problem = format!(
                        "but from there messages come back to {}; break the circle",
                        display_name(index, topic)
                    );
                    self.reject_path(&key, &problem);
                    break;
                }
                following = by_name.get(&name).and_then(|topic| next(topic));
            }
        }
    }

    /// Rejects a key of a topic if its value is not the default.
    fn reject_if_set(&mut self, path: &str, topic: &mut Draft, problem: &str) {
        let (_, Some(name)) = split(path).unwrap_or_default() else { return };
        let Some(key) = KEYS.iter().find(|key| key.path == name) else { return };
        let is_default = key.field.show(topic) == key.field.show(&mut Draft::default());
        if !is_default && !self.invalid_keys.contains(path) {
            self.reject_path(path, problem);
        }
    }

    /// Rejects a key of a topic, or of the whole configuration.
    fn reject_path(&mut self, path: &str, problem: &str) {
        let location = self.location_of(path);
        let value = self.value_excerpt(path);
        let fault = Fault::Contradiction { problem: problem.into() };
        self.diagnostics.push(&location, path, value, fault);
    }
}

impl Checks<'_, broker::Draft> {
    pub(crate) fn check_server(&mut self) {
        let addrs = self.check_server_addresses();
        self.check_broker(addrs.as_deref());
        self.check_topics();
        self.check_common();
        self.check_transports();
        if self.draft.hosted.topics.is_empty() && !self.invalid_keys.contains("topics") {
            let remedy = "add a table [[topics]] with a name, or --topic NAME";
            self.diagnostics.push(
                &SourceLocation::unset(),
                "topics",
                None,
                Fault::Missing { remedy },
            );
        }
    }

    /// Returns all addresses at which the broker listens, unless one of them is invalid.
    fn check_server_addresses(&mut self) -> Option<Vec<Addr>> {
        let Server { bind_address, socket_path, listen, .. } = self.draft.server.clone();
        self.check_listen_addresses("server.listen", &listen);
        self.check_streams("server.listen", &listen);
        let tcp = ListenAddr::tcp("server.bind_address", bind_address);
        let unix = ListenAddr::unix("server.socket_path", socket_path.as_deref());
        let listeners: Vec<_> = tcp.into_iter().chain(unix).collect();
        if socket_path.is_some_and(|path| !is_socket_path(&path)) {
            let problem = "but a socket's path begins at the root; write it whole";
            self.reject("server.socket_path", problem);
        } else {
            listeners.iter().for_each(|listener| self.check_listener(listener));
        }
        let all = listeners.into_iter().chain(ListenAddr::list("server.listen", &listen)).collect();
        self.check_listeners(all);
        let addrs = self.draft.addresses();
        addrs.map_err(|error| self.reject("server.socket_path", &format!("but {error}"))).ok()
    }
}

/// Whether the transport `unix` can listen at this path.
fn is_socket_path(path: &Path) -> bool {
    path.is_absolute() && path.file_name().is_some()
}

/// Returns how errors name a topic, which may have no name.
fn display_name(index: usize, draft: &Draft) -> String {
    match &draft.name {
        Some(name) => excerpt(name.as_str()),
        None => format!("{LIST}[{index}]"),
    }
}

/// The length of the messages by which the two limits of a buffer are compared.
const ORDINARY_MESSAGE_LEN: usize = 1 << 10;
const IN_GROUP: &str = "subscribe_in_group";
