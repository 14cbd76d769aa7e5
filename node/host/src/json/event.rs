//! The events of a node, as its event stream and `rumormill node --json` have them.

use std::collections::BTreeMap;

use rumormill_gossip::{Event as GossipEvent, RumorEvent, TopicEvent};
use rumormill_transport_api::{Addr, NodeId};
use serde::{Deserialize, Serialize};

use super::{
    action::RumorId,
    agent::{IncomingCall, MemberList, QueryResult},
    member::Member,
    node::{Incident, NodeInfo},
    value::{Payload, Time, texts},
};

/// A line of an event stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// What has happened.
    #[serde(flatten)]
    pub kind: EventKind,
    /// When the node learnt of it.
    #[serde(flatten)]
    pub at: Time,
}

/// What has happened. The field `event` has the kind, and the other fields depend on it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
#[non_exhaustive]
pub enum EventKind {
    /// The first line of a stream: the node and its members as they are.
    Node(Snapshot),
    /// A member is live.
    Joined(MemberEvent),
    /// A member does not reply to probes.
    Suspected(MemberEvent),
    /// A member has refuted a suspicion.
    Cleared(MemberEvent),
    /// A member was declared failed.
    Failed(MemberEvent),
    /// A member that had failed or left is live again.
    Returned(MemberEvent),
    /// A member has changed its record.
    Updated(MemberEvent),
    /// The metadata of a member are known.
    Described(MemberEvent),
    /// A member has left.
    Left(MemberEvent),
    /// Two processes run with the key of a member.
    Conflict(MemberEvent),
    /// Two members claim one name.
    NameConflict(NameConflict),
    /// Another process runs with the key of this node, which ends.
    IdentityConflict(IdentityConflict),
    /// Another member has broadcast a rumor.
    Rumor(Rumor),
    /// This node has broadcast a rumor, with `Node::broadcast` or through the admin API.
    Broadcast(Rumor),
    /// Rumors will never arrive at this node.
    Gap(Gap),
    /// A node has published a message on the topic that the stream follows.
    Topic(TopicMessage),
    /// Messages that may be of that topic are missing.
    TopicGap(TopicGap),
    /// Another node has sent a message or a request, and the program has passed it to the API.
    Message(Message),
    /// The reader was too slow for some events.
    Missed(Missed),
    /// The last line of a stream.
    End(End),
    /// The tags or the readiness of a member have changed, those of a restarted one have arrived, or a new one has tags or is not ready.
    State(StateEvent),
    /// The node itself was stalled, or learns that members had dropped it.
    Incident(Incident),
    /// The ready members, in a stream of `/watch`.
    Members(MemberList),
    /// A call for the client, in a stream of `/serve`.
    Call(IncomingCall),
    /// The result of one member, in a stream of `/query`.
    Result(QueryResult),
    /// The stream is quiet. `/serve` has it every 2 s. Other streams stay open with spaces, and have it after hours.
    Heartbeat,
    /// An event of a later version.
    #[serde(other)]
    Unknown,
}

/// A node and its members.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Snapshot {
    /// The node.
    #[serde(flatten)]
    pub info: NodeInfo,
    /// Its members, as `/members` has them.
    pub members: Vec<Member>,
}

/// The member that an event is about.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct MemberEvent {
    /// Its id.
    pub node: String,
    /// Its name, if its record is known.
    pub name: Option<String>,
    /// Its addresses, if its record is known.
    pub addresses: Option<Vec<String>>,
    /// The member that has reported it. Only `suspected` and `failed` have the field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Its tags, or those that it had last. The field is missing if none are known. Those of a new member
    /// usually follow in a `state` event.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
}

/// The tags and the readiness of a member, which may be the node itself. Quick changes are merged.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct StateEvent {
    /// Its id.
    pub node: String,
    /// Its name.
    pub name: String,
    /// All its tags.
    pub tags: BTreeMap<String, String>,
    /// Its readiness, as `/members` has it.
    pub readiness: String,
    /// Its tags before this event. The field is missing for a member that is new or has returned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_tags: Option<BTreeMap<String, String>>,
    /// The same for its readiness.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former_readiness: Option<String>,
}

/// Two members with one name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct NameConflict {
    /// The name.
    pub name: String,
    /// The member to which it belongs.
    pub holder: String,
    /// The other member.
    pub rival: String,
}

