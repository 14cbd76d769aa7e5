//! Cluster membership with failure detection, and broadcasts to all members.
//!
//! Programs use this as `rumormill::gossip`, whose docs have an introduction.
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
pub use driver::internals::GossipInternals;
