//! Handles the requests of the admin API.

use std::{sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::{
    Method, Request, Response, StatusCode,
    body::{Body as _, Incoming},
    header::{EXPECT, HeaderMap, HeaderValue},
    http::request::Parts,
};
use rumormill_endpoint::{RequestFailure, SendError};
use rumormill_gossip::{BroadcastError, ForgetError, JoinError, MemberInfo};
use rumormill_transport_api::{Addr, NodeId, with_causes};

use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot, watch},
    time::{Instant, timeout, timeout_at},
};

#[cfg(feature = "broker")]
use super::broker_json;
use super::{
    admission,
    call::call,
    cluster_topics::{self, FollowedTopic},
    event_log::EventLog,
    event_stream::{EventStream, StreamState},
    members_json,
    node_api::{MemberReach, NodeApi},
    node_json, process_json,
    resolve::{self, ResolveError},
    route::{Route, RouteError, is_open, route},
    tags,
    target::AdminTarget,
};
use crate::{
    admin::{
        auth::{Access, Grant},
        conns::{Ingress, RequestHandler},
        cors,
        counters::AdminCounters,
        page,
        response::{Body, HttpError, body_response, bytes_response, json_response},
        server::{Hooks, Reload},
    },
    json,
};

/// Handles the requests of all conns.
pub(super) struct Handler<A> {
    /// Returns the node or broker, unless it has ended.
    pub(super) target: Box<dyn Fn() -> Option<A> + Send + Sync>,
    pub(super) hooks: Hooks,
    pub(super) counters: Arc<AdminCounters>,
    /// The events of the node; closed for a broker that is none.
    pub(super) log: watch::Receiver<EventLog>,
    pub(super) streams: Arc<Semaphore>,
    pub(super) actions: Semaphore,
    /// Pages are made one at a time. Making one takes milliseconds, in which its thread runs no
    /// other task.
    pub(super) pages: Semaphore,
}

impl<A: AdminTarget> RequestHandler for Handler<A> {
    fn counters(&self) -> &AdminCounters {
        &self.counters
    }

    fn is_trusted(&self, ingress: Ingress, headers: &HeaderMap) -> bool {
        self.grant(ingress, headers).access != Access::None
    }

    async fn handle(
        &self,
        ingress: Ingress,
        request: Request<Incoming>,
        conn_deadline: &watch::Sender<Option<Instant>>,
    ) -> Response<Body> {
        let (head, mut body) = request.into_parts();
        conn_deadline.send_replace(Some(Instant::now() + BODY_TIMEOUT));
        let origin = self.allowed_origin(ingress, &head.headers);
        let grant = self.grant(ingress, &head.headers);
        let result = if origin.is_some() && head.method == Method::OPTIONS {
            Ok(cors::preflight())
        } else {
            self.dispatch(&grant, &head, &mut body, conn_deadline).await
        };
        if result.is_err() {
            conn_deadline.send_replace(Some(Instant::now() + BODY_TIMEOUT));
            drain(&head.headers, &mut body).await;
        }
        let mut response = result.unwrap_or_else(HttpError::into_response);
        if let Some(origin) = origin {
            cors::allow(&mut response, origin);
        }
        self.counters.count_response(response.status());
        let is_endless = response.body().size_hint().upper().is_none();
        conn_deadline.send_replace((!is_endless).then(|| Instant::now() + RESPONSE_TIMEOUT));
        if is_endless {
            drop(tokio::spawn(close_when_revoked(grant, conn_deadline.clone())));
        }
        response
    }
}

impl<A: AdminTarget> Handler<A> {
    pub(super) fn new(
        target: impl Fn() -> Option<A> + Send + Sync + 'static,
        hooks: Hooks,
        log: watch::Receiver<EventLog>,
    ) -> Self {
        Self {
            target: Box::new(target),
            hooks,
            counters: Arc::default(),
            log,
            streams: Arc::new(Semaphore::new(MAX_STREAMS)),
            actions: Semaphore::new(MAX_ACTIONS),
            pages: Semaphore::new(1),
        }
    }

    fn grant(&self, ingress: Ingress, headers: &HeaderMap) -> Grant {
        match ingress {
            Ingress::Socket => Grant::OWNER,
            Ingress::Tcp => {
                (self.target)().map_or(Grant::NONE, |target| Grant::of(headers, target.tokens()))
            }
        }
    }