/// The record of another process with the key of this node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct IdentityConflict {
    /// When that process started, in milliseconds since 1970.
    pub started_ms: u64,
    /// The number of the record since that start.
    pub version: u64,
    /// The session of that process.
    pub session: u64,
    /// The same as text, since many programs round numbers of 64 bits.
    pub session_text: String,
}

/// A rumor of a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Rumor {
    /// Its id.
    #[serde(flatten)]
    pub id: RumorId,
    /// Its whole length.
    pub bytes: u64,
    /// Its bytes, up to `max_payload`.
    pub payload: Payload,
}

/// A range of rumors that are lost.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Gap {
    /// The member that has broadcast them.
    pub origin: String,
    /// When that member started, in milliseconds since 1970.
    pub epoch: u64,
    /// The number of the first one.
    pub from: u64,
    /// The number of the last one.
    pub to: u64,
}

/// A message on a topic of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TopicMessage {
    /// The name of the topic.
    pub topic: String,
    /// The node that has published it.
    pub origin: String,
    /// When that node started, in milliseconds since 1970.
    pub epoch: u64,
    /// Its number since that start. All topics of the origin share the numbers.
    pub number: u64,
    /// Its whole length.
    pub bytes: u64,
    /// Its bytes, up to `max_payload`.
    pub payload: Payload,
}

/// Messages that the reader of a topic has missed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TopicGap {
    /// The name of the topic.
    pub topic: String,
    /// The member whose messages never arrived at this node; null if there may be several.
    pub origin: Option<String>,
    /// How many they are; 4294967295 if that is not known.
    pub count: u64,
}

/// A message of an application on another node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Message {
    /// The id of that node.
    pub from: String,
    /// The remote address of the connection that has carried it.
    pub via: String,
    /// Whether the sender waits for a reply.
    #[serde(rename = "question")]
    pub is_request: bool,
    /// Its whole length.
    pub bytes: u64,
    /// Its bytes, up to `max_payload` and at most 64 KiB.
    pub payload: Payload,
}

/// Events that were dropped for a slow reader.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Missed {
    /// `events` of the membership, `rumors`, `broadcasts`, `messages` or `states`.
    pub what: String,
    /// How many they are.
    pub count: u64,
}

/// The end of a stream.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct End {
    /// Why it ends.
    pub reason: String,
}

impl End {
    /// The reason with which a stream ends because the node has left.
    pub const NODE_LEFT: &str = "the node has left";
    /// The reason with which the stream of a query ends if no result is missing.
    pub const QUERY_COMPLETE: &str = "each member has a result";
}

