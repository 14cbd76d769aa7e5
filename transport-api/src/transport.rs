//! The four traits of the contract, and the request that a dial may send early.

use std::{future::Future, ops::RangeInclusive};

use bytes::Bytes;
use tokio::runtime::Handle;

use crate::{
    Addr, AddrInfo, AddrUse, Batch, Caps, Conn, HostPort, PathFault, ReceivedBatch, Result, Target,
};

/// A transport of messages, which dials peers and listens for them.
///
/// One instance serves a whole program. Its methods may be called from many tasks at once, inside a
/// tokio runtime with I/O and time enabled. Dropping it does not affect the listeners and conns
/// that it opened.
pub trait Transport: Send + Sync + 'static {
    /// The half that receives.
    type Reader: Reader;
    /// The half that sends.
    type Writer: Writer;
    /// The listener, which accepts conns.
    type Listener: Listener<Reader = Self::Reader, Writer = Self::Writer>;

    /// Returns the most that a conn of this transport can do with its current options.
    ///
    /// The capabilities of one conn are in [`Info::caps`](crate::Info). They never exceed these,
    /// unless options in the address of its dial or listener request more.
    fn caps(&self) -> Caps;

    /// Opens a conn.
    ///
    /// Resolves when the handshake of the protocol is done, as far as this side can know. A
    /// protocol without a handshake (UDP) resolves at once, even if there is no peer. On some
    /// transports the listener learns of the conn only from its first message: **the dialer sends
    /// first**.
    ///
    /// It may wait until the peer calls `accept`.
    ///
    /// Everything in `target` is honoured or refused, with the exception of [`Target::early`].
    /// Options in its address override those of the transport for this conn.
    ///
    /// # Errors
    /// [`Address`](crate::Error::Address) and [`Option`](crate::Error::Option) for an address or an
    /// option that this transport cannot parse, [`Unsupported`](crate::Error::Unsupported) for a
    /// request that it does not support, [`Unreachable`](crate::Error::Unreachable) if the name in
    /// the address is unknown or no peer answers and the protocol notices it,
    /// [`NoListener`](crate::Error::NoListener) if the peer's machine reports that nothing listens,
    /// [`Busy`](crate::Error::Busy) if there is no room, [`Unproven`](crate::Error::Unproven) if
    /// another peer answers, [`Refused`](crate::Error::Refused) if the peer refuses the conn,
    /// [`Protocol`](crate::Error::Protocol) if it uses another protocol, [`Io`](crate::Error::Io)
    /// for the rest.
    ///
    /// If the transport learns that nothing listens at the address, the error is that of
    /// [`Error::no_listener`](crate::Error::no_listener). Without it, nodes detect a crash as late as
    /// a silent host.
    ///
    /// # Cancel safety
    /// Dropping the future closes everything that it opened.
    fn dial(
        &self,
        target: &Target,
    ) -> impl Future<Output = Result<Conn<Self::Reader, Self::Writer>>> + Send;

    /// Opens a conn and sends `request` as its first message.
    ///
    /// If [`Target::early`] is set and the transport has early data (QUIC), the request may go out with
    /// the first packets of the handshake, to a peer whose identity an earlier handshake has verified.
    /// The reply then takes one round trip less. If the peer does not accept it in this way, the same
    /// message is sent again after the handshake. Nothing else is ever sent early: the conn is only
    /// returned when the handshake is done.
    ///
    /// An attacker on the path can make the peer receive the request twice. The peer knows by
    /// [`Info::early`](crate::Info::early) that this is possible.
    ///
    /// The default dials, and then sends the request.
    ///
    /// # Errors
    /// As for [`dial`](Self::dial) and [`Writer::send`]. The peer may have received the request.
    ///
    /// # Cancel safety
    /// Dropping the future closes everything that it opened. The peer may have received the request.
    fn dial_with_request(
        &self,
        target: &Target,
        request: Idempotent,
    ) -> impl Future<Output = Result<Conn<Self::Reader, Self::Writer>>> + Send {
        async move {
            // Another peer must not get the request.
            let mut conn = target.check(self.dial(target).await?)?;
            conn.writer.send(&mut Batch::from_iter([request.into_bytes()])).await?;
            Ok(conn)
        }
    }

    /// Opens a conn to an address whose network path has shown a fault.
    ///
    /// An endpoint calls this in place of [`dial`](Self::dial) for as long as it suspects the path, so the
    /// transport has nothing to remember. Implement it if a dial can avoid one of the [faults](PathFault).
    /// Other conns must not be affected.
    ///
    /// The default calls `dial`. A transport that wraps another one forwards the call.
    ///
    /// # Errors
    /// As for [`dial`](Self::dial).
    ///
    /// # Cancel safety
    /// As for [`dial`](Self::dial).
    fn redial(
        &self,
        target: &Target,
        fault: PathFault,
    ) -> impl Future<Output = Result<Conn<Self::Reader, Self::Writer>>> + Send {
        let _ = fault;
        self.dial(target)
    }

    /// Binds `addr` and starts to listen.
    ///
    /// Once it has resolved, dials to [`Listener::addr`] arrive. If the protocol has a handshake,
    /// they may not resolve until [`accept`](Listener::accept) is called. Options in `addr`
    /// override those of the transport for this listener and its conns.
    ///
    /// # Errors
    /// As for `dial`, and [`InUse`](crate::Error::InUse) if the address is taken.
    ///
    /// # Cancel safety
    /// Dropping the future binds nothing.
    fn listen(&self, addr: &Addr) -> impl Future<Output = Result<Self::Listener>> + Send;

    /// Returns, without I/O, the hosts that a dial of `addr` would contact, or that a listener would bind.
    ///
    /// A node dials the address of a member only if its dial policy (`reach`) allows each of these hosts. So
    /// return **every IP address and name in `addr`**, even if a proxy is to contact it. Leave out the proxies
    /// and relays that the operator has configured.
    ///
    /// A transport over IP returns what its [`AddrSyntax`](crate::AddrSyntax) describes.
    /// The default is [`AddrInfo::from_host_port`]. With it, members never dial an address of another form,
    /// such as a public key, and a node cannot join a name that only a proxy knows. A transport that is
    /// [`local_only`](Caps::local_only) needs no other: it may have any address, and no name is looked up.
    /// A transport that wraps another one forwards the call.
    ///
    /// # Errors
    /// [`Address`](crate::Error::Address) if `addr` can neither be dialled nor listened at.
    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        if self.caps().local_only {
            Ok(AddrInfo::new(HostPort::parse(addr).ok()))
        } else {
            AddrInfo::from_host_port(addr)
        }
    }

    /// Whether an endpoint should look host names up, and choose which of their addresses is dialled.
    ///
    /// Nodes that send to one name then meet at the same host, and follow changes of the name. [`dial`](Self::dial)
    /// gets an IP address, and [`HostPort::parse_named`] returns the name, as for a
    /// certificate or a proxy. The default is false, and leaves the name in the address. For the addresses that a
    /// node joins, [`describe_addr`](Self::describe_addr) alone decides.
    fn prefers_resolved_addrs(&self) -> bool {
        false
    }

    /// Checks, without I/O, that `addr` and its options can be used for `purpose`.
    ///
    /// It resolves no name and opens nothing, so programs call it to refuse an address in a
    /// configuration or an argument before they use it. An address that passes may still have no
    /// peer, or be taken.
    ///
    /// `dial` and `listen` refuse everything that it refuses. Parse the address with the same code
    /// in both, so that it also refuses everything that they cannot parse. The default accepts all
    /// addresses, and leaves the errors to `dial` and `listen`.
    ///
    /// # Errors
    /// As for `dial` and `listen`: [`Address`](crate::Error::Address),
    /// [`Option`](crate::Error::Option) and [`Unsupported`](crate::Error::Unsupported).
    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let _ = (addr, purpose);
        Ok(())
    }

    /// Reads the files that `dial` or `listen` would read for `addr`, such as certificates, and checks
    /// them. It opens no socket, and blocks as long as the file system does.
    ///
    /// Programs call it after [`check_addr`](Self::check_addr) for the addresses in their
    /// configuration. The default reads nothing.
    ///
    /// # Errors
    /// [`Option`](crate::Error::Option), with the key of the option that names the file.
    fn check_files(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let _ = (addr, purpose);
        Ok(())
    }
}

