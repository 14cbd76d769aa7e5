//! The task that keeps a node admitted. It idles unless the cluster has tickets.

use std::{
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use rumormill_endpoint::Denied;
use rumormill_gossip::Gossip;
use rumormill_protocol::Protocols;
use tokio::{
    sync::Mutex,
    time::{MissedTickBehavior, interval},
};
use tracing::{error, info};

use super::{Admitter, renewal::Renewer};
use crate::{addresses::OwnProfile, join::JoinStatus};

/// What the parts of the task share. It does not keep the node running.
#[derive(Clone)]
pub struct Context {
    pub(crate) admitter: Arc<Admitter>,
    pub(crate) gossip: Arc<Gossip>,
    pub(crate) protocols: Protocols,
    pub(crate) join_status: Arc<JoinStatus>,
    pub(crate) profile: Arc<Mutex<OwnProfile>>,
}

impl Context {
    /// Serves the protocols of tickets if the cluster has any, and returns the task.
    pub(crate) fn keep_admitted(self) -> impl Future<Output = ()> {
        if self.admitter.policy().tickets().is_some() {
            self.serve();
        }
        Box::pin(self.run())
    }

    async fn run(self) {
        tokio::join!(biased; self.apply_tickets(), self.keep_own_ticket());
    }

    async fn keep_own_ticket(&self) {
        let mut policy = self.admitter.policy.subscribe();
        if policy.wait_for(|policy| policy.has_ticket()).await.is_ok() {
            let Self { admitter, protocols, .. } = self;
            Renewer { admitter, protocols, members: self }.keep_renewed().await;
        }
    }

    async fn apply_tickets(&self) {
        let mut policy = self.admitter.policy.subscribe();
        if policy.wait_for(|policy| policy.tickets().is_some()).await.is_ok() {
            self.serve();
            tokio::join!(
                biased;
                self.watch_dates(),
                self.spread_revocations(),
                self.keep_ledger_current(),
            );
        }
    }

    /// Serves the protocols of tickets, unless they are served already or the node has left.
    fn serve(&self) {
        for protocol in
            [self.tickets_protocol(), self.revocations_protocol(), self.ledger_protocol()]
        {
            self.protocols.serve(protocol.reserved()).unwrap_or_default();
        }
    }

    /// Removes the members whose tickets have expired, and logs when that of this node has ended. Also
    /// saves the revocations that a full disk has refused.
    async fn watch_dates(&self) {
        let mut ticks = interval(CHECK_INTERVAL);
        let mut before = None;
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let denial = self.admitter.own_denial();
            if let Some(why) = denial.filter(|_| denial != before) {
                error!("members refuse this node: {why}; it needs a new invitation or ticket");
            }
            before = denial;
            // Otherwise the clock of this machine may be wrong.
            if denial != Some(Denied::Expired) {
                self.gossip.internals().recheck_tickets().await;
            }
            let is_unsaved =
                self.admitter.state_dir.is_some() && self.admitter.is_unsaved.load(SeqCst);
            if is_unsaved && self.admitter.save_revocations().await.is_ok() {
                info!("saved the revocations");
            }
        }
    }
}

/// How often the dates of all members are checked. The conns to a member end with its ticket.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
