//! Open connections, their two halves, and the targets of dials.

use std::{
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
};

use tokio::sync::SetOnce;

use crate::{Addr, Caps, Error, NodeId, Result};

/// An open connection. Destructure it, and move each half to where it is used.
///
/// The halves are independent, and may be used in different tasks and threads. Dropping the writer
/// cuts its direction off (see [`Writer`](crate::Writer)). Dropping the reader loses what the peer
/// still sends: the peer's `send` then waits forever, or fails with [`Error::Cut`]. The socket is
/// released when both halves are dropped, and on a protocol with a closing handshake after that.
// Complete: transports name all its fields; further facts go into `Info`.
#[derive(Debug)]
pub struct Conn<R, W> {
    /// The addresses, the identity of the peer and the capabilities.
    pub info: Info,
    /// The half that receives.
    pub reader: R,
    /// The half that sends.
    pub writer: W,
}

/// The properties of a conn, which are known as soon as it is open.
///
/// Later versions may add fields, so build it from another value: `Info { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug)]
pub struct Info {
    /// The local address, as far as the transport knows it. For an accepted conn it is at least the
    /// address that the listener is bound to.
    pub local: Addr,
    /// The remote address: the address that was dialled, or the one that the peer dialled from,
    /// which may have no listener.
    pub remote: Addr,
    /// The identity of the peer, if the transport verified it. It never rests on the peer's own
    /// claim. [`AnyTransport`](crate::AnyTransport) fails a dial unless this is what [`Target::expect`] asks for.
    ///
    /// On a [`secure`](Caps::secure) conn, [`PeerIdentity::Node`] switches the encryption of an endpoint off, unless
    /// only the endpoint's key is [post-quantum](Caps::post_quantum).
    /// Report it only for the key of the peer's node, on a conn that is encrypted from end to end, and on
    /// both of its sides. If only the dialer verifies that key, and only on request, the conn must not be `secure`.
    pub proof: Option<PeerIdentity>,
    /// The capabilities of this conn. They never exceed the transport's
    /// [`caps`](crate::Transport::caps).
    pub caps: Caps,
    /// Whether an attacker may have replayed messages, because the conn was accepted before the
    /// handshake was done. Then [`proof`](Self::proof) is `None`: that the peer is still the one with
    /// which the session began is not certain yet.
    pub early: bool,
    /// Whether the peer may act for a client that is anywhere, so that [`remote`](Self::remote) does not show
    /// where that is. That holds for a proxy that has sent the PROXY protocol, and for every conn that a
    /// listener for browsers accepts, since it cannot recognize a proxy.
    pub forwarded: bool,
    /// Says when the dialer should replace the conn. Only a dialled conn that depends on certificates of an
    /// authority has one.
    pub renewal: Option<Renewal>,
}

/// A transport's request to replace a conn that it will have to close, as when a certificate is about to expire.
///
/// The conn still works. Its user dials again, and closes it once nothing is in flight. Clones share the request.
#[derive(Clone, Debug, Default)]
pub struct Renewal(Arc<SetOnce<()>>);

// `Info` has always had these traits. A panic cannot leave the one flag half changed.
impl UnwindSafe for Renewal {}
impl RefUnwindSafe for Renewal {}

impl Renewal {
    /// Makes the renewal due.
    pub fn request(&self) {
        // An error means that it is due already.
        self.0.set(()).ok();
    }

    /// Whether the conn should be replaced now.
    pub fn is_due(&self) -> bool {
        self.0.initialized()
    }

    /// Waits until the conn should be replaced. Cancel-safe.
    pub async fn due(&self) {
        self.0.wait().await;
    }
}

impl Info {
    /// Creates the info of a conn without a verified identity and without early data.
    pub fn new(local: Addr, remote: Addr, caps: Caps) -> Self {
        Self { local, remote, proof: None, caps, early: false, forwarded: false, renewal: None }
    }
}

/// What seems to be wrong with the network path to an address that is [dialled again](crate::Transport::redial).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PathFault {
    /// Small packets arrive and large ones do not, as in a tunnel with a wrong MTU. Packets with up to
    /// 1,200 bytes of payload should pass.
    DropsLargePackets,
    /// A conn has stalled, or a dial has failed where earlier ones worked. Routers, firewalls and NATs treat each
    /// pair of ports as a flow of its own, so a new source port may help.
    Stalled,
}

/// The peer to dial, and the conditions of the dial.
///
/// Later versions may add fields, so build it from another value: `Target { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug)]
pub struct Target {
    /// The address to dial.
    pub addr: Addr,
    /// The identity that the peer must prove. A transport that cannot verify it refuses to dial.
    pub expect: Expect,
    /// The listener whose socket to dial from, by its [`addr`](crate::Listener::addr). It must
    /// belong to the same transport instance. `None` lets the transport choose. A transport that
    /// dials from new sockets refuses it.
    pub from: Option<Addr>,
    /// Whether the request of [`dial_with_request`](crate::Transport::dial_with_request) may be sent
    /// before the handshake is done, where an attacker can replay it. Nothing else ever is. A
    /// transport without early data ignores it.
    pub early: bool,
}