/// A listener, which accepts conns.
///
/// Dropping it stops accepting, releases the address (a file of its own is removed), and cuts off
/// dialers that have not been accepted yet. Accepted conns go on. Where they share the listener's
/// socket (UDP, QUIC), the address is only free after the last of them is dropped too, and until
/// then listening there fails with [`InUse`](crate::Error::InUse).
pub trait Listener: Send + 'static {
    /// The half that receives.
    type Reader: Reader;
    /// The half that sends.
    type Writer: Writer;

    /// Returns the address as bound, in a form that can be dialled if dialling is possible at all.
    /// If port 0 was requested, it has the port that the system chose. It has only the options that
    /// are needed to dial it.
    fn addr(&self) -> &Addr;

    /// Waits for the next conn whose handshake is done.
    ///
    /// A listener runs many handshakes concurrently, within a limit on their number and a deadline
    /// for each, so that slow or silent dialers do not block others. It may wait for the first
    /// message of a conn before it returns the conn. Only a conn with an early request
    /// ([`Info::early`](crate::Info::early)) is returned before its handshake is done.
    ///
    /// # Errors
    /// [`Finished`](crate::Error::Finished): there will never be another conn. Any other error
    /// means that this side lacks a resource (a file descriptor, for example). The listener stays
    /// usable. The caller waits a moment and calls again, as [`accept_next`](crate::accept_next)
    /// does. Peers cannot cause errors, or they could make the caller wait: a dialer that left or
    /// failed its handshake is counted ([`Counters::conns_vanished`](crate::Counters)) and skipped.
    /// [`AcceptErrors`](crate::AcceptErrors) tells these errors of a socket from the others.
    ///
    /// # Cancel safety
    /// Dropping the future loses no conn: the next call returns it.
    fn accept(&mut self) -> impl Future<Output = Result<Conn<Self::Reader, Self::Writer>>> + Send;
}

