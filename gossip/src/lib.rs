//! Cluster membership with failure detection, and broadcasts to all members.
//!
//! [`Gossip`] runs both over an endpoint. [`Swim`] is the state machine inside it, without a clock,
//! sockets or tasks.
//!
//! Members detect each other's failures by SWIM (Das, Gupta, Motivala 2002) with the extensions of
//! Lifeguard (arXiv 1707.00788), and spread updates with the probes themselves. Each member signs
//! its own [`Record`]. Accusations by others are signed by them, and count for one version of that
//! record.
//!
//! ```
//! use std::time::Duration;
//!
//! use rumormill_gossip::{Config, Event, Input, Output, Profile, Start, Swim, Time};
//! use rumormill_identity::SecretKey;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let (mut rng, now) = (rand::rng(), Time(Duration::from_secs(1_800_000_000)));
//! let mut start = |session| {
//!     let start = Start { cluster: "docs".into(), session, epoch: 1, profile: Profile::default() };
//!     Swim::new(Config::lan(), SecretKey::generate(), start, now, &mut rng)
//! };
//! let mut nodes = [start(1)?, start(2)?];
//!
//! // The first node has reached the other. The caller delivers their messages.
//! let (first, other) = (nodes[0].node(), nodes[1].node());
//! nodes[0].handle(now, Input::Contact(other), &mut rng);
//! for at in [0, 1, 0, 1] {
//!     let from = nodes[at].node();
//!     while let Some(output) = nodes[at].poll() {
//!         if let Output::Send { bytes, .. } = output {
//!             nodes[1 - at].handle(now, Input::Received { from, bytes }, &mut rng);
//!         }
//!     }
//! }
//! assert!(nodes[0].member(other).is_some() && nodes[1].member(first).is_some());
//! # Ok(())
//! # }
//! ```
//!
//! # Driving the state machine
//!
//! The caller sends each [`Output::Send`] to its node, sealed, so that the sender is verified and
//! no replay arrives. It passes in received messages ([`Swim::handle`]) and the time
//! ([`Swim::wake`], at [`Swim::deadline`]), and takes all outputs ([`Swim::poll`]) after each call.
//! The same calls always have the same outcome.
//!
//! # Rumors
//!
//! A rumor is a message from one member to all ([`Swim::broadcast`], [`Gossip::broadcast`]). Its
//! origin signs it, and it travels at once over a tree that each node computes from the members, so
//! that each gets one copy. The tree has the members whose [`Profile`] has their
//! [features](pack_features). While there are others, rumors are gossiped as well: a short one with
//! member updates, and of a longer one the id. Members find lost rumors by comparing digests, as long
//! as another member keeps them. An idle cluster sends nothing for rumors.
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
//!   keeps it. Otherwise, or if it is more than 65,536 rumors of an origin behind (1,024 without the
//!   tree), it gets a [`Gap`] once, as soon as a later rumor of that origin has arrived and the missing one cannot arrive
//!   any more. No number is both delivered and in a gap. Rumors may arrive out of order; their
//!   numbers show it.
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

mod signed;

mod config;
mod counters;
mod encoding;
mod time;

mod deprecated;

#[doc(hidden)]
pub use broadcast::tree::wire::recode_tree_message;
pub use config::{Config, Dissemination, Lifeguard};
pub use counters::{BroadcastCounters, Counters, RelayCounters};
pub use deprecated::*;
#[cfg(feature = "typed")]
pub use driver::typed_topic::TypedTopic;
#[cfg(feature = "stream")]
pub use driver::{EventStream, MissedEvents};
pub use driver::{
    Gossip, JoinError, KeyConflict, RumorEvent, RumorReceiver,
    subscription::{GapCause, Subscription, TopicEvent, TopicGap, TopicMessage},
    topic::{Topic, TopicError},
};
pub use encoding::{
    MAX_ADDRESS, Malformed, pack, pack_broker, pack_features, unpack, unpack_broker,
    unpack_features,
};
#[doc(hidden)]
pub use relay::recode_relay_message;
pub use signed::{
    batch::MAX_TOPIC_NAME,
    record::{
        MAX_ADDRESSES, MAX_ADDRESSES_BYTES, MAX_METADATA, MAX_NAME, MAX_RECORD, MAX_TICKET,
        Profile, ProfileError, Record, RecordState, Version,
    },
    rumor::{BroadcastError, Gap, MAX_RUMOR, MAX_RUMORS_MESSAGE, Rumor, RumorId},
    signer::{Grant, Signer, TestSigner},
};
pub use swim::{
    Start, Swim,
    members::{
        forget::ForgetError,
        leave::LeaveReport,
        member::{Member, MemberInfo, MemberStatus},
    },
    message::MAX_MESSAGE,
    output::{Event, Input, Output, Via},
};
pub use time::Time;
