//! The handle with which a program writes the state of its node, and reads that of all members.

pub(crate) mod internals;

use std::{
    fmt,
    future::pending,
    mem,
    sync::{Arc, atomic::Ordering::SeqCst},
    time::Duration,
};

use rand::{SeedableRng, rngs::StdRng};
use rumormill_endpoint::Endpoint;
use rumormill_gossip::Gossip;
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{Protocols, ServeError, ServiceClient};
use rumormill_transport_api::NodeId;
use tokio::sync::{SetOnce, watch};

use self::internals::ClusterStateInternals;
use crate::{
    changes::{KeyChanges, MemberChanges},
    driver::Driver,
    edit::Edit,
    error::StateError,
    followed::Followed,
    member_state::{MemberState, READINESS_KEY, Readiness},
    observer::Observer,
    owners::Owners,
    ownership::Ownership,
    placement::Placement,
    replica::{Replica, Stats},
    selector::Selector,
    services::Services,
    view::View,
};

#[cfg(feature = "typed")]
use crate::shared::{Merge, Shared, SharedError};

/// Writes the state of this node, and reads that of all live members.
///
/// It is cheap to clone and does not keep its node running, so it suits the state of a handler. The state
/// of a member belongs to one start of it: after a restart it is empty, but for what the builder and the
/// configuration set.
#[derive(Clone)]
pub struct ClusterState {
    driver: Arc<Driver>,
    services: Arc<Mutex<Services>>,
    followed: Arc<Mutex<Followed>>,
    is_draining: watch::Sender<bool>,
}

impl ClusterState {
    /// Starts the state of a node. A member has `timeout` to reply before the next one takes over.
    /// `limits` are the most bytes of this node's state and of all states.
    ///
    /// # Errors
    /// [`ServeError`] if `protocols` serves it already.
    #[doc(hidden)]
    pub fn start(
        (endpoint, gossip, protocols): (&Arc<Endpoint>, &Gossip, &Protocols),
        has_cluster: Arc<SetOnce<()>>,
        timeout: Duration,
        limits: (usize, usize),
        seed: Option<u64>,
    ) -> Result<Self, ServeError> {
        let rng = seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        let driver = Driver::start(endpoint, gossip, protocols, has_cluster, timeout, limits, rng)?;
        Ok(Self {
            driver,
            services: Arc::new(Mutex::new(Services::new(seed))),
            followed: Arc::default(),
            is_draining: watch::Sender::new(false),
        })
    }

