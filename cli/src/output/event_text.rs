//! Events as text, in the same words for `rumormill node` and `rumormill events`.

use std::collections::BTreeMap;

use rumormill_host::json::{EventKind, Gap, MemberEvent, NameConflict, Payload};

use super::{columns::escape, quantity::counted};

/// What a command knows of nodes, and how much room it has.
pub(crate) struct EventText<'a> {
    /// Formats the id of a node.
    pub(crate) id: &'a dyn Fn(&str) -> String,
    /// Returns the name of a node that an event has only the id of.
    pub(crate) name: &'a dyn Fn(&str) -> Option<String>,
    /// The characters of a payload that are shown.
    pub(crate) max_payload: usize,
}

impl EventText<'_> {
    /// Returns one printable line, whatever peers have sent. `what` is the field `event` of the JSON.
    pub(crate) fn of(&self, what: &str, event: &EventKind) -> String {
        let node = |id: &str| self.node(id, None);
        match event {
            EventKind::Node(snapshot) => {
                let info = &snapshot.info;
                format!(
                    "node {} of cluster {:?}",
                    self.node(&info.node, Some(&info.name)),
                    info.cluster
                )
            }
            EventKind::NameConflict(NameConflict { name, holder, rival, .. }) => {
                let holder = (self.id)(holder);
                let rival = (self.id)(rival);
                format!("conflict of the name {name:?}: {holder} has it, and {rival} uses it, too")
            }
            EventKind::IdentityConflict(_) => {
                "conflict of the key: another process has started with that of this node".into()
            }
            EventKind::Rumor(rumor) => {
                let payload = self.payload(&rumor.payload, rumor.bytes);
                format!("rumor from {}: {payload}", node(&rumor.id.origin))
            }
            EventKind::Broadcast(rumor) => {
                format!("broadcast by this node: {}", self.payload(&rumor.payload, rumor.bytes))
            }
            EventKind::Gap(Gap { origin, from, to, .. }) => {
                format!("gap in the rumors from {}: {from} to {to} are lost", node(origin))
            }
            EventKind::Topic(message) => {
                let payload = self.payload(&message.payload, message.bytes);
                format!("topic {:?} from {}: {payload}", message.topic, node(&message.origin))
            }
            EventKind::TopicGap(gap) => {
                let from = gap.origin.as_ref().map(|id| format!(" from {}", node(id)));
                let from = from.unwrap_or_default();
                if gap.count == rumormill_gossip::TopicGap::UNKNOWN_COUNT {
                    format!("may have missed messages{from}")
                } else {
                    format!("missed {}{from}", counted(gap.count, "message"))
                }
            }
            EventKind::Message(message) => {
                let what = if message.is_request { "request" } else { "message" };
                let payload = self.payload(&message.payload, message.bytes);
                format!("{what} from {}: {payload}", node(&message.from))
            }
            EventKind::State(state) => {
                let member = self.node(&state.node, Some(&state.name));
                format!("state of {member}: {}{}", escape(&state.readiness), tag_list(&state.tags))
            }
            EventKind::Incident(incident) => {
                escape(&format!("{}: {}", incident.what, incident.reason))
            }
            EventKind::Missed(missed) => {
                format!("missed {} {}", missed.count, escape(&missed.what))
            }
            EventKind::End(end) => format!("end: {}", escape(&end.reason)),
            _ => event.member().map_or_else(|| escape(what), |member| self.member(what, member)),
        }
    }

    fn member(&self, what: &str, MemberEvent { node, name, by, tags, .. }: &MemberEvent) -> String {
        let by = by.as_ref().map(|by| format!(" by {}", self.node(by, None))).unwrap_or_default();
        format!("{what} {}{by}{}", self.node(node, name.as_deref()), tag_list(tags))
    }

    fn node(&self, id: &str, name: Option<&str>) -> String {
        let name = name.map(str::to_owned).or_else(|| (self.name)(id));
        match name.filter(|name| !name.is_empty()) {
            Some(name) => format!("{} {name:?}", (self.id)(id)),
            None => (self.id)(id),
        }
    }

    /// Formats the start of a payload of `bytes` bytes.
    fn payload(&self, payload: &Payload, bytes: u64) -> String {
        let Some(text) = &payload.text else {
            return format!("{} of binary data", counted(bytes, "byte"));
        };
        let shown: String = text.chars().take(self.max_payload).collect();
        if (shown.len() as u64) < bytes {
            format!("{shown:?}… ({})", counted(bytes, "byte"))
        } else {
            format!("{shown:?}")
        }
    }
}

/// Formats tags for the end of a line, each behind a comma.
fn tag_list(tags: &BTreeMap<String, String>) -> String {
    tags.iter().map(|(name, value)| escape(&format!(", {name}={value}"))).collect()
}
