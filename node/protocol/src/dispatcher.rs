//! The table of the protocols that a node serves, which passes each arriving message to its own.

use std::{
    collections::BTreeMap,
    iter::once,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use rumormill_compression::Compression;
use rumormill_endpoint::{
    Endpoint,
    named::{NamedKind, NamedReceiver},
};
use rumormill_primitives::{
    sync::{Mutex, RwLock},
    task::Boxed,
};
use rumormill_transport_api::NodeId;
use tokio::time::Instant;
use tracing::{Instrument, debug, info_span, warn};

use crate::{
    called::Called,
    compression::Body,
    error::{ErrorKind, ServeError},
    handlers::Origin,
    interceptor::{self, Incoming, Interceptor},
    link::{Link, ReplyTo},
    metadata::{Metadata, Propagation},
    service::{Job, Service, task::catch_panic},
    stats::Stats,
    stream::{
        Stream,
        driver::{Driver, Opening},
        slots::{HandlerSlot, Limit, Place, Slots},
        table::StreamTable,
    },
    tasks::{Tasks, TrackedStream},
    wire::{
        LEAVING, MAX_NAME, Message, NO_QUEUE, RESERVED, Request, RequestKind, Status,
        TICKETS_PROTOCOL,
    },
};

/// Everything that the protocols of a node share.
pub(crate) struct Dispatcher {
    pub(crate) node: NodeId,
    /// Weak, so that handles of protocols do not keep a node running.
    pub(crate) endpoint: Weak<Endpoint>,
    this: Weak<Self>,
    /// The length to which a request or a reply may expand.
    pub(crate) max_message: usize,
    served: RwLock<BTreeMap<Box<str>, Arc<Served>>>,
    pub(crate) streams: Arc<StreamTable>,
    /// The program's protocols of calls, including those that are not served any more but still have work.
    services: Mutex<Vec<Weak<Service>>>,
    pub(crate) tasks: Arc<Tasks>,
    pub(crate) propagation: Propagation,
    interceptor: Option<Arc<dyn Interceptor>>,
    /// Begins at random, so that streams of an earlier start have other ids.
    next_id: AtomicU64,
    stats: Mutex<Stats>,
    pub(crate) called: Called,
    /// Until when other processes may be about to serve further protocols.
    pub(crate) workers_due: Mutex<Option<Instant>>,
    /// Why the cluster does not admit this node, while that is so.
    pub(crate) exclusion: RwLock<Option<Box<str>>>,
    pub(crate) join_obstacle: OnceLock<JoinObstacle>,
}

/// Returns why the node has not found its cluster, while that is so.
pub(crate) type JoinObstacle = Box<dyn Fn() -> Option<String> + Send + Sync>;

/// A protocol that is served.
pub(crate) struct Served {
    pub(crate) name: Box<str>,
    pub(crate) allow: Option<Allow>,
    pub(crate) handler: Handler,
    /// Whether a stream opens only when its handler accepts it.
    pub(crate) handler_accepts: bool,
    /// Whether a leave of this node waits for its streams.
    pub(crate) delays_leave: bool,
    pub(crate) compression: Compression,
}

pub(crate) enum Handler {
    Calls(Arc<Service>),
    Streams(Arc<Slots>, StreamHandler),
}

/// A stream for which there is room, or will be soon.
struct Admitted {
    id: u64,
    link: Link,
    place: Place,
    tracked: Option<Arc<TrackedStream>>,
}

/// A stream that is in the table, and has no handler yet.
struct Unhandled {
    from: Origin,
    served: Arc<Served>,
    driver: Arc<Driver>,
    metadata: Metadata,
    tracked: Option<Arc<TrackedStream>>,
}

pub(crate) type Allow = Box<dyn Fn(NodeId) -> bool + Send + Sync>;
/// Handles a stream. Any status but `Ok` is counted as the outcome of its handler.
pub(crate) type StreamHandler = Arc<dyn Fn(Stream) -> Boxed<Status> + Send + Sync>;

impl Dispatcher {
    pub(crate) fn new(
        endpoint: &Arc<Endpoint>,
        propagation: Propagation,
        interceptor: Option<Arc<dyn Interceptor>>,
    ) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            node: endpoint.node(),
            endpoint: Arc::downgrade(endpoint),
            this: this.clone(),
            max_message: endpoint.max_message(),
            served: RwLock::default(),
            streams: Arc::new(StreamTable::new()),
            services: Mutex::default(),
            tasks: Arc::new(Tasks::new(endpoint.internals().runtime().clone())),
            propagation,
            interceptor,
            next_id: AtomicU64::new(rand::random::<u64>() >> 2 << 1),
            stats: Mutex::default(),
            called: Called::default(),
            workers_due: Mutex::default(),
            exclusion: RwLock::default(),
            join_obstacle: OnceLock::new(),
        })
    }

    /// Returns a new even number.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(2, Relaxed)
    }

    pub(crate) fn link(&self, to: NodeId) -> Result<Link, ErrorKind> {
        if self.tasks.is_closed() {
            return Err(ErrorKind::Closed);
        }
        if to == self.node {
            return Ok(Link::Local(to, self.this.upgrade().ok_or(ErrorKind::Closed)?));
        }
        let sender = self.endpoint.upgrade().ok_or(ErrorKind::Closed)?.internals().named_sender(to);
        sender.map(Link::Remote).map_err(ErrorKind::of_send)
    }

    /// Returns the link for a request to the protocol `name` of a node, unless it cannot have a reply.
    pub(crate) fn link_for_request(&self, to: NodeId, name: &str) -> Result<Link, ErrorKind> {
        if name.is_empty() || name.len() > MAX_NAME {
            return Err(ErrorKind::UnknownProtocol);
        }
        match self.link(to)? {
            Link::Remote(sender) if sender.has_left() => Err(ErrorKind::Unreachable),
            link => Ok(link.for_protocol(name)),
        }
    }

    /// Serves a protocol. Returns the one that it has replaced.
    pub(crate) fn add(
        &self,
        protocol: Served,
        may_replace: bool,
    ) -> Result<Option<Arc<Served>>, ServeError> {
        let mut served = self.served.write();
        if self.tasks.is_closed() {
            Err(ServeError::Closed)
        } else if !may_replace && served.contains_key(&protocol.name) {
            Err(ServeError::Duplicate { name: protocol.name.clone() })
        } else {
            if let Handler::Calls(service) = &protocol.handler
                && !protocol.name.starts_with(RESERVED)
            {
                let mut services = self.services.lock();
                services.retain(|service| service.strong_count() > 0);
                services.push(Arc::downgrade(service));
            }
            Ok(served.insert(protocol.name.clone(), Arc::new(protocol)))
        }
    }

    /// Returns a protocol of calls that is served.
    pub(crate) fn service(&self, name: &str) -> Option<Arc<Service>> {
        match &self.served.read().get(name)?.handler {
            Handler::Calls(service) => Some(service.clone()),
            Handler::Streams(..) => None,
        }
    }

    pub(crate) fn remove(&self, name: &str) -> bool {
        // The state of the handler is dropped without the lock.
        let removed = self.served.write().remove(name);
        removed.is_some()
    }

    /// Whether any protocol of the program is served.
    pub(crate) fn is_serving(&self) -> bool {
        self.served.read().keys().any(|name| !name.starts_with(RESERVED))
    }

    /// The program's protocols of calls that are served or have work.
    pub(crate) fn services(&self) -> Vec<Arc<Service>> {
        self.services.lock().iter().filter_map(Weak::upgrade).collect()
    }

    /// Counts a stream for a drain, if it is one of the program.
    pub(crate) fn track_stream(&self, name: &str) -> Option<Arc<TrackedStream>> {
        (!name.starts_with(RESERVED)).then(|| Arc::new(self.tasks.track_stream(name)))
    }

    pub(crate) fn close(&self) {
        self.tasks.close();
        let served = std::mem::take(&mut *self.served.write());
        drop(served);
        self.streams.fail_all(ErrorKind::Closed);
    }

    /// Ends the calls of this node, and queues their cancels now: their futures may be polled too late for that.
    pub(crate) fn cancel_calls(&self) {
        let Some(endpoint) = self.endpoint.upgrade() else { return };
        for (node, id) in endpoint.internals().abandon_requests() {
            if let Ok(sender) = endpoint.internals().named_sender(node) {
                sender.send_or_drop(NamedKind::Message, Message::Cancel { id }.encode());
            }
        }
    }

    pub(crate) fn count_error(&self, kind: ErrorKind) {
        *self.stats.lock().errors.entry(kind).or_default() += 1;
    }

    pub(crate) fn stats(&self) -> Stats {
        let abandoned_streams = self.streams.abandoned();
        let served = self.served.read();
        let served = served.iter().map(|(name, served)| match &served.handler {
            Handler::Calls(service) => (name.clone(), service.stats()),
            Handler::Streams(slots, _) => (name.clone(), slots.stats()),
        });
        Stats {
            served: served.collect(),
            called: self.called.stats(),
            abandoned_streams,
            ..self.stats.lock().clone()
        }
    }

    /// Returns the protocol that a request names, if it is served.
    pub(crate) fn served(&self, request: &Request) -> Option<Arc<Served>> {
        self.served.read().get(str::from_utf8(&request.name).ok()?).cloned()
    }

    /// Handles a request of another node or of this one. Never waits.
    pub(crate) fn dispatch(
        &self,
        from: Origin,
        arrival: Instant,
        served: Option<&Arc<Served>>,
        mut request: Request,
        reply_to: ReplyTo,
    ) {
        let may_queue = !request.metadata.pop_flag(NO_QUEUE);
        let reply = match (request.kind, served.map(Arc::as_ref)) {
            (RequestKind::Open, _) => return self.open(from, served, request, reply_to),
            (RequestKind::Call, Some(served @ Served { handler: Handler::Calls(service), .. })) => {
                let Some(refusal) = self.refusal(served, from.node, &request.metadata) else {
                    let Request { id, metadata, body, timeout, is_compressed, .. } = request;
                    let body = match Body::new(body, is_compressed, self.max_message) {
                        Ok(body) => body,
                        Err(refusal) => {
                            service.count(Status::InvalidRequest);
                            return reply_to.send_now(refusal);
                        }
                    };
                    let reply_compression = match &reply_to {
                        ReplyTo::Local(_) => Compression::Off,
                        ReplyTo::Remote(..) => {
                            self.tasks.compression.get(&served.name, served.compression)
                        }
                    };
                    let deadline = arrival + timeout;
                    let job = Job {
                        from,
                        id,
                        metadata,
                        body,
                        arrival,
                        deadline,
                        reply_to,
                        reply_compression,
                        may_queue,
                        earlier_hand_overs: self.tasks.hand_overs(),
                    };
                    return service.offer(job);
                };
                service.count(Status::of_reply(&refusal).expect("invariant: a reply has a status"));
                refusal
            }
            (RequestKind::Call, None) if self.is_expected(&request.name) => {
                Status::Busy.with_body(LEAVING)
            }
            (RequestKind::Call, _) => self.count_unknown(),
        };
        reply_to.send_now(reply);
    }

    /// Returns the interceptor of the protocol `name`.
    pub(crate) fn interceptor_of(&self, name: &str) -> Option<&Arc<dyn Interceptor>> {
        self.interceptor.as_ref().filter(|_| !name.starts_with(RESERVED))
    }

    /// Returns the reply to a request that its protocol does not allow, or that the interceptor refuses.
    fn refusal(&self, served: &Served, caller: NodeId, metadata: &Metadata) -> Option<Bytes> {
        if !served.allows(caller) {
            return Some(Status::Denied.encode());
        }
        let request = Incoming { caller, protocol: &served.name, metadata };
        interceptor::refusal(&**self.interceptor_of(&served.name)?, &request)
    }

    /// Handles a request to open a stream. A repetition gets the same reply, whatever has changed meanwhile.
    fn open(
        &self,
        from: Origin,
        served: Option<&Arc<Served>>,
        request: Request,
        reply_to: ReplyTo,
    ) {
        let Request { body, metadata, timeout, .. } = request;
        let id = body[..].try_into().map(u64::from_be_bytes).ok().filter(|id| id % 2 == 1);
        match id.and_then(|id| self.streams.earlier_reply(from.node, id)) {
            Some(Poll::Ready(reply)) => return reply_to.send_now(reply),
            Some(Poll::Pending) => return,
            None => (),
        }
        let refusal = match served.map(|served| (served, &served.handler)) {
            Some((served, Handler::Streams(slots, _))) => {
                let refusal = match self.admit(from, served, id, &metadata, slots) {
                    Ok(admitted) => {
                        return self.accept(from, served, admitted, metadata, timeout, reply_to);
                    }
                    Err(refusal) => refusal,
                };
                slots.count(Status::of_reply(&refusal).expect("invariant: a reply has a status"));
                refusal
            }
            _ => self.count_unknown(),
        };
        if let Some(id) = id {
            self.streams.on_refused(from.node, id, refusal.clone());
        }
        reply_to.send_now(refusal);
    }

    /// Takes the room for a stream, or returns the reply that refuses it.
    fn admit(
        &self,
        from: Origin,
        served: &Served,
        id: Option<u64>,
        metadata: &Metadata,
        slots: &Arc<Slots>,
    ) -> Result<Admitted, Bytes> {
        self.refusal(served, from.node, metadata).map_or(Ok(()), Err)?;
        let id = id.ok_or_else(|| Status::InvalidRequest.encode())?;
        let tracked = served.delays_leave.then(|| self.track_stream(&served.name)).flatten();
        if tracked.as_ref().is_some_and(|tracked| !tracked.is_awaited) && from.node != self.node {
            return Err(Status::Busy.with_body(LEAVING));
        }
        let Ok(link) = self.link(from.node) else {
            return Err(Status::Busy.with_body(b"it has just dropped this node; try again"));
        };
        let place = slots.take(from).map_err(|limit| served.refuse_at(limit, slots, from.node))?;
        Ok(Admitted { id, link: link.for_protocol(&served.name), place, tracked })
    }

    /// Adds a stream, and starts its handler once it has a slot. Its opener waits for `timeout`.
    fn accept(
        &self,
        from: Origin,
        served: &Arc<Served>,
        Admitted { id, link, place, tracked }: Admitted,
        metadata: Metadata,
        timeout: Duration,
        reply_to: ReplyTo,
    ) {
        // If a repetition has arrived at the same moment, that one gets the reply.
        let Some(driver) = self.streams.add(from.node, id, link, Opening::Awaited(reply_to)) else {
            return;
        };
        let stream = Unhandled { from, served: served.clone(), driver, metadata, tracked };
        let awaited = match place {
            Place::Taken(slot) => return self.handle(stream, slot),
            Place::Awaited(awaited) => awaited,
        };
        debug!(protocol = &*served.name, from = %from.node, "an open waits for a stream that is ending");
        let this = self.this.clone();
        self.tasks.spawn(async move {
            // A refusal has to arrive in time. After a timeout, the opener could not know that no handler has run.
            let slot = awaited.wait(timeout / 2).await;
            let Some(this) = this.upgrade().filter(|this| !this.tasks.is_closed()) else { return };
            match slot {
                Ok(slot) => this.handle(stream, slot),
                Err(limit) => this.refuse(&stream, limit),
            }
        });
    }

    /// Refuses a stream that has waited for a slot in vain.
    fn refuse(&self, Unhandled { from, served, driver, .. }: &Unhandled, limit: Limit) {
        let Handler::Streams(slots, _) = &served.handler else { return };
        slots.count(Status::Busy);
        driver.reply_to_open(served.refuse_at(limit, slots, from.node));
        self.streams.remove(from.node, driver.id());
    }

    /// Starts the handler of a stream, which ends at the latest with the node.
    fn handle(&self, stream: Unhandled, slot: HandlerSlot) {
        let Unhandled { from, served, driver, metadata, tracked } = stream;
        let Handler::Streams(slots, handler) = &served.handler else { return };
        let id = driver.id();
        let slot = Arc::new(slot);
        slots.count(Status::Ok);
        let name = &*served.name;
        let span =
            info_span!(parent: None, "handle", protocol = name, from = %from.node, stream = id ^ 1);
        self.propagation.extract(name, &metadata, &span);
        let stream =
            Stream::start(self, from, driver, name, metadata, Some(slot.clone()), tracked.clone());
        if !served.handler_accepts {
            stream.driver.reply_to_open(Status::Ok.encode());
        }
        let name = name.to_owned();
        let slots = slots.clone();
        let handler = handler.clone();
        let tasks = self.tasks.clone();
        let task = async move {
            tokio::select! {
                biased;
                () = tasks.closed() => (),
                done = catch_panic(&name, async { handler(stream).await }) => match done {
                    Some(Status::Ok) => (),
                    status => slots.count(status.unwrap_or(Status::Panicked)),
                },
                () = slot.cancelled() => (),
            }
            drop(tracked);
        };
        self.tasks.spawn(task.instrument(span));
    }

    /// Whether a worker may be about to serve a protocol. If another version is served, that worker is there, and
    /// callers may need `UnknownProtocol` to fall back.
    fn is_expected(&self, name: &[u8]) -> bool {
        fn without_version(name: &str) -> Option<&str> {
            let (stem, version) = name.rsplit_once('/')?;
            version.parse::<u32>().is_ok().then_some(stem)
        }
        let name = str::from_utf8(name).unwrap_or_default();
        !name.starts_with(RESERVED)
            && self.workers_due.lock().is_some_and(|due| Instant::now() < due)
            && !without_version(name).is_some_and(|stem| {
                self.served.read().keys().any(|served| without_version(served) == Some(stem))
            })
    }

    fn count_unknown(&self) -> Bytes {
        self.stats.lock().unknown += 1;
        Status::UnknownProtocol.encode()
    }
}

