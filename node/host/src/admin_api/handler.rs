//! What all requests of the admin API pass through: tokens, CORS, deadlines and limits.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{
    Method, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{CONNECTION, EXPECT, HeaderMap, HeaderValue},
    http::request::Parts,
};
use rumormill_primitives::task::boxed;
use tokio::{
    sync::{Semaphore, watch},
    time::Instant,
};

use super::{
    Target, cors,
    event_log::EventLog,
    limit::{Limit, Limits, MAX_COUNTED_BODY, MAX_SHORT_BODY, PERMIT_TIMEOUT, RequestPermit},
    query::Query,
    routes::{self, RecentOwners},
    served::Served,
    synced_members::DISCOVERY_TIMEOUT,
};
use crate::{
    admin::{
        Hooks,
        auth::{Access, Grant},
        conns::{Conn, Ingress, RequestHandler},
        counters::AdminCounters,
        page,
        response::{Body, HttpError},
        server::OpenCall,
    },
    json::ErrorReply,
    node::Node,
};

/// Handles the requests of all conns.
pub(super) struct Handler {
    /// Returns the node or broker, unless it has ended.
    target: Box<dyn Fn() -> Option<Target> + Send + Sync>,
    pub(super) hooks: Hooks,
    pub(super) counters: Arc<AdminCounters>,
    /// The events of the node; closed for a broker that is none.
    pub(super) log: watch::Receiver<EventLog>,
    pub(super) served: Served,
    pub(super) owners: RecentOwners,
    /// Until when the cluster may not have found this node yet.
    pub(super) discovery_end: Instant,
    limits: Limits,
    /// Pages are made one at a time. Making one takes milliseconds, in which its thread runs no
    /// other task.
    pages: Semaphore,
}

/// A request that its token allows, as the handler of its route gets it.
///
/// The handler reads its parameters first. [`target`](Self::target) and [`node`](Self::node) refuse all others,
/// so a request with an unknown parameter has no effect.
pub(super) struct Request<'a> {
    pub(super) handler: &'a Handler,
    pub(super) grant: &'a Grant,
    pub(super) query: Query<'a>,
    pub(super) headers: &'a HeaderMap,
    pub(super) conn: &'a Conn,
    target: Target,
    body: &'a mut RequestBody,
}

struct RequestBody {
    frames: Incoming,
    /// Whether the client waits for `100 Continue`, which the first read sends.
    is_withheld: bool,
}

/// What the handler of a route returns.
pub(super) type Reply = Result<Response<Body>, HttpError>;

impl RequestHandler for Handler {
    fn counters(&self) -> &AdminCounters {
        &self.counters
    }

    fn is_trusted(&self, ingress: Ingress, headers: &HeaderMap) -> bool {
        self.grant(ingress, headers).access != Access::None
    }

    async fn handle(&self, request: hyper::Request<Incoming>, conn: &Conn) -> Response<Body> {
        let (head, frames) = request.into_parts();
        let mut body = RequestBody { frames, is_withheld: head.headers.contains_key(EXPECT) };
        conn.set_timeout(Some(BODY_TIMEOUT));
        let origin = self.allowed_origin(conn.ingress, &head.headers);
        let grant = self.grant(conn.ingress, &head.headers);
        let result = if origin.is_some() && head.method == Method::OPTIONS {
            Ok(cors::preflight())
        } else {
            self.dispatch(&grant, &head, &mut body, conn).await
        };
        conn.set_timeout(Some(BODY_TIMEOUT));
        let has_unread_body = result.is_err() && !body.drain().await;
        let mut response = result.unwrap_or_else(HttpError::into_response);
        if has_unread_body {
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(origin) = origin {
            cors::allow(&mut response, origin);
        }
        self.counters.count_response(response.status());
        let is_endless = response.body().size_hint().upper().is_none();
        conn.set_timeout((!is_endless).then_some(RESPONSE_TIMEOUT));
        if is_endless {
            drop(tokio::spawn(boxed(close_when_revoked(grant, conn.deadline.clone()))));
        }
        response
    }
}

impl Handler {
    pub(super) fn new(
        target: impl Fn() -> Option<Target> + Send + Sync + 'static,
        hooks: Hooks,
        log: watch::Receiver<EventLog>,
    ) -> Self {
        Self {
            target: Box::new(target),
            hooks,
            counters: Arc::default(),
            log,
            served: Served::new(),
            owners: RecentOwners::default(),
            discovery_end: Instant::now() + DISCOVERY_TIMEOUT,
            limits: Limits::default(),
            pages: Semaphore::new(1),
        }
    }