/// The half of a conn that receives.
pub trait Reader: Send + 'static {
    /// Whether a call that was dropped while it waited still wakes its task when messages arrive, as
    /// [`AsyncRead::poll_read`](tokio::io::AsyncRead) does. [`AnyReader`](crate::AnyReader) then makes a
    /// new call for each poll, instead of an allocation for each wait.
    const WAKES_AFTER_DROP: bool = false;

    /// Waits for messages and appends at least one of them to `into`, in order of arrival, and at
    /// most [`MAX_RECV`](crate::MAX_RECV).
    ///
    /// Each message is at most as long as [`Caps::max_message`] of this conn. The memory for it
    /// grows as its bytes arrive, never because of a header alone, and an idle conn holds next to
    /// nothing. Messages may share a buffer with adjacent ones and keep all of it alive: copy
    /// messages that are stored for long.
    ///
    /// On some transports only this method replies to control messages of the protocol and notices
    /// that the peer has closed. Keep a call pending, and take its messages, as long as the conn is
    /// in use.
    ///
    /// # Errors
    /// Messages appended before the error are valid, and the reader is finished.
    /// [`Closed`](crate::Error::Closed): the peer closed the conn, and everything that it had sent
    /// was received; or its writer was dropped, if [`Caps::tells_cuts`] is `false`. If
    /// [`Caps::end`] is [`End::None`](crate::End::None), the peer's close never causes this error.
    /// [`Cut`](crate::Error::Cut): the conn broke before that, even if the writer on this side
    /// noticed it first. [`Protocol`](crate::Error::Protocol),
    /// [`TooLarge`](crate::Error::TooLarge): the peer violated the protocol.
    ///
    /// # Cancel safety
    /// Dropping the future loses, repeats and reorders nothing: partial messages stay in the
    /// reader, and `into` holds complete ones.
    fn recv(&mut self, into: &mut Vec<Bytes>) -> impl Future<Output = Result<()>> + Send;

    /// Does the same as [`recv`](Self::recv) without a cost per message: the messages stay in the
    /// buffer into which they were read. Calls of both may take turns.
    ///
    /// The default calls `recv`. Override it where several messages arrive in one buffer.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api as transport; }
    /// use rumormill::transport::{Error, ReceivedBatch, Reader, Result};
    ///
    /// /// Returns the number of messages until the peer closes the conn, and their bytes.
    /// async fn count(mut reader: impl Reader) -> Result<(usize, usize)> {
    ///     let (mut messages, mut bytes) = (0, 0);
    ///     let mut received = ReceivedBatch::default();
    ///     loop {
    ///         let result = reader.recv_batch(&mut received).await;
    ///         messages += received.len();
    ///         bytes += received.iter().map(|message| message.len()).sum::<usize>();
    ///         received.clear();
    ///         match result {
    ///             Ok(()) => (),
    ///             Err(Error::Closed) => return Ok((messages, bytes)),
    ///             Err(error) => return Err(error),
    ///         }
    ///     }
    /// }
    /// ```
    fn recv_batch(&mut self, into: &mut ReceivedBatch) -> impl Future<Output = Result<()>> + Send {
        // Cancel-safe: `recv` appends complete messages to the list of `into`.
        self.recv(into.single())
    }

    /// Returns the runtime in which the conn's socket is registered, if that is not the one in which
    /// the conn was dialled or accepted.
    ///
    /// Spawn the task that uses the conn there: in any other one it works, too, but each message then
    /// wakes two threads. The runtime ends when both halves of the conn are dropped and the listener
    /// has no other conn there. Tasks in it must not block.
    ///
    /// The default returns `None`. Listeners with [`EventLoops`](crate::EventLoops) have such conns.
    fn runtime(&self) -> Option<&Handle> {
        None
    }
}