impl Served {
    /// Returns the reply to a stream that would exceed a limit. The first one at each limit is logged.
    fn refuse_at(&self, limit: Limit, slots: &Slots, caller: NodeId) -> Bytes {
        let protocol = &*self.name;
        // No program sets the limits of rumormill's own protocols.
        if !protocol.starts_with(RESERVED) && slots.is_first_refusal(limit) {
            warn!(protocol, %caller, "refused a stream: {limit}");
        }
        Status::Busy.with_body(format!("it is busy: {limit}").as_bytes())
    }

    fn allows(&self, node: NodeId) -> bool {
        let ask = |allow: &Allow| catch_unwind(AssertUnwindSafe(|| allow(node))).unwrap_or(false);
        self.allow.as_ref().is_none_or(ask)
    }
}

impl NamedReceiver for Dispatcher {
    fn on_requests(
        &self,
        from: NodeId,
        session: u64,
        arrival: Instant,
        requests: &mut dyn Iterator<Item = Bytes>,
    ) {
        let Ok(Link::Remote(sender)) = self.link(from) else { return };
        let mut served: Option<Arc<Served>> = None;
        for request in requests {
            let Some(request) = Request::decode(request) else {
                self.stats.lock().malformed += 1;
                continue;
            };
            if served.as_ref().is_none_or(|last| last.name.as_bytes() != request.name) {
                served = self.served(&request);
            }
            let reply_to = ReplyTo::Remote(sender.clone().for_replies(&request.name), request.id);
            let from = Origin { session, node: from };
            self.dispatch(from, arrival, served.as_ref(), request, reply_to);
        }
    }

