//! Tests of a route that fails while messages are exchanged, and is restored later.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::Class;
use rumormill_testkit::rows;
use rumormill_transport_api::Timeouts;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::Network;
use tokio::{task::JoinSet, time::Instant};

use crate::routes::{
    node::{Node, close_and_check, millis, pause},
    transports::host,
};

const SECOND: Duration = Duration::from_secs(1);
/// When the route fails, when it is restored, and when the test ends.
const FAILS: Duration = Duration::from_secs(5);
const RETURNS: Duration = Duration::from_secs(20);
const ENDS: Duration = Duration::from_secs(30);
/// The maximum duration of an exchange while no route fails.
const MAX_UNDISTURBED: Duration = Duration::from_millis(50);

/// The maximum delay of an ack.
const ACK_DELAY: Duration = Duration::from_millis(250);

/// How a route fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// No packet arrives, in either direction.
    Both,
    /// No packet arrives at the server.
    ToServer,
    /// No packet arrives at the client.
    ToClient,
    /// Both sides get an error.
    Refused,
}

/// The node that sends the first message, and so dials.
#[derive(Clone, Copy, Debug)]
enum First {
    Client,
    Server,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    schemes: &'static [&'static str],
    fails: &'static str,
    fault: Fault,
    first: First,
    /// The seeds of the keys. In some cases the client has the lower id, in others the server.
    seeds: (u8, u8),
    /// The time between two messages. The longer it is, the later a node that only replies notices
    /// a failure.
    pause: Duration,
}

/// The time and the route of one message.
struct Sample {
    since: Duration,
    took: Duration,
    scheme: String,
}

impl Case {
    /// Returns the maximum duration of the first exchange after the failure.
    fn bound(self) -> Duration {
        let timeouts = Timeouts::lan();
        let detection = match (self.fault, self.fails) {
            (Fault::Refused, _) => return MAX_UNDISTURBED,
            (_, "udp") => timeouts.read * 2 / 5,
            _ => timeouts.read,
        };
        // Messages from just before the failure may still be acked.
        detection + timeouts.dial + ACK_DELAY
    }

    fn fail(self, network: &Network, client: &Node, server: &Node) {
        let (client_host, server_host) =
            (host(client.name, self.fails), host(server.name, self.fails));
        match self.fault {
            Fault::Both => network.partition_both(&client_host, &server_host),
            Fault::ToServer => network.partition(&client_host, &server_host),
            Fault::ToClient => network.partition(&server_host, &client_host),
            Fault::Refused => {
                client.set_traffic(self.fails, Traffic::Refused);
                server.set_traffic(self.fails, Traffic::Refused);
            }
        }
    }

    fn heal(self, network: &Network, client: &Node, server: &Node) {
        network.heal_both(&host(client.name, self.fails), &host(server.name, self.fails));
        client.set_traffic(self.fails, Traffic::Open);
        server.set_traffic(self.fails, Traffic::Open);
    }

    /// Whether messages of this class use the failing route while it works.
    fn is_affected(self, class: Class) -> bool {
        let is_packets = class != Class::Bulk && self.schemes.contains(&"udp");
        is_packets == (self.fails == "udp")
    }

    fn check(self, class: Class, samples: &[Sample]) {
        let slowest = samples.iter().map(|sample| sample.took).max().expect("some");
        // Timers have a resolution of a millisecond, and the write loop depends on them.
        assert!(slowest <= self.bound() + MAX_UNDISTURBED, "{self:?} {class:?}: {slowest:?}");
        if !self.is_affected(class) {
            assert!(slowest <= MAX_UNDISTURBED, "{self:?} {class:?}: {slowest:?}");
        }
        for Sample { since, took, scheme } in samples {
            let is_down = (FAILS + self.bound() + SECOND..RETURNS).contains(since);
            assert!(
                !is_down || *took <= MAX_UNDISTURBED,
                "{self:?} {class:?} at {since:?}: {took:?}"
            );
            let is_back = RETURNS + 5 * SECOND <= *since || *since < FAILS;
            let is_preferred = scheme == self.fails || !self.is_affected(class);
            assert!(!is_back || is_preferred, "{self:?} {class:?} at {since:?}: {scheme}");
        }
    }
}

