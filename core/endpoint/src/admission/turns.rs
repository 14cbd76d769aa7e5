//! Lets the processes that hold one invitation connect one after the other.
//!
//! They all have the same key, so each handshake looks like a restart and ends the conns of the process
//! before. Without turns, none of them would stay connected until it has its reply.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use crate::seal::NodeSession;

/// The current turn of each invitation. Only an accepted conn holds one, which bounds them.
#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<BTreeMap<NodeId, Weak<Turn>>>);

/// The turn of one process. It ends when all conns of that process have dropped it.
#[derive(Debug)]
pub(crate) struct Turn {
    session: u64,
    deadline: Instant,
    ended: watch::Sender<()>,
}

impl Turns {
    /// Waits until no other process with this key has its turn. Cancel-safe.
    pub(crate) async fn take(&self, process: NodeSession) -> Arc<Turn> {
        loop {
            let turn = self.current(process);
            if turn.session == process.session {
                return turn;
            }
            let mut ended = turn.ended.subscribe();
            let deadline = turn.deadline;
            drop(turn);
            drop(timeout_at(deadline, ended.changed()).await);
        }
    }

    /// Returns the current turn of a key. It is a new one for this process if there is none.
    fn current(&self, process: NodeSession) -> Arc<Turn> {
        let now = Instant::now();
        let mut turns = self.0.lock();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let current = turns.get(&process.node).and_then(Weak::upgrade);
        current.filter(|turn| turn.deadline > now).unwrap_or_else(|| {
            let turn = Arc::new(Turn {
                session: process.session,
                deadline: now + TURN_TIMEOUT,
                ended: watch::Sender::new(()),
            });
            turns.insert(process.node, Arc::downgrade(&turn));
            turn
        })
    }
}

/// After this time the next process goes ahead, since one that has crashed may have left its conn open.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_process_waits_only_for_another_one_with_its_key() {
        let turns = Turns::default();
        let process = |key, session| NodeSession { node: NodeId([key; 32]), session };
        let start = Instant::now();
        let first = [turns.take(process(1, 1)).await, turns.take(process(1, 1)).await];
        let _other_key = turns.take(process(2, 2)).await;
        assert_eq!(start.elapsed(), Duration::ZERO);

        let (_second, ()) = tokio::join!(biased; turns.take(process(1, 2)), async { drop(first) });
        assert_eq!(start.elapsed(), Duration::ZERO);
        turns.take(process(1, 3)).await;
        assert_eq!(start.elapsed(), TURN_TIMEOUT);
    }
}
