//! A gossip networking framework that turns the instances of a service into a cluster, without etcd, Redis or a
//! broker. The instances find each other, detect failures, call each other, and share the work.
//!
//! rumormill has five layers, and you compile only those that you use:
//!
//! | layer | provides | begin at |
//! |---|---|---|
//! | transports | plug-ins for TCP, TLS, QUIC, UDP and more, which [a registry finds by name](#transports) at run time | [`registry()`], [`transport`] |
//! | endpoint | [encrypted messages between peers](#your-own-gossip), with a connection pool, retries with jitter, failover and Ed25519 signatures | [`endpoint`] |
//! | gossip | membership and failure detection by SWIM with Lifeguard, and broadcasts | [`gossip`] |
//! | node | [calls](#calls), streams, [views](#views), [shards](#shards), [topics](#topics), discovery and admission | [`Node`] |
//! | broker | [topics and queues](#the-broker) for clients that are not members; it needs no gossip and no node | [`broker`] |
//!
//! Most programs start with a [`Node`]. The tutorial, `docs/guide/tutorial.md` in the repository, builds a service
//! step by step.
//!
//! # Nodes
//!
//! A [`Node`] is a member of a cluster. This program starts two nodes, and one calls the other:
//!
//! ```
//! # #[cfg(all(feature = "typed", feature = "tcp"))]
//! use rumormill::{Call, Never, Node, Protocol, Secret};
//!
//! # #[cfg(all(feature = "typed", feature = "tcp"))]
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Greet(String);
//!
//! # #[cfg(all(feature = "typed", feature = "tcp"))]
//! impl Call for Greet {
//!     const NAME: &str = "greet/1";
//!     type Reply = String;
//!     type Error = Never;
//! }
//!
//! # #[cfg(all(feature = "typed", feature = "tcp"))]
//! #[tokio::main(flavor = "current_thread")]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     // Only nodes with this secret can join.
//!     let secret = Secret::generate();
//!     let builder = || Node::builder("readme", secret.clone());
//!     let greet = Protocol::calls((), async |(), _caller, Greet(name)| Ok(format!("hello, {name}")));
//!     let alice = builder().listen("tcp://127.0.0.1:0").serve(greet).start().await?;
//!     let bob = builder().join_all(alice.addresses()).start().await?;
//!     bob.ready().await;
//!
//!     println!("{}", bob.call(alice.id(), Greet("Bob".into())).await?);
//!     bob.leave().await;
//!     Ok(())
//! }
//! # #[cfg(not(all(feature = "typed", feature = "tcp")))]
//! # fn main() {}
//! ```
//!
//! You need the crates `tokio` (with `macros` and `rt`) and `serde` (with `derive`), and the features `typed` and
//! `tcp`, which are on by default. In production, generate a secret once with `rumormill secret`, and load it on every
//! node. [`NodeBuilder`] has all options of a node, and [`Admission`] the other ways to decide which nodes may join.
//!
//! # Calls
//!
//! A call sends a request to one member and returns its reply. You implement `Call` for the type of the request, and
//! serve it with an async handler, which receives a clone of the state that you pass to it. A handler runs at most
//! once for each call. If a call fails, its error tells you whether it is safe to retry.
//!
//! ```
//! # #[cfg(feature = "typed")]
//! # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
//! use std::{collections::HashMap, sync::Arc, time::Duration};
//!
//! use rumormill::{Call, Caller, Protocol};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Price(String);
//!
//! impl Call for Price {
//!     const NAME: &str = "price/1";
//!     type Reply = u32;
//!     type Error = String;
//! }
//!
//! async fn price(prices: Arc<HashMap<String, u32>>, _: Caller, Price(item): Price) -> Result<u32, String> {
//!     prices.get(&item).copied().ok_or(format!("{item} are not for sale"))
//! }
//!
//! let prices = HashMap::from([("apples".to_owned(), 120)]);
//! node.serve(Protocol::calls(Arc::new(prices), price))?;
//!
//! match node.call(member, Price("apples".into())).timeout(Duration::from_secs(2)).await {
//!     Ok(cents) => println!("apples cost {cents}"),
//!     Err(error) if error.may_have_run() => println!("failed: {error}"),
//!     Err(error) => println!("safe to retry on another member: {error}"),
//! }
//! # Ok(()) }
//! ```
//!
//! To call any healthy member that has a tag, with load balancing and retries, use
//! `node.service("role=search".parse()?).call(request)`. The module [`protocol`] also has queries, which send one
//! request to many members, and streams of typed items or of bytes.
//!
//! # Views
//!
//! A [`View`] is a snapshot of the live members. Each member publishes tags and key-value pairs about itself, and you
//! can select members by their tags.
//!
//! ```
//! # #[cfg(feature = "node")]
//! # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::MemberChange;
//!
//! node.state().set_tag("role", "search")?;
//! let searchers = node.select(&"role=search".parse()?);
//!
//! let (view, mut changes) = node.watch_members();
//! println!("{} of {} members search", searchers.len(), view.len());
//! while let Some(change) = changes.next().await {
//!     match change {
//!         MemberChange::Added(member) => println!("{} has joined", member.name()),
//!         MemberChange::Removed { member, reason } => println!("{} is gone: {reason:?}", member.name()),
//!         _ => (),
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! Members agree on a view within seconds, but not on an order of events. The module [`state`] also assigns your
//! application's keys to owners, and has shared values, which all members can write.
//!
//! # Shards
//!
//! [`Shards`] keep a value for each key, such as a session or a counter, in the memory of one member. You call a key
//! from any node, and the handler runs where the value is. Values move when members join or leave, and can be saved to
//! your database so that they survive a crash.
//!
//! ```
//! # #[cfg(feature = "typed")]
//! # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::{Call, Never, Placement};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Hit;
//!
//! impl Call for Hit {
//!     const NAME: &str = "hit/1";
//!     type Reply = u64;
//!     type Error = Never;
//! }
//!
//! let counters = node.shards(Placement::new("counters"), async |_page| Ok(0))?;
//! counters.serve(async |count: &mut u64, Hit| {
//!     *count += 1;
//!     Ok(*count)
//! })?;
//! println!("{} hits", counters.call("/home", Hit).await?);
//! # Ok(()) }
//! ```
//!
//! # Topics
//!
//! A [`Topic`] delivers messages to all members, in the order in which each publisher sent them. You need no broker,
//! and do not have to declare the topic. A subscriber that misses messages gets a gap event instead.
//!
//! ```
//! # #[cfg(feature = "node")]
//! # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::TopicEvent;
//!
//! let topic = node.topic("invalidate")?;
//! let mut subscription = topic.subscribe();
//! topic.publish("user/42").await?;
//!
//! while let Some(event) = subscription.recv().await {
//!     match event {
//!         TopicEvent::Message(message) => println!("{} has changed {:?}", message.origin, message.value),
//!         TopicEvent::Gap(gap) => println!("messages are missing: {:?}", gap.cause),
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! # Your own gossip
//!
//! You can run another gossip protocol, such as foca, on an endpoint, without the features `gossip` and `node`. The
//! endpoint sends to addresses, pools connections, retries dials, and encrypts and authenticates each message. If nodes
//! forward a message, sign it with `sign_message`, so that each receiver can verify its origin.
//!
//! ```
//! # #[cfg(feature = "endpoint")]
//! # async fn example(secret: rumormill::Secret) -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::{endpoint::Endpoint, identity::SignedMessage};
//!
//! let (endpoint, mut inbox) = Endpoint::builder("mine", secret).listen("quic://0.0.0.0:7946").start().await?;
//! let rumor = endpoint.sign_message("my-gossip/1", b"a rumor");
//! endpoint.send_to(&"quic://192.0.2.2:7946".parse()?, rumor)?;
//!
//! while let Some(message) = inbox.recv().await {
//!     if let Ok(rumor) = SignedMessage::verify("my-gossip/1", &message.bytes) {
//!         println!("{} has passed on a rumor of {}", message.from, rumor.signer);
//!         endpoint.send_to(&message.reply_to, "thanks")?;
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! For requests to servers that are not nodes, [`Pool`] lends you raw connections of any transport.
//!
//! # The broker
//!
//! Use the broker for clients that are not members, such as browsers and NATS clients, and for work queues, where each
//! message goes to one consumer. The module [`broker`] has the broker and its client. A node can host a broker, and
//! [`broker_server`] runs a standalone one, as the command `rumormill broker` does.
//!
//! # Transports
//!
//! The scheme of an address selects a transport at run time, and a node can listen on several transports at once. By
//! default, nodes and endpoints encrypt their messages over all of them. The last column matters only if you run a
//! broker or use a transport directly.
//!
//! | scheme and feature | carries messages over | encrypts by itself |
//! |---|---|---|
//! | `tcp` | TCP | no |
//! | `tls` | TLS 1.3 over TCP | yes |
//! | `quic` | QUIC, a stream for each connection | yes |
//! | `udp` | UDP, a message in a datagram | no |
//! | `dtls` | DTLS over UDP | yes |
//! | `ws` | WebSocket | no |
//! | `wss` | WebSocket over TLS 1.3 | yes |
//! | `wt` | WebTransport | yes, if the dialer knows the certificate |
//! | `unix` | Unix sockets | stays on the machine |
//! | `pipe` | named pipes of Windows | stays on the machine |
//! | `stdio` | standard input and output of a program, which a dial starts | stays between two processes |
//! | `mem` | a simulated network, for tests | stays in the process |
//!
//! To add the transport of another crate, link it with `use my_transport as _;`. It registers itself through
//! `inventory`. [`registry()`] shows how to use transports without a node, and the module [`transport`] says how to
//! write one.
//!
#![doc = include_str!("../features.md")]
//!
// What a build does not have leads to the list of features.
#![cfg_attr(not(feature = "node"), doc = "[`Admission`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`Node`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`NodeBuilder`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`Topic`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`View`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`protocol`]: #features")]
#![cfg_attr(not(feature = "node"), doc = "[`state`]: #features")]
#![cfg_attr(not(feature = "typed"), doc = "[`Shards`]: #features")]
#![cfg_attr(not(feature = "gossip"), doc = "[`gossip`]: #features")]
#![cfg_attr(not(feature = "endpoint"), doc = "[`endpoint`]: #features")]
#![cfg_attr(not(feature = "pool"), doc = "[`Pool`]: #features")]
#![cfg_attr(feature = "pool", doc = "[`Pool`]: pool::Pool")]
#![cfg_attr(not(feature = "broker"), doc = "[`broker`]: #features")]
#![cfg_attr(not(all(feature = "broker", feature = "node")), doc = "[`broker_server`]: #features")]
#![cfg_attr(docsrs, feature(doc_cfg))]

