//! Carries conns between two members that cannot dial each other, through a third one.
//!
//! A relayed conn consists of two byte streams between its members. They travel in messages that
//! each member exchanges with the relay, and that the relay passes on. The endpoint runs its
//! handshake and its frames over them as over any conn, so the relay can neither forge nor repeat
//! anything. docs/internals/routes.md has the limits, and docs/reference/wire.md the messages.

mod inner;

mod carried;
mod conn;
mod delay_window;
mod dialer;

mod any_conn;
mod message;
mod rate_limit;
mod window;

use std::sync::Arc;

use bytes::Bytes;
use rumormill_endpoint::{Endpoint, Message};
use rumormill_primitives::task::boxed;
use tokio::{sync::mpsc, task::JoinSet};
use tracing::{Instrument, Span};

pub(crate) use self::carried::RelayRates;
use crate::{
    Counters, MemberInfo, ordered_watch,
    relay::{
        inner::RelayInner,
        message::{RelayMessage, is_relay_message},
    },
};

/// The relay of a member: it relays for others, and reaches members through others. Dropping it ends
/// its conns.
pub(crate) struct Relay {
    inner: Arc<RelayInner>,
    /// Aborts the task when it is dropped.
    _task: JoinSet<()>,
}

/// Reads and sets the state of a relay. It does not keep the relay running.
pub(crate) struct RelayHandle(Arc<RelayInner>);

impl Relay {
    pub(crate) fn start(
        endpoint: Arc<Endpoint>,
        members: ordered_watch::Receiver<Vec<MemberInfo>>,
        rates: RelayRates,
        span: Span,
    ) -> Self {
        let (sender, accepted) = mpsc::channel(MAX_ACCEPTED);
        let inner = Arc::new(RelayInner::new(endpoint, members, rates, sender));
        let mut task = JoinSet::new();
        task.spawn(boxed(dialer::run(inner.clone(), accepted).instrument(span)));
        Self { inner, _task: task }
    }

    pub(crate) fn handle(&self) -> RelayHandle {
        RelayHandle(self.inner.clone())
    }

    /// The bytes that this member has relayed for others.
    pub(crate) fn relayed_bytes(&self) -> u64 {
        self.inner.count(&Counters::default()).relay_bytes
    }

    /// Takes a message if it is one of relays; returns any other one. Never waits.
    pub(crate) fn take(&self, message: Message) -> Option<Message> {
        if is_relay_message(&message.bytes) {
            self.inner.receive(&message);
            return None;
        }
        Some(message)
    }
}

impl RelayHandle {
    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        self.0.set_enabled(is_enabled);
    }

    /// Adds what was relayed to the counters.
    pub(crate) fn count(&self, counters: &Counters) -> Counters {
        self.0.count(counters)
    }
}

/// Decodes a message between a member and a relay, and encodes it again. For fuzz targets.
pub fn recode_relay_message(whole: &Bytes) -> Option<Bytes> {
    RelayMessage::read(whole).ok().map(|message| message.encode())
}

/// The relayed conns that wait to be run, at most. Further ones are refused.
const MAX_ACCEPTED: usize = 64;