    /// Changes several keys of this node. Other members see all of the changes or none.
    ///
    /// This node's own views have them at once, and the others within a few hops. Beyond ten updates a
    /// second, members get the latest state and not each step. Setting a key to its value sends nothing.
    /// In a state beyond 56 KiB, [`Member::tags`](crate::Member::tags) and the readiness can show a change
    /// before the other keys have arrived.
    ///
    /// ```
    /// # fn example(state: rumormill_state::ClusterState) -> Result<(), rumormill_state::StateError> {
    /// state.update(|edit| {
    ///     edit.remove("loading/7").set("shard/7", "1500 documents");
    /// })
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`StateError`]; nothing has changed.
    pub fn update(&self, change: impl FnOnce(&mut Edit)) -> Result<(), StateError> {
        let mut edit = Edit::default();
        change(&mut edit);
        if let Err(why) = self.driver.check_admitted() {
            // The readiness also decides what the node itself does, as in a drain.
            let changes_keys = self.driver.peek(|replica| {
                let changes = edit.changes_of(replica.local());
                changes.is_ok_and(|changes| changes.iter().any(|(key, _)| *key != READINESS_KEY))
            });
            if changes_keys && !self.driver.is_closed() {
                return Err(StateError::Excluded(why));
            }
        }
        self.internals().apply(edit)
    }

    /// Sets one key of this node: see [`Edit::set`].
    ///
    /// # Errors
    /// [`StateError`]; nothing has changed.
    pub fn set(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), StateError> {
        self.update(|edit| _ = edit.set(key, value))
    }

    /// Removes one key of this node.
    ///
    /// # Errors
    /// [`StateError`]; nothing has changed.
    pub fn remove(&self, key: &str) -> Result<(), StateError> {
        self.update(|edit| _ = edit.remove(key))
    }

    /// Removes the keys of this node that begin with `prefix`: see [`Edit::remove_prefix`].
    ///
    /// # Errors
    /// [`StateError`]; nothing has changed.
    pub fn remove_prefix(&self, prefix: &str) -> Result<(), StateError> {
        self.update(|edit| _ = edit.remove_prefix(prefix))
    }

    /// Sets one tag of this node.
    ///
    /// # Errors
    /// [`StateError`]; nothing has changed.
    pub fn set_tag(&self, name: &str, value: &str) -> Result<(), StateError> {
        self.update(|edit| _ = edit.set_tag(name, value))
    }

    /// Sets whether this node wants work. Even a full state has room for that. A node whose leave has
    /// made it drain stays draining.
    ///
    /// # Errors
    /// [`StateError::Closed`]; nothing has changed.
    pub fn set_readiness(&self, readiness: Readiness) -> Result<(), StateError> {
        self.update(|edit| _ = edit.set_readiness(readiness))
    }

    /// The state of this node.
    pub fn local(&self) -> MemberState {
        self.driver.peek(|replica| replica.local().clone())
    }

    /// Returns the state of a live member; `None` if it is none, or its state has not arrived yet.
    pub fn of(&self, node: NodeId) -> Option<MemberState> {
        self.view().get(node)?.state().cloned()
    }

    /// Returns all live members with their state, including this node.
    pub fn view(&self) -> View {
        self.driver.view()
    }

    /// Returns the live members that match a selector. This node may be one of them.
    pub fn select(&self, selector: &Selector) -> View {
        self.view().select(selector)
    }

    /// Returns the present view, and all changes since it.
    pub fn watch_members(&self) -> (View, MemberChanges) {
        self.watch_selected(&Selector::default())
    }

    /// Returns the live members that match a selector, and all changes among those.
    pub fn watch_selected(&self, selector: &Selector) -> (View, MemberChanges) {
        MemberChanges::start(self.driver.views(), selector.clone())
    }

    /// Returns the keys of all live members that begin with `prefix`: those that are there, and then
    /// their changes. Changes of other keys cost the watch nothing.
    pub fn watch_keys(&self, prefix: &str) -> KeyChanges {
        KeyChanges::start(self.driver.clone(), prefix)
    }

    /// Waits until a view satisfies `is_enough`, and returns it. Returns `None` if the node leaves first.
    /// Cancel-safe.
    pub async fn wait_for(&self, mut is_enough: impl FnMut(&View) -> bool) -> Option<View> {
        let mut views = self.driver.views();
        let mut view = views.current();
        while !is_enough(&view) {
            view = views.changed().await?;
        }
        Some(view)
    }

    /// Waits until the node has found its cluster, and has a state of each member that it knows to be live.
    ///
    /// A node finds its cluster through a member that has found it. If there is none, the node founds the cluster
    /// after it has tried all addresses that it knows, and has waited 4 s for a running cluster to dial it, unless
    /// it listens only on ephemeral ports. A node without seeds waits 7 s with the preset `wan`, and up to two minutes
    /// for the members in its state directory.
    ///
    /// Later changes may still be on their way. A member that ignores ten requests for its state is logged, and
    /// not waited for any longer. Never returns if the node leaves before that. Cancel-safe.
    pub async fn synced(&self) {
        let has_all = |replica: &Replica| replica.is_synced() && replica.has_large_states();
        if !(self.driver.synced().await && self.driver.until(has_all).await) {
            pending().await
        }
    }

    /// Assigns keys to the ready members, and follows their changes. This is no lock: see [`Owners`].
    pub fn owners(&self, placement: Placement) -> Owners {
        self.followed.lock().get(Observer::Member(self.driver.clone()), placement)
    }

    /// Returns a client that calls any ready member that matches a selector, and follows their changes.
    /// Clients for the same selector share what they learn of the members, and their retry budget.
    pub fn service(&self, selector: Selector) -> ServiceClient {
        self.services.lock().get(&Observer::Member(self.driver.clone()), selector)
    }

    /// Holds a value that all members write, beginning with its default. The name has up to 40 ASCII
    /// characters, and should end with a version.
    ///
    /// # Errors
    /// [`SharedError`].
    #[cfg(feature = "typed")]
    pub fn shared<T: Merge>(&self, name: &str) -> Result<Shared<T>, SharedError> {
        Shared::start(self.driver.clone(), name)
    }

    /// The counters at this moment.
    pub fn stats(&self) -> Stats {
        self.driver.peek(|replica| replica.stats())
    }
}

