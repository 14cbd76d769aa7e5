//! The hooks around all handlers of a node.

use std::{fmt, pin::Pin, sync::Arc};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{
    dispatcher::StreamHandler,
    error::Cause,
    metadata::Metadata,
    service::{CallHandler, task::without_panic},
    wire::Status,
};

/// Sees each call and stream before its handler does, and can refuse it.
///
/// A node may have several, and the first one is the outermost. Each applies to all protocols of the program, also
/// when the node calls itself, and to none of rumormill's own. Its methods must not block. A closure that
/// takes `&Incoming` is one that only admits.
///
/// ```
/// # mod rumormill { pub use rumormill_protocol as protocol; }
/// use rumormill::protocol::{Denial, Handling, Incoming, Interceptor};
///
/// tokio::task_local!(static TENANT: String);
///
/// struct Tenants;
///
/// impl Interceptor for Tenants {
///     fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial> {
///         match request.metadata().get("tenant") {
///             Some(_) => Ok(()),
///             None => Err(Denial::new("the call names no tenant")),
///         }
///     }
///
///     fn around(&self, request: &Incoming<'_>, handling: Handling) -> Handling {
///         let tenant = request.metadata().get("tenant").unwrap_or_default();
///         Box::pin(TENANT.scope(tenant.to_owned(), handling))
///     }
/// }
/// ```
pub trait Interceptor: Send + Sync + 'static {
    /// Decides on a request when it arrives, so a refused one takes no room in a queue. A panic refuses it, too.
    ///
    /// # Errors
    /// The caller gets [`Denied`](crate::ErrorKind::Denied) with the reason. The request itself is at fault, so a
    /// call to a service tries no other member.
    fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial>;

    /// Wraps the handler of an admitted request when its turn has come, for example to time it or to set a
    /// task-local value. No code of the handler runs before `handling` is polled.
    fn around(&self, request: &Incoming<'_>, handling: Handling) -> Handling {
        _ = request;
        handling
    }
}

/// A call or a stream, as an [`Interceptor`] sees it.
#[derive(Clone, Copy, Debug)]
pub struct Incoming<'a> {
    pub(crate) caller: NodeId,
    pub(crate) protocol: &'a str,
    pub(crate) metadata: &'a Metadata,
}

/// Why an [`Interceptor`] refuses a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Denial(Cause);

/// The work of a handler. It is dropped when the handler would be, as at the deadline of its call.
pub type Handling = Pin<Box<dyn Future<Output = Handled> + Send>>;

/// The end of a handler, with its reply.
pub struct Handled(Bytes);

impl<'a> Incoming<'a> {
    /// The id of the calling node, which it has proven.
    pub fn caller(&self) -> NodeId {
        self.caller
    }

    /// The name of the protocol.
    pub fn protocol(&self) -> &'a str {
        self.protocol
    }

    /// The metadata of the request.
    pub fn metadata(&self) -> &'a Metadata {
        self.metadata
    }
}

impl Denial {
    /// Returns a denial with a reason for the caller, of which that gets the first 400 bytes.
    pub fn new(reason: impl fmt::Display) -> Self {
        // By its reason, a caller tells this from a protocol that does not allow it at all.
        let cause = Some(Cause::new(reason)).filter(|cause| !cause.as_bytes().is_empty());
        Self(cause.unwrap_or_else(|| Cause::new("the request is refused")))
    }
}

impl Handled {
    /// Whether the handler has returned without an error.
    pub fn is_ok(&self) -> bool {
        self.status() == Status::Ok
    }

    fn status(&self) -> Status {
        Status::of_reply(&self.0).expect("invariant: a reply has a status")
    }
}

impl<F> Interceptor for F
where
    F: Fn(&Incoming<'_>) -> Result<(), Denial> + Send + Sync + 'static,
{
    fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial> {
        self(request)
    }
}

impl fmt::Debug for Handled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Handled").field(&self.status()).finish()
    }
}

/// Returns an interceptor that runs `inner` inside of `outer`.
pub fn nest(outer: Arc<dyn Interceptor>, inner: impl Interceptor) -> Arc<dyn Interceptor> {
    Arc::new(Nested { outer, inner: Arc::new(inner) })
}

struct Nested {
    outer: Arc<dyn Interceptor>,
    inner: Arc<dyn Interceptor>,
}

impl Interceptor for Nested {
    fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial> {
        self.outer.admit(request)?;
        self.inner.admit(request)
    }

    fn around(&self, request: &Incoming<'_>, handling: Handling) -> Handling {
        let inner = self.inner.clone();
        let caller = request.caller;
        let protocol = request.protocol.to_owned();
        let metadata = request.metadata.clone();
        // Like a handler, the inner one begins only when it is polled, so it sees what the outer one has set.
        let handling = async move {
            let request = Incoming { caller, protocol: &protocol, metadata: &metadata };
            inner.around(&request, handling).await
        };
        self.outer.around(request, Box::pin(handling))
    }
}

/// Returns the reply to a request that the interceptor refuses.
pub(crate) fn refusal(interceptor: &dyn Interceptor, request: &Incoming<'_>) -> Option<Bytes> {
    let Incoming { caller, protocol, .. } = *request;
    let verdict = without_panic(protocol, || interceptor.admit(request));
    let Denial(reason) =
        verdict.unwrap_or_else(|| Err(Denial::new("its interceptor panicked"))).err()?;
    debug!(%caller, protocol, %reason, "the interceptor has refused a request");
    Some(Status::Denied.with_body(reason.as_bytes()))
}

/// Returns a handler of calls that runs inside the interceptor.
pub(crate) fn around_calls(
    interceptor: Arc<dyn Interceptor>,
    protocol: Box<str>,
    handler: CallHandler,
) -> CallHandler {
    let handler = Arc::new(handler);
    Box::new(move |caller, body| {
        let metadata = caller.metadata();
        let request = Incoming { caller: caller.node(), protocol: &protocol, metadata: &metadata };
        let handler = handler.clone();
        let handling = Box::pin(async move { Handled(handler(caller, body).await) });
        let handling = interceptor.around(&request, handling);
        Box::pin(async move { handling.await.0 })
    })
}

/// Returns a handler of streams that runs inside the interceptor.
pub(crate) fn around_streams(
    interceptor: Arc<dyn Interceptor>,
    protocol: Box<str>,
    handler: StreamHandler,
) -> StreamHandler {
    Arc::new(move |stream| {
        let metadata = stream.metadata().clone();
        let request = Incoming { caller: stream.peer(), protocol: &protocol, metadata: &metadata };
        let handler = handler.clone();
        let handling = Box::pin(async move { Handled(handler(stream).await.encode()) });
        let handling = interceptor.around(&request, handling);
        Box::pin(async move { handling.await.status() })
    })
}
