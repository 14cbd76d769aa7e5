//! The tables of keys, one for each kind of configuration. Reading, printing and the reference use
//! them.

#[cfg(feature = "broker")]
mod broker;
mod node;

use std::{collections::BTreeSet, time::Duration};

use super::{
    Format, Level,
    draft::Draft,
    key::{Key, keys},
    rule::{
        DurationRange, IntegerRange, ListOf, OneOf, OrKeyword, SizeRange, ValueParser, file,
        page_origin, socket,
    },
};

#[cfg(feature = "broker")]
pub(super) use broker::{OF_BROKER, PATHS_OF_BROKER, PATHS_OF_NODE};

/// All keys of a node, except for those of topics. Those without a section come first, as TOML requires it.
pub(super) const OF_NODE: &[&[Key<Draft>]] = &[
    node::TOP,
    node::NODE,
    node::ADMISSION,
    node::TLS,
    node::GOSSIP,
    node::RUMORS,
    node::STATE,
    node::ENDPOINT,
    node::REACH,
    node::POOL,
    #[cfg(feature = "broker")]
    broker::LISTEN,
    #[cfg(feature = "nats")]
    broker::UPLINK,
    #[cfg(feature = "broker")]
    broker::HOSTED,
    #[cfg(feature = "broker")]
    broker::PERFORMANCE,
    COMMON_OF_NODE,
    node::LEAVE,
];

/// The rows that nodes and brokers have in common. The settings of both have these fields.
macro_rules! common {
    ($kind:ty $(, $($tokens:tt)+)?) => {
        keys! {
            $kind:
            "admin.socket", Restart OrKeyword(OFF, file("the path of a socket", "/run/rumormill/admin.sock")), |c| c.admin.socket,
                "The Unix socket of the admin API. Only the user of the process can open it. If this is not set, the program opens one at its usual place, and the library none.";
            "admin.tcp", Restart OrKeyword(OFF, socket()), |c| c.admin.tcp,
                "The address and port at which the admin API listens over TCP, for clients with the token.";
            "admin.token", Restart OrKeyword(OFF, file("the path of a token's file", "/etc/rumormill/admin.token")), |c| c.admin.token,
                "The file of that token: 16 to 256 letters, digits and signs. Only the user of the process may read it.";
            "admin.read_token", Live OrKeyword(OFF, file("the path of a token's file", "/etc/rumormill/read.token")), |c| c.admin.read_token,
                "The file of a second token, for Prometheus for example. It allows only requests that change nothing, and shows no payloads.";
            $($($tokens)+)?
            "admin.origins", Live list(page_origin()), |c| c.admin.origins,
                "Web pages of other origins that may use the admin API over TCP, with the token. Empty: only the page that it serves itself.";
            "log.level", Live OneOf(LEVELS), |c| c.log.level,
                "The lowest level of messages that are logged.";
            "log.format", Restart OneOf(FORMATS), |c| c.log.format,
                "The format of messages: lines of text, or a JSON object in each line.";
        }
    };
}

const COMMON_OF_NODE: &[Key<Draft>] = common! {
    Draft,
    "admin.service_token", Live OrKeyword(OFF, file("the path of a token's file", "/etc/rumormill/service.token")), |c| c.admin.service_token,
        "The file of a token for services. It can read, call, serve, publish and report health, but cannot invite, remove, drain, reload or leave.";
    "admin.service_socket", Restart OrKeyword(OFF, file("the path of a socket", "/run/rumormill/service.sock")), |c| c.admin.service_socket,
        "A Unix socket for services that run as other users, and so cannot read the node's keys. The group of the process can open it, and has the rights of admin.service_token there.";
};
#[cfg(feature = "broker")]
const COMMON_OF_BROKER: &[Key<super::broker::Draft>] = common!(super::broker::Draft);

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

const LEVELS: &[(&str, Level)] = &[
    ("off", Level::Off),
    ("error", Level::Error),
    ("warn", Level::Warn),
    ("info", Level::Info),
    ("debug", Level::Debug),
    ("trace", Level::Trace),
];

const FORMATS: &[(&str, Format)] = &[("text", Format::Text), ("json", Format::Json)];

const OFF: &str = "off";
const MS: Duration = Duration::from_millis(1);
const S: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);
const DAY: Duration = Duration::from_secs(24 * 3600);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const MIB: usize = 1 << 20;
const GIB: usize = 1 << 30;
