//! The topics of a broker, each a table of the list `[[topics]]`: their keys, the paths that name them, and
//! how they are merged and compared.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rumormill_broker::{
    Access, Backoff, Config, GroupPermission, Limits, OverflowPolicy, Principal, Routing,
    TopicConfig, TopicName,
};

use super::{
    change::Difference,
    key::{Key, KeyRef, ReloadEffect, key_excerpt, keys},
    kind::ConfigKind,
    merge::Merger,
    origin::{KeyLocation, Layer},
    problem::Fault,
    rule::{
        Boolean, DurationRange, IntegerRange, InvalidValue, ListOf, NoDefault, OneOf, OrKeyword,
        Rule, SizeRange, ValueParser, node,
    },
    sources::Entry,
    value::{RawValue, Value},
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
    pub(super) max_deliveries: Option<u8>,
}

pub(super) const KEYS: &[Key<Draft>] = keys! {
    Draft:
    "name", Restart NoDefault(name()), |c| c.name,
        "The name of the topic, or a pattern such as \"orders.>\", whose topics begin when clients use them; there is no default.";
    "routing", Restart OneOf(ROUTING), |c| c.topic.routing,
        "Which subscribers get a message: \"fanout\" all of them, \"queue\" one at a time, until one has acked it.";
    "buffer_size", Live IntegerRange { min: 1, max: 16_777_216 }, |c| c.topic.max_messages,
        "Messages that may wait for one subscriber, or in a queue for all together, as far as buffer_bytes allows.";
    "buffer_bytes", Live NoDefault(SizeRange::saturating(1, 64 << 30)), |c| c.buffer_bytes,
        "The bytes of these messages; at least max_message_size. Unless set: 16MiB, or max_message_size if that is more.";
    "max_message_size", Live SizeRange { min: 1, max: 1 << 30 }, |c| c.topic.max_message_size,
        "The longest message. A longer one is refused.";
    "policy", Live NoDefault(OneOf(POLICY)), |c| c.policy,
        "What happens when the buffer is full: \"drop-oldest\" and \"drop-newest\" drop messages, and the subscriber gets a gap event; \"disconnect\" closes the conn of the subscriber; \"block\" makes publishers wait. A queue refuses new messages for \"drop-newest\" and \"disconnect\". Unless set: \"block\" for a queue, \"drop-oldest\" for other topics.";
    "block_timeout", Live DurationRange { min: MS, max: DAY }, |c| c.topic.block_timeout,
        "How long one subscriber may make publishers wait before its conn is closed; for policy = \"block\".";
    "ack_timeout", Live DurationRange { min: MS, max: DAY }, |c| c.topic.ack_timeout,
        "How long a subscriber of a queue may take to ack a message before another one gets it.";
    "max_deliveries", Live OrKeyword("off", IntegerRange { min: 1, max: 255 }), |c| c.max_deliveries,
        "How often programs may take a message of a queue before it is given up. \"off\": after five deliveries, or after all of more redelivery_delays, it goes to dead_letter or is parked.";
    "redelivery_delays", Live Delays, |c| c.topic.backoff,
        "How long a message of a queue waits before its first redelivery, its second, and so on; the last delay repeats. Jitter makes each up to half longer. \"off\": it does not wait.";
    "dead_letter", Live OrKeyword("off", name()), |c| c.topic.dead_letter,
        "The topic for messages of a queue that were given up. \"off\": they are parked, or with max_deliveries dropped and counted.";
    "allow_unacked", Live Boolean, |c| c.topic.allow_unacked,
        "Whether a queue admits consumers that never ack, which NATS clients are. A message is done once it is written to their connection, so a crash loses all that they were sent.";
    "keep_messages", Live IntegerRange { min: 0, max: 16_777_216 }, |c| c.topic.retention.messages,
        "The last messages that a fanout topic keeps in memory for subscribers that come later or come back; 0 for none. They are no more than may wait for one subscriber.";
    "keep_time", Live OrKeyword("off", DurationRange { min: MS, max: DAY }), |c| c.topic.retention.max_age,
        "How long those messages are kept. \"off\": until there are more.";
    "publish", Live Principals, |c| c.topic.publish,
        "Which clients may publish: [\"anybody\"] for all, or a list of node ids, \"name:NAME\" of a certificate, \"uid:1000\" or \"gid:100\" of a process over a Unix socket, and \"trusted\". That stands for local clients unless the broker has accounts, holders of an account or a certificate, members of the hosting cluster and the hub. Empty: none. Unless set: the trusted clients, or all in an open broker.";
    "subscribe", Live Principals, |c| c.topic.subscribe,
        "Which clients may subscribe, in the same form.";
    "subscribe_in_group", Live GROUP_PERMISSIONS, |c| c.topic.groups,
        "Further clients that may subscribe to a fanout topic, but only as members of a group: each item is a client, a space and the name of the group. The clients of subscribe may be in any group.";
};

