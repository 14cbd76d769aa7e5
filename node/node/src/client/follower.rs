//! The task that keeps the view of a client current: it follows one member, and another when that one is lost.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use rand::{Rng, SeedableRng, rngs::StdRng, seq::SliceRandom};
use rumormill_endpoint::{Event, Features, Jitter, Presence, Retry};
use rumormill_gossip::MemberStatus;
use rumormill_primitives::sync::Mutex;
use rumormill_state::Mirror;
use rumormill_transport_api::NodeId;
use tokio::{
    sync::Notify,
    task::JoinSet,
    time::{Instant, sleep_until},
};
use tracing::{debug, info, warn};

use super::{
    error::{Cause, Failure, FollowError},
    feed::{Feed, FeedError},
    list::{List, Update, count_alive},
    search::{Search, Target},
    wire::Entry,
};
use crate::join::Seed;

/// What the follower shares with the handles and the other tasks of its client.
pub(super) struct Status {
    pub(super) followed: Mutex<Result<NodeId, FollowError>>,
    /// Notified when another member is followed, or one may have been removed from the cluster.
    pub(super) revocations_due: Notify,
    /// A member to ask for them in place of the followed one, which would not report its own removal.
    pub(super) witness: Mutex<Option<NodeId>>,
}

/// The state of the task.
pub(super) struct Follower {
    search: Search,
    seeds: Vec<Seed>,
    list: List,
    mirror: Mirror,
    status: Arc<Status>,
    has_warned_of_reach: bool,
    /// Whether a list had a live member with the key of the client.
    is_listed: bool,
    rng: StdRng,
}

/// Why a member is not followed any more.
enum End {
    Lost(FeedError),
    SameKey,
}

impl Follower {
    pub(super) fn new(
        search: Search,
        seeds: Vec<Seed>,
        mirror: Mirror,
        status: Arc<Status>,
    ) -> Self {
        let rng = StdRng::seed_from_u64(search.endpoint.internals().session());
        let list = List::default();
        Self {
            search,
            seeds,
            list,
            mirror,
            status,
            has_warned_of_reach: false,
            is_listed: false,
            rng,
        }
    }

    /// Makes one round of attempts, and takes the list of the first member that sends one. `lost` comes late.
    pub(super) async fn connect(&mut self, lost: Option<NodeId>) -> Result<Feed, FollowError> {
        let members = self.list.entries().filter(|entry| entry.info.standing.is_live());
        let members =
            members.map(|entry| entry.info.node).filter(|node| Some(*node) != lost).collect();
        let mut targets = self.targets(members);
        // The lost member may have been the only one that took these for failed.
        let troubled = self.list.troubled().map(|entry| entry.info.node).take(MAX_MEMBERS_OF_ROUND);
        targets.extend(lost.into_iter().chain(troubled).map(Target::Member));
        let (feed, whole) = self.search.clone().run(targets, self.rng.next_u64()).await?;
        self.switch_to(&feed, whole).map_err(|end| match end {
            End::Lost(why) => {
                FollowError::of_round(vec![Failure::new(Cause::Unreachable, feed.member(), why)])
            }
            End::SameKey => FollowError::SameKey,
        })?;
        Ok(feed)
    }

    /// Follows one member after the other. Returns only with an error that closes the client.
    pub(super) async fn run(mut self, mut feed: Feed) -> FollowError {
        let mut failures = 0_u32;
        loop {
            let since = Instant::now();
            let End::Lost(why) = self.follow(&mut feed).await else { return FollowError::SameKey };
            let lost = feed.member();
            drop(feed);
            debug!(member = %lost, %why, "the client looks for another member to follow");
            if since.elapsed() >= MIN_STABLE_TIME {
                failures = 0;
            }
            feed = loop {
                if failures > 0 {
                    sleep_until(Instant::now() + RETRY.wait(failures, &mut self.rng)).await;
                }
                failures = failures.saturating_add(1);
                match self.connect(Some(lost)).await {
                    Ok(feed) => break feed,
                    // A refusal is not authenticated, so only a list closes the client.
                    Err(error) if self.is_listed => return error,
                    Err(error) => self.report(error),
                }
            };
        }
    }

