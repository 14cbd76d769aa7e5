//! Factories, which transport crates register, and the context from which they build a transport.

mod submit;

use std::{
    any::{Any, TypeId},
    collections::HashMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use zeroize::Zeroizing;

use crate::{AnyTransport, Caps, NodeId, OptionSpec, Options, Result};

/// Describes a transport and builds it. The transport's crate exports a factory as a `const` and
/// submits it.
///
/// [The crate's first page](crate#writing-a-transport) shows an example. [`submit!`](crate::submit)
/// registers the factory in every program that *links* the crate. A program links a crate only if
/// its code names it: a line in Cargo.toml is not enough, `use my_transport as _;` is. Where
/// registration at start-up does not work (a `staticlib` in a C program, some wasm targets), the
/// program passes the constant to the registry itself.
// Complete: plug-ins name all its fields in a constant.
#[derive(Clone, Copy, Debug)]
pub struct Factory {
    /// The name of the transport, and the scheme of its addresses: see [`Addr`](crate::Addr).
    pub scheme: &'static str,
    /// The crate and its version, shown to users:
    /// `concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION"))`.
    pub provider: &'static str,
    /// The capabilities of the transport with its default options. They are known without an
    /// instance.
    pub caps: Caps,
    /// The options that `build` and the transport's addresses accept.
    pub options: &'static [OptionSpec],
    /// Builds an instance.
    ///
    /// It opens nothing and does not block. It refuses unknown options ([`Options::check`]) and
    /// invalid values with [`Error::Option`](crate::Error::Option).
    pub build: fn(&Context) -> Result<AnyTransport>,
}

inventory::collect!(Factory);

/// The input from which a transport is built.
///
/// Later versions may add fields, so build it from another value: `Context { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, Default)]
pub struct Context {
    /// The options of the transport.
    pub options: Options,
    /// The identity of this node, for transports that prove it to peers. A transport that needs
    /// credentials and has none refuses to be built, with
    /// [`Error::Unsupported`](crate::Error::Unsupported).
    pub credentials: Option<Arc<Credentials>>,
    /// The counters of the instance.
    pub counters: Arc<Counters>,
    /// Values for particular transports, by type: the network of a simulation, for example.
    pub extensions: Extensions,
}

/// The identity of a node and the authorities that it trusts, in the form that TLS libraries take.
///
/// The crate `rumormill-identity` creates them from a node's key, or from files of a certificate
/// authority. Its `SecretKey::from_credentials` returns the node's Ed25519 key.
// Complete: it has all that a TLS handshake needs, and programs name each field.
pub struct Credentials {
    /// The node's public key. Without authorities it is also the key of the certificate.
    pub node: NodeId,
    /// The certificate and its chain up to an authority, DER (RFC 5280).
    pub chain: Vec<Vec<u8>>,
    /// The certificate's secret key, PKCS#8 DER (RFC 5958). It is wiped from memory when dropped,
    /// and never printed.
    pub key: Zeroizing<Vec<u8>>,
    /// The certificates of the authorities that must have issued the peers' certificates, DER. If
    /// there are none, peers have self-signed certificates, whose key is the peer's [`NodeId`].
    pub authorities: Vec<Vec<u8>>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("node", &self.node).finish_non_exhaustive()
    }
}

/// A map of values by type, with at most one value of each type.
#[derive(Clone, Default)]
pub struct Extensions(HashMap<TypeId, Arc<dyn Any + Send + Sync>>);

impl Extensions {
    /// Adds `value`, and replaces a previous value of its type.
    pub fn insert<T: Any + Send + Sync>(&mut self, value: T) {
        self.0.insert(TypeId::of::<T>(), Arc::new(value));
    }

    /// Removes the value of type `T`, if there is one.
    pub fn remove<T: Any + Send + Sync>(&mut self) {
        self.0.remove(&TypeId::of::<T>());
    }

    /// Returns the value of type `T`.
    pub fn get<T: Any + Send + Sync>(&self) -> Option<&T> {
        self.0.get(&TypeId::of::<T>())?.downcast_ref()
    }
}

impl fmt::Debug for Extensions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Extensions({})", self.0.len())
    }
}

/// Counters of one transport instance, shared with the code that exports them.
///
/// The driver of a conn counts its messages, bytes and errors. These counters cover what is dropped
/// inside the transport: each drop increments one of them.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Counters {
    /// Conns that a full table dropped to admit a newer one.
    pub conns_evicted: Counter,
    /// Conns that were refused because of a full table or a limit per peer.
    pub conns_refused: Counter,
    /// Conns whose peer left or whose handshake failed before they could be accepted.
    pub conns_vanished: Counter,
    /// Messages that arrived and were dropped because their conn's queue was full.
    pub messages_overflowed: Counter,
    /// Messages that arrived and were malformed or belonged to no conn.
    pub messages_rejected: Counter,
    /// Messages that the local system refused or dropped before they reached the network, such as a
    /// datagram to a port without a socket.
    pub messages_unsent: Counter,
}

/// A counter that only grows.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
