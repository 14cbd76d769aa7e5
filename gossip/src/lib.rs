//! Cluster membership with failure detection, and broadcasts to all members.
//!
//! [`Gossip`] is the membership of one node. It lists the [members](Gossip::members), reports
//! [events](Gossip::events), and has the [topics](Gossip::topic). A `rumormill::Node` starts one and
//! joins the cluster with it. A program with an endpoint of its own calls [`Gossip::start`].
//!
//! ```
//! # mod rumormill { pub use {rumormill_gossip::TopicEvent, rumormill_gossip as gossip}; }
//! use rumormill::{TopicEvent, gossip::Gossip};
//!
//! # async fn example(gossip: Gossip) -> Result<(), Box<dyn std::error::Error>> {
//! gossip.join(&"tcp://10.0.0.1:7946".parse()?).await?;
//! for member in gossip.live_members() {
//!     println!("{} is at {:?}", member.name, member.addresses);
//! }
//!
//! let topic = gossip.topic("invalidate")?;
//! let mut keys = topic.subscribe();
//! topic.publish("user/42").await?;
//! while let Some(event) = keys.recv().await {
//!     match event {
//!         TopicEvent::Message(key) => println!("{:?} has changed", key.value),
//!         TopicEvent::Gap(gap) => println!("{} messages were missed", gap.count),
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Members
//!
//! Members detect each other's failures by SWIM (Das, Gupta, Motivala 2002) with the extensions of
//! Lifeguard (arXiv 1707.00788), and spread updates with the probes themselves. Each member signs
//! its own record, which has its [`Profile`]. Accusations by others are signed by them, and count for one
//! [`Version`] of that record.
//!
//! # Rumors and topics
//!
//! A rumor is a message from one member to all ([`Gossip::broadcast`]). Its
//! origin signs it, and it travels at once over a tree that each node computes from the members, so
//! that each gets one copy. Members find lost rumors by comparing digests, as long as another member
//! keeps them. An idle cluster sends nothing for rumors.
//!
//! A [`Topic`] is a name for broadcasts over the tree that arrive in the order of their origin.
//!
//! # Guarantees
//!
//! - **Records cannot be forged.** A record is accepted only if its member has signed it, for this
//!   cluster. Only a higher version replaces it, and a forgotten one does not return by replay.
//! - **Accusations can be refuted,** by their subject alone, with a higher version. A member that
//!   accuses others falsely makes them appear suspected for a moment. It cannot make a member fail
//!   that is alive and reachable: each node declares a member failed only after it has suspected it
//!   itself for the shortest timeout ([`Config::second_opinion`]). The number of accusations by one
//!   member is bounded.
//! - **A rumor is delivered at most once** in each run of a node, and always under its true origin.
//!   A member receives it if, within [`Dissemination::kept`], it is connected to a member that
//!   keeps it. Otherwise, or if it is more than 65,536 rumors of an origin behind,
//!   it gets a [`Gap`] once, as soon as a later rumor of that origin has arrived and the missing one cannot arrive
//!   any more. No number is both delivered and in a gap. Rumors may arrive out of order; their
//!   numbers show it. That also holds if the origin has restarted meanwhile. A member that returns after a long
//!   absence gets the last rumors of each start, and so a gap for the others.
//! - **A joiner is guaranteed the rumors from its join on.** Older ones may arrive, or not.
//! - **No member can suppress the rumors of others by false claims.** Only a number that the origin
//!   has signed shows that there are lower ones. How many rumors of an origin are passed on is
//!   bounded.
//! - **A leaving node learns how many members have confirmed it** ([`LeaveReport`]).
//! - **Everything is bounded** by [`Config`] or a constant, and what is refused or dropped is
//!   counted ([`Counters`]).
#![cfg_attr(docsrs, feature(doc_cfg))]

mod driver;
mod relay;

mod swim;

mod broadcast;

mod outbox;
mod push_pull;

mod message;
mod output;

mod members;

mod conns;
mod detector;

mod signed;

mod config;
mod counters;
mod encoding;
mod ordered_watch;
mod time;

pub use config::{Config, Dissemination, Lifeguard};
pub use counters::Counters;
#[cfg(feature = "typed")]
pub use driver::typed_topic::TypedTopic;
#[cfg(feature = "stream")]
pub use driver::{EventStream, MissedEvents};
pub use driver::{
    Exclusion, Gossip, JoinError, KeyConflict, RumorEvent, RumorReceiver,
    subscription::{GapCause, Subscription, TopicEvent, TopicGap, TopicMessage},
    topic::{Topic, TopicError},
};
pub use encoding::{MAX_ADDRESS, pack};
pub use members::{
    forget::ForgetError,
    leave::LeaveReport,
    member::{MemberInfo, MemberStatus},
};
pub use output::Event;
pub use rumormill_compression::Compression;
pub use signed::{
    batch::MAX_TOPIC_NAME,
    record::{
        MAX_ADDRESSES, MAX_ADDRESSES_BYTES, MAX_METADATA, MAX_NAME, MAX_TICKET, Profile,
        ProfileError, Version,
    },
    rumor::{BroadcastError, Gap, MAX_RUMOR, Rumor, RumorId},
};

// The state machine and its encodings, for the node, the simulator and the fuzz targets.
#[doc(hidden)]
pub use self::{
    broadcast::tree::{children::choose_children, wire::recode_tree_message},
    conns::Conns,
    detector::reach::Reach,
    driver::zone::ZoneSetter,
    encoding::{Malformed, pack_broker, pack_features, unpack, unpack_broker, unpack_features},
    members::member::Member,
    message::MAX_MESSAGE,
    output::{Input, Output, Via},
    relay::recode_relay_message,
    signed::{
        batch::Entry,
        record::{MAX_RECORD, Record, RecordState},
        rumor::MAX_RUMORS_MESSAGE,
        signer::{Grant, Signer, TestSigner},
    },
    swim::{
        Start, Swim,
        incidents::{Incident, Incidents},
    },
    time::Time,
};
