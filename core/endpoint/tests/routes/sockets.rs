//! Tests of failing routes over sockets of this machine, in real time.
//!
//! How long each step may take is tested in virtual time, in `blocked` and `failover`.
#![cfg(unix)]

use std::{
    path::PathBuf,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::Duration,
};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Event, Inboxes, Message};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyTransport, Context, Factory, Timeouts};
use rumormill_transport_conformance::{Faults, Faulty, Traffic};
use tokio::time::{interval, timeout};

const SCHEMES: [&str; 3] = ["udp", "tcp", "unix"];
/// Short timeouts, since the tests run in real time.
const TIMEOUTS: Timeouts = Timeouts {
    dial: Duration::from_millis(500),
    read: Duration::from_secs(1),
    write: Duration::from_secs(1),
};
const LONG: Duration = Duration::from_secs(20);

/// A node over real transports that can be blocked.
struct SocketNode {
    endpoint: Endpoint,
    inboxes: Inboxes,
    transports: Vec<Faulty<AnyTransport>>,
}

/// A directory that is removed when it is dropped.
struct Directory(PathBuf);

impl Directory {
    fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!("routes-{}-{}", std::process::id(), NEXT.fetch_add(1, Relaxed));
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir(&path).expect("a new directory");
        Self(path)
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        // An error must not hide that of a failed test.
        drop(std::fs::remove_dir_all(&self.0));
    }
}

impl SocketNode {
    fn start(key: u8) -> Self {
        let plain = [
            rumormill_transport_udp::FACTORY,
            rumormill_transport_tcp::FACTORY,
            rumormill_transport_unix::FACTORY,
        ];
        let all = Registry::of(plain).expect("three schemes");
        let faulty = |scheme| {
            Faulty::new(all.transport(scheme).expect("it needs nothing"), Faults::default())
        };
        let transports = SCHEMES.map(faulty);
        let build = |context: &Context| {
            let faulty = context.extensions.get::<Faulty<AnyTransport>>().expect("it is given");
            Ok(AnyTransport::new(faulty.clone()))
        };
        let factories = plain.map(|factory| Factory { provider: "this test", build, ..factory });
        let registry = Registry::of(factories).expect("three schemes");
        for (scheme, faulty) in SCHEMES.iter().zip(&transports) {
            let mut context = Context::default();
            context.extensions.insert(faulty.clone());
            registry.configure(scheme, context).expect("nothing is built");
        }
        let config = Config { timeouts: TIMEOUTS, ..Config::new("sockets", Admission::Open) };
        let key = SecretKey::from_bytes(&[key; 32]);
        let (endpoint, inboxes) =
            Endpoint::start(registry.into(), key, config).expect("a good config");
        Self { endpoint, inboxes, transports: transports.into() }
    }

    async fn listen(&self, directory: &Directory) -> Vec<Addr> {
        let mut at = Vec::new();
        for scheme in SCHEMES {
            let addr = match scheme {
                "unix" => format!("unix://{}", directory.0.join("b").display()),
                _ => format!("{scheme}://127.0.0.1:0"),
            };
            let addr = addr.parse().expect("an address");
            at.push(self.endpoint.listen(&addr).await.expect("the address is free"));
        }
        at
    }

    fn set_traffic(&self, scheme: &str, traffic: Traffic) {
        let index = SCHEMES.iter().position(|name| *name == scheme).expect("one of them");
        self.transports[index].set_traffic(traffic);
    }
}

/// Two nodes that exchange messages.
struct Pair {
    a: SocketNode,
    b: SocketNode,
    number: u32,
    _directory: Directory,
}

impl Pair {
    async fn start() -> Self {
        let (a, b, directory) = (SocketNode::start(1), SocketNode::start(2), Directory::new());
        a.endpoint.set_peer_addrs(b.endpoint.node(), b.listen(&directory).await).expect("room");
        Self { a, b, number: 0, _directory: directory }
    }

    fn set_traffic(&self, scheme: &str, traffic: Traffic) {
        self.a.set_traffic(scheme, traffic);
        self.b.set_traffic(scheme, traffic);
    }

    fn next(&mut self) -> String {
        self.number += 1;
        self.number.to_string()
    }