impl ClusterStateInternals<'_> {
    /// As [`update`](ClusterState::update), even while the cluster does not admit this node. A reload needs that, since
    /// it may bring the ticket that does.
    pub fn apply(&self, mut edit: Edit) -> Result<(), StateError> {
        if self.driver.is_leaving.load(SeqCst) {
            edit.set_readiness(Readiness::Draining);
        }
        if self.driver.peek(|replica| {
            edit.changes_of(replica.local()).is_ok_and(|changes| changes.is_empty())
        }) {
            return Ok(());
        }
        if self.driver.is_closed() {
            return Err(StateError::Closed);
        }
        self.driver.with(|replica, _| {
            replica.update(&edit)?;
            self.driver.zone.set(replica.local().tag("zone"));
            let is_draining = replica.local().readiness() == Readiness::Draining;
            self.is_draining.send_if_modified(|was| mem::replace(was, is_draining) != is_draining);
            Ok(())
        })
    }

    /// Returns the error that [`update`](ClusterState::update) would, and changes nothing.
    pub fn check(&self, edit: &Edit) -> Result<(), StateError> {
        self.driver.peek(|replica| replica.edited(edit)).map(drop)
    }

    /// As [`synced`](ClusterState::synced), but waits only for the tags and the readiness of large states.
    pub async fn tags_synced(&self) {
        if !self.driver.synced().await {
            pending().await
        }
    }

    /// Returns the present owners of a placement, if the program [follows](ClusterState::owners) one with this name.
    pub fn followed_ownership(&self, name: &str) -> Option<Ownership> {
        self.followed.lock().named(name).map(|table| table.current())
    }

    /// Returns the rules of a placement, if the program follows one with this name.
    pub fn followed_placement(&self, name: &str) -> Option<Placement> {
        self.followed.lock().named(name).map(|table| table.placement.clone())
    }

    /// As [`owners`](ClusterState::owners), for a placement that does not count as one of the program.
    pub fn unlisted_owners(&self, placement: Placement) -> Owners {
        self.followed.lock().get_unlisted(Observer::Member(self.driver.clone()), placement)
    }

    /// Returns the partition of a key, and the owners that it has once the present members have settled.
    pub fn locate(&self, placement: &Placement, key: &[u8]) -> (u32, Vec<NodeId>) {
        let view = self.view();
        let own = Observer::Member(self.driver.clone()).node();
        placement
            .locate(key, &placement.reached_candidates(&view, &self.driver.reach.borrow(), own))
    }

    /// Makes this node drain for good.
    pub fn announce_drain(&self) {
        self.driver.is_leaving.store(true, SeqCst);
        self.set_readiness(Readiness::Draining).unwrap_or_default();
    }

    /// Follows whether the readiness of this node is `Draining`.
    pub fn watch_draining(&self) -> watch::Receiver<bool> {
        self.is_draining.subscribe()
    }

    /// Waits until the members that this node pushes its state to have it. Returns how long they then take
    /// to move keys. Cancel-safe.
    pub async fn pushed(&self) -> Duration {
        self.driver.pushed().await;
        self.followed.lock().longest_settle()
    }

    /// Waits until this node, which drains, has no key in any of its [`Owners`]. Cancel-safe.
    pub async fn keys_moved(&self) {
        let tables: Vec<_> = self.followed.lock().listed().collect();
        for table in tables {
            table.keys_moved().await;
        }
    }

    /// Refuses further changes of the state and of shared values, as after a leave.
    pub fn refuse_changes(&self) {
        self.driver.refuses_changes.store(true, SeqCst);
    }

    /// Waits until the state and the shared values have delivered the changes that they have accepted so
    /// far, or have given up on members that do not reply. On a slow link that takes long, so the caller
    /// sets a deadline. Cancel-safe.
    pub async fn flushed(&self) {
        self.driver.flushed().await;
    }

    /// As [`watch_members`](ClusterState::watch_members), but asks no member for its state.
    pub fn watch_known(&self) -> (View, MemberChanges) {
        MemberChanges::start(self.driver.passive_views(), Selector::default())
    }

    /// Returns the tags and the readiness that have arrived, and asks no member for them.
    pub fn known_state(&self, node: NodeId) -> Option<MemberState> {
        if node == self.driver.node {
            return Some(self.local());
        }
        self.driver.peek(|replica| replica.known_summary(node))
    }

    /// Asks the live members whose state has not arrived for it, and waits until [`known_state`](Self::known_state)
    /// has their replies. Unlike a view, this causes no traffic between other members. Cancel-safe.
    pub async fn look(&self) {
        self.driver.with(|replica, _| replica.look());
        self.driver.until(Replica::has_looked).await;
    }

    /// As [`known_state`](Self::known_state), but also for another member that has failed in the last minutes.
    pub fn last_state(&self, node: NodeId) -> Option<MemberState> {
        self.driver.peek(|replica| replica.last_summary(node).cloned())
    }
}

impl fmt::Debug for ClusterState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterState({})", self.driver.node)
    }
}
