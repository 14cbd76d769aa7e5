//! Nodes that refuse each other tell the reason: to the other node, and to their operators.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_endpoint::{
    Admission, Class, Clock, Config, Denied, Endpoint, Error, Inboxes, Refusal, RefusalReason,
    Ticket, Tickets,
};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_registry::Registry;
use rumormill_testkit::Warnings;
use rumormill_transport_api::Addr;
use tokio::time::{interval, timeout};

const CLUSTER: &str = "refusals";
const DAY: i64 = 24 * 3600;

/// Waits until a warning has all of these parts.
async fn expect(warnings: &Warnings, parts: &[&str]) {
    let found = async {
        let mut ticks = interval(Duration::from_millis(5));
        while warnings.find(parts).is_empty() {
            ticks.tick().await;
        }
    };
    let found = timeout(Duration::from_secs(20), found).await;
    found.unwrap_or_else(|_| panic!("no warning has {parts:?}: {:#?}", warnings.all()));
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

fn tickets() -> Admission {
    let issuer = PublicKey::of(key(9).node()).expect("a key");
    Admission::Tickets(Arc::new(Tickets::by([issuer])))
}

/// Returns the configuration of a node whose ticket is valid for another hour.
fn config(seed: u8, clock: Clock) -> Config {
    let config = Config { clock, ..Config::new(CLUSTER, tickets()) };
    let not_after = Clock::monotonic().unix_seconds() + 3600;
    let ticket = Ticket { node: key(seed).node(), name: "a".into(), not_after, serial: 1 };
    let cluster = rumormill_endpoint::seal::Cluster::named(CLUSTER);
    Config { ticket: ticket.sign(&cluster, &key(9)), ..config }
}

fn start(seed: u8, config: Config) -> (Endpoint, Inboxes) {
    let registry = Registry::of([
        rumormill_transport_mem::FACTORY,
        rumormill_transport_tcp::FACTORY,
        rumormill_transport_tcp::tls::FACTORY,
        rumormill_transport_udp::FACTORY,
        #[cfg(unix)]
        rumormill_transport_unix::FACTORY,
    ]);
    let registry = registry.expect("schemes").with_credentials(key(seed).credentials().into());
    Endpoint::start(Arc::new(registry), key(seed), config).expect("a good config")
}

async fn listen(endpoint: &Endpoint, at: &str) -> Addr {
    endpoint.listen(&at.parse().expect("an address")).await.expect("listening")
}

async fn refusal(dialer: &Endpoint, addr: &Addr) -> Refusal {
    match dialer.connect(addr).await {
        Err(Error::Refused { refusal, .. }) => refusal,
        other => panic!("{other:?}"),
    }
}

/// The clock of the listener is 25 hours ahead, so that it takes the ticket for expired.
async fn both_sides_name_the_clocks(at: &str) {
    static AHEAD: AtomicI64 = AtomicI64::new(25 * 3600);
    let warnings = Warnings::capture();
    let (listener, _inboxes) = start(1, config(1, Clock::monotonic().with_step(&AHEAD)));
    let (dialer, _others) = start(2, config(2, Clock::monotonic()));
    let addr = listen(&listener, at).await;
    let error = dialer.connect(&addr).await.expect_err("it is refused");
    let text = error.to_string();
    assert!(
        matches!(&error, Error::Refused { refusal, .. }
        if refusal.why == RefusalReason::Denied(Denied::Expired)),
        "{error:?}"
    );
    assert!(
        text.starts_with(&format!("{addr} refuses this node: its ticket has expired")),
        "{text}"
    );
    assert!(text.contains("25 h ahead of this machine's"), "{text}");
    let node = dialer.node().to_string();
    expect(&warnings, &["refused a node", &node, "has expired", "25 h behind this machine's"])
        .await;
}

#[tokio::test]
async fn both_sides_name_the_clocks_over_tcp() {
    both_sides_name_the_clocks("tcp://127.0.0.1:0").await;
}

#[tokio::test]
async fn both_sides_name_the_clocks_over_tls() {
    both_sides_name_the_clocks("tls://127.0.0.1:0").await;
}

#[tokio::test]
async fn both_sides_name_the_clocks_over_udp() {
    both_sides_name_the_clocks("udp://127.0.0.1:0").await;
}

/// The dialer refuses the listener, which learns of it, and both warn.
#[tokio::test]
async fn a_refused_listener_learns_the_reason() {
    static BEHIND: AtomicI64 = AtomicI64::new(-3 * DAY);
    for at in ["tcp://127.0.0.1:0", "udp://127.0.0.1:0"] {
        let warnings = Warnings::capture();
        // Only the dialer's clock is right, and the ticket of the listener is two days old.
        let listening = config(1, Clock::monotonic().with_step(&BEHIND));
        let not_after = Clock::monotonic().unix_seconds() - 2 * DAY.unsigned_abs();
        let old = Ticket { node: key(1).node(), name: "a".into(), not_after, serial: 1 };
        let cluster = rumormill_endpoint::seal::Cluster::named(CLUSTER);
        let listening = Config { ticket: old.sign(&cluster, &key(9)), ..listening };
        let (listener, _inboxes) = start(1, listening);
        let (dialer, _others) = start(2, config(2, Clock::monotonic()));
        let addr = listen(&listener, at).await;
        let error = dialer.connect(&addr).await.expect_err("it is refused");
        assert!(matches!(error, Error::Denied { why: Denied::Expired, .. }), "{error:?}");
        let node = listener.node().to_string();
        expect(&warnings, &["refused a node", &node, "3 days behind this machine's"]).await;
        let refused = ["a peer refuses this node", "has expired", "3 days ahead of this machine's"];
        expect(&warnings, &refused).await;
    }
}

#[tokio::test]
async fn each_reason_is_told_with_what_to_do() {
    let warnings = Warnings::capture();
    let listed = Admission::Nodes(Arc::new([key(3).node()].into()));
    let (listener, _inboxes) = start(1, Config::new(CLUSTER, listed));
    let addr = listen(&listener, "tcp://127.0.0.1:0").await;
    let (dialer, _others) = start(2, Config::new(CLUSTER, Admission::Open));
    let unlisted = refusal(&dialer, &addr).await;
    assert_eq!(unlisted.why, RefusalReason::Denied(Denied::NotListed));
    expect(&warnings, &["refused a node", "not on the list"]).await;
    let (foreigner, _others) = start(4, Config::new("another", Admission::Open));
    let error = foreigner.connect(&addr).await.expect_err("another cluster");
    assert!(matches!(error, Error::NoPeer { .. }), "{error:?}");
    assert!(error.to_string().contains("it is of another cluster"), "{error}");
    expect(&warnings, &["refused a node", "of another cluster"]).await;
    let (clone, _others) = start(1, Config::new(CLUSTER, Admission::Open));
    let error = clone.connect(&addr).await.expect_err("another process with the key");
    assert!(error.to_string().contains("another process uses the key"), "{error}");
    expect(&warnings, &["refused a node", "another process has its key"]).await;
    let before = warnings.all().len();
    let error = listener.connect(&addr).await.expect_err("itself");
    assert!(error.is_own_node(), "{error:?}");
    assert_eq!(warnings.all().len(), before, "dialling oneself is no fault");
    for _ in 0..5 {
        refusal(&dialer, &addr).await;
    }
    assert_eq!(warnings.all().len(), before, "the same refusal is told once");
    // A dialer learns of the refusal before the listener has recorded it.
    let recorded = async {
        while listener.recent_refusals().first().map(|latest| latest.count) != Some(6) {
            tokio::task::yield_now().await;
        }
    };
    timeout(Duration::from_secs(30), recorded).await.expect("in time");
    let recent = listener.recent_refusals();
    assert_eq!((recent.len(), recent[0].node), (3, Some(dialer.node())), "{recent:?}");
}

#[tokio::test]
async fn a_node_that_is_admitted_later_is_connected_at_once() {
    let listed = Admission::Nodes(Arc::new([key(3).node()].into()));
    let (listener, mut inboxes) = start(1, Config::new(CLUSTER, listed));
    let addr = listen(&listener, "tcp://127.0.0.1:0").await;
    let (dialer, _others) = start(2, Config::new(CLUSTER, Admission::Open));
    refusal(&dialer, &addr).await;
    listener.set_admission(Admission::Open);
    dialer.connect(&addr).await.expect("it is admitted now");
    dialer.send(listener.node(), Class::Gossip, "hello").expect("room");
    let message = timeout(Duration::from_secs(10), inboxes.gossip.recv()).await.expect("a message");
    assert_eq!(message.map(|message| message.from), Some(dialer.node()));
}

#[tokio::test]
async fn a_clock_that_is_put_right_ends_the_refusal() {
    static STEP: AtomicI64 = AtomicI64::new(2 * DAY);
    let (listener, _inboxes) = start(1, config(1, Clock::monotonic().with_step(&STEP)));
    let addr = listen(&listener, "tcp://127.0.0.1:0").await;
    let (dialer, _others) = start(2, config(2, Clock::monotonic()));
    assert!(refusal(&dialer, &addr).await.why.is_date());
    STEP.store(0, Relaxed);
    assert_eq!(dialer.connect(&addr).await.expect("a valid ticket"), listener.node());
}
