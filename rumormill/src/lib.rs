//! Clusters of nodes that find each other by gossip and exchange encrypted messages over several
//! transports. Programs depend on this crate alone.
//!
//! # Nodes
//!
//! A [`Node`] is a member of a cluster. It joins by the addresses of other nodes, knows which members
//! are alive, and sends messages and requests to single members or broadcasts to all. Its feature is
//! `node`.
//!
//! ```
//! # #[cfg(feature = "node")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::{Admission, Node, Preset};
//!
//! # if !rumormill::registry()?.contains("tcp") { return Ok(()) }
//! // Any process on this machine may join. A real cluster lists its nodes, or gives them tickets.
//! let builder = || Node::builder("example", Admission::Open).preset(Preset::Local);
//! let (alice, mut inbox) = builder().listen("tcp://127.0.0.1:0").start_with_inbox().await?;
//!
//! let bob = builder().join_all(alice.addresses()).start().await?;
//! bob.ready().await;
//! bob.send(alice.id(), "hello, alice")?;
//! assert_eq!(inbox.recv().await.ok_or("closed")?.bytes, "hello, alice");
//! bob.leave().await;
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "node"))]
//! # fn main() {}
//! ```
//!
//! A node also serves named protocols: calls with handlers, streams and queries, which the module
//! `protocol` describes. The module `state` has views of the members, their tags and state, and the owners
//! of keys. The feature `testing` has a cluster in virtual time for the tests of a program.
//!
//! The feature `stream` makes `Stream`s of messages, rumors, events and subscriptions, and `serde`
//! serializes [`NodeId`] and [`Addr`] as strings.
//!
//! # Topics
//!
//! A [`broker::Broker`] routes the messages of a topic to all of its subscribers, or each message to
//! one of them. A [`broker::Client`] publishes and subscribes over any transport that delivers a
//! stream. A `broker_server::BrokerServer` is a broker with listeners and an admin API, started
//! from a configuration, as `rumormill broker` runs it. A `Node` can host a broker, too. The
//! feature is `broker`; the latter two also need `node`.
//!
//! ```
//! # #[cfg(feature = "broker")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::sync::Arc;
//!
//! use rumormill::broker::{Broker, Config, SubscriptionEvent, TopicConfig};
//!
//! let registry = Arc::new(rumormill::registry()?);
//! # if !registry.contains("tcp") { return Ok(()) }
//! let topics = [("news".parse()?, TopicConfig::default())].into();
//! let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
//! let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
//!
//! let client = rumormill::broker::connect(addr.to_string()).await?;
//! let mut news = client.subscribe_to("news").await?;
//! client.publish_to("news", "a headline").await?;
//! match news.next().await {
//!     Some(SubscriptionEvent::Message(message)) => assert_eq!(&*message.payload, b"a headline"),
//!     other => panic!("not a message: {other:?}"),
//! }
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "broker"))]
//! # fn main() {}
//! ```
//!
//! # Transports
//!
//! Messages travel over transports. The scheme of an address selects one at run time. Each
//! transport has a cargo feature of this crate. A program can add transports of other crates by
//! naming them in its code (`use my_transport as _;`).
//!
//! | feature and scheme | protocol | encrypts and authenticates both sides |
//! |---|---|---|
//! | `mem` | channels within the process | no |
//! | `quic` | QUIC, a stream for each connection | yes |
//! | `stdio` | standard input and output of a program, which a dial starts | no |
//! | `tcp` | TCP | no |
//! | `tls` | TLS 1.3 over TCP; brings `tcp` too | yes |
//! | `udp` | UDP, a message in a datagram | no |
//! | `unix` | Unix sockets, on this machine | no |
//! | `ws` | WebSocket | no |
//! | `wss` | WebSocket over TLS 1.3; brings `ws` too | yes |
//!
//! ```
//! use rumormill::{
//!     Addr, Batch, Reader, Writer,
//!     transport::{Limits, serve},
//! };
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let registry = rumormill::registry()?;
//! for addr in ["mem://echo", "tcp://127.0.0.1:0"] {
//!     let addr: Addr = addr.parse()?;
//! #   if !registry.contains(addr.scheme()) { continue }
//!     let listener = registry.listen(&addr).await?;
//!     let server = serve(listener, Limits::default(), async |_, message| Some(message));
//!
//!     let mut conn = registry.dial(&server.addr().clone().into()).await?;
//!     let mut batch = Batch::default();
//!     batch.push("hello");
//!     conn.writer.send(&mut batch).await?;
//!
//!     let mut replies = Vec::new();
//!     conn.reader.recv(&mut replies).await?;
//!     assert_eq!(replies, ["hello"]);
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Identity
//!
//! A transport that encrypts authenticates both sides, so it needs the key of this node.
//! [`Registry::with_credentials`] gives the key to all transports. The key is the identity of the
//! node. A program that knows the [`NodeId`] of a peer can require it when it
//! dials. Otherwise, [`Info::proof`](transport::Info) tells which node the peer is. The module
//! `identity` has keys and their files, and can use the files of a certificate authority instead.
//! The feature `keys`, which `endpoint` enables, brings it without all that needs TLS. The feature
//! `identity`, which `tls` and `quic` enable, brings all of it.
//!
//! ```
//! # #[cfg(feature = "keys")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use rumormill::{
//!     Addr, Batch, Reader, Target, Writer,
//!     identity::SecretKey,
//!     transport::{Expect, Limits, PeerIdentity, serve},
//! };
//!
//! let (alice, bob) = (SecretKey::generate(), SecretKey::generate());
//! let alice_registry = rumormill::registry()?.with_credentials(alice.credentials().into());
//! let bob_registry = rumormill::registry()?.with_credentials(bob.credentials().into());
//!
//! for addr in ["tls://127.0.0.1:0", "quic://127.0.0.1:0"] {
//!     let addr: Addr = addr.parse()?;
//! #   if !alice_registry.contains(addr.scheme()) { continue }
//!     let listener = alice_registry.listen(&addr).await?;
//!     let server = serve(listener, Limits::default(), async |peer, _| match &peer.proof {
//!         Some(PeerIdentity::Node(node)) => Some(format!("you are {node}").into()),
//!         _ => None,
//!     });
//!
//!     let expect = Expect::Node(alice.node());
//!     let target = Target { expect, ..Target::new(server.addr().clone()) };
//!     let mut conn = bob_registry.dial(&target).await?;
//!     let mut batch = Batch::default();
//!     batch.push("who am I?");
//!     conn.writer.send(&mut batch).await?;
//!
//!     let mut replies = Vec::new();
//!     conn.reader.recv(&mut replies).await?;
//!     assert_eq!(replies, [format!("you are {}", bob.node())]);
//! }
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "keys"))]
//! # fn main() {}
//! ```
//!
//! # Messages between nodes
//!
//! An [`endpoint::Endpoint`] works over all transports, also over those that authenticate nothing. It
//! encrypts the messages that it sends, and delivers only those that verifiably come from a node of
//! its cluster. It dials, retries, and counts what becomes of each message. Its feature is
//! `endpoint`.
//!
//! ```
//! # #[cfg(feature = "endpoint")]
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::{sync::Arc, time::Duration};
//!
//! use rumormill::{
//!     Addr,
//!     endpoint::{Admission, Class, Config, Endpoint},
//!     identity::SecretKey,
//! };
//!
//! let start = |key: SecretKey| {
//!     let registry = rumormill::registry()?.with_credentials(key.credentials().into());
//!     let config = Config::new("a name that no other cluster has", Admission::Open);
//!     Ok::<_, Box<dyn std::error::Error>>(Endpoint::start(Arc::new(registry), key, config)?)
//! };
//! let (alice, _) = start(SecretKey::generate())?;
//!
//! for addr in ["udp://127.0.0.1:0", "quic://127.0.0.1:0"] {
//!     let addr: Addr = addr.parse()?;
//! #   if !rumormill::registry()?.contains(addr.scheme()) { continue }
//!     let (bob, mut inboxes) = start(SecretKey::generate())?;
//!     alice.set_peer_addrs(bob.node(), vec![bob.listen(&addr).await?])?;
//!     alice.send(bob.node(), Class::Gossip, "a rumor")?;
//!
//!     let message = inboxes.gossip.recv().await.ok_or("closed")?;
//!     assert_eq!((message.from, &*message.bytes), (alice.node(), &b"a rumor"[..]));
//! }
//! alice.close(Duration::from_secs(1)).await;
//! # Ok(())
//! # }
//! # #[cfg(not(feature = "endpoint"))]
//! # fn main() {}
//! ```
//!
// What a build does not have leads to its section.
#![cfg_attr(feature = "broker", doc = "[`broker::Broker`]: broker::Broker")]
#![cfg_attr(feature = "broker", doc = "[`broker::Client`]: broker::Client")]
#![cfg_attr(not(feature = "broker"), doc = "[`broker::Broker`]: #topics")]
#![cfg_attr(not(feature = "broker"), doc = "[`broker::Client`]: #topics")]
#![cfg_attr(feature = "endpoint", doc = "[`endpoint::Endpoint`]: endpoint::Endpoint")]
#![cfg_attr(not(feature = "endpoint"), doc = "[`endpoint::Endpoint`]: #messages-between-nodes")]
#![cfg_attr(feature = "node", doc = "[`Node`]: node::Node")]
#![cfg_attr(not(feature = "node"), doc = "[`Node`]: #nodes")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "testing")]
pub mod testing;
mod transports;