// Each module lists what programs need of a crate. `.ci/run docs` compares the result with dev/api.txt.
#[cfg(feature = "admin")]
pub mod admin;
#[cfg(feature = "broker")]
pub mod broker;
#[cfg(all(feature = "broker", feature = "node"))]
pub mod broker_server;
#[cfg(feature = "cli")]
pub mod cli;
#[cfg(feature = "node")]
pub mod config;
pub mod discovery;
#[cfg(feature = "endpoint")]
pub mod endpoint;
#[cfg(feature = "gossip")]
pub mod gossip;
#[cfg(feature = "keys")]
pub mod identity;
#[cfg(feature = "node")]
pub mod node;
#[cfg(feature = "pool")]
pub mod pool;
#[cfg(feature = "node")]
pub mod protocol;
#[cfg(feature = "typed")]
pub mod shards;
#[cfg(feature = "node")]
pub mod state;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "node")]
pub mod tickets;
pub mod transport;

mod transports;

// Links the sources.
#[cfg(any(
    feature = "discover-exec",
    feature = "discover-file",
    feature = "discover-kubernetes",
    feature = "discover-mdns",
    feature = "discover-srv"
))]
use rumormill_discovery_sources as _;
#[cfg(feature = "endpoint")]
#[doc(inline)]
pub use rumormill_endpoint::Secret;
#[cfg(feature = "gossip")]
#[doc(no_inline)]
pub use rumormill_gossip::Compression;
#[cfg(feature = "node")]
#[doc(inline)]
pub use rumormill_host::{
    Admission, Client, FollowError, Inbox, Message, Node, NodeBuilder, Preset, Rumor, RumorEvent,
    Setup, SetupError, StartError, Topic, TopicEvent,
};
#[cfg(feature = "typed")]
#[doc(no_inline)]
pub use rumormill_protocol::{Call, Codec, ItemSender, Never, StreamCall};
#[cfg(feature = "node")]
#[doc(no_inline)]
pub use rumormill_protocol::{CallError, Caller, Hedging, Protocol, ServiceClient, Stream};
pub use rumormill_registry::{Error as RegistryError, Registry};
#[cfg(feature = "typed")]
#[doc(no_inline)]
pub use rumormill_shards::Shards;
#[cfg(feature = "node")]
#[doc(no_inline)]
pub use rumormill_state::{Member, MemberChange, Owners, Placement, Readiness, Selector, View};
pub use rumormill_transport_api::{Addr, NodeId};

