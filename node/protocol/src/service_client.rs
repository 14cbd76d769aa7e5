//! The handle that calls any member of a service.
//!
//! It knows nothing of membership: a [`CandidateSender`] gives it the members that may be called.

mod attempts;
mod balancer;
mod candidates;
#[cfg(feature = "tower")]
mod discover;
mod health;
mod hedging;
mod load;
mod members;
mod order;
mod outcome;
mod zones;

use std::{fmt, sync::Arc};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::sync::{Notify, oneshot};

#[cfg(feature = "tower")]
pub use self::discover::ServiceDiscover;
use self::{attempts::Selection, members::Members};
pub(crate) use self::{
    attempts::{Destination, Work},
    zones::Queueing,
};
pub use self::{
    candidates::{Candidate, CandidateSender},
    hedging::Hedging,
};
use crate::{
    call::{EncodedCall, PendingCall},
    open::PendingOpen,
    protocols::Protocols,
};
#[cfg(feature = "typed")]
use crate::{
    items::{PendingItems, StreamCall},
    typed::Call,
};

/// Calls a service: any one of the ready members that match a selector. `node.service` returns it.
///
/// Each call goes to the less loaded of two random members, first in the caller's own `zone`. Members that
/// fail calls are left out for a while. Each protocol is balanced on its own. While there is no member, a call
/// waits for one until its deadline.
///
/// A call that has not run is repeated at another member, within its deadline and a retry budget. One that
/// may have run is repeated only if its type is idempotent. The error of a handler is a reply, and ends the
/// call, unless its type or the handler says that it is [unavailable](crate::Caller::unavailable).
/// [`may_have_run`](crate::CallError::may_have_run) covers all attempts.
///
/// It is cheap to clone and does not keep its node running, so it suits the state of a handler.
#[derive(Clone)]
pub struct ServiceClient(Arc<Inner>);

struct Inner {
    protocols: Protocols,
    /// What the members have in common, for errors and logs.
    description: Box<str>,
    members: Mutex<Members>,
    /// Notified when the candidates change or end. It wakes tasks in order, so a simulation repeats.
    changed: Notify,
    /// Dropping it ends [`CandidateSender::closed`].
    _in_use: oneshot::Receiver<()>,
}

impl ServiceClient {
    /// Returns a client without members, and the sender that gives it some. `description` completes "no
    /// ready member ..." in errors, and `seed` decides its random choices.
    #[doc(hidden)]
    pub fn new(protocols: Protocols, description: &str, seed: u64) -> (Self, CandidateSender) {
        let (in_use, _in_use) = oneshot::channel();
        let inner = Arc::new(Inner {
            protocols,
            description: description.into(),
            members: Mutex::new(Members::new(seed)),
            changed: Notify::new(),
            _in_use,
        });
        let sender = CandidateSender { client: Arc::downgrade(&inner), in_use };
        (Self(inner), sender)
    }

    /// Calls one of the members.
    #[cfg(feature = "typed")]
    pub fn call<C: Call>(&self, request: C) -> PendingCall<C::Reply, C::Error> {
        let to = self.any(Work::of_call(C::IDEMPOTENT));
        PendingCall { to, call: self.0.protocols.encode(&request) }
    }

    /// Calls the protocol `name` of one of the members with bytes. The call counts as not idempotent.
    pub fn call_bytes(&self, name: &str, request: impl AsRef<[u8]>) -> PendingCall {
        let call = EncodedCall::of_bytes(self.0.protocols.0.clone(), name, request.as_ref());
        PendingCall { to: self.any(Work::of_call(false)), call }
    }

    /// Calls one of the members for a stream of items. Once a member has the request, the call stays there,
    /// unless its handler is [unavailable](crate::Caller::unavailable) before the first item.
    #[cfg(feature = "typed")]
    pub fn call_stream<C: StreamCall>(&self, request: C) -> PendingItems<C::Item, C::Error> {
        let mut pending = self.0.protocols.call_stream(self.local(), request);
        pending.open.to = self.any(Work::OPEN_FOR_ITEMS);
        pending
    }

    /// Opens a stream to the protocol `name` of one of the members. It stays with that member.
    pub fn open(&self, name: &str) -> PendingOpen {
        PendingOpen { to: self.any(Work::OPEN), ..self.0.protocols.open(self.local(), name) }
    }

    /// Returns the members that it knows now, by id, including those that it leaves out. Degraded members are
    /// among them only if no ready one is free of suspicion.
    pub fn members(&self) -> Vec<NodeId> {
        self.0.members.lock().candidates().map(|candidate| candidate.id).collect()
    }

    fn any(&self, work: Work) -> Destination {
        Destination::Service(Selection {
            client: self.clone(),
            order: None,
            work,
            declined: Vec::new(),
        })
    }

    fn local(&self) -> NodeId {
        self.0.protocols.0.node
    }
}

impl fmt::Debug for ServiceClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServiceClient").field(&self.0.description).finish()
    }
}
