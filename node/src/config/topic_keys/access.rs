//! The rule for access to a topic: a list of principals.

use std::collections::BTreeSet;

use rumormill_broker::{Access, GroupPermission, Principal, TopicName};

use crate::config::{
    raw_value::RawValue,
    rule::{InvalidValue, ListOf, Rule, ValueParser, node},
    value::Value,
};

/// A list of principals, or all clients.
pub(super) struct Principals;

impl Rule for Principals {
    type Value = Access;

    fn takes(&self) -> String {
        format!(
            "[\"{ANYBODY}\"], or a list of up to {MAX_PRINCIPALS} node ids, \"name:NAME\", \"uid:1000\" or \"gid:100\""
        )
    }

    fn read(&self, from: &RawValue, invalid: &mut Vec<InvalidValue>) -> Option<Access> {
        let Some(items) = from.list() else {
            invalid.push(InvalidValue::malformed(from, self));
            return None;
        };
        if let [only] = &*items
            && only.text() == Some(ANYBODY)
        {
            return Some(Access::Anybody);
        }
        if MAX_PRINCIPALS < items.len() {
            invalid.push(InvalidValue::out_of_range(from, self));
            return None;
        }
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        for item in &items {
            if item.text() == Some(ANYBODY) {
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
        Some(Value::List(match value {
            Access::Anybody => vec![Value::text(ANYBODY)],
            Access::Only(principals) => {
                principals.iter().filter_map(|it| PRINCIPAL.show(it)).collect()
            }
        }))
    }
}

fn parse(text: &str) -> Result<Principal, String> {
    let number = |text: &str| text.parse().map_err(|_| "has no number behind its colon".to_owned());
    match text.split_once(':') {
        Some(("name", "")) => Err("has no name behind its colon".into()),
        Some(("name", name)) => Ok(Principal::Name(name.into())),
        Some(("uid", uid)) => number(uid).map(Principal::Uid),
        Some(("gid", gid)) => number(gid).map(Principal::Gid),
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
        (client, Ok(_)) => Ok(GroupPermission::new(parse(client)?, group)),
    }
}

pub(in crate::config) fn show(principal: &Principal) -> String {
    match principal {
        Principal::Node(node) => node.to_string(),
        Principal::Name(name) => format!("name:{name}"),
        Principal::Uid(uid) => format!("uid:{uid}"),
        Principal::Gid(gid) => format!("gid:{gid}"),
    }
}

pub(super) const GROUP_PERMISSIONS: ListOf<GroupPermission, Vec<GroupPermission>> = ListOf {
    item: ValueParser {
        one: "a client with its group",
        many: "clients with their groups",
        example: "name:billing workers",
        parse: parse_group_permission,
        show: |permission| format!("{} {}", show(&permission.client), permission.group),
    },
    max: MAX_PRINCIPALS,
    new: Vec::new,
};
const PRINCIPAL: ValueParser<Principal> =
    ValueParser { one: "a client", many: "clients", example: "uid:1000", parse, show };
const ANYBODY: &str = "anybody";
#[cfg(feature = "nats")]
const NKEY_LEN: usize = 56;
const MAX_PRINCIPALS: usize = 1_024;
