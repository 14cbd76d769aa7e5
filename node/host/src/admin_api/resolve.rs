//! Finds the member that has an id, an id with a given start, or a name, and reads the address of another node.

use hyper::StatusCode;
use rumormill_gossip::MemberInfo;
use rumormill_transport_api::{Addr, AddrUse, NodeId, excerpt, with_causes};

use crate::{admin::response::HttpError, node::Node};

/// Why a text does not identify another member.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ResolveError {
    /// An id with a typing mistake.
    #[error("{problem}")]
    Mistyped { problem: String },
    /// The node itself.
    #[error("'{text}' is this very node; choose another member")]
    Myself { text: String },
    /// No member.
    #[error(
        "no member is called '{text}', and no member's id begins so; `rumormill members` lists all"
    )]
    NotFound { text: String },
    /// Too short a start of an id.
    #[error("write at least {MIN_ID_PREFIX} characters of an id behind {PREFIX}, or all of it")]
    Short,
    /// Several members.
    #[error("'{text}' may be any of {}; write an id", .which.join(", "))]
    Ambiguous { text: String, which: Vec<String> },
}

impl From<ResolveError> for HttpError {
    fn from(error: ResolveError) -> Self {
        match error {
            ResolveError::NotFound { .. } => Self::new(StatusCode::NOT_FOUND, error),
            _ => Self::bad_request(error),
        }
    }
}

/// Finds another member of a node. A name in a ticket counts before one that a member only claims.
pub(super) fn find_member(node: &Node, text: &str) -> Result<NodeId, ResolveError> {
    // Services call by id, which needs no copy of the members.
    if is_whole_id(text) {
        return find(text, (node.id(), ""), &[]);
    }
    let name_in_ticket = |id| node.core().admitter().name_in_ticket(id);
    let members = node.gossip().members();
    let is_issued = node.core().admitter().is_name_issued(text);
    let others = without_false_claims(text, is_issued, node.id(), members, name_in_ticket);
    find(text, (node.id(), &node.name()), &others)
}

/// Parses an address that the node is asked to dial.
pub(super) fn other_addr(node: &Node, text: &str) -> Result<Addr, HttpError> {
    if crate::config::ticket_text::has_secret(text) {
        return Err(HttpError::bad_request("addr is a secret or an invitation, and no address"));
    }
    let addr = text.parse::<Addr>();
    let addr = addr.map_err(|error| HttpError::bad_request(format!("addr: {error}")))?;
    if node.operator().advertised().contains(&addr) || node.addresses().contains(&addr) {
        let text = format!("{addr} is an address of this very node; choose another node");
        return Err(HttpError::bad_request(text));
    }
    let checked = node.operator().registry().check_addr(&addr, AddrUse::DialReceived);
    checked.map_err(|error| HttpError::bad_request(with_causes(&error)))?;
    Ok(addr)
}

/// Returns the member with this id, known or not; with an id that starts so; or with this name. Ids come
/// first, since a member can choose its name.
pub(super) fn find(
    text: &str,
    us: (NodeId, &str),
    others: &[MemberInfo],
) -> Result<NodeId, ResolveError> {
    let shortened = || excerpt(text);
    let found = if is_whole_id(text) {
        text.parse().map_err(|error: rumormill_transport_api::Error| ResolveError::Mistyped {
            problem: error.to_string(),
        })?
    } else {
        let by_name = || one_of(&find_by_name(text, us, others), text);
        match find_by_id_prefix(text, us.0, others) {
            Err(ResolveError::Short) => by_name().unwrap_or(Err(ResolveError::Short))?,
            by_id => (by_id.transpose().or_else(by_name))
                .unwrap_or_else(|| Err(ResolveError::NotFound { text: shortened() }))?,
        }
    };
    if found == us.0 { Err(ResolveError::Myself { text: shortened() }) } else { Ok(found) }
}

fn is_whole_id(text: &str) -> bool {
    text.len() == ID_LENGTH && text.to_ascii_lowercase().starts_with(PREFIX)
}

/// Removes the members that claim `name` although their ticket has another one, or although it is in the
/// ticket of another node, which need not be live. `is_issued` says that the ledger has such a ticket.
fn without_false_claims(
    name: &str,
    is_issued: bool,
    us: NodeId,
    mut members: Vec<MemberInfo>,
    name_in_ticket: impl Fn(NodeId) -> Option<Box<str>>,
) -> Vec<MemberInfo> {
    let mut claims = members.iter().filter(|it| *it.name == *name).map(|it| it.node).chain([us]);
    let is_held = is_issued || claims.any(|node| name_in_ticket(node).as_deref() == Some(name));
    let may_claim = |node| name_in_ticket(node).map_or(!is_held, |granted| *granted == *name);
    members.retain(|member| *member.name != *name || may_claim(member.node));
    members
}

