//! Cluster membership with failure detection, and broadcasts to all members.
//!
//! [`Gossip`] is one node's view of the membership. It lists the [members](Gossip::members),
//! reports [events](Gossip::events), and gives access to the [topics](Gossip::topic). A
//! `rumormill::Node` starts a `Gossip` for you. If you run your own endpoint instead, call
//! [`Gossip::start`].
//!
//! ```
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
//! Lifeguard (arXiv 1707.00788), and piggyback updates on their probes. Each member signs its own
//! record, which contains its [`Profile`]. A member that suspects another one signs its accusation,
//! which applies to only one [`Version`] of the other member's record.
//!
//! # Rumors and topics
//!
//! A rumor is a message from one member to all ([`Gossip::broadcast`]). Its origin signs it, and
//! sends it at once along a tree that each node computes from the member list, so that every member
//! gets one copy. Members compare digests to detect lost rumors, and can recover a rumor as long as
//! another member still keeps it. An idle cluster sends nothing for rumors.
//!
//! A [`Topic`] is a named channel of such broadcasts. It delivers each member's messages in the
//! order in which that member published them.
//!
//! # Guarantees
//!
//! - **Records cannot be forged.** A record is accepted only if its member has signed it, for this
//!   cluster. Only a higher version replaces it, and replaying a record that a node has forgotten
//!   does not bring it back.
//! - **Accusations can be refuted.** Only the accused member can do that, by signing a higher
//!   version of its record. A member that accuses others falsely makes them appear suspected for a
//!   moment. It cannot get a live, reachable member declared failed, because each node first has to
//!   suspect that member on its own for at least the minimum suspicion timeout
//!   ([`Config::second_opinion`]). The number of accusations by one member is bounded.
//! - **A rumor is delivered at most once** between a node's start and its shutdown, and always with
//!   its true origin. Rumors may arrive out of order, which you can see from their sequence
//!   numbers.
//! - **A missed rumor is reported as a [`Gap`].** A member receives a rumor if, within
//!   [`Dissemination::kept`], it is connected to a member that keeps the rumor. If it is not, or if
//!   it falls more than 65,536 rumors behind one origin, it gets one gap instead. The gap is reported
//!   once a later rumor from that origin has arrived and the missing one can no longer arrive. No
//!   rumor is both delivered and part of a gap. This holds even if the origin has restarted: a member
//!   that returns after a long absence gets the last rumors from each run of the origin, and a gap
//!   for the earlier ones.
//! - **These guarantees begin when a node joins.** It may or may not receive older rumors.
//! - **No member can suppress the rumors of others by false claims.** A node concludes that it has
//!   missed rumors only from a later sequence number that their origin has signed. Members forward
//!   only a limited number of rumors for each origin.
//! - **A leaving node learns how many members have confirmed its leave** ([`LeaveReport`]).
//! - **Everything is bounded** by [`Config`] or a constant, and what is refused or dropped is
//!   counted ([`Counters`]).

#[cfg(feature = "typed")]
pub use rumormill_gossip::TypedTopic;
pub use rumormill_gossip::{
    BroadcastError, Compression, Config, Counters, Dissemination, Event, Exclusion, ForgetError,
    Gap, GapCause, Gossip, JoinError, KeyConflict, LeaveReport, Lifeguard, MAX_ADDRESS,
    MAX_ADDRESSES, MAX_METADATA, MAX_NAME, MAX_RUMOR, MemberInfo, MemberStatus, Profile,
    ProfileError, Rumor, RumorEvent, RumorId, RumorReceiver, Subscription, Topic, TopicError,
    TopicEvent, TopicGap, TopicMessage, Version, pack,
};
#[cfg(feature = "stream")]
pub use rumormill_gossip::{EventStream, MissedEvents};