    /// Applies the updates of a feed until it ends.
    ///
    /// A member that is cut off reports that all others have failed. So while its list is doubtful, the client
    /// asks those others, and changes to one that sees more members.
    async fn follow(&mut self, feed: &mut Feed) -> End {
        let mut events = self.search.endpoint.events();
        let mut opinions = JoinSet::new();
        let mut asked = 0_u32;
        let mut ask_at = Instant::now();
        loop {
            let is_doubtful = self.list.is_doubtful();
            let applied = tokio::select! {
                biased;
                update = feed.next() => update.map_err(End::Lost).and_then(|it| self.apply(it)),
                event = events.recv() => match event {
                    Ok(Event::Disconnected(node)) if node == feed.member() => {
                        Err(End::Lost(FeedError::Silent))
                    }
                    Ok(_) | Err(_) => Ok(()),
                },
                Some(opinion) = opinions.join_next() => {
                    ask_at = Instant::now() + ASK_AGAIN.wait(asked, &mut self.rng);
                    match opinion {
                        Ok(Ok((other, whole))) => self.compare(feed, other, whole),
                        Ok(Err(_)) | Err(_) => Ok(()),
                    }
                }
                () = sleep_until(ask_at), if is_doubtful && opinions.is_empty() => {
                    asked = asked.saturating_add(1);
                    opinions.spawn(self.ask_troubled());
                    Ok(())
                }
            };
            if let Err(end) = applied {
                return end;
            }
            if is_doubtful && !self.list.is_doubtful() {
                asked = 0;
                ask_at = ask_at.min(Instant::now() + ASK_AGAIN.base);
            }
        }
    }

    /// Returns a search among the members that the list has as suspected or failed.
    fn ask_troubled(
        &mut self,
    ) -> impl Future<Output = Result<(Feed, Update), FollowError>> + use<> {
        let mut members: Vec<_> = self.list.troubled().map(|entry| entry.info.node).collect();
        members.shuffle(&mut self.rng);
        members.truncate(MAX_MEMBERS_OF_ROUND);
        for entry in members.iter().filter_map(|node| self.list.get(*node)) {
            let addrs = entry.info.addresses.clone();
            // Without room for the peer, its attempt fails.
            drop(self.search.endpoint.internals().set_advertised_addrs(entry.info.node, addrs));
        }
        let targets = members.into_iter().map(Target::Member).collect();
        self.search.clone().run(targets, self.rng.next_u64())
    }

    /// Changes to another feed if its list has more members that are alive.
    fn compare(&mut self, feed: &mut Feed, other: Feed, whole: Update) -> Result<(), End> {
        if count_alive(whole.entries()) <= self.list.alive() {
            *self.status.witness.lock() = Some(other.member());
            self.status.revocations_due.notify_one();
            return Ok(());
        }
        info!(from = %feed.member(), to = %other.member(), "the client follows a member that sees more");
        *feed = other;
        self.switch_to(feed, whole)
    }

    /// Returns the targets of a round. The seeds come early, since all known members may have been replaced.
    fn targets(&mut self, mut members: Vec<NodeId>) -> VecDeque<Target> {
        members.shuffle(&mut self.rng);
        self.seeds.shuffle(&mut self.rng);
        let mut members = members.into_iter().take(MAX_MEMBERS_OF_ROUND).map(Target::Member);
        let mut targets: VecDeque<_> = members.by_ref().take(MEMBERS_BEFORE_SEEDS).collect();
        targets.extend(self.seeds.iter().cloned().map(Target::Seed).chain(members));
        targets
    }

