//! The table of the protocols that a node serves, which passes each arriving message to its own.

use std::{
    collections::BTreeMap,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use rumormill_endpoint::{Endpoint, named::NamedReceiver};
use rumormill_transport_api::{
    NodeId,
    sync::{Mutex, RwLock},
};
use tokio::{sync::watch, time::Instant};
use tracing::{Instrument, info_span};

use crate::{
    error::{ErrorKind, ServeError},
    link::{Link, ReplyTo},
    service::{Boxed, Job, Service, task::catch_panic},
    stats::Stats,
    stream::{Stream, slots::Slots, table::StreamTable},
    wire::{Message, Request, RequestKind, Status, TICKETS_PROTOCOL},
};

/// Everything that the protocols of a node share.
pub(crate) struct Dispatcher {
    pub(crate) node: NodeId,
    /// Weak, so that handles of protocols do not keep a node running.
    endpoint: Weak<Endpoint>,
    this: Weak<Self>,
    served: RwLock<BTreeMap<Box<str>, Arc<Served>>>,
    pub(crate) streams: Arc<StreamTable>,
    pub(crate) is_closed: watch::Sender<bool>,
    /// Begins at random, so that streams of an earlier start have other ids.
    next_id: AtomicU64,
    stats: Mutex<Stats>,
}

/// A protocol that is served.
pub(crate) struct Served {
    pub(crate) name: Box<str>,
    pub(crate) allow: Option<Allow>,
    pub(crate) handler: Handler,
}

pub(crate) enum Handler {
    Calls(Arc<Service>),
    Streams(Arc<Slots>, StreamHandler),
}

pub(crate) type Allow = Box<dyn Fn(NodeId) -> bool + Send + Sync>;
pub(crate) type StreamHandler = Arc<dyn Fn(Stream) -> Boxed<()> + Send + Sync>;

impl Dispatcher {
    pub(crate) fn new(endpoint: &Arc<Endpoint>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            node: endpoint.node(),
            endpoint: Arc::downgrade(endpoint),
            this: this.clone(),
            served: RwLock::default(),
            streams: Arc::new(StreamTable::new()),
            is_closed: watch::Sender::new(false),
            next_id: AtomicU64::new(rand::random::<u64>() >> 2 << 1),
            stats: Mutex::default(),
        })
    }

    /// Returns a new even number.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(2, Relaxed)
    }

    pub(crate) fn link(&self, to: NodeId) -> Result<Link, ErrorKind> {
        if *self.is_closed.borrow() {
            return Err(ErrorKind::Closed);
        }
        if to == self.node {
            return Ok(Link::Local(to, self.this.upgrade().ok_or(ErrorKind::Closed)?));
        }
        let sender = self.endpoint.upgrade().ok_or(ErrorKind::Closed)?.named_sender(to);
        let sender = sender.map_err(ErrorKind::of_send)?;
        if sender.is_unsupported() { Err(ErrorKind::Unsupported) } else { Ok(Link::Remote(sender)) }
    }

    pub(crate) fn add(&self, protocol: Served) -> Result<(), ServeError> {
        let mut served = self.served.write();
        if *self.is_closed.borrow() {
            Err(ServeError::Closed)
        } else if served.contains_key(&protocol.name) {
            Err(ServeError::Duplicate { name: protocol.name.clone() })
        } else {
            served.insert(protocol.name.clone(), Arc::new(protocol));
            Ok(())
        }
    }

    pub(crate) fn remove(&self, name: &str) -> bool {
        // The state of the handler is dropped without the lock.
        let removed = self.served.write().remove(name);
        removed.is_some()
    }

    pub(crate) fn close(&self) {
        self.is_closed.send_replace(true);
        let served = std::mem::take(&mut *self.served.write());
        drop(served);
        self.streams.fail_all(ErrorKind::Closed);
    }

    pub(crate) fn count_error(&self, kind: ErrorKind) {
        *self.stats.lock().errors.entry(kind).or_default() += 1;
    }

    pub(crate) fn stats(&self) -> Stats {
        let served = self.served.read();
        let served = served.iter().map(|(name, served)| match &served.handler {
            Handler::Calls(service) => (name.clone(), service.stats()),
            Handler::Streams(slots, _) => (name.clone(), slots.stats()),
        });
        Stats { served: served.collect(), ..self.stats.lock().clone() }
    }

    /// Handles a request of another node or of this one. Never waits.
    pub(crate) fn dispatch(&self, from: NodeId, request: Request, reply_to: ReplyTo) {
        let name = str::from_utf8(&request.name).unwrap_or_default();
        let served = self.served.read().get(name).cloned();
        let is_allowed = served.as_ref().is_some_and(|served| served.allows(from));
        let status = match (served.as_ref().map(|served| &served.handler), request.kind) {
            (Some(Handler::Calls(service)), RequestKind::Call) if is_allowed => {
                let Request { id, body, timeout, .. } = request;
                let arrival = Instant::now();
                let deadline = arrival + timeout;
                return service.offer(Job { from, id, body, arrival, deadline, reply_to });
            }
            (Some(Handler::Calls(service)), RequestKind::Call) => {
                service.count(Status::Denied);
                Status::Denied
            }
            (Some(Handler::Streams(slots, handler)), RequestKind::Open) => {
                let accept = || self.accept(from, name, &request.body, slots, handler);
                let refusal = if is_allowed { accept().err() } else { Some(Status::Denied) };
                refusal.inspect(|status| slots.count(*status)).unwrap_or(Status::Ok)
            }
            _ => {
                self.stats.lock().unknown += 1;
                Status::UnknownProtocol
            }
        };
        reply_to.send_now(status.encode());
    }

    /// Accepts a stream, and starts its handler, which ends at the latest with the node.
    fn accept(
        &self,
        from: NodeId,
        name: &str,
        body: &[u8],
        slots: &Arc<Slots>,
        handler: &StreamHandler,
    ) -> Result<(), Status> {
        let id = body.try_into().map(u64::from_be_bytes).ok().filter(|id| id % 2 == 1);
        let id = id.ok_or(Status::InvalidRequest)?;
        if self.streams.is_known(from, id) {
            return Ok(());
        }
        let slot = Arc::new(slots.take(from).ok_or(Status::Busy)?);
        let link = self.link(from).map_err(|_| Status::Busy)?;
        let Some(driver) = self.streams.add(from, id, link) else { return Ok(()) };
        let stream =
            Stream::start(self.streams.clone(), from, id, driver, name, Some(slot.clone()));
        slots.count(Status::Ok);
        let span = info_span!("handle", protocol = name, %from, stream = id ^ 1);
        let name = name.to_owned();
        let slots = slots.clone();
        let handler = handler.clone();
        let mut is_closed = self.is_closed.subscribe();
        let task = async move {
            tokio::select! {
                biased;
                _ = is_closed.wait_for(|is_closed| *is_closed) => (),
                done = catch_panic(&name, async { handler(stream).await }) => if done.is_none() {
                    slots.count(Status::Panicked);
                },
            }
            drop(slot);
        };
        tokio::spawn(task.instrument(span));
        Ok(())
    }
}