    /// Returns the origin of the page that sends a request, if it is of another host and may do so.
    fn allowed_origin(&self, ingress: Ingress, headers: &HeaderMap) -> Option<HeaderValue> {
        let origins = || (self.target)().as_ref().map(AdminTarget::origins).unwrap_or_default();
        (ingress == Ingress::Tcp).then(|| cors::allowed_origin(headers, origins)).flatten()
    }

    async fn dispatch(
        &self,
        grant: &Grant,
        head: &Parts,
        body: &mut Incoming,
        conn_deadline: &watch::Sender<Option<Instant>>,
    ) -> Result<Response<Body>, HttpError> {
        let target = (self.target)().ok_or_else(HttpError::node_ended)?;
        let path = head.uri.path();
        if let Some(file) = page::file(path).filter(|_| head.method == Method::GET) {
            return Ok(file);
        }
        if !is_open(path) {
            grant.check(&head.method)?;
        }
        let route = route(&head.method, path, head.uri.query().unwrap_or_default());
        match route.map_err(route_error)? {
            Route::Health => Ok(bytes_response(StatusCode::OK, TEXT, "ok\n")),
            Route::Ready => ready(target.is_ready()),
            Route::Metrics => self.page(|| self.metrics(&target)).await,
            Route::Process => Ok(json_response(&self.process(&target))),
            Route::Leave => leave(target, conn_deadline).await,
            Route::Reload { is_dry_run } => self.reload(is_dry_run, conn_deadline).await,
            #[cfg(feature = "broker")]
            Route::Topics => {
                let broker = target.broker().ok_or_else(no_broker)?;
                self.page(|| json_response(&broker_json::topics(&broker.stats()))).await
            }
            #[cfg(feature = "broker")]
            Route::Conns => {
                let broker = target.broker().ok_or_else(no_broker)?;
                self.page(|| json_response(&broker_json::conns(&broker.conns()))).await
            }
            route => {
                let node = target.node().ok_or_else(no_node)?;
                self.dispatch_to_node(node, route, grant, body, conn_deadline).await
            }
        }
    }

    /// Handles the requests that only a node can serve.
    async fn dispatch_to_node(
        &self,
        node: &A::Node,
        route: Route,
        grant: &Grant,
        body: &mut Incoming,
        conn_deadline: &watch::Sender<Option<Instant>>,
    ) -> Result<Response<Body>, HttpError> {
        match route {
            Route::Node => Ok(json_response(&node_json::node(&node.info()))),
            Route::Members => self.page(|| json_response(&self.members(node))).await,
            #[cfg(feature = "broker")]
            Route::Brokers => {
                self.page(|| json_response(&broker_json::brokers(&node.brokers()))).await
            }
            Route::Status => self.page(|| json_response(&node_json::status(node))).await,
            Route::Events { history, max_payload } => {
                self.events(node, grant, history, max_payload, None)
            }
            Route::TopicEvents { topic, max_payload } => {
                self.events(node, grant, 0, max_payload, Some(FollowedTopic::new(node, topic)?))
            }
            Route::Publish { topic } => {
                let _permit = self.acquire_action().await?;
                cluster_topics::publish(node, topic, read(body, node.max_message()).await?).await
            }
            Route::Join(addr) => {
                let _permit = self.acquire_action().await?;
                join(node, &addr, conn_deadline).await
            }
            Route::Forget { node: text } => {
                let _permit = self.acquire_action().await?;
                forget(node, &text).await
            }
            Route::Tags => tags::patch(node.state(), &read(body, tags::MAX_PATCH).await?),
            Route::Invite(valid_for) => {
                admission::invite(node.as_node().ok_or_else(no_node)?, valid_for)
            }
            Route::Remove { node: text } => {
                let _permit = self.acquire_action().await?;
                admission::remove(node.as_node().ok_or_else(no_node)?, &text).await
            }
            Route::Broadcast => {
                let _permit = self.acquire_action().await?;
                let rumor = read(body, node.max_message()).await?;
                let id = node.broadcast(rumor).await.map_err(broadcast_error)?;
                Ok(json_response(&json::RumorId::from(id)))
            }
            Route::Send { to } => {
                let _permit = self.acquire_action().await?;
                let to = resolve_node(node, &to)?;
                let message = read(body, node.max_message()).await?;
                let bytes = message.len() as u64;
                node.send(to, message).map_err(send_error)?;
                Ok(json_response(&json::Sent { to: to.to_string(), bytes }))
            }
            Route::Request { to, deadline } => {
                let _permit = self.acquire_action().await?;
                let to = resolve_node(node, &to)?;
                let request = read(body, node.max_message()).await?;
                conn_deadline.send_replace(None);
                let reply = node.request(to, request, deadline).await.map_err(request_error)?;
                Ok(bytes_response(StatusCode::OK, BYTES, reply))
            }
            Route::Call { to, protocol, deadline } => {
                self.call(node, &to, &protocol, deadline, body, conn_deadline).await
            }
            // `dispatch` serves all other routes.
            _ => Err(no_node()),
        }
    }

