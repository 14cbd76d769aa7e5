//! What a program sees of the leave of a node, and the parts of the broker and the admin API in it.

use std::{error::Error, time::Duration};

use rumormill_primitives::task::boxed;
use tokio::time::Instant;

use super::{AlreadyLeaving, DrainReport, Node, Operator, ShutdownReport};

/// # Work in a leave
impl Node {
    /// Registers work that runs once in the [leave](Self::leave) of this node, whether the program or the admin API
    /// has asked for it. It starts when the members have moved this node's keys. Until it ends, the node serves and
    /// makes calls and streams, and can still publish and change its state.
    ///
    /// The hook gets the node, and the time at which it is dropped: when a quarter of `leave.deadline` is left, or
    /// 5 s if that is less. It should not capture a `Node`, which would keep the node running until it leaves.
    /// Several hooks run at the same time.
    ///
    /// A hook fails if it returns an error, panics, is cut off, or awaits `leave`, which waits for it. It also fails
    /// if the keys have not moved after two thirds of `leave.deadline`, when it starts regardless. The leave goes on,
    /// its [report](DrainReport::failed_hooks) has the name and the reason, and `rumormill leave` exits with 1.
    /// No hook runs in a node that is dropped, or whose key another process has taken.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, carts: Vec<(String, Vec<u8>)>) -> Result<(), Box<dyn std::error::Error>> {
    /// let owners = node.owners(rumormill::Placement::new("carts"));
    /// node.before_leave("carts", async move |node, _deadline| {
    ///     for (key, cart) in carts {
    ///         let owner = owners.current().owner(&key).ok_or("no member can take the carts")?;
    ///         node.call_bytes(owner, "carts/adopt/1", cart).await?;
    ///     }
    ///     Ok(())
    /// })?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`AlreadyLeaving`]; the hook is dropped.
    pub fn before_leave<F, R>(&self, name: &str, hook: F) -> Result<(), AlreadyLeaving>
    where
        F: FnOnce(Self, Instant) -> R + Send + 'static,
        R: Future<Output = Result<(), Box<dyn Error + Send + Sync>>> + Send + 'static,
    {
        let node = self.downgrade();
        let start = move |deadline| {
            let node = node.upgrade().expect("invariant: the caller of the leave has the node");
            // Called within the future, so that a panic before its first await is caught, too.
            boxed(async move { hook(node, deadline).await })
        };
        self.core().before_leave(name, Box::new(start))
    }

    /// Waits until this node drains: it leaves, or its program or `rumormill drain` has made it `Draining`, and the
    /// members have had time to move its keys. Returns at once while that is so, and once the node has ended.
    ///
    /// The future does not keep the node running. Cancel-safe.
    ///
    /// ```
    /// # async fn take_jobs() {}
    /// # async fn example(node: rumormill::Node) {
    /// tokio::select! {
    ///     () = node.draining() => println!("taking no further jobs"),
    ///     () = take_jobs() => (),
    /// }
    /// # }
    /// ```
    pub fn draining(&self) -> impl Future<Output = ()> + Send + use<> {
        let protocols = self.protocols().clone();
        async move { protocols.internals().draining().await }
    }
}

/// # Leaving
impl Operator<'_> {
    /// How long a leave may take: `leave.deadline`, or its default for this node.
    pub fn leave_deadline(self) -> Duration {
        let configured = self.0.core().read_settings(|settings| settings.leave.deadline);
        #[cfg(feature = "typed")]
        let configured = configured.or_else(|| self.0.0.shards.default_deadline());
        configured.unwrap_or(crate::config::Leave::DEFAULT_DEADLINE)
    }

    /// The field `drain` of the report of [`Node::leave`]; `None` until the node has left. The node also logs a
    /// warning if the leave has cut anything off.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// node.leave().await;
    /// if let Some(report) = node.operator().drain_report().filter(|report| !report.is_complete()) {
    ///     println!("{} calls were dropped; raise leave.deadline", report.dropped_calls);
    /// }
    /// # }
    /// ```
    pub fn drain_report(self) -> Option<DrainReport> {
        self.0.0.shutdown_report.get().map(|report| report.drain.clone())
    }
}

impl Node {
    /// Runs the leave of the node with the work of the broker and the admin API, and then stops that API.
    pub(super) async fn drain_and_leave(&self) -> ShutdownReport {
        #[cfg(feature = "typed")]
        let after_hooks = async |deadline| self.0.shards.finish_leave(deadline).await;
        #[cfg(not(feature = "typed"))]
        let after_hooks = async |_| DrainReport::default();
        let open_calls = async {
            #[cfg(feature = "admin")]
            if let Some(hooks) = self.0.admin.hooks() {
                hooks.wait_for_open_calls().await;
            }
        };
        let last_calls = async {
            #[cfg(feature = "admin")]
            if let Some(hooks) = self.0.admin.hooks() {
                hooks.finish_calls().await;
            }
        };
        #[cfg(feature = "broker")]
        let mut broker = None;
        #[cfg(feature = "broker")]
        let stop_broker = async |limit| {
            let Some(hosted) = self.broker() else { return true };
            *broker.insert(Box::pin(hosted.stop(limit)).await) == Default::default()
        };
        #[cfg(not(feature = "broker"))]
        let stop_broker = async |_| true;
        let allowed = self.operator().leave_deadline();
        let (leave, report, drain) = self
            .core()
            .leave(allowed, self.clone(), after_hooks, open_calls, stop_broker, last_calls)
            .await;
        #[cfg(feature = "admin")]
        self.0.admin.stop(self.0.has_left.clone());
        #[cfg(not(feature = "admin"))]
        self.0.has_left.send_replace(true);
        ShutdownReport {
            leave,
            report,
            drain,
            #[cfg(feature = "broker")]
            broker,
        }
    }
}