    fn grant(&self, ingress: Ingress, headers: &HeaderMap) -> Grant {
        match ingress {
            Ingress::ServiceSocket => Grant::SERVICE,
            Ingress::Socket => Grant::OWNER,
            Ingress::Tcp => {
                (self.target)().map_or(Grant::NONE, |target| Grant::of(headers, target.tokens()))
            }
        }
    }

    /// Returns the origin of the page that sends a request, if it is of another host and may do so.
    fn allowed_origin(&self, ingress: Ingress, headers: &HeaderMap) -> Option<HeaderValue> {
        let origins = || (self.target)().as_ref().map(Target::origins).unwrap_or_default();
        (ingress == Ingress::Tcp).then(|| cors::allowed_origin(headers, origins)).flatten()
    }

    async fn dispatch(
        &self,
        grant: &Grant,
        head: &Parts,
        body: &mut RequestBody,
        conn: &Conn,
    ) -> Reply {
        let target = (self.target)().ok_or_else(HttpError::node_ended)?;
        let path = head.uri.path();
        if let Some(file) = page::file(path).filter(|_| head.method == Method::GET) {
            return Ok(file);
        }
        grant.check(routes::access(&head.method, path))?;
        let handle = routes::find(&head.method, path)?;
        let query = Query::parse(head.uri.query().unwrap_or_default())?;
        let mut request =
            Request { handler: self, grant, query, headers: &head.headers, target, body, conn };
        if !routes::reads_body(&head.method, path) {
            let body = request.read_body(MAX_PARAMETER_BYTES).await?;
            request.query.add_body(&body)?;
        }
        handle(request).await
    }

    /// Makes a long response when no other one is being made.
    pub(super) async fn page(&self, make: impl FnOnce() -> Response<Body>) -> Reply {
        let _permit = self.pages.acquire().await.map_err(|_| HttpError::node_ended())?;
        Ok(make())
    }
}

impl Request<'_> {
    /// Returns the node or broker, unless the query has parameters that were not read.
    pub(super) fn target(&self) -> Result<Target, HttpError> {
        self.query.refuse_unread()?;
        Ok(self.target.clone())
    }

    /// Returns the [`target`](Self::target) if it is a node.
    pub(super) fn node(&self) -> Result<Node, HttpError> {
        let text =
            "this is a broker, and no node of a cluster; `rumormill topics` shows what it does";
        self.target()?.node().cloned().ok_or_else(|| HttpError::new(StatusCode::NOT_FOUND, text))
    }

    /// Waits until the request may run within the limit of its kind.
    pub(super) fn acquire(
        &self,
        limit: fn(&Limits) -> &Limit,
    ) -> impl Future<Output = Result<RequestPermit, HttpError>> {
        limit(&self.handler.limits).acquire(self.conn, "")
    }

    /// Counts a call that a leave of the node waits for, unless that wait has begun.
    pub(super) fn begin_call(&self) -> Result<OpenCall, HttpError> {
        self.handler.hooks.begin_call().ok_or_else(|| {
            let reply = ErrorReply {
                error: "the node leaves, and makes no further calls (no handler has run)".into(),
                kind: Some("closed".into()),
                may_have_run: Some(false),
                payload: None,
            };
            HttpError::with_reply(StatusCode::SERVICE_UNAVAILABLE, reply)
        })
    }

    /// Reads a body of at most `limit` bytes. Memory grows only with the bytes that have arrived.
    pub(super) async fn read_body(&mut self, limit: usize) -> Result<Bytes, HttpError> {
        let mut bytes = BytesMut::new();
        while self.body.read_frame(limit, &mut bytes).await? {}
        Ok(bytes.freeze())
    }