    fn on_invited_request(&self, from: NodeId, session: u64, request: Bytes) {
        match (Request::decode(request.clone()), self.link(from)) {
            (Some(it), _) if it.name == TICKETS_PROTOCOL => {
                self.on_requests(from, session, Instant::now(), &mut once(request))
            }
            (Some(it), Ok(Link::Remote(sender))) => {
                ReplyTo::Remote(sender, it.id).send_now(Status::Denied.encode());
            }
            _ => (),
        }
    }

    fn on_message(&self, from: NodeId, message: Bytes) {
        let stream = |id| self.streams.get(from, id);
        match Message::decode(message) {
            Some(Message::Cancel { id }) => {
                let served: Vec<_> = self.served.read().values().cloned().collect();
                let was_found = served.iter().any(|served| match &served.handler {
                    Handler::Calls(service) => service.cancel(from, id),
                    Handler::Streams(..) => false,
                });
                // Its protocol may not be served any more, or its handler may have ended.
                if !was_found
                    && !self.services().iter().any(|service| service.cancel(from, id))
                    && let Ok(Link::Remote(sender)) = self.link(from)
                {
                    sender.withdraw_reply(id);
                }
            }
            Some(Message::Data { stream: id, data }) => {
                if let Some(stream) = stream(id) {
                    stream.on_data(data);
                } else if let Ok(link) = self.link(from)
                    && let Some(reply) = self.streams.reply_for_ended(from, id, &data)
                {
                    link.send_or_drop(reply.encode());
                }
            }
            Some(Message::Ack { stream: id, ack }) => {
                stream(id).into_iter().for_each(|stream| stream.on_ack(ack));
            }
            Some(Message::Reset { stream: id, received }) => {
                stream(id).into_iter().for_each(|stream| stream.on_reset(received));
            }
            None => self.stats.lock().malformed += 1,
        }
    }
}