    /// Sends a message or a request. Returns the scheme that carried it.
    async fn exchange(&mut self, class: Class) -> String {
        let text = self.next();
        let to = self.b.endpoint.node();
        let scheme = |message: &Message| message.via.scheme().to_owned();
        match class {
            Class::Bulk => {
                let request = self.a.endpoint.request(to, text.clone(), LONG);
                let reply_to_request = async {
                    let message = self.b.inboxes.bulk.recv().await.expect("it is open");
                    self.b.endpoint.reply(&message, message.bytes.clone()).expect("room");
                    scheme(&message)
                };
                let (reply, scheme) = tokio::join!(request, timeout(LONG, reply_to_request));
                assert_eq!(reply.as_deref(), Ok(text.as_bytes()));
                scheme.expect("it came, as it was answered")
            }
            Class::Control | Class::Gossip => {
                self.a.endpoint.send(to, Class::Control, text.clone()).expect("room");
                let message = timeout(LONG, self.b.inboxes.control.recv()).await;
                let message = message.expect("it comes").expect("it is open");
                assert_eq!(message.bytes, text);
                scheme(&message)
            }
        }
    }

    /// Exchanges messages until `scheme` carries them again.
    async fn wait_for_scheme(&mut self, class: Class, scheme: &str) {
        let mut ticks = interval(Duration::from_millis(20));
        let returned = async {
            while self.exchange(class).await != scheme {
                ticks.tick().await;
            }
        };
        timeout(LONG, returned).await.unwrap_or_else(|_| panic!("{scheme} is not used"));
    }

    async fn close(self) {
        let (a, b) = tokio::join!(self.a.endpoint.close(LONG), self.b.endpoint.close(LONG));
        for snapshot in [a.snapshot, b.snapshot] {
            for class in snapshot.classes {
                assert_eq!(class.in_flight(), 0, "{class:?}");
            }
        }
    }
}

async fn fails_and_returns(class: Class, preferred: &str, traffic: Traffic) {
    let mut pair = Pair::start().await;
    assert_eq!(pair.exchange(class).await, preferred);
    pair.set_traffic(preferred, traffic);
    for _ in 0..50 {
        assert_ne!(pair.exchange(class).await, preferred);
    }
    pair.set_traffic(preferred, Traffic::Open);
    pair.wait_for_scheme(class, preferred).await;
    pair.close().await;
}

#[tokio::test]
async fn a_unix_socket_is_blackholed() {
    fails_and_returns(Class::Bulk, "unix", Traffic::Blackholed).await;
}

#[tokio::test]
async fn a_unix_socket_is_refused() {
    fails_and_returns(Class::Bulk, "unix", Traffic::Refused).await;
}

#[tokio::test]
async fn packets_are_blackholed() {
    fails_and_returns(Class::Control, "udp", Traffic::Blackholed).await;
}

#[tokio::test]
async fn packets_are_refused() {
    fails_and_returns(Class::Control, "udp", Traffic::Refused).await;
}

/// A tcp conn of an address that the machine has lost never ends by itself while nothing is sent.
#[tokio::test]
async fn conns_at_a_lost_address_are_replaced() {
    let start = |key| {
        let registry = Registry::of([rumormill_transport_tcp::FACTORY]).expect("a scheme");
        let config = Config::new("lost", Admission::Open);
        Endpoint::start(registry.into(), SecretKey::from_bytes(&[key; 32]), config).expect("good")
    };
    let ((one, _inboxes), (other, mut inboxes)) = (start(1), start(2));
    let addr = other.listen(&"tcp://127.0.0.1:0".parse().expect("good")).await.expect("free");
    let (node, mut events) = (other.node(), one.events());
    let mut wait_for = async |event| {
        let happened = async { while events.recv().await != Ok(event) {} };
        timeout(LONG, happened).await.unwrap_or_else(|_| panic!("{event:?} is missing"));
    };
    one.connect(&addr).await.expect("it listens");
    wait_for(Event::Connected(node)).await;
    one.internals().close_conns_at(&[[192, 0, 2, 1].into()]);
    assert!(one.peer_status(node).is_some_and(|status| status.route.is_some()), "it has another");
    one.internals().close_conns_at(&[[127, 0, 0, 1].into()]);
    wait_for(Event::Disconnected(node)).await;
    one.send(other.node(), Class::Bulk, "again").expect("room");
    let message = timeout(LONG, inboxes.bulk.recv()).await.expect("it arrives").expect("open");
    assert_eq!(&message.bytes[..], b"again");
}