impl Draft {
    fn of(name: &TopicName, topic: &TopicConfig) -> Self {
        Self {
            name: Some(name.clone()),
            topic: topic.clone(),
            buffer_bytes: Some(topic.max_bytes),
            policy: Some(topic.effective_policy()),
            max_deliveries: Some(topic.max_deliveries).filter(|max| *max > 0),
        }
    }

    /// Returns the policy: the configured one, or the default for the routing.
    pub(super) fn policy(&self) -> OverflowPolicy {
        self.policy.unwrap_or_else(|| self.topic.effective_policy())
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
pub(super) fn drafts(topics: &BTreeMap<TopicName, TopicConfig>) -> Vec<Draft> {
    topics.iter().map(|(name, topic)| Draft::of(name, topic)).collect()
}

/// Returns the configuration of a broker with these topics, once their checks have found no
/// problem.
pub(super) fn config(limits: Limits, drafts: Vec<Draft>, publish_window: Option<usize>) -> Config {
    let finish = |draft: Draft| {
        let max_bytes = draft.max_bytes();
        // A policy that only spells out the default gives the same configuration.
        let policy = draft.policy.filter(|policy| *policy != draft.topic.effective_policy());
        let policy = policy.unwrap_or(draft.topic.policy);
        let max_deliveries = draft.max_deliveries.unwrap_or(0);
        Some((draft.name?, TopicConfig { max_bytes, policy, max_deliveries, ..draft.topic }))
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
fn routing_name(routing: Routing) -> &'static str {
    ROUTING.iter().find(|(_, known)| *known == routing).map_or("", |(word, _)| word)
}

/// The delays of a back-off. Unlike the items of other lists, they may repeat.
struct Delays;

impl Rule for Delays {
    type Value = Backoff;

    fn takes(&self) -> String {
        format!("\"off\", or a list of up to {MAX_DELAYS} delays, each {}", DELAY.takes())
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Backoff> {
        if from.text() == Some("off") {
            return Some(Backoff::off());
        }
        let Some(items) = from.list().filter(|items| items.len() <= MAX_DELAYS) else {
            invalid.push(InvalidValue::malformed(from, self));
            return None;
        };
        Some(Backoff::new(items.iter().filter_map(|item| DELAY.read(item, invalid))))
    }

    fn show(&self, value: &Backoff) -> Option<Value> {
        let delays = Vec::from_iter(value.delays().iter().filter_map(|delay| DELAY.show(delay)));
        Some(if delays.is_empty() { Value::text("off") } else { Value::List(delays) })
    }
}

/// A list of principals, or a keyword.
struct Principals;

impl Rule for Principals {
    type Value = Access;

    fn takes(&self) -> String {
        format!(
            "[\"{ANYBODY}\"], or a list of up to {MAX_PRINCIPALS} node ids, \"name:NAME\", \"uid:1000\", \"gid:100\" or \"{TRUSTED}\""
        )
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Access> {
        let Some(items) = from.list() else {
            invalid.push(InvalidValue::malformed(from, self));
            return None;
        };
        let is_anybody = |item: &RawValue| item.text() == Some(ANYBODY);
        if matches!(&*items, [only] if is_anybody(only)) {
            return Some(Access::Anybody);
        }
        if items.len() > MAX_PRINCIPALS {
            invalid.push(InvalidValue::out_of_range(from, self));
            return None;
        }
        let mut all = Vec::new();
        let mut seen = BTreeSet::new();
        for item in &items {
            if is_anybody(item) {
                invalid
                    .push(InvalidValue::refused(item, "stands alone; leave the others out, or it"));
                continue;
            }
            let Some(principal) = PRINCIPAL.read(item, invalid) else { continue };
            if seen.insert(principal.clone()) {
                all.push(principal)
            } else {
                invalid.push(InvalidValue::refused(item, "is listed twice; keep one of them"))
            }
        }
        Some(Access::Only(all))
    }

    fn show(&self, value: &Access) -> Option<Value> {
        match value {
            Access::Anybody => Some(Value::List(vec![Value::text(ANYBODY)])),
            Access::Only(listed) => {
                Some(Value::List(listed.iter().filter_map(|it| PRINCIPAL.show(it)).collect()))
            }
            // The default is not spelled out, since a list would also hold in an open broker.
            Access::Trusted => None,
            // Only a running broker derives this. Showing it as the default would admit more clients.
            Access::All(_) => Some(Value::List(Vec::new())),
        }
    }
}

pub(super) fn show_principal(principal: &Principal) -> String {
    match principal {
        Principal::Node(node) => node.to_string(),
        Principal::Name(name) => format!("name:{name}"),
        Principal::Uid(uid) => format!("uid:{uid}"),
        Principal::Gid(gid) => format!("gid:{gid}"),
        Principal::Trusted => TRUSTED.into(),
    }
}

/// Returns the differences between topics of the same name, and which topics were added or removed.
pub(super) fn differences(old: &mut [Draft], new: &mut [Draft]) -> Vec<(ReloadEffect, Difference)> {
    let names = |drafts: &[Draft]| {
        let named = drafts.iter().enumerate();
        named
            .filter_map(|(index, draft)| Some((draft.name.clone()?, index)))
            .collect::<BTreeMap<_, _>>()
    };
    let before = names(old);
    let after = names(new);
    let all: BTreeMap<_, ()> = before.keys().chain(after.keys()).map(|name| (name, ())).collect();
    let mut differences = Vec::new();
    for name in all.into_keys() {
        let from = before.get(name).and_then(|index| old.get_mut(*index));
        let to = after.get(name).and_then(|index| new.get_mut(*index));
        match (from, to) {
            (Some(from), Some(to)) => differences.extend(topic_differences(name, from, to)),
            (from, to) => {
                let routing = |draft: Option<&mut Draft>| {
                    draft.map(|draft| Value::text(routing_name(draft.topic.routing)))
                };
                let key = format!("{LIST}.{name}").into();
                let from = routing(from);
                let to = routing(to);
                differences.push((ReloadEffect::Live, Difference { key, from, to }));
            }
        }
    }
    differences
}

impl<K: ConfigKind> Merger<'_, K> {
    /// Removes the list of names from the flags after `entry`, if `entry` is a key of a topic that
    /// only this list can add. `--topic` comes after `--set`.
    pub(super) fn take_topic_names(
        &mut self,
        entry: &Entry,
        rest: &mut VecDeque<Entry>,
    ) -> Option<Entry> {
        if entry.location.order.0 != Layer::Flags || !entry.path.starts_with(LIST) {
            return None;
        }
        let count = self.draft.topics().len();
        let is_known = split(&self.indexed(entry.path.clone())).is_some_and(|(at, _)| at < count);
        // Another flag names the next topic.
        let name = path(count, "name");
        let is_named = entry.path == name || rest.iter().any(|later| later.path == name);
        if is_known || is_named {
            return None;
        }
        rest.remove(rest.iter().position(|later| is_list(&later.path))?)
    }

    /// Converts a path such as `topics.events.policy` to `topics[2].policy`, if there is a topic of
    /// this name.
    pub(super) fn indexed(&mut self, path: String) -> String {
        let found = path.strip_prefix(BY_NAME).and_then(|rest| rest.rsplit_once('.'));
        let found = found.and_then(|(name, key)| {
            let is_it = |draft: &Draft| draft.name.as_ref().is_some_and(|it| it.as_str() == name);
            Some(self::path(self.draft.topics().iter().position(is_it)?, key))
        });
        found.unwrap_or(path)
    }

    /// Merges the entry of a whole topic, or adds the topic of a key. Returns the entry if it is
    /// that of a key, which is not merged yet.
    pub(super) fn merge_topic(&mut self, entry: Entry) -> Option<Entry> {
        if is_list(&entry.path) {
            self.merge_topic_names(&entry);
            return None;
        }
        let count = self.draft.topics().len();
        let Some((index, name)) = split(&entry.path) else {
            if count == 0 || !entry.path.starts_with(BY_NAME) {
                return Some(entry);
            }
            let names = self.draft.topics().iter().filter_map(|draft| draft.name.as_ref());
            let names: Vec<_> = names.take(MAX_NAMES).map(TopicName::as_str).collect();
            let problem = format!(" names no topic; there are {}", names.join(", "));
            let fault = Fault::Unreadable { problem: problem.into() };
            self.diagnostics.push(&entry.location, key_excerpt(&entry.path), None, fault);
            return None;
        };
        if count < index {
            let problem = match count {
                0 => format!("is not there: there are no topics yet; begin with {LIST}[0]"),
                _ => format!("is not there: the next new topic is {LIST}[{count}]"),
            };
            self.refuse(&entry, Fault::Refused { problem: problem.into() });
            return None;
        }
        if count == index {
            self.add(index, &entry);
        }
        match name {
            Some(_) => Some(entry),
            None if entry.is_section => None,
            None => {
                let takes = format!("keys below it, as in {}", path(index, "name")).into();
                self.refuse(&entry, Fault::Malformed { takes });
                None
            }
        }
    }

    fn add(&mut self, index: usize, entry: &Entry) {
        self.draft.topics().push(Draft::default());
        let location = KeyLocation { location: entry.location.clone(), items: Vec::new() };
        self.locations.insert(format!("{LIST}[{index}]"), location);
    }

    /// Adds the topics of a list of names, as flags and variables have it, to those of the file.
    fn merge_topic_names(&mut self, entry: &Entry) {
        let names =
            entry.raw_value.list().filter(|items| items.iter().all(|it| it.text().is_some()));
        let Some(names) = names else {
            self.invalid_keys.insert(LIST.into());
            return self.refuse(entry, Fault::Malformed { takes: NAMES.into() });
        };
        for (item, raw_value) in names.iter().enumerate() {
            let text = raw_value.text().unwrap_or_default();
            let (name, routing) = text.rsplit_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
            let index = self.draft.topics().len();
            let location = entry.items.get(item).unwrap_or(&entry.location).clone();
            let entry = |key: &str, text: &str| Entry {
                path: path(index, key),
                location: location.clone(),
                items: Vec::new(),
                raw_value: RawValue::unquoted(text),
                is_section: false,
            };
            self.add(index, &entry("name", name));
            for (key, text) in [("name", Some(name)), ("routing", routing)] {
                let key_ref = KeyRef::find(&path(index, key));
                if let (Some(key_ref), Some(text)) = (key_ref, text) {
                    self.set(&key_ref, entry(key, text));
                }
            }
        }
    }
}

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

fn min_publish_window(topics: &BTreeMap<TopicName, TopicConfig>) -> usize {
    let largest = topics.values().map(|topic| topic.max_message_size).max();
    largest.unwrap_or_default().max(Limits::default().publish_window)
}

fn parse_principal(text: &str) -> Result<Principal, String> {
    let number = |text: &str| text.parse().map_err(|_| "has no number behind its colon".to_owned());
    match text.split_once(':') {
        Some(("name", "")) => Err("has no name behind its colon".into()),
        Some(("name", name)) => Ok(Principal::Name(name.into())),
        Some(("uid", uid)) => number(uid).map(Principal::Uid),
        Some(("gid", gid)) => number(gid).map(Principal::Gid),
        None if text == TRUSTED => Ok(Principal::Trusted),
        None if text.starts_with("node1") => (node().parse)(text).map(Principal::Node),
        #[cfg(feature = "nats")]
        None if text.starts_with('U') && text.len() == NKEY_LEN => {
            let key = rumormill_broker::nats::parse_nkey(text).map(Principal::Node);
            key.ok_or_else(|| "is no valid nkey; copy it again".into())
        }
        Some(_) | None => {
            Err("names no client; write a node id, \"name:NAME\", \"uid:1000\" or \"gid:100\""
                .into())
        }
    }
}

fn parse_group_permission(text: &str) -> Result<GroupPermission, String> {
    let (client, group) = text
        .rsplit_once(' ')
        .ok_or("names no group; write the client, a space and the name of the group")?;
    match (client.trim_end(), group.parse::<TopicName>()) {
        (_, Err(_)) => Err("does not end with a valid name of a group".into()),
        (_, Ok(group)) if group.is_pattern() => {
            Err("has a wildcard in its group; list each group by its name".into())
        }
        (client, Ok(_)) => Ok(GroupPermission::new(parse_principal(client)?, group)),
    }
}

fn topic_differences(
    name: &TopicName,
    from: &mut Draft,
    to: &mut Draft,
) -> Vec<(ReloadEffect, Difference)> {
    from.buffer_bytes = Some(from.max_bytes());
    to.buffer_bytes = Some(to.max_bytes());
    from.policy = Some(from.policy());
    to.policy = Some(to.policy());
    let mut differences = Vec::new();
    for key in KEYS {
        let from = key.field.show(from);
        let to = key.field.show(to);
        if from != to {
            let path = format!("{LIST}.{name}.{}", key.path).into();
            differences.push((key.reload, Difference { key: path, from, to }));
        }
    }
    differences
}

/// The keywords of `routing`.
const ROUTING: &[(&str, Routing)] = &[("fanout", Routing::Fanout), ("queue", Routing::Queue)];
const POLICY: &[(&str, OverflowPolicy)] = &[
    ("drop-oldest", OverflowPolicy::DropOldest),
    ("drop-newest", OverflowPolicy::DropNewest),
    ("disconnect", OverflowPolicy::Disconnect),
    ("block", OverflowPolicy::Block),
];
pub(super) const LIST: &str = "topics";
const MS: Duration = Duration::from_millis(1);
const DAY: Duration = Duration::from_secs(24 * 3600);
const DELAY: DurationRange = DurationRange { min: Duration::ZERO, max: DAY };
/// No message is redelivered more often.
const MAX_DELAYS: usize = 254;
const GROUP_PERMISSIONS: ListOf<GroupPermission, Vec<GroupPermission>> = ListOf {
    item: ValueParser {
        one: "a client with its group",
        many: "clients with their groups",
        example: "name:billing workers",
        parse: parse_group_permission,
        show: |permission| format!("{} {}", show_principal(&permission.client), permission.group),
    },
    max: MAX_PRINCIPALS,
    new: Vec::new,
};
const PRINCIPAL: ValueParser<Principal> = ValueParser {
    one: "a client",
    many: "clients",
    example: "uid:1000",
    parse: parse_principal,
    show: show_principal,
};
const ANYBODY: &str = "anybody";
const TRUSTED: &str = "trusted";
#[cfg(feature = "nats")]
const NKEY_LEN: usize = 56;
const MAX_PRINCIPALS: usize = 1_024;
/// The number of topics that an error names.
const MAX_NAMES: usize = 10;
/// What comes before the name of a topic in a path.
const BY_NAME: &str = "topics.";
const NAMES: &str =
    "tables with [[topics]], or a list of names, as in [\"events\", \"tasks:queue\"]";
