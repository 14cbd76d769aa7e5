//! The keys of topics, in configurations of nodes and of brokers, and the paths that name them.

pub(super) mod access;

use std::{collections::BTreeMap, time::Duration};

use rumormill_broker::{
    Config, GroupPermission, Limits, OverflowPolicy, Retention, Routing, TopicConfig, TopicName,
};

use self::access::{GROUP_PERMISSIONS, Principals};
use super::{
    BrokerSettings,
    key::{Key, keys},
    rule::{DurationRange, IntegerRange, NoDefault, OneOf, OrKeyword, SizeRange, ValueParser},
};

/// A topic while its sources are merged.
#[derive(Clone, Debug, Default)]
pub(super) struct Draft {
    pub(super) name: Option<TopicName>,
    pub(super) topic: TopicConfig,
    /// The bytes that may be queued, if they are configured.
    pub(super) buffer_bytes: Option<usize>,
    /// The policy, if it is configured.
    pub(super) policy: Option<OverflowPolicy>,
    /// The messages that are kept for later subscribers, and for how long.
    pub(super) keep_messages: usize,
    pub(super) keep_time: Option<Duration>,
    pub(super) groups: Vec<GroupPermission>,
}

pub(super) const KEYS: &[Key<Draft>] = keys! {
    Draft:
    "name", Restart NoDefault(name()), |c| c.name,
        "The name of the topic, or a pattern such as \"orders.>\", whose topics begin when clients use them; there is no default.";
    "routing", Restart OneOf(ROUTING), |c| c.topic.routing,
        "Which subscribers get a message: \"fanout\" all of them, \"queue\" one at a time, until one has acked it.";
    "buffer_size", Live IntegerRange { min: 1, max: 16_777_216 }, |c| c.topic.max_messages,
        "Messages that may wait for one subscriber, or in a queue for all together.";
    "buffer_bytes", Live NoDefault(SizeRange { min: 1, max: 64 << 30 }), |c| c.buffer_bytes,
        "The bytes of these messages; at least max_message_size. Unless set: 16MiB, or max_message_size if that is more.";
    "max_message_size", Live SizeRange { min: 1, max: 1 << 30 }, |c| c.topic.max_message_size,
        "The longest message. A longer one is refused.";
    "policy", Live NoDefault(OneOf(POLICY)), |c| c.policy,
        "What happens when the buffer is full: \"drop-oldest\" and \"drop-newest\" drop messages, and the subscriber gets a gap event; \"disconnect\" closes the conn of the subscriber; \"block\" makes publishers wait. A queue refuses new messages for \"drop-newest\" and \"disconnect\". Unless set: \"block\" for a queue, \"drop-oldest\" for other topics.";
    "block_timeout", Live DurationRange { min: MS, max: DAY }, |c| c.topic.block_timeout,
        "How long one subscriber may make publishers wait before its conn is closed; for policy = \"block\".";
    "ack_timeout", Live DurationRange { min: MS, max: DAY }, |c| c.topic.ack_timeout,
        "How long a subscriber of a queue may take to ack a message before another one gets it.";
    "max_deliveries", Live IntegerRange { min: 1, max: 255 }, |c| c.topic.max_deliveries,
        "How often a message of a queue is delivered before it is given up.";
    "dead_letter", Live OrKeyword("off", name()), |c| c.topic.dead_letter,
        "The topic for messages of a queue that were given up. \"off\": they are dropped, and counted.";
    "keep_messages", Live IntegerRange { min: 0, max: 16_777_216 }, |c| c.keep_messages,
        "The last messages that a fanout topic keeps in memory for subscribers that come later or come back; 0 for none. They are no more than may wait for one subscriber.";
    "keep_time", Live OrKeyword("off", DurationRange { min: MS, max: DAY }), |c| c.keep_time,
        "How long those messages are kept. \"off\": until there are more.";
    "publish", Live Principals, |c| c.topic.publish,
        "Which clients may publish: [\"anybody\"] for all, or a list of node ids, \"name:NAME\" of a certificate, and \"uid:1000\" or \"gid:100\" of a process over a Unix socket. Empty: none.";
    "subscribe", Live Principals, |c| c.topic.subscribe,
        "Which clients may subscribe, in the same form.";
    "subscribe_in_group", Live GROUP_PERMISSIONS, |c| c.groups,
        "Further clients that may subscribe to a fanout topic, but only as members of a group: each item is a client, a space and the name of the group. The clients of subscribe may be in any group.";
};

/// The keywords of `routing`.
const ROUTING: &[(&str, Routing)] = &[("fanout", Routing::Fanout), ("queue", Routing::Queue)];
const POLICY: &[(&str, OverflowPolicy)] = &[
    ("drop-oldest", OverflowPolicy::DropOldest),
    ("drop-newest", OverflowPolicy::DropNewest),
    ("disconnect", OverflowPolicy::Disconnect),
    ("block", OverflowPolicy::Block),
];

const fn name() -> ValueParser<TopicName> {
    ValueParser {
        one: "the name of a topic",
        many: "names of topics",
        example: "events",
        parse: |text| {
            text.parse().map_err(|error: rumormill_broker::NameError| {
                // The error begins with the name, which the caller shows already.
                let text = error.to_string();
                let problem = text.rsplit_once("' ").map_or(&*text, |(_, problem)| problem);
                problem.to_owned()
            })
        },
        show: TopicName::to_string,
    }
}