/// The half of a conn that sends.
///
/// Dropping a writer that was not closed cuts its direction off. Its pending messages are lost. The
/// peer reads [`Cut`](crate::Error::Cut) if the transport reports cuts ([`Caps::tells_cuts`]),
/// otherwise the same end as after `close`. The reader on this side is not affected: it goes on
/// until the peer ends too. A transport that could signal a cut only by breaking both directions,
/// as a TCP reset does, does not report cuts.
pub trait Writer: Send + 'static {
    /// Takes every message out of `batch`, then waits until the transport has accepted them.
    ///
    /// Accepted messages are not necessarily delivered: a conn that breaks loses those in flight.
    /// After the first poll the writer owns the messages, and `batch` is empty and keeps an
    /// allocation (its own, or one that the writer used before). An empty batch is valid: it
    /// resumes the work of a future that was dropped.
    ///
    /// On a stream this waits while the peer does not read. On datagrams it waits for the local
    /// system only.
    ///
    /// # Errors
    /// [`TooLarge`](crate::Error::TooLarge) if any message exceeds [`Caps::max_message`] of this
    /// conn. The whole batch is checked before any message is taken, so nothing was sent, `batch`
    /// is unchanged, and the writer stays usable. A finished or closing writer returns
    /// [`Closed`](crate::Error::Closed) before it checks the batch. Any other error finishes the
    /// writer. An unknown number of its first messages were sent then, and no partial message was
    /// followed by another.
    ///
    /// # Cancel safety
    /// Dropping the future loses, repeats and reorders nothing, but may stop the work. The next
    /// call of `send` or `close` resumes it. Until then the messages wait in the writer, so a
    /// caller that drops futures and keeps sending new batches makes the writer grow without bound.
    /// Such a caller first completes a `send` of an empty batch, or drops the writer.
    fn send(&mut self, batch: &mut Batch) -> impl Future<Output = Result<()>> + Send;

    /// Sends the pending messages and then signals the end to the peer, if the transport can.
    ///
    /// It does not wait until the peer's program has read the messages. If dropping the conn would
    /// lose messages in flight, it waits until the peer's side of the protocol has them. To be sure
    /// that everything was received, go on receiving until the peer's own end: on several
    /// transports, dropping a reader with unread input destroys messages in flight to the peer. If
    /// [`Caps::end`] is [`End::Whole`](crate::End::Whole), the peer's writer also ends, with
    /// [`Closed`](crate::Error::Closed), as soon as its reader has seen the end.
    ///
    /// From the first poll on, `send` returns [`Closed`](crate::Error::Closed) and takes nothing.
    /// After `close` has resolved, it returns `Closed` too.
    ///
    /// # Errors
    /// As for `send`. If the peer has left, this is an error only if messages were pending.
    ///
    /// # Cancel safety
    /// As for `send`. The next call of `close` resumes the work.
    fn close(&mut self) -> impl Future<Output = Result<()>> + Send;

    /// Returns between which lengths the longest message lies that crosses the path in one packet, if
    /// only a probe can tell.
    ///
    /// The range begins with a length that is safe on every path. It ends with the longest message that
    /// neither this system nor a router would fragment, as far as the system knows now. So if such a
    /// message arrives, the path carries packets of that size. An endpoint begins with the safe
    /// length, and probes the other one. The call may take a few system calls, but must not wait.
    ///
    /// The default returns `None`: [`Caps::packet`] of the conn holds without a probe. A writer that
    /// wraps another one passes its range on, less the bytes that it adds.
    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        None
    }
}

/// A request that has the same effect if the peer receives it twice.
///
/// Only the caller can know this, and says so by making this value. It is all that
/// [`Transport::dial_with_request`] takes, the only call that may
/// send anything before a handshake is done.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api as transport; }
/// use rumormill::transport::Idempotent;
///
/// let lookup = Idempotent::new("get user 7");
/// assert_eq!(lookup.into_bytes(), "get user 7");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Idempotent(Bytes);

impl Idempotent {
    /// Declares that `request` has the same effect if it is received twice.
    pub fn new(request: impl Into<Bytes>) -> Self {
        Self(request.into())
    }

    /// The message.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the message.
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// The maximum number of messages that one [`Reader::recv`] appends, so that its caller can bound
/// its memory.
pub const MAX_RECV: usize = 1024;
