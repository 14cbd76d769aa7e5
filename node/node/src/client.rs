//! A client, which calls the members of a cluster and is none itself, and what members do for it.
//!
//! It is an endpoint with protocols and without gossip. One member sends it the list of all, from which it keeps
//! the addresses of its peers and a view.

mod directory;
mod error;
mod feed;
mod follower;
mod followers;
mod list;
mod redial;
mod search;
mod wire;

use std::{fmt, mem::DropGuard, sync::Arc, time::Duration};

use rumormill_config::Loaded;
use rumormill_endpoint::Endpoint;
use rumormill_primitives::{sync::Mutex, task::boxed};
#[cfg(feature = "typed")]
use rumormill_protocol::{Call, PendingItems, StreamCall};
use rumormill_protocol::{PendingCall, PendingOpen, Protocols, ServiceClient};
#[cfg(feature = "typed")]
use rumormill_shards::{ShardClient, ShardsError};
use rumormill_state::{MemberChanges, Mirror, Owners, Placement, Selector, View};
use rumormill_transport_api::NodeId;
use tokio::{runtime::Handle, sync::Notify, task::JoinSet, time::timeout};
use tracing::{Instrument, debug_span, error};

use self::{
    follower::{Follower, Status},
    search::Search,
};
use crate::{
    admission::Admitter,
    join::Seed,
    tickets::{StateDir, StateLock},
};

pub(crate) use directory::Directory;
pub use error::FollowError;
pub use followers::Followers;
pub use wire::recode_client_frame;

/// Calls the members of a cluster and follows their changes, without being a member.
///
/// A client owns no keys, no view lists it, and its start and its end cause no event.
/// `NodeBuilder::start_client` returns one. It is a handle and cheap to clone;
/// when the last one is dropped, its calls and streams fail, including those of its services.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, Preset, Protocol};
///
/// let builder = || Node::builder("docs", Admission::Open).preset(Preset::Local);
/// let echo = Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request));
/// let member = builder().listen("tcp://127.0.0.1:0").tag("role", "echo").serve(echo).start().await?;
///
/// let client = builder().join_all(member.addresses()).start_client().await?;
/// let echo = client.service("role=echo".parse()?);
/// assert_eq!(echo.call_bytes("echo/1", "hello").await?, "hello");
/// assert_eq!(member.state().view().len(), 1);
/// client.close().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client(Arc<Inner>);

struct Inner {
    parts: Parts,
    tasks: Mutex<JoinSet<()>>,
    state_lock: Mutex<Option<StateLock>>,
}

/// What the handle and the tasks of a client work with.
#[derive(Clone)]
struct Parts {
    endpoint: Arc<Endpoint>,
    protocols: Protocols,
    mirror: Mirror,
    status: Arc<Status>,
}

impl Client {
    /// Returns the ready members that match a selector as one service, as `Node::service`
    /// does.
    pub fn service(&self, selector: Selector) -> ServiceClient {
        self.0.parts.mirror.service(selector)
    }

    /// Computes the owners of keys as the members do, and calls them. The client is never one of them.
    pub fn owners(&self, placement: Placement) -> Owners {
        self.0.parts.mirror.owners(placement)
    }

    /// Returns a client that calls the keys which members hold as shards of this placement.
    ///
    /// # Errors
    /// [`ShardsError`], if the placement cannot have shards.
    #[cfg(feature = "typed")]
    pub fn shard_client(&self, placement: Placement) -> Result<ShardClient, ShardsError> {
        ShardClient::new(self.id(), self.protocols().clone(), placement, |it| self.owners(it))
    }

    /// Calls a member, and returns the reply of its handler.
    #[cfg(feature = "typed")]
    pub fn call<C: Call>(&self, to: NodeId, request: C) -> PendingCall<C::Reply, C::Error> {
        self.protocols().call(to, request)
    }

    /// Calls a member for a stream of items.
    #[cfg(feature = "typed")]
    pub fn call_stream<C: StreamCall>(
        &self,
        to: NodeId,
        request: C,
    ) -> PendingItems<C::Item, C::Error> {
        self.protocols().call_stream(to, request)
    }

    /// Calls the protocol `name` of a member with bytes.
    pub fn call_bytes(&self, to: NodeId, name: &str, request: impl AsRef<[u8]>) -> PendingCall {
        self.protocols().call_bytes(to, name, request)
    }

    /// Opens a stream of bytes to the protocol `name` of a member.
    pub fn open(&self, to: NodeId, name: &str) -> PendingOpen {
        self.protocols().open(to, name)
    }

    /// The protocols of the client, which have all kinds of calls and queries.
    pub fn protocols(&self) -> &Protocols {
        &self.0.parts.protocols
    }

    /// Returns the live members. Of their state, a client has only the tags and the readiness.
    pub fn view(&self) -> View {
        self.0.parts.mirror.view()
    }

    /// Returns the live members that match a selector, and all changes among those. The empty selector matches all.
    pub fn watch_selected(&self, selector: &Selector) -> (View, MemberChanges) {
        self.0.parts.mirror.watch_selected(selector)
    }

    /// Waits until a view satisfies `is_enough`, and returns it. Returns `None` if the client is closed first.
    /// Cancel-safe.
    pub async fn wait_for(&self, is_enough: impl FnMut(&View) -> bool) -> Option<View> {
        self.0.parts.mirror.wait_for(is_enough).await
    }