    /// Calls a protocol of a member, or of the node itself.
    async fn call(
        &self,
        node: &A::Node,
        to: &str,
        protocol: &str,
        deadline: Duration,
        body: &mut Incoming,
        conn_deadline: &watch::Sender<Option<Instant>>,
    ) -> Result<Response<Body>, HttpError> {
        let _permit = self.acquire_action().await?;
        let id = match find_node(node, to) {
            Err(ResolveError::Myself { .. }) => node.info().node,
            found => found.map_err(resolve_error)?,
        };
        let request = read(body, node.max_message()).await?;
        conn_deadline.send_replace(None);
        let reply = call(node, (id, to), protocol, request, deadline).await?;
        Ok(bytes_response(StatusCode::OK, BYTES, reply))
    }

    /// Acquires the permit for a request that has a body or waits for other nodes.
    async fn acquire_action(&self) -> Result<SemaphorePermit<'_>, HttpError> {
        let permit = timeout(PERMIT_TIMEOUT, self.actions.acquire()).await;
        permit.ok().and_then(Result::ok).ok_or_else(|| {
            let text = format!("{MAX_ACTIONS} others are being served; try again");
            HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, text, PERMIT_TIMEOUT)
        })
    }

    async fn page(
        &self,
        make: impl FnOnce() -> Response<Body>,
    ) -> Result<Response<Body>, HttpError> {
        let _permit = self.pages.acquire().await.map_err(|_| HttpError::node_ended())?;
        Ok(make())
    }

    fn metrics(&self, target: &A) -> Response<Body> {
        let page = target.page() + &self.counters.prometheus(target.is_ready());
        bytes_response(StatusCode::OK, PROMETHEUS, page)
    }

    fn process(&self, target: &A) -> json::Process {
        let kind = if target.node().is_some() { "node" } else { "broker" };
        json::Process {
            #[cfg(feature = "nats")]
            uplink: target.broker().and_then(|broker| broker.uplink()).map(broker_json::uplink),
            ..process_json::process(kind, target.is_ready(), self.hooks.last_reload().as_ref())
        }
    }

    fn members(&self, node: &A::Node) -> Vec<json::Member> {
        // Copied, so that no event has to wait.
        let reports = self.log.borrow().reports().clone();
        let reach = |id| MemberReach { reported_by: reports.reporter(id), ..node.reach(id) };
        let members = members_json::members(&node.info(), &node.members(), reach);
        members_json::with_states(members, |id| node.state().known_state(id))
    }

    fn events(
        &self,
        node: &A::Node,
        grant: &Grant,
        history: usize,
        max_payload: usize,
        topic: Option<FollowedTopic>,
    ) -> Result<Response<Body>, HttpError> {
        let permit = self.streams.clone().try_acquire_owned().map_err(|_| {
            let text = format!("{MAX_STREAMS} streams are open; end one of them");
            HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, text, PERMIT_TIMEOUT)
        })?;
        // Before the members are read, so that no change between the two is missed.
        let (log, position) = (self.log.clone(), self.log.borrow().last(history));
        let head =
            json::Snapshot { info: node_json::node(&node.info()), members: self.members(node) };
        let state = StreamState {
            head: Some(head),
            log,
            position,
            max_payload: if grant.access == Access::Full { max_payload } else { 0 },
            grant: grant.clone(),
            topic,
            counters: self.counters.clone(),
            _permits: (permit, self.counters.stream()),
            is_over: false,
        };
        Ok(body_response(
            StatusCode::OK,
            "application/x-ndjson",
            EventStream::new(state).boxed_unsync(),
        ))
    }

    async fn reload(
        &self,
        is_dry_run: bool,
        conn_deadline: &watch::Sender<Option<Instant>>,
    ) -> Result<Response<Body>, HttpError> {
        let text = "this program does not read its configuration again; restart the node";
        let no_reloader = || HttpError::new(StatusCode::NOT_IMPLEMENTED, text);
        let reloader = self.hooks.reloader().ok_or_else(no_reloader)?;
        conn_deadline.send_replace(None);
        let deadline = Instant::now() + RELOAD_TIMEOUT;
        let slow = |_| HttpError::new(StatusCode::GATEWAY_TIMEOUT, "the program takes too long");
        let (answer, receiver) = oneshot::channel();
        let sent = reloader.send(Reload { is_dry_run, answer });
        timeout_at(deadline, sent).await.map_err(slow)?.map_err(|_| no_reloader())?;
        let changed =
            timeout_at(deadline, receiver).await.map_err(slow)?.map_err(|_| no_reloader())?;
        let changed = changed.map_err(|text| HttpError::new(StatusCode::CONFLICT, text))?;
        let changed = changed.iter().map(Into::into).collect();
        Ok(json_response(&json::Reloaded { dry_run: is_dry_run, changed }))
    }
}