// Plug-ins such as `examples/own-transport` import these from the root. The docs show them in their module.
#[doc(hidden)]
pub use rumormill_transport_api::{Batch, Listener, Reader, Target, Transport, Writer};

#[doc(hidden)]
pub use transports::wait_for_programs;

/// Returns the transports of this program: those of the enabled cargo features, and all others that
/// it links.
///
/// A node needs no call of this. A program that uses connections without a node listens and dials with it:
///
/// ```
/// use rumormill::{
///     Addr,
///     transport::{Batch, Limits, Reader, Writer, serve},
/// };
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let registry = rumormill::registry()?;
/// for addr in ["mem://echo", "tcp://127.0.0.1:0"] {
///     let addr: Addr = addr.parse()?;
/// #   if !registry.contains(addr.scheme()) { continue }
///     let listener = registry.listen(&addr).await?;
///     let server = serve(listener, Limits::default(), async |_, message| Some(message));
///
///     let mut conn = registry.dial(&server.addr().clone().into()).await?;
///     let mut batch = Batch::default();
///     batch.push("hello");
///     conn.writer.send(&mut batch).await?;
///
///     let mut replies = Vec::new();
///     conn.reader.recv(&mut replies).await?;
///     assert_eq!(replies, ["hello"]);
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Transports that encrypt
///
/// A transport that encrypts authenticates both sides, so it needs a key, which
/// [`Registry::with_credentials`] gives to all transports. A program that knows the [`NodeId`] of a peer can
/// require it when it dials. Otherwise, [`Info::proof`](transport::Info) says which node the peer is. The module
/// `identity` has keys and their files, and can use the files of a certificate authority instead.
///
/// ```
/// # #[cfg(feature = "keys")]
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{
///     Addr,
///     identity::SecretKey,
///     transport::{Batch, Expect, Limits, PeerIdentity, Reader, Target, Writer, serve},
/// };
///
/// let (alice, bob) = (SecretKey::generate(), SecretKey::generate());
/// let alice_registry = rumormill::registry()?.with_credentials(alice.credentials().into());
/// let bob_registry = rumormill::registry()?.with_credentials(bob.credentials().into());
///
/// for addr in ["tls://127.0.0.1:0", "quic://127.0.0.1:0"] {
///     let addr: Addr = addr.parse()?;
/// #   if !alice_registry.contains(addr.scheme()) { continue }
///     let listener = alice_registry.listen(&addr).await?;
///     let server = serve(listener, Limits::default(), async |peer, _| match &peer.proof {
///         Some(PeerIdentity::Node(node)) => Some(format!("you are {node}").into()),
///         _ => None,
///     });
///
///     let expect = Expect::Node(alice.node());
///     let target = Target { expect, ..Target::new(server.addr().clone()) };
///     let mut conn = bob_registry.dial(&target).await?;
///     let mut batch = Batch::default();
///     batch.push("who am I?");
///     conn.writer.send(&mut batch).await?;
///
///     let mut replies = Vec::new();
///     conn.reader.recv(&mut replies).await?;
///     assert_eq!(replies, [format!("you are {}", bob.node())]);
/// }
/// # Ok(())
/// # }
/// # #[cfg(not(feature = "keys"))]
/// # fn main() {}
/// ```
///
/// # Errors
/// [`RegistryError::Duplicate`] and [`RegistryError::Malformed`], which no transport of this crate
/// causes by itself.
pub fn registry() -> Result<Registry, RegistryError> {
    Registry::linked()
}
