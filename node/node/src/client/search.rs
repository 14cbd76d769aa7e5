//! One round of looking for a member to follow.
//!
//! The attempts begin one after the other, but none waits for the timeout of a silent one.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};
use rumormill_endpoint::Endpoint;
use rumormill_protocol::{ErrorKind, Protocols};
use rumormill_transport_api::{Addr, NodeId};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use super::{
    error::{Cause, Failure, FollowError},
    feed::Feed,
    list::Update,
    wire::PROTOCOL,
};
use crate::join::Seed;

/// What a search needs of its client.
#[derive(Clone)]
pub(super) struct Search {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) protocols: Protocols,
    /// After how long the next attempt begins beside one that has no result yet.
    pub(super) stagger: Duration,
    pub(super) open_timeout: Duration,
    pub(super) reply_timeout: Duration,
}

/// Where a member may be.
pub(super) enum Target {
    /// A member whose addresses the endpoint has.
    Member(NodeId),
    Seed(Seed),
    /// One of the addresses of a seed.
    Addr(Addr),
}

/// The result of one attempt.
enum Step {
    Resolved(Vec<Addr>),
    Opened(Box<Feed>),
}

impl Search {
    /// Tries the targets in their order, and returns the first feed with its list. Cancel-safe.
    pub(super) async fn run(
        self,
        mut targets: VecDeque<Target>,
        seed: u64,
    ) -> Result<(Feed, Update), FollowError> {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut attempts = JoinSet::new();
        let mut failures = Vec::new();
        loop {
            if attempts.len() < MAX_CONCURRENT_ATTEMPTS
                && let Some(target) = targets.pop_front()
            {
                attempts.spawn(self.clone().attempt(target));
            }
            let ended = tokio::select! {
                biased;
                ended = attempts.join_next() => ended,
                () = sleep_until(Instant::now() + self.stagger) => continue,
            };
            match ended {
                Some(Ok(Ok(Step::Opened(mut feed)))) => match feed.next().await {
                    Ok(list) => return Ok((*feed, list)),
                    Err(why) => failures.push(Failure::new(Cause::Unreachable, feed.member(), why)),
                },
                Some(Ok(Ok(Step::Resolved(mut addrs)))) => {
                    addrs.shuffle(&mut rng);
                    addrs.truncate(MAX_ADDRS_OF_SEED);
                    addrs.into_iter().for_each(|addr| targets.push_front(Target::Addr(addr)));
                }
                Some(Ok(Err(failure))) => failures.push(failure),
                // A panic, or the end of the runtime.
                Some(Err(_)) => return Err(FollowError::Closed),
                None => return Err(FollowError::of_round(failures)),
            }
        }
    }

    async fn attempt(self, target: Target) -> Result<Step, Failure> {
        match target {
            Target::Member(node) => self.open(node, node.to_string()).await,
            Target::Seed(seed) => {
                let addrs = seed.addrs().await;
                addrs.map(Step::Resolved).map_err(|why| Failure::new(Cause::Unreachable, seed, why))
            }
            Target::Addr(addr) => {
                let node = self.endpoint.internals().connect_once(&addr).await;
                let node = node.map_err(|error| Failure::of_dial(&addr, &error))?;
                self.open(node, addr.to_string()).await
            }
        }
    }

    async fn open(&self, node: NodeId, target: String) -> Result<Step, Failure> {
        let opened = self.protocols.open(node, PROTOCOL).timeout(self.open_timeout).await;
        let is_refused = || self.endpoint.peer_status(node).is_some_and(|status| status.is_refused);
        match opened.map_err(|error| error.kind()) {
            Ok(stream) => Ok(Step::Opened(Feed::new(stream, self.reply_timeout).into())),
            Err(ErrorKind::UnknownProtocol | ErrorKind::Unsupported) => {
                Err(Failure::new(Cause::Unsupported, target, "it does not serve clients"))
            }
            Err(ErrorKind::Denied) => {
                Err(Failure::new(Cause::Refused, target, "an invitation is no ticket"))
            }
            Err(_) if is_refused() => {
                Err(Failure::new(Cause::Refused, target, "it refuses this client"))
            }
            Err(kind) => Err(Failure::new(Cause::Unreachable, target, kind)),
        }
    }
}

const MAX_CONCURRENT_ATTEMPTS: usize = 16;
/// The addresses of one name or source that a round tries. Each round takes another sample.
const MAX_ADDRS_OF_SEED: usize = 32;