/// Cuts off the conn of an event stream soon after its token was replaced. The stream ends by itself, but
/// only if its client reads. Ends with the conn.
async fn close_when_revoked(mut grant: Grant, conn_deadline: watch::Sender<Option<Instant>>) {
    tokio::select! {
        () = grant.revoked() => {
            conn_deadline.send_replace(Some(Instant::now() + END_TIMEOUT));
        }
        () = conn_deadline.closed() => (),
    }
}

fn ready(is_ready: bool) -> Result<Response<Body>, HttpError> {
    if is_ready {
        Ok(bytes_response(StatusCode::OK, TEXT, "ready\n"))
    } else {
        let text = "not ready: it has not joined yet, is starting or draining, or has left\n";
        Ok(bytes_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, text))
    }
}

/// Has the node leave, or stops the broker, even if the client disconnects meanwhile.
async fn leave<A: AdminTarget>(
    target: A,
    conn_deadline: &watch::Sender<Option<Instant>>,
) -> Result<Response<Body>, HttpError> {
    conn_deadline.send_replace(None);
    let report = tokio::spawn(async move { target.leave().await }).await;
    report.map(|report| json_response(&report)).map_err(|_| HttpError::node_ended())
}

fn no_node() -> HttpError {
    let text = "this is a broker, and no node of a cluster; `rumormill topics` shows what it does";
    HttpError::new(StatusCode::NOT_FOUND, text)
}

#[cfg(feature = "broker")]
fn no_broker() -> HttpError {
    let text = "this node hosts no broker; set broker.listen in its configuration";
    HttpError::new(StatusCode::NOT_FOUND, text)
}

async fn join<N: NodeApi>(
    node: &N,
    addr: &Addr,
    conn_deadline: &watch::Sender<Option<Instant>>,
) -> Result<Response<Body>, HttpError> {
    let info = node.info();
    if info.advertised.iter().chain(&info.listen).any(|own| own == addr) {
        let text = format!("{addr} is an address of this very node; choose another node");
        return Err(HttpError::bad_request(text));
    }
    node.check_addr(addr).map_err(|error| HttpError::bad_request(with_causes(&error)))?;
    conn_deadline.send_replace(None);
    let joined = timeout(JOIN_TIMEOUT, node.join(addr)).await;
    let joined = joined.map_err(|_| {
        HttpError::new(StatusCode::GATEWAY_TIMEOUT, format!("no node has answered at {addr}"))
    })?;
    match joined {
        Ok(id) => Ok(json_response(&named(id, &node.members()))),
        Err(error @ JoinError::Over) => Err(HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error)),
        Err(error) => Err(HttpError::new(StatusCode::BAD_GATEWAY, with_causes(&error))),
    }
}

/// Forgets a member that has failed or left. A live one with the same name does not matter.
async fn forget<N: NodeApi>(node: &N, text: &str) -> Result<Response<Body>, HttpError> {
    let (info, members) = (node.info(), node.members());
    let gone: Vec<_> = members.iter().filter(|it| !it.standing.is_live()).cloned().collect();
    let id = match resolve::find(text, (info.node, ""), &gone) {
        Err(ResolveError::NotFound { .. }) => resolve_node(node, text)?,
        found => found.map_err(resolve_error)?,
    };
    node.forget(id).await.map_err(forget_error)?;
    Ok(json_response(&named(id, &members)))
}

fn named(id: NodeId, members: &[MemberInfo]) -> json::NamedNode {
    let name = members.iter().find(|member| member.node == id).map(|member| &*member.name);
    json::NamedNode { node: id.to_string(), name: name.unwrap_or_default().into() }
}