/// Returns the live nodes with this name, or if there are none, the failed and left ones.
fn find_by_name(name: &str, us: (NodeId, &str), others: &[MemberInfo]) -> Vec<NodeId> {
    let named = |is_live: bool| {
        let others = others.iter().filter(move |member| member.standing.is_live() == is_live);
        others.filter(|member| *member.name == *name).map(|member| member.node)
    };
    let mut live: Vec<_> = named(true).collect();
    live.extend((us.1 == name).then_some(us.0));
    if live.is_empty() { named(false).collect() } else { live }
}

fn find_by_id_prefix(
    text: &str,
    us: NodeId,
    others: &[MemberInfo],
) -> Result<Option<NodeId>, ResolveError> {
    let text = text.to_ascii_lowercase();
    let Some(rest) = text.strip_prefix(PREFIX) else { return Ok(None) };
    if rest.len() < MIN_ID_PREFIX {
        return Err(ResolveError::Short);
    }
    let all = others.iter().map(|member| member.node).chain([us]);
    let found: Vec<_> = all.filter(|node| node.to_string().starts_with(&text)).collect();
    one_of(&found, &text).transpose()
}

fn one_of(found: &[NodeId], text: &str) -> Option<Result<NodeId, ResolveError>> {
    match found {
        [] => None,
        [one] => Some(Ok(*one)),
        several => {
            let which = several.iter().take(MAX_CANDIDATES).map(NodeId::to_string).collect();
            Some(Err(ResolveError::Ambiguous { text: excerpt(text), which }))
        }
    }
}

const PREFIX: &str = "node1";
/// Characters of an id.
const ID_LENGTH: usize = 63;
/// Characters after the prefix that tell members apart, unless an attacker has searched for a key
/// whose id starts the same.
const MIN_ID_PREFIX: usize = 8;
/// How many members the error lists.
const MAX_CANDIDATES: usize = 4;

#[cfg(test)]
mod tests {
    use rumormill_gossip::{MemberStatus, Version};

    use super::*;

    fn member(byte: u8, name: &str, standing: MemberStatus) -> MemberInfo {
        MemberInfo::new(
            NodeId([byte; 32]),
            name.into(),
            Vec::new(),
            standing,
            None,
            Version { epoch: 1, n: 1 },
        )
    }

    #[test]
    fn ids_id_prefixes_and_names_are_resolved() {
        let others = [
            member(1, "a", MemberStatus::Alive),
            member(2, "b", MemberStatus::Failed),
            member(3, "b", MemberStatus::Alive),
            member(4, "c", MemberStatus::Left),
            member(5, "twin", MemberStatus::Alive),
            member(6, "twin", MemberStatus::Suspected),
            member(7, "", MemberStatus::Alive),
            member(8, &NodeId([5; 32]).to_string()[..13], MemberStatus::Alive),
            member(10, "node1", MemberStatus::Alive),
        ];
        let us = (NodeId([9; 32]), "us");
        let find = |text: &str| find(text, us, &others);
        let id = |byte| NodeId([byte; 32]);
        assert_eq!((find("a"), find("b"), find("c")), (Ok(id(1)), Ok(id(3)), Ok(id(4))));
        let (full, unknown) = (id(5).to_string(), id(77).to_string());
        assert_eq!((find(&full), find(&full.to_uppercase())), (Ok(id(5)), Ok(id(5))));
        assert_eq!((find(&full[..13]), find(&unknown)), (Ok(id(5)), Ok(id(77))));
        assert!(
            matches!(find("twin"), Err(ResolveError::Ambiguous { which, .. }) if which.len() == 2)
        );
        assert_eq!(find("node1"), Ok(id(10)));
        assert_eq!(find(&full[..12]), Err(ResolveError::Short));
        assert!(matches!(find(&unknown[..20]), Err(ResolveError::NotFound { .. })));
        assert!(matches!(find("nobody"), Err(ResolveError::NotFound { .. })));
        assert!(matches!(find("us"), Err(ResolveError::Myself { .. })));
        assert!(matches!(find(&us.0.to_string()), Err(ResolveError::Myself { .. })));
        let mistyped = full.replace(&full[20..21], if &full[20..21] == "q" { "p" } else { "q" });
        assert!(matches!(find(&mistyped), Err(ResolveError::Mistyped { .. })));
        let Err(error) = find("\u{1b}[2J") else { panic!() };
        assert!(!error.to_string().contains('\u{1b}'));
    }
}