impl Served {
    fn allows(&self, node: NodeId) -> bool {
        let ask = |allow: &Allow| catch_unwind(AssertUnwindSafe(|| allow(node))).unwrap_or(false);
        self.allow.as_ref().is_none_or(ask)
    }
}

impl NamedReceiver for Dispatcher {
    fn on_request(&self, from: NodeId, request: Bytes) {
        match (Request::decode(request), self.link(from)) {
            (Some(request), Ok(Link::Remote(sender))) => {
                let reply_to = ReplyTo::Remote(sender, request.id);
                self.dispatch(from, request, reply_to);
            }
            (Some(_), _) => (),
            (None, _) => self.stats.lock().malformed += 1,
        }
    }

    fn on_invited_request(&self, from: NodeId, request: Bytes) {
        match (Request::decode(request.clone()), self.link(from)) {
            (Some(it), _) if it.name == TICKETS_PROTOCOL => self.on_request(from, request),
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
                served.iter().any(|served| match &served.handler {
                    Handler::Calls(service) => service.cancel(from, id),
                    Handler::Streams(..) => false,
                });
            }
            Some(Message::Data { stream: id, data }) => match (stream(id), self.link(from)) {
                (Some(stream), _) => stream.on_data(data),
                (None, Ok(link)) => {
                    link.send_or_drop(self.streams.reply_for_ended(from, id).encode());
                }
                (None, Err(_)) => (),
            },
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