#[cfg(feature = "broker")]
#[doc(inline)]
pub use rumormill_broker as broker;
#[cfg(feature = "cli")]
#[doc(inline)]
pub use rumormill_cli as cli;
#[doc(inline)]
pub use rumormill_discovery as discovery;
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
pub use rumormill_endpoint as endpoint;
#[cfg(feature = "gossip")]
#[doc(inline)]
pub use rumormill_gossip as gossip;
#[cfg(feature = "keys")]
#[doc(inline)]
pub use rumormill_identity as identity;
#[cfg(feature = "admin")]
#[doc(inline)]
pub use rumormill_node::admin;
#[cfg(all(feature = "broker", feature = "node"))]
#[doc(inline)]
pub use rumormill_node::broker_server;
#[cfg(all(feature = "broker", feature = "node"))]
#[expect(deprecated, reason = "programs that were written for 0.1 name it")]
pub use rumormill_node::hub;
#[cfg(feature = "node")]
#[doc(inline)]
pub use rumormill_node::{
    Admission, Event, Inbox, MemberInfo, MemberStatus, Message, Node, NodeBuilder, Preset, Rumor,
    RumorEvent, Secret, Settings, Setup, SetupError, StartError, Topic, TopicEvent, config, node,
    tickets,
};
#[cfg(feature = "node")]
#[doc(inline)]
pub use rumormill_protocol as protocol;
#[cfg(feature = "typed")]
#[doc(no_inline)]
pub use rumormill_protocol::{Call, Never};
#[cfg(feature = "node")]
#[doc(no_inline)]
pub use rumormill_protocol::{CallError, Caller, Protocol, Stream};
pub use rumormill_registry::{Error as RegistryError, Registry};
#[cfg(feature = "node")]
#[doc(inline)]
pub use rumormill_state as state;
#[cfg(feature = "node")]
#[doc(no_inline)]
pub use rumormill_state::{Member, MemberChange, Owners, Placement, Readiness, Selector, View};
#[doc(inline)]
pub use rumormill_transport_api as transport;
pub use rumormill_transport_api::{
    Addr, Batch, Listener, NodeId, Reader, Target, Transport, Writer,
};

#[doc(hidden)]
pub use transports::wait_for_programs;

/// Returns the transports of this program: those of the enabled cargo features, and all others that
/// it links.
///
/// Those that encrypt can be used once the registry has
/// [credentials](Registry::with_credentials).
///
/// # Errors
/// [`RegistryError::Duplicate`] and [`RegistryError::Malformed`], which no transport of this crate
/// causes by itself.
pub fn registry() -> Result<Registry, RegistryError> {
    Registry::linked()
}
