//! What an event says about a member.

use rumormill_gossip::{Event, MemberStatus};
use rumormill_transport_api::NodeId;

/// Returns the member whose status an event changes, the statuses that it may have had before, and
/// its status after the event.
pub(crate) fn transition(
    event: &Event,
) -> Option<(NodeId, &'static [Option<MemberStatus>], MemberStatus)> {
    use MemberStatus::{Alive, Failed, Left, Suspected};
    let (node, before, after): (_, &[Option<MemberStatus>], _) = match event {
        Event::Joined(node) => (node, &[None], Alive),
        Event::Suspected { node, .. } => (node, &[Some(Alive)], Suspected),
        Event::Cleared(node) => (node, &[Some(Suspected)], Alive),
        Event::Failed { node, .. } => (node, &[Some(Suspected), Some(Alive)], Failed),
        Event::Returned(node) => {
            (node, &[Some(Alive), Some(Suspected), Some(Failed), Some(Left)], Alive)
        }
        Event::Updated(node) => (node, &[Some(Alive)], Alive),
        Event::Left(node) => (node, &[Some(Alive), Some(Suspected), Some(Failed)], Left),
        _ => return None,
    };
    Some((*node, before, after))
}

/// Returns the member that an event is about; `None` for conflicts.
pub(crate) fn subject(event: &Event) -> Option<NodeId> {
    match event {
        Event::Described(node) => Some(*node),
        _ => transition(event).map(|(node, ..)| node),
    }
}