    /// Returns the member from which the client has its view.
    ///
    /// # Errors
    /// Why the last search for one has failed. The client keeps its view and goes on searching, unless it is closed.
    pub fn followed(&self) -> Result<NodeId, FollowError> {
        self.0.parts.status.followed.lock().clone()
    }

    /// The id of the client, which handlers see as their caller.
    pub fn id(&self) -> NodeId {
        self.0.parts.endpoint.node()
    }

    /// Ends the client for all its handles. Calls and streams that are under way fail, their handlers see that
    /// their caller has gone, and the conns are closed within a second. If the future is dropped, they are cut at once.
    ///
    /// Before that, it waits up to a second for dropped streams that still send their flushed bytes.
    pub async fn close(&self) {
        let runtime = Handle::current();
        let cut = DropGuard::new((), |()| cut_conns(&self.0, &runtime));
        let protocols = self.0.parts.protocols.internals();
        let finished = protocols.finish_dropped_streams();
        timeout(CLOSE_TIMEOUT, finished).await.unwrap_or_default();
        // From here on, the close of the endpoint cuts the conns if it is dropped.
        DropGuard::dismiss(cut);
        self.0.tasks.lock().abort_all();
        self.0.parts.close(FollowError::Closed).await;
        self.0.state_lock.lock().take();
    }

    /// Gets the list of a member, and starts the tasks. An error leaves nothing open.
    pub(crate) async fn connect(
        endpoint: Arc<Endpoint>,
        protocols: Protocols,
        seeds: Vec<Seed>,
        loaded: &Loaded,
    ) -> Result<Self, FollowError> {
        let settings = loaded.to_settings();
        let admitter = Admitter::new(endpoint.clone(), loaded);
        let mirror = Mirror::new(&endpoint, &protocols, &settings.node.tags);
        let followed = Mutex::new(Err(FollowError::NoAddress));
        let status = Arc::new(Status {
            followed,
            revocations_due: Notify::new(),
            witness: Mutex::default(),
        });
        let parts = Parts { endpoint, protocols, mirror, status };
        let state_lock =
            settings.node.state_dir.as_ref().and_then(|dir| StateLock::shared(&StateDir::new(dir)));
        let inner = Inner { parts, tasks: Mutex::default(), state_lock: Mutex::new(state_lock) };
        let parts = &inner.parts;
        let Parts { endpoint, protocols, mirror, status } = parts.clone();

        let probe_timeout = settings.gossip.probe_timeout;
        let reply_timeout = (probe_timeout * 4).max(MIN_REPLY_TIMEOUT);
        let search = Search {
            endpoint: endpoint.clone(),
            protocols: protocols.clone(),
            stagger: probe_timeout / 2,
            open_timeout: settings.endpoint.timeouts.dial + reply_timeout,
            reply_timeout,
        };
        let mut follower = Follower::new(search, seeds, mirror.clone(), status);
        let feed = follower.connect(None).await?;
        let renewing = admitter.clone().keep_client_ticket(protocols, mirror, feed.member());

        let span = debug_span!(parent: None, "client", local = %endpoint.node());
        let following = parts.clone();
        let following = async move {
            let error = follower.run(feed).await;
            error!("{error}");
            following.close(error).await;
        };
        let mut tasks = inner.tasks.lock();
        tasks.spawn(boxed(following.instrument(span.clone())));
        tasks.spawn(boxed(redial::keep_connected(endpoint).instrument(span.clone())));
        tasks.spawn(boxed(parts.clone().keep_revocations(admitter).instrument(span.clone())));
        tasks.spawn(boxed(renewing.instrument(span)));
        drop(tasks);
        Ok(Self(Arc::new(inner)))
    }
}

impl Parts {
    /// Asks the followed member for the revocations when they are due, and again if it does not reply.
    async fn keep_revocations(self, admitter: Arc<Admitter>) {
        let mut is_current = true;
        loop {
            let interval =
                if is_current { REVOCATIONS_INTERVAL } else { REVOCATIONS_RETRY_INTERVAL };
            timeout(interval, self.status.revocations_due.notified()).await.unwrap_or_default();
            let followed = self.status.followed.lock().clone();
            let witness = self.status.witness.lock().take();
            if let Some(member) = witness.or_else(|| followed.ok()) {
                is_current = admitter.copy_revocations(&self.protocols, member).await;
            }
        }
    }

    async fn close(&self, why: FollowError) {
        self.end(why);
        self.endpoint.close(CLOSE_TIMEOUT).await;
    }

    /// Ends all calls, streams and watches.
    fn end(&self, why: FollowError) {
        let mut followed = self.status.followed.lock();
        if *followed != Err(FollowError::SameKey) {
            *followed = Err(why);
        }
        drop(followed);
        self.mirror.close();
        self.protocols.close();
        self.protocols.internals().cancel_calls();
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.parts.end(FollowError::Closed);
    }
}

/// Ends a client whose `close` is dropped while it waits for streams.
fn cut_conns(inner: &Inner, runtime: &Handle) {
    inner.tasks.lock().abort_all();
    inner.parts.end(FollowError::Closed);
    let endpoint = inner.parts.endpoint.clone();
    runtime.spawn(boxed(async move { drop(endpoint.close(Duration::ZERO).await) }));
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Client({})", self.id())
    }
}

/// The least time that the followed member gets to reply to a ping.
const MIN_REPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// A node that had left before its removal causes no change of the list.
const REVOCATIONS_INTERVAL: Duration = Duration::from_secs(600);
const REVOCATIONS_RETRY_INTERVAL: Duration = Duration::from_secs(30);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