impl Target {
    /// Creates a target that accepts any peer at `addr`.
    pub fn new(addr: Addr) -> Self {
        Self { addr, expect: Expect::Any, from: None, early: false }
    }

    /// Moves the option [`expect`](Addr::expecting) of the address into [`expect`](Self::expect).
    ///
    /// # Errors
    /// [`Error::Option`] if it is no node id, or if the target expects another peer.
    pub fn with_expected_of_addr(self) -> Result<Self> {
        let Some((addr, node)) = self.addr.split_expected()? else { return Ok(self) };
        let expect = Expect::Node(node);
        if self.expect != Expect::Any && self.expect != expect {
            return Err(Error::option("expect", "names another peer than is expected already"));
        }
        Ok(Self { addr, expect, ..self })
    }

    /// Returns a dialled conn if its [proof](Info::proof) is what this target expects.
    pub(crate) fn check<R, W>(&self, conn: Conn<R, W>) -> Result<Conn<R, W>> {
        let Some(proof) = &conn.info.proof else { return self.refuse_expectation().map(|()| conn) };
        let is_met = match (&self.expect, proof) {
            (Expect::Any, _) => true,
            // Only the transport knows what a wildcard stands for.
            (Expect::Name(wanted), PeerIdentity::Name(name)) => {
                wanted.contains('*') || wanted.eq_ignore_ascii_case(name)
            }
            (Expect::Node(wanted), PeerIdentity::Node(node)) => wanted == node,
            (Expect::Uid(wanted), PeerIdentity::Process { uid, .. }) => wanted == uid,
            _ => return self.refuse_expectation().map(|()| conn),
        };
        if is_met {
            return Ok(conn);
        }
        tracing::debug!(addr = %self.addr, ?proof, "a transport has dialled another peer than is expected");
        Err(Error::Unproven {
            addr: self.addr.clone(),
            problem: "it proved another identity".into(),
        })
    }

    /// Refuses every expectation but [`Expect::Any`], for transports that cannot verify identities.
    ///
    /// [`AnyTransport`](crate::AnyTransport) refuses such a conn in any case. With this call, it is not even opened.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn refuse_expectation(&self) -> Result<()> {
        match self.expect {
            Expect::Any => Ok(()),
            _ => Err(Error::unsupported(
                format!("proving who answers at {}://", self.addr.scheme()),
                "dial a transport that proves identities, or expect any peer",
            )),
        }
    }

    /// Refuses [`from`](Self::from), for transports that dial from new sockets.
    ///
    /// # Errors
    /// [`Error::Unsupported`].
    pub fn refuse_from(&self) -> Result<()> {
        match self.from {
            None => Ok(()),
            Some(_) => Err(Error::unsupported(
                format!("dialling {}:// from a listener's socket", self.addr.scheme()),
                "leave `from` empty",
            )),
        }
    }
}

impl Target {
    /// Returns the error for a [`from`](Self::from) that is no listener of the transport.
    pub fn unknown_from(from: &Addr) -> Error {
        from.malformed("is no listener of this transport; dial from what `Listener::addr` returned")
    }

    /// Returns the error for a [`from`](Self::from) whose socket cannot reach the target, because
    /// all addresses of the target are of another family.
    pub fn family_mismatch(&self, from: &Addr) -> Error {
        Error::unsupported(
            format!("dialling {} from {from}, of another family of addresses,", self.addr),
            "listen on an address of its family too, and dial from there",
        )
    }
}

impl From<Addr> for Target {
    fn from(addr: Addr) -> Self {
        Self::new(addr)
    }
}

/// The identity that a dialled peer must prove.
// Complete: a transport has to handle each variant, or refuse it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Expect {
    /// Any peer.
    #[default]
    Any,
    /// The holder of a certificate for this name, issued by an authority that the transport trusts.
    Name(Box<str>),
    /// The holder of this key.
    Node(NodeId),
    /// A process of this user on this machine.
    Uid(u32),
}

/// The identity of a peer, as verified by the transport.
// Complete: it has a variant for each proof that `Expect` can ask for.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum PeerIdentity {
    /// The peer holds a certificate for this name, issued by an authority that the transport
    /// trusts.
    Name(Box<str>),
    /// The peer holds this key.
    Node(NodeId),
    /// The peer was this process when the conn was opened, according to the kernel.
    Process {
        /// The user ID.
        uid: u32,
        /// The group ID.
        gid: u32,
        /// The process ID, where the kernel reports it.
        pid: Option<u32>,
    },
}