impl Draft {
    fn of(name: &TopicName, topic: &TopicConfig, settings: &BrokerSettings) -> Self {
        let retention = settings.retention.get(name).copied().unwrap_or_default();
        Self {
            name: Some(name.clone()),
            topic: topic.clone(),
            buffer_bytes: Some(topic.max_bytes),
            policy: Some(topic.policy),
            keep_messages: retention.messages,
            keep_time: retention.max_age,
            groups: settings.groups.get(name).cloned().unwrap_or_default(),
        }
    }

    /// Returns the policy: the configured one, or the default for the routing.
    pub(super) fn policy(&self) -> OverflowPolicy {
        self.policy.unwrap_or_else(|| match self.topic.routing {
            Routing::Fanout => OverflowPolicy::default(),
            Routing::Queue => TopicConfig::queue().policy,
        })
    }

    /// Returns the bytes that may be queued: the configured ones, or the default.
    pub(super) fn max_bytes(&self) -> usize {
        let default = || TopicConfig::default().max_bytes.max(self.topic.max_message_size);
        self.buffer_bytes.unwrap_or_else(default)
    }
}

/// Returns the topic of the sample configuration.
pub(super) fn example() -> Draft {
    Draft { name: "events".parse().ok(), ..Draft::default() }
}

/// Returns topics as drafts, by name.
pub(super) fn drafts(
    topics: &BTreeMap<TopicName, TopicConfig>,
    settings: &BrokerSettings,
) -> Vec<Draft> {
    topics.iter().map(|(name, topic)| Draft::of(name, topic, settings)).collect()
}

/// Returns what those topics keep that keep anything.
pub(super) fn retention(drafts: &[Draft]) -> BTreeMap<TopicName, Retention> {
    let kept = drafts.iter().filter(|draft| draft.keep_messages != 0);
    let named = kept.filter_map(|draft| {
        let mut retention = Retention::default();
        (retention.messages, retention.max_age) = (draft.keep_messages, draft.keep_time);
        Some((draft.name.clone()?, retention))
    });
    named.collect()
}

/// Returns the permissions for groups of those topics that have any.
pub(super) fn groups(drafts: &[Draft]) -> BTreeMap<TopicName, Vec<GroupPermission>> {
    let with_groups = drafts.iter().filter(|draft| !draft.groups.is_empty());
    with_groups.filter_map(|draft| Some((draft.name.clone()?, draft.groups.clone()))).collect()
}

/// Returns the configuration of a broker with these topics, once their checks have found no
/// problem.
pub(super) fn config(limits: Limits, drafts: Vec<Draft>, publish_window: Option<usize>) -> Config {
    let finish = |draft: Draft| {
        let (max_bytes, policy) = (draft.max_bytes(), draft.policy());
        Some((draft.name?, TopicConfig { max_bytes, policy, ..draft.topic }))
    };
    let topics: BTreeMap<_, _> = drafts.into_iter().filter_map(finish).collect();
    let publish_window = publish_window.unwrap_or_else(|| min_publish_window(&topics));
    Config { topics, limits: Limits { publish_window, ..limits } }
}

/// Returns the publish window; `None` if it is the default.
pub(super) fn explicit_publish_window(config: &Config) -> Option<usize> {
    let window = config.limits.publish_window;
    (window != min_publish_window(&config.topics)).then_some(window)
}

fn min_publish_window(topics: &BTreeMap<TopicName, TopicConfig>) -> usize {
    let largest = topics.values().map(|topic| topic.max_message_size).max();
    largest.unwrap_or_default().max(Limits::default().publish_window)
}

/// Whether `path` is the list of topics.
pub(super) fn is_list(path: &str) -> bool {
    path == LIST
}

/// Splits the path of a topic or its key, such as `topics[2].policy`, into the index and the name
/// of the key. Returns `None` for other paths.
pub(super) fn split(path: &str) -> Option<(usize, Option<&str>)> {
    let (index, rest) = path.strip_prefix(LIST)?.strip_prefix('[')?.split_once(']')?;
    let name = if rest.is_empty() { None } else { Some(rest.strip_prefix('.')?) };
    Some((index.parse().ok()?, name))
}

/// Returns the path of a key of the topic with this index.
pub(super) fn path(index: usize, name: &str) -> String {
    format!("{LIST}[{index}].{name}")
}

/// Converts a path such as `topics.2.policy`, as variables have it, to `topics[2].policy`.
pub(super) fn canonical(path: String) -> String {
    let of_topic = || {
        let rest = path.strip_prefix(LIST)?.strip_prefix('.')?;
        let (index, name) =
            rest.split_once('.').map_or((rest, None), |(index, name)| (index, Some(name)));
        let index: usize = index.parse().ok()?;
        Some(name.map_or_else(|| format!("{LIST}[{index}]"), |name| self::path(index, name)))
    };
    of_topic().unwrap_or(path)
}

/// Returns the path of the topic's key with this name, but for underscores: `topics_2_policy`.
pub(super) fn find_joined(name: &str) -> Option<String> {
    let (index, name) = name.strip_prefix(LIST)?.strip_prefix('_')?.split_once('_')?;
    let index: usize = index.parse().ok()?;
    KEYS.iter().any(|key| key.path == name).then(|| format!("{LIST}.{index}.{name}"))
}

/// Returns the keyword of a routing.
pub(super) fn routing_name(routing: Routing) -> &'static str {
    ROUTING.iter().find(|(_, known)| *known == routing).map_or("", |(word, _)| word)
}

pub(super) const LIST: &str = "topics";
const MS: Duration = Duration::from_millis(1);
const DAY: Duration = Duration::from_secs(24 * 3600);
