//! The limit on the pages of state that this node sends in a second.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;

use crate::time::Time;

/// How many pages were sent in the current second, in all and to each node.
///
/// A small request can cause a large reply. One node may use up the regular pages; the others are
/// then served from a reserve, so that a greedy one does not keep them from learning the members.
#[derive(Debug)]
pub(crate) struct PageLimit {
    since: Time,
    total: usize,
    by_node: BTreeMap<NodeId, usize>,
}

/// Pages in a second, to any nodes. The reply that exceeds a limit is still sent; further requests are
/// dropped and counted, and the peers repeat them.
const MAX_PAGES: usize = 512;
/// Further pages in a second, to nodes that got few.
const RESERVED_PAGES: usize = 512;
/// How many pages are few.
const FEW_PAGES: usize = 16;

impl PageLimit {
    pub(crate) fn new(now: Time) -> Self {
        Self { since: now, total: 0, by_node: BTreeMap::new() }
    }

    /// Whether a request of `node` may be served.
    pub(crate) fn allows(&mut self, node: NodeId, now: Time) -> bool {
        if Duration::from_secs(1) <= now.since(self.since) {
            *self = Self::new(now);
        }
        let sent = self.by_node.get(&node).copied().unwrap_or_default();
        let is_reserved = sent < FEW_PAGES && self.total < MAX_PAGES + RESERVED_PAGES;
        self.total < MAX_PAGES || is_reserved
    }

    /// Counts pages that are sent to `node`. A reply without any counts as one.
    pub(crate) fn count(&mut self, node: NodeId, pages: usize) {
        let pages = pages.max(1);
        self.total += pages;
        *self.by_node.entry(node).or_default() += pages;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_greedy_node_does_not_starve_the_others() {
        let (node, now) = (|byte| NodeId([byte; 32]), Time(Duration::from_secs(1000)));
        let mut limit = PageLimit::new(now);
        let serve = |limit: &mut PageLimit, byte, requests: usize, at: Time| {
            let requests = (0..requests).filter(|_| {
                let is_allowed = limit.allows(node(byte), at);
                if is_allowed {
                    limit.count(node(byte), 1);
                }
                is_allowed
            });
            requests.count()
        };
        assert_eq!(serve(&mut limit, 1, 9999, now), MAX_PAGES);
        assert_eq!(serve(&mut limit, 2, 10, now), 10);
        assert_eq!(serve(&mut limit, 1, 1, now), 0);
        let others: usize = (3..=255).map(|byte| serve(&mut limit, byte, 9999, now)).sum();
        assert_eq!(others, RESERVED_PAGES - 10, "all together are limited, too");
        let later = now + Duration::from_secs(1);
        assert_eq!(serve(&mut limit, 1, 1, later), 1);
        assert_eq!(limit.by_node.len(), 1, "only this second is kept");
    }
}