    fn switch_to(&mut self, feed: &Feed, whole: Update) -> Result<(), End> {
        self.apply(self.list.update_to(whole))?;
        let member = feed.member();
        let before = std::mem::replace(&mut *self.status.followed.lock(), Ok(member));
        if before.is_err_and(|error| error != FollowError::NoAddress) {
            info!(%member, "the client follows a member again");
        }
        self.status.revocations_due.notify_one();
        Ok(())
    }

    /// Changes the list, then the peers of the endpoint, and then the view, whose readers call those peers.
    fn apply(&mut self, update: Update) -> Result<(), End> {
        let own = self.search.endpoint.node();
        if update.entries().any(|entry| entry.info.node == own && entry.info.standing.is_live()) {
            self.is_listed = true;
            return Err(End::SameKey);
        }
        let changed = self.list.apply(update).map_err(|error| End::Lost(error.into()))?;
        self.update_peers(&changed);
        if !changed.is_empty() {
            let all = self.list.entries().map(|entry| (&entry.info, entry.summary.as_ref()));
            let degraded =
                self.list.entries().filter(|entry| entry.features.contains(Features::IS_DEGRADED));
            self.mirror.set(all, degraded.map(|entry| entry.info.node).collect());
        }
        Ok(())
    }

    fn update_peers(&mut self, changed: &BTreeSet<NodeId>) {
        let endpoint = &self.search.endpoint;
        for &node in changed {
            let entry = self.list.get(node);
            if entry.is_none_or(|entry| entry.info.standing == MemberStatus::Failed) {
                self.status.revocations_due.notify_one();
            }
            let Some(Entry { info, session, features, ticket, .. }) = entry else {
                endpoint.remove_peer(node);
                continue;
            };
            let presence = match info.standing {
                MemberStatus::Alive | MemberStatus::Suspected => Presence::Live,
                MemberStatus::Failed => Presence::Failed,
                MemberStatus::Left => Presence::Left,
            };
            if presence == Presence::Live {
                let excluded =
                    endpoint.internals().set_advertised_addrs(node, info.addresses.clone());
                if let Some((addr, why)) = excluded.unwrap_or_default().first()
                    && !std::mem::replace(&mut self.has_warned_of_reach, true)
                {
                    warn!(%node, %addr, %why, "an address of a member is not dialled; see the keys of [reach]");
                }
            }
            if info.standing == MemberStatus::Alive {
                endpoint.internals().reset_backoff(node);
            }
            // The sender of the list has no ticket of a member that it has dropped from its peers.
            let known = ticket.is_empty().then(|| endpoint.peer_ticket(node)).flatten();
            endpoint.internals().set_advertised_features(node, *session, *features);
            endpoint.internals().set_member(
                node,
                presence,
                *session,
                known.unwrap_or_else(|| ticket.clone()),
            );
        }
    }

    /// Notes that a round has failed, and warns unless the last one has failed for the same kind of reason.
    fn report(&self, error: FollowError) {
        let mut followed = self.status.followed.lock();
        let kind = std::mem::discriminant(&error);
        if followed.as_ref().err().map(std::mem::discriminant) != Some(kind) {
            warn!("{error}; it keeps its last view, and tries again");
        }
        *followed = Err(error);
    }
}

/// The delays between rounds. Their number is not limited.
const RETRY: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_millis(100),
    cap: Duration::from_secs(5),
    jitter: Jitter::Half,
};
/// The delays between the questions about a doubtful list. Failed members stay listed for long.
const ASK_AGAIN: Retry =
    Retry { base: Duration::from_secs(1), cap: Duration::from_secs(30), ..RETRY };
/// The round after a feed that has lasted so long begins at once.
const MIN_STABLE_TIME: Duration = Duration::from_secs(2);
/// The known members that a round tries. Each round takes another sample.
const MAX_MEMBERS_OF_ROUND: usize = 16;
const MEMBERS_BEFORE_SEEDS: usize = 3;
