//! Wrappers, which add something to an existing transport under a scheme of their own.
//!
//! A wrapper overrides hooks, and not the methods of the contract. The contract has three ways to dial, two to
//! send and two to receive, and a wrapper that overrode only one of each would be bypassed by the others.
//!
//! The lint below refuses an implementation of the contract that leaves a method to its default. So a method
//! that the contract gains has to be forwarded here.
#![deny(clippy::missing_trait_methods)]

mod transport;

mod layers;
mod reader;
mod writer;

use std::future::ready;

use bytes::Bytes;

use self::transport::WrappedTransport;
use crate::{AnyTransport, Context, Factory, Info, Options, Result, Target};

/// What a transport adds to another one, such as logging, a header or compression.
///
/// Override only the hooks that you need, and pass the wrapper to [`Factory::build_wrapped`]. That transport
/// translates addresses, keeps the [rules of the contract](crate#three-rules), and forwards everything else:
/// back-pressure, early requests, redials, packet sizes, and the checks of addresses.
///
/// Each conn gets a clone of the wrapper, so state that all conns share belongs in an `Arc`. After
/// [`on_conn`](Self::on_conn), that clone is cloned again for the reader. The request of a dial has been encoded by
/// then, so `encode` and `decode` each need fields of their own, such as `sent` and `received`.
///
/// An endpoint encrypts its messages before a wrapper sees them, unless the inner transport is
/// [`secure`](crate::Caps::secure) and proves the peer's node id. Pools and brokers pass plaintext over any
/// transport. To delay or split messages, implement [`Transport`](crate::Transport) instead.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// # use rumormill::transport::{Caps, Error};
/// # const TCP: Factory = Factory {
/// #     scheme: "tcp", provider: "", caps: Caps::STREAM, options: &[], build: |_| Err(Error::Finished),
/// # };
/// use rumormill::transport::{Factory, Info, Result, Wrapper};
///
/// pub const FACTORY: Factory = Factory {
///     scheme: "logged+tcp",
///     provider: "my-wrapper 1",
///     build: |context| TCP.build_wrapped(FACTORY.scheme, Logged, context),
///     ..TCP
/// };
///
/// #[derive(Clone)]
/// struct Logged;
///
/// impl Wrapper for Logged {
///     fn on_conn(&mut self, info: &Info) -> Result<()> {
///         tracing::info!(peer = %info.remote, "a connection is open");
///         Ok(())
///     }
/// }
/// ```
pub trait Wrapper: Clone + Send + Sync + 'static {
    /// The most bytes by which [`encode`](Self::encode) makes a message longer.
    ///
    /// The limits of messages and packets are those of the inner transport, less this. A message that grows by
    /// more ends its writer with [`Error::Unsupported`](crate::Error::Unsupported).
    const OVERHEAD: usize = 0;

    /// Reads options: first the configured ones, and then, on a clone, those of an address that is dialled, listened at
    /// or checked. So change only what `options` has, and keep it in a field that clones do not share.
    ///
    /// The wrapper's factory lists its options. The inner transport gets all others, and refuses unknown ones. Both get
    /// an option that both list. `options` has those of the inner transport, too.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api as transport; }
    /// # use rumormill::transport::{Caps, Error};
    /// # const TCP: Factory = Factory {
    /// #     scheme: "tcp", provider: "", caps: Caps::STREAM, options: &[], build: |_| Err(Error::Finished),
    /// # };
    /// use rumormill::transport::{Factory, OptionSpec, Options, Result, Wrapper, wrapper_options};
    ///
    /// const QUIET: OptionSpec = OptionSpec::new("quiet", "false", "whether to log only errors");
    ///
    /// pub const FACTORY: Factory = Factory {
    ///     scheme: "logged+tcp",
    ///     provider: "my-wrapper 1",
    ///     options: wrapper_options![TCP, QUIET],
    ///     build: |context| TCP.build_wrapped(FACTORY.scheme, Logged::default(), context),
    ///     ..TCP
    /// };
    ///
    /// #[derive(Clone, Default)]
    /// struct Logged {
    ///     is_quiet: bool,
    /// }
    ///
    /// impl Wrapper for Logged {
    ///     fn set_options(&mut self, options: &Options) -> Result<()> {
    ///         self.is_quiet = options.flag(QUIET.name)?.unwrap_or(self.is_quiet);
    ///         Ok(())
    ///     }
    /// }
    /// ```
    ///
    /// A program that calls [`Factory::build`] itself, without a registry, has to [submit](crate::submit) the factory.
    /// Otherwise the list is not found.
    ///
    /// # Errors
    /// [`Error::Option`](crate::Error::Option) for a wrong value. The build, the dial, the listen or the check fails with it.
    fn set_options(&mut self, options: &Options) -> Result<()> {
        let _ = options;
        Ok(())
    }

    /// Runs before each kind of dial.
    ///
    /// # Errors
    /// The dial fails with this error, and the inner transport is not called.
    fn before_dial(&mut self, target: &Target) -> impl Future<Output = Result<()>> + Send {
        let _ = target;
        ready(Ok(()))
    }

    /// Sees each conn that was dialled or accepted, before its messages. Only the request of
    /// [`dial_with_request`](crate::Transport::dial_with_request) is encoded and sent earlier.
    ///
    /// # Errors
    /// The conn is dropped. A dial fails with this error. A listener counts the conn in
    /// [`Counters::conns_refused`](crate::Counters), and goes on.
    fn on_conn(&mut self, info: &Info) -> Result<()> {
        let _ = info;
        Ok(())
    }

    /// Returns what the inner transport sends for a message. It is called once for each message, in order.
    fn encode(&mut self, message: Bytes) -> Bytes {
        message
    }

    /// Returns the message for what the inner transport has received. Datagrams may be lost, repeated or
    /// reordered in between.
    ///
    /// A result of more than `max_len` bytes is refused. If messages expand, check their length before you
    /// allocate them.
    ///
    /// # Errors
    /// On a stream, the reader ends with this error. A datagram may be forged, so it is only dropped, and counted
    /// in [`Counters::messages_rejected`](crate::Counters).
    fn decode(&mut self, message: Bytes, max_len: usize) -> Result<Bytes> {
        let _ = max_len;
        Ok(message)
    }
}

impl Factory {
    /// Builds this transport inside a [`Wrapper`]. The addresses of the result have the scheme `scheme`, and the
    /// syntax and the options of this transport. The wrapper may [add options](Wrapper::set_options).
    ///
    /// # Errors
    /// Those of [`build`](Self::build).
    pub fn build_wrapped(
        &self,
        scheme: &'static str,
        wrapper: impl Wrapper,
        context: &Context,
    ) -> Result<AnyTransport> {
        WrappedTransport::build(self, scheme, wrapper, context).map(AnyTransport::new)
    }
}