fn resolve_node<N: NodeApi>(node: &N, text: &str) -> Result<NodeId, HttpError> {
    find_node(node, text).map_err(resolve_error)
}

fn find_node<N: NodeApi>(node: &N, text: &str) -> Result<NodeId, ResolveError> {
    let (info, name_in_ticket) = (node.info(), |id| node.as_node()?.admitter().name_in_ticket(id));
    let others = resolve::without_false_claims(text, info.node, node.members(), name_in_ticket);
    resolve::find(text, (info.node, &info.name), &others)
}

fn resolve_error(error: ResolveError) -> HttpError {
    match error {
        ResolveError::NotFound { .. } => HttpError::new(StatusCode::NOT_FOUND, error),
        _ => HttpError::bad_request(error),
    }
}

fn route_error(error: RouteError) -> HttpError {
    match error {
        RouteError::Method(allowed) => HttpError::method_not_allowed(allowed),
        RouteError::Path(text) => HttpError::new(StatusCode::NOT_FOUND, text),
        RouteError::Query(text) => HttpError::bad_request(text),
    }
}

fn broadcast_error(error: BroadcastError) -> HttpError {
    match error {
        BroadcastError::Full { wait } => {
            HttpError::retry_later(StatusCode::TOO_MANY_REQUESTS, error, wait)
        }
        BroadcastError::Over => HttpError::new(StatusCode::SERVICE_UNAVAILABLE, error),
        BroadcastError::TooLong { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
    }
}

fn forget_error(error: ForgetError) -> HttpError {
    let status = match error {
        ForgetError::Live { .. } => StatusCode::CONFLICT,
        ForgetError::Unknown => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    HttpError::new(status, error)
}

fn send_error(error: SendError) -> HttpError {
    match error {
        SendError::Closed => HttpError::node_ended(),
        SendError::Full => {
            HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, error, PERMIT_TIMEOUT)
        }
        SendError::TooLarge { .. } => HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, error),
        SendError::UnknownPeer => {
            let text = "no such member is known; `rumormill members` lists all";
            HttpError::new(StatusCode::NOT_FOUND, text)
        }
    }
}

fn request_error(error: RequestFailure) -> HttpError {
    match error {
        RequestFailure::NotSent(error) => send_error(error),
        RequestFailure::Unreachable => HttpError::new(StatusCode::BAD_GATEWAY, error),
        _ => HttpError::new(StatusCode::GATEWAY_TIMEOUT, error),
    }
}

/// Reads a body of at most `limit` bytes. Memory grows only with the bytes that have arrived.
async fn read(body: &mut Incoming, limit: usize) -> Result<Bytes, HttpError> {
    let too_long = || {
        let text = format!("a body of more than {limit} bytes, which is the limit");
        HttpError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    };
    if (limit as u64) < body.size_hint().lower() {
        return Err(too_long());
    }
    let mut bytes = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|_| HttpError::bad_request("the body has not come to its end"))?;
        let Ok(data) = frame.into_data() else { continue };
        if limit - bytes.len() < data.len() {
            return Err(too_long());
        }
        bytes.extend_from_slice(&data);
    }
    Ok(bytes.freeze())
}

/// Reads and discards the rest of a body, up to a limit: closing a conn with unread input can
/// destroy the response on its way.
async fn drain(headers: &HeaderMap, body: &mut Incoming) {
    // The client has not sent the body: it waits for `100 Continue`.
    if headers.contains_key(EXPECT) {
        return;
    }
    let mut remaining = MAX_DRAIN_BYTES;
    while let Some(Ok(frame)) = body.frame().await {
        let length = frame.data_ref().map_or(0, Bytes::len);
        match remaining.checked_sub(length) {
            Some(rest) => remaining = rest,
            None => return,
        }
    }
}

/// Event streams at a time.
const MAX_STREAMS: usize = 16;
/// Requests at a time that have a body or wait for other nodes.
const MAX_ACTIONS: usize = 16;
/// How long a further such request waits for its permit.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the body of a request may take to arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the client may take to read a response, unless it is an event stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client whose token was replaced may take to read the end of its stream.
const END_TIMEOUT: Duration = Duration::from_secs(2);
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);
/// How much of an unused body is read.
const MAX_DRAIN_BYTES: usize = 32 << 20;

const TEXT: &str = "text/plain; charset=utf-8";
const BYTES: &str = "application/octet-stream";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