impl EventKind {
    /// Encodes an event of the membership. `find` returns the name and the addresses of a member.
    pub fn of_membership<'a>(
        event: &GossipEvent,
        find: impl Fn(NodeId) -> Option<(&'a str, &'a [Addr])>,
    ) -> Self {
        let about = |node: &NodeId, by: Option<&NodeId>| {
            let member = find(*node);
            MemberEvent {
                node: node.to_string(),
                name: member.map(|(name, _)| name.into()),
                addresses: member.map(|(_, addresses)| texts(addresses)),
                by: by.map(ToString::to_string),
                tags: BTreeMap::new(),
            }
        };
        match event {
            GossipEvent::Joined(node) => Self::Joined(about(node, None)),
            GossipEvent::Suspected { node, by } => Self::Suspected(about(node, Some(by))),
            GossipEvent::Cleared(node) => Self::Cleared(about(node, None)),
            GossipEvent::Failed { node, by } => Self::Failed(about(node, Some(by))),
            GossipEvent::Returned(node) => Self::Returned(about(node, None)),
            GossipEvent::Updated(node) => Self::Updated(about(node, None)),
            GossipEvent::Described(node) => Self::Described(about(node, None)),
            GossipEvent::Left(node) => Self::Left(about(node, None)),
            GossipEvent::NameConflict { holder, rival, .. } if holder == rival => {
                Self::Conflict(about(holder, None))
            }
            GossipEvent::NameConflict { name, holder, rival } => Self::NameConflict(NameConflict {
                name: name.to_string(),
                holder: holder.to_string(),
                rival: rival.to_string(),
            }),
            GossipEvent::IdentityConflict { version, session } => {
                Self::IdentityConflict(IdentityConflict {
                    started_ms: version.epoch,
                    version: version.n.into(),
                    session: *session,
                    session_text: session.to_string(),
                })
            }
            _ => Self::Unknown,
        }
    }

    /// Adds the tags of its member, if this is an event about a single one.
    #[must_use]
    pub fn with_tags(mut self, tags: &BTreeMap<String, String>) -> Self {
        if let Self::Joined(member)
        | Self::Suspected(member)
        | Self::Cleared(member)
        | Self::Failed(member)
        | Self::Returned(member)
        | Self::Updated(member)
        | Self::Described(member)
        | Self::Left(member) = &mut self
        {
            member.tags.clone_from(tags);
        }
        self
    }

    /// Encodes a rumor with at most `max_payload` of its bytes, or rumors that were lost or missed.
    pub fn of_rumor(event: &RumorEvent, max_payload: usize) -> Self {
        match event {
            RumorEvent::Rumor(rumor) => Self::Rumor(Rumor {
                id: RumorId {
                    origin: rumor.origin.to_string(),
                    epoch: rumor.epoch,
                    number: rumor.number,
                },
                bytes: rumor.bytes.len() as u64,
                payload: Payload::start(&rumor.bytes, max_payload),
            }),
            RumorEvent::Gap(gap) => Self::Gap(Gap {
                origin: gap.origin.to_string(),
                epoch: gap.epoch,
                from: gap.from,
                to: gap.to,
            }),
            RumorEvent::Missed(count) => {
                Self::Missed(Missed { what: "rumors".into(), count: *count })
            }
        }
    }

    /// Encodes a rumor of this node with at most `max_payload` of its bytes.
    #[cfg(feature = "admin")]
    pub(crate) fn of_broadcast(
        id: rumormill_gossip::RumorId,
        bytes: &[u8],
        max_payload: usize,
    ) -> Self {
        Self::Broadcast(Rumor {
            id: id.into(),
            bytes: bytes.len() as u64,
            payload: Payload::start(bytes, max_payload),
        })
    }

    /// Encodes a message of a topic with at most `max_payload` of its bytes, or a gap.
    pub fn of_topic(topic: &str, event: &TopicEvent, max_payload: usize) -> Self {
        match event {
            TopicEvent::Message(message) => Self::Topic(TopicMessage {
                topic: topic.into(),
                origin: message.origin.to_string(),
                epoch: message.epoch,
                number: message.number,
                bytes: message.value.len() as u64,
                payload: Payload::start(&message.value, max_payload),
            }),
            TopicEvent::Gap(gap) => Self::TopicGap(TopicGap {
                topic: topic.into(),
                origin: gap.origin.map(|origin| origin.to_string()),
                count: gap.count,
            }),
        }
    }

    /// Encodes a message with at most `max_payload` of its bytes.
    pub fn of_message(message: &rumormill_endpoint::Message, max_payload: usize) -> Self {
        let is_request = message.is_request();
        let rumormill_endpoint::Message { from, via, bytes, .. } = message;
        Self::Message(Message::new(*from, via, is_request, bytes, max_payload))
    }

    /// Returns the member, if this is an event about a single one.
    pub fn member(&self) -> Option<&MemberEvent> {
        match self {
            Self::Joined(member)
            | Self::Suspected(member)
            | Self::Cleared(member)
            | Self::Failed(member)
            | Self::Returned(member)
            | Self::Updated(member)
            | Self::Described(member)
            | Self::Left(member)
            | Self::Conflict(member) => Some(member),
            _ => None,
        }
    }
}

impl Message {
    pub(crate) fn new(
        from: NodeId,
        via: &Addr,
        is_request: bool,
        bytes: &[u8],
        max: usize,
    ) -> Self {
        Self {
            from: from.to_string(),
            via: via.to_string(),
            is_request,
            bytes: bytes.len() as u64,
            payload: Payload::start(bytes, max),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_earlier_and_later_versions_are_read() {
        let read = |line| serde_json::from_str::<Event>(line).unwrap();
        let old = read(r#"{"event":"rumor","number":3,"payload":{"text":"a"}}"#);
        let EventKind::Rumor(rumor) = old.kind else { panic!("{old:?}") };
        assert_eq!((rumor.id.number, rumor.payload, old.at.at_ms), (3, Payload::new(b"a"), 0));
        let new = read(r#"{"event":"moved","node":7,"at_ms":5}"#);
        assert_eq!((new.kind, new.at.at_ms), (EventKind::Unknown, 5));
        let extended = read(r#"{"event":"left","node":"a","why":["b"]}"#);
        assert_eq!(extended.kind.member().map(|member| &*member.node), Some("a"));
    }
}
