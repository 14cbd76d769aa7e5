//! The tables of keys, one for each kind of configuration. Reading, printing and the reference use
//! them.

#[cfg(feature = "broker")]
pub(super) mod certificates;
mod endpoint;
mod gossip;
#[cfg(feature = "broker")]
mod hosted_broker;
#[cfg(feature = "broker")]
mod limits;
mod node;
mod reach;
#[cfg(feature = "broker")]
mod server;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill_transport_api::Options;

use super::{
    draft::Draft,
    key::Key,
    kind::ConfigKind,
    rule::{DurationRange, IntegerRange, ListOf, SizeRange, ValueParser},
    topic_keys,
};

pub(super) use node::PRESETS;

impl ConfigKind for Draft {
    #[cfg(feature = "broker")]
    type Other = super::broker::Draft;
    #[cfg(feature = "broker")]
    const COMMAND: &'static str = "node";
    // Those without a section come first, as TOML requires it.
    const SECTIONS: &'static [&'static [Key<Self>]] = &[
        node::TOP,
        node::NODE,
        node::ADMISSION,
        gossip::GOSSIP,
        gossip::RUMORS,
        endpoint::ENDPOINT,
        reach::REACH,
        reach::POOL,
        #[cfg(feature = "broker")]
        hosted_broker::LISTEN,
        #[cfg(feature = "nats")]
        hosted_broker::UPLINK,
        #[cfg(feature = "broker")]
        hosted_broker::CERTIFICATES,
        #[cfg(feature = "broker")]
        hosted_broker::LIMITS,
        #[cfg(feature = "broker")]
        hosted_broker::PERFORMANCE,
        node::ADMIN,
        node::LOG_AND_LEAVE,
    ];

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.settings.config.transports
    }

    fn topics(&mut self) -> &mut Vec<topic_keys::Draft> {
        &mut self.topics
    }
}

const fn duration(min: Duration, max: Duration) -> DurationRange {
    DurationRange { min, max }
}

const fn size(min: usize, max: usize) -> SizeRange {
    SizeRange { min, max }
}

const fn integer<N>(min: N, max: N) -> IntegerRange<N>
where
    N: Copy,
{
    IntegerRange { min, max }
}

const fn list<T>(item: ValueParser<T>) -> ListOf<T, Vec<T>> {
    ListOf { item, max: 256, new: Vec::new }
}

const fn set<T>(item: ValueParser<T>) -> ListOf<T, BTreeSet<T>> {
    ListOf { item, max: 16_384, new: BTreeSet::new }
}

const MS: Duration = Duration::from_millis(1);
const S: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;