async fn run(case: Case) {
    let network = Network::new(7);
    let (one, other) = case.seeds;
    let client = Arc::new(Node::start(&network, "a", one, case.schemes).await);
    let server = Arc::new(Node::start(&network, "b", other, case.schemes).await);
    client.add_peer(&server);
    server.add_peer(&client);
    let (from, to) = match case.first {
        First::Client => (&client, &server),
        First::Server => (&server, &client),
    };
    from.send(to, Class::Control, "hello");
    from.request(to, "who is there?").await;
    to.expect_message(from, "hello").await;
    pause(3 * SECOND).await;

    let (bulk, urgent, ()) = tokio::join!(
        biased;
        flow(&client, &server, Class::Bulk, case.pause),
        flow(&client, &server, Class::Control, case.pause),
        async {
            pause(FAILS).await;
            case.fail(&network, &client, &server);
            pause(RETURNS - FAILS).await;
            case.heal(&network, &client, &server);
        },
    );
    case.check(Class::Bulk, &bulk);
    case.check(Class::Control, &urgent);
    let alone = |node| Arc::into_inner(node).expect("all tasks are over");
    close_and_check(alone(client), alone(server)).await;
}

/// Sends messages of one class from one node to the other; for bulk, requests.
async fn flow(from: &Arc<Node>, to: &Arc<Node>, class: Class, every: Duration) -> Vec<Sample> {
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    while began.elapsed() < ENDS {
        let (from, to) = (from.clone(), to.clone());
        tasks.spawn(async move {
            let since = began.elapsed();
            let label = format!("{class:?} {since:?}");
            let took = match class {
                Class::Bulk => from.request(&to, &label).await,
                Class::Control | Class::Gossip => {
                    from.send(&to, class, &label);
                    let arrival = to.expect_message(&from, &label).await;
                    arrival.at - began - since
                }
            };
            let arrival = to.expect_message(&from, &label).await;
            assert_eq!(arrival.class, class);
            Sample { since, took, scheme: arrival.scheme }
        });
        pause(every).await;
    }
    tasks.join_all().await
}

async fn all(schemes: &'static [&'static str], fails: &'static str) {
    for fault in [Fault::Both, Fault::ToServer, Fault::ToClient, Fault::Refused] {
        for first in [First::Client, First::Server] {
            for (seeds, pause) in
                rows([((1, 2), 1700), ((2, 1), 1700)], [((1, 2), 100), ((2, 1), 100)])
            {
                run(Case { schemes, fails, fault, first, seeds, pause: millis(pause) }).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_fails_beside_another() {
    all(&["udp", "tcp", "quic"], "tcp").await;
}

#[tokio::test(start_paused = true)]
async fn the_only_stream_fails() {
    all(&["udp", "tcp"], "tcp").await;
}

#[tokio::test(start_paused = true)]
async fn datagrams_fail() {
    all(&["udp", "tcp"], "udp").await;
}

#[tokio::test(start_paused = true)]
async fn one_of_two_streams_fails() {
    all(&["tcp", "quic"], "tcp").await;
}

/// A blocked route is left long before the read timeout of 5 s, if another one leads to the peer.
#[tokio::test(start_paused = true)]
async fn a_request_stalls_briefly_when_its_route_is_blocked() {
    for schemes in [&["tcp", "quic"][..], &["udp", "tcp"], &["udp", "tcp", "quic"]] {
        for is_dialled_by_peer in [false, true] {
            let network = Network::new(7);
            let a = Node::start(&network, "a", 1, schemes).await;
            let b = Node::start(&network, "b", 2, schemes).await;
            a.add_peer(&b);
            b.add_peer(&a);
            let (from, to) = if is_dialled_by_peer { (&b, &a) } else { (&a, &b) };
            from.request(to, "first").await;
            pause(millis(3000)).await;
            network.partition_both("a-tcp", "b-tcp");
            let took = a.request(&b, "blocked").await;
            assert!(took < millis(3000), "{schemes:?} {is_dialled_by_peer}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_conn_outlasts_a_short_silence_of_all_routes() {
    let (network, schemes) = (Network::new(7), ["tcp"]);
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    a.request(&b, "first").await;
    network.partition_both("a-tcp", "b-tcp");
    let heal = async {
        pause(millis(4000)).await;
        assert!(a.endpoint.peer_status(b.id()).is_some_and(|status| status.is_stalled));
        network.heal_both("a-tcp", "b-tcp");
    };
    tokio::join!(a.request(&b, "delayed"), heal);
    pause(millis(100)).await;
    let status = a.endpoint.peer_status(b.id()).expect("a peer");
    assert!(!status.is_stalled && status.failures.is_empty(), "{status:?}");
    close_and_check(a, b).await;
}
