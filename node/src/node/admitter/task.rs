//! The task that renews the ticket of a node.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;

use super::Admitter;
use crate::node::{Node, WeakNode};

impl Node {
    pub(in crate::node) fn keep_admitted(&self) {
        self.0.address_tasks.lock().spawn(run(self.0.admitter.clone(), self.downgrade()));
    }
}

async fn run(admitter: Arc<Admitter>, node: WeakNode) {
    loop {
        if admitter.endpoint.ticket().is_empty() {
            admitter.changed.notified().await;
        }
        if admitter.is_renewal_due()
            && let (Some(ticket), Some(node)) = (admitter.self_issued_ticket(), node.upgrade())
        {
            admitter.endpoint.set_ticket(ticket);
            let current = node.0.profile.lock().await;
            // The record has the ticket, too. The profile was accepted before.
            node.0.gossip.change(current.profile.clone()).await.unwrap_or_default();
        }
        timeout(CHECK_INTERVAL, admitter.changed.notified()).await.unwrap_or_default();
    }
}

/// How often dates are checked. The system clock may be set at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