    /// Waits until a call may run, and reads its request. Calls with one `destination` share their limits.
    pub(super) async fn read_call(
        &mut self,
        destination: &str,
        deadline: Duration,
    ) -> Result<(Bytes, RequestPermit), HttpError> {
        let limit = self.node()?.endpoint().max_message();
        let read = self.admit(&self.handler.limits.calls, destination, limit, deadline).await;
        self.conn.set_timeout(None);
        read
    }

    /// Waits until a message or a change of the state may be sent, and reads it.
    pub(super) async fn read_message(
        &mut self,
        limit: usize,
    ) -> Result<(Bytes, RequestPermit), HttpError> {
        self.admit(&self.handler.limits.sends, "", limit, PERMIT_TIMEOUT).await
    }

    async fn admit(
        &mut self,
        kind: &Limit,
        destination: &str,
        limit: usize,
        wait: Duration,
    ) -> Result<(Bytes, RequestPermit), HttpError> {
        let mut permit = kind.acquire(self.conn, destination).await?;
        self.conn.set_timeout(Some(BODY_TIMEOUT));
        let max_len = self.body.frames.size_hint().exact().map_or(limit, |len| len as usize);
        let mut read_ahead = kind.read_ahead.permit(destination);
        let mut bytes = BytesMut::new();
        let mut has_more = true;
        while has_more && read_ahead.try_resize(bytes.len().saturating_sub(MAX_SHORT_BODY)) {
            has_more = self.body.read_frame(limit, &mut bytes).await?;
        }
        if bytes.len() > MAX_SHORT_BODY {
            self.conn.set_timeout(None);
            // The rest is reserved at once, or bodies that have arrived in part could wait for each other.
            permit.reserve(if has_more { max_len } else { bytes.len() }, wait).await?;
            drop(read_ahead);
            self.conn.set_timeout(Some(BODY_TIMEOUT));
            while self.body.read_frame(limit, &mut bytes).await? {}
            permit.room.try_resize(bytes.len().min(MAX_COUNTED_BODY));
        }
        Ok((bytes.freeze(), permit))
    }
}

impl RequestBody {
    /// Appends the next part of a body of at most `limit` bytes. Returns false at its end.
    async fn read_frame(&mut self, limit: usize, into: &mut BytesMut) -> Result<bool, HttpError> {
        if self.frames.size_hint().lower().saturating_add(into.len() as u64) > limit as u64 {
            let text = format!("a body of more than {limit} bytes, which is the limit");
            return Err(HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, text));
        }
        self.is_withheld = false;
        let Some(frame) = self.frames.frame().await else { return Ok(false) };
        let frame =
            frame.map_err(|_| HttpError::bad_request("the body has not come to its end"))?;
        into.extend_from_slice(&frame.into_data().unwrap_or_default());
        Ok(true)
    }

    /// Discards the rest, up to a limit, and returns whether it has ended. Closing a conn with unread input can
    /// destroy the response on its way.
    async fn drain(&mut self) -> bool {
        let mut drained = 0;
        while !self.is_withheld && drained <= MAX_DRAIN_BYTES {
            match self.frames.frame().await {
                Some(Ok(frame)) => drained += frame.data_ref().map_or(0, Bytes::len),
                end => return end.is_none(),
            }
        }
        self.frames.is_end_stream()
    }
}

/// Cuts off the conn of an event stream soon after its token was replaced. The stream ends by itself, but
/// only if its client reads. Ends with the conn.
async fn close_when_revoked(mut grant: Grant, conn_deadline: watch::Sender<Option<Instant>>) {
    tokio::select! {
        biased;
        () = grant.revoked() => {
            conn_deadline.send_replace(Some(Instant::now() + END_TIMEOUT));
        }
        () = conn_deadline.closed() => (),
    }
}

/// How long the body of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the client may take to read a response, unless it is an event stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client whose token was replaced may take to read the end of its stream.
const END_TIMEOUT: Duration = Duration::from_secs(2);
/// The longest body with parameters, which is as long as a query can be.
const MAX_PARAMETER_BYTES: usize = 16 << 10;
/// How much of an unused body is read.
const MAX_DRAIN_BYTES: usize = 32 << 20;
