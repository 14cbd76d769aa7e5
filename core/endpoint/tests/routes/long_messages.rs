//! Tests of messages that travel in pieces: over slow links, across conns, and at the limits.

use std::{num::NonZeroU64, time::Duration};

use rumormill_endpoint::{Class, Config, Dropped, Features, SendError, Signing};
use rumormill_testkit::rows;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};
use tokio::time::Instant;

use crate::routes::{
    node::{Arrival, CLASSES, Node, WAIT, close_and_check, config, millis, pause},
    sizes::two_in,
};

const MB: usize = 1_000_000;
const SECOND: Duration = Duration::from_secs(1);

/// Returns a network whose links carry so many kbit/s, with a round trip of 40 ms.
fn slow_network(kbit: u64) -> Network {
    let (network, bandwidth) = (Network::new(7), NonZeroU64::new(kbit * 125));
    network.set_default_link(Link { latency: millis(20), bandwidth, ..Link::default() });
    network
}

async fn pair(network: &Network, of_a: Config, of_b: Config) -> (Node, Node) {
    let a = Node::start_configured((network, "a", &["udp", "tcp"]), 1, of_a).await;
    let b = Node::start_configured((network, "b", &["udp", "tcp"]), 2, of_b).await;
    a.add_peer(&b);
    (a, b)
}

/// Waits for a message for as long as a slow link may need.
async fn arrival(from: &Node, to: &Node, label: &str) -> Arrival {
    for _ in 0..3000 {
        if let Some(arrival) = to.find_message(from, label) {
            return arrival;
        }
        pause(millis(100)).await;
    }
    panic!("{label} never came: {:?}", from.endpoint.snapshot());
}

fn conns(node: &Node) -> u64 {
    node.endpoint.snapshot().transport("tcp").expect("it is linked").dialled
}

#[tokio::test(start_paused = true)]
async fn a_long_message_takes_the_time_of_its_link_and_short_ones_pass() {
    for (kbit, len, signing) in rows(
        [(256, MB, Signing::UnlessSecure), (2000, MB, Signing::Always)],
        [(1000, 10 * MB, Signing::UnlessSecure)],
    ) {
        let config = |seed| Config { signing, ..config(seed) };
        let (a, b) = pair(&slow_network(kbit), config(1), config(2)).await;
        a.request(&b, "first").await;
        let (since, of_link) = (Instant::now(), millis(8 * len as u64 / kbit));
        a.send_long(&b, Class::Bulk, "long", len);
        let mut slowest = Duration::ZERO;
        for round in (0..1000).take_while(|_| b.find_message(&a, "long").is_none()) {
            let label = format!("short {round}");
            a.send(&b, Class::Bulk, &label);
            slowest = slowest.max(a.request(&b, &format!("request {round}")).await);
            assert!(b.find_message(&a, &label).is_some(), "short messages keep their order");
            pause(millis(300)).await;
        }
        let took = arrival(&a, &b, "long").await.at - since;
        assert!(took <= of_link.mul_f64(1.3), "{took:?} instead of {of_link:?}");
        assert!(slowest < if kbit < 1000 { 2 * SECOND } else { SECOND }, "{slowest:?}");
        assert_eq!(conns(&a), 1, "no conn was taken for dead");
        close_and_check(a, b).await;
    }
}

#[tokio::test(start_paused = true)]
async fn long_messages_cross_a_slow_link_in_both_directions_and_all_classes() {
    let (a, b) = two_in(&slow_network(1000), &["tcp"]).await;
    a.request(&b, "first").await;
    b.add_peer(&a);
    let since = Instant::now();
    for (from, to) in [(&a, &b), (&b, &a)] {
        CLASSES.iter().for_each(|class| from.send_long(to, *class, &format!("{class:?}"), MB));
    }
    pause(SECOND).await;
    a.send(&b, Class::Control, "urgent");
    assert!(arrival(&a, &b, "urgent").await.at - since < 2 * SECOND);
    for ((from, to), class) in
        [(&a, &b), (&b, &a)].into_iter().flat_map(|it| CLASSES.map(|class| (it, class)))
    {
        let arrival = arrival(from, to, &format!("{class:?}")).await;
        assert_eq!((arrival.class, arrival.len), (class, MB));
    }
    assert!(since.elapsed() < 2 * 24 * SECOND, "{:?}", since.elapsed());
    close_and_check(a, b).await;
}

/// Pieces cost their receiver a copy, and an ack each.
#[tokio::test(start_paused = true)]
async fn a_fast_link_carries_messages_of_a_megabyte_whole_and_all_in_order() {
    let (a, b) = two_in(&Network::new(7), &["tcp"]).await;
    let frames = || a.endpoint.snapshot().transport("tcp").expect("it is linked").frames_out;
    for (round, max_frames) in [("first", 40), ("second", 5)] {
        let before = frames();
        for index in 0..4 {
            a.send_long(&b, Class::Bulk, &format!("{round} {index}"), MB);
        }
        a.request(&b, round).await;
        assert!(b.find_message(&a, &format!("{round} 3")).is_some(), "the request has passed it");
        assert!(frames() - before <= max_frames, "{round}: {} frames", frames() - before);
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn many_short_messages_do_not_make_a_slow_conn_look_dead() {
    let (a, b) = two_in(&slow_network(256), &["tcp"]).await;
    (0..100).for_each(|index| a.send_long(&b, Class::Bulk, &format!("{index}"), 10_000));
    arrival(&a, &b, "99").await;
    assert_eq!(conns(&a), 1);
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_new_conn_goes_on_where_the_last_one_has_ended() {
    let (a, b) = two_in(&slow_network(1000), &["udp", "tcp"]).await;
    a.send_long(&b, Class::Bulk, "long", 7 * MB);
    for traffic in [Traffic::Refused, Traffic::Blackholed, Traffic::Refused] {
        pause(6 * SECOND).await;
        assert_eq!(b.find_message(&a, "long"), None);
        [&a, &b].iter().for_each(|node| node.set_traffic("tcp", traffic));
        pause(12 * SECOND).await;
        a.request(&b, &format!("over datagrams at {:?}", Instant::now())).await;
        [&a, &b].iter().for_each(|node| node.set_traffic("tcp", Traffic::Open));
    }
    assert_eq!(arrival(&a, &b, "long").await.len, 7 * MB);
    let sent: u64 = a.endpoint.snapshot().transports.iter().map(|it| it.bytes_out).sum();
    // The heads of datagrams add 7 %.
    assert!(conns(&a) >= 4 && (sent as usize) <= 7 * MB * 108 / 100, "{:?}", a.endpoint.snapshot());
    close_and_check(a, b).await;
}

/// The bulk messages are under way whole when their stream ends, so only another stream can carry them.
#[tokio::test(start_paused = true)]
async fn a_long_frame_waits_for_the_stream_of_a_peer_whose_datagrams_are_back_first() {
    let (a, b) = two_in(&Network::new(7), &["udp", "tcp"]).await;
    a.send_long(&b, Class::Bulk, "before", 3 * MB);
    b.expect_message(&a, "before").await;
    let set = |scheme, traffic| [&a, &b].iter().for_each(|it| it.set_traffic(scheme, traffic));
    set("udp", Traffic::Blackholed);
    set("tcp", Traffic::Blackholed);
    a.send_long(&b, Class::Bulk, "under way", MB / 2);
    pause(SECOND).await;
    set("tcp", Traffic::Refused);
    CLASSES.iter().for_each(|class| a.send_long(&b, *class, &format!("{class:?}"), MB));
    pause(SECOND).await;
    set("udp", Traffic::Open);
    a.request(&b, "over datagrams").await;
    pause(2 * SECOND).await;
    set("tcp", Traffic::Open);
    for (label, scheme) in
        [("under way", "tcp"), ("Bulk", "tcp"), ("Control", "udp"), ("Gossip", "udp")]
    {
        assert_eq!(b.expect_message(&a, label).await.scheme, scheme, "{label}");
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_peer_gets_an_unfinished_message_from_its_beginning() {
    let network = slow_network(1000);
    let (a, b) = two_in(&network, &["tcp"]).await;
    a.send_long(&b, Class::Bulk, "long", MB);
    pause(4 * SECOND).await;
    assert!(b.vanish().await.is_empty());
    let b = Node::start_with((&network, "b", &["tcp"]), 2, 99).await;
    assert_eq!(arrival(&a, &b, "long").await.len, MB);
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_close_finishes_a_long_message_or_counts_it() {
    for (deadline, is_finished) in [(20 * SECOND, true), (SECOND, false)] {
        let (a, b) = two_in(&slow_network(1000), &["tcp"]).await;
        a.send_long(&b, Class::Bulk, "long", MB);
        pause(SECOND).await;
        let (snapshot, _) = a.close_within(deadline).await;
        let bulk = snapshot.class(Class::Bulk);
        let counts = (bulk.carried, bulk.dropped(Dropped::Closed), bulk.in_flight());
        assert_eq!(counts, (is_finished.into(), (!is_finished).into(), 0), "{bulk:?}");
        assert_eq!(b.vanish().await.len(), usize::from(is_finished));
    }
}

#[tokio::test(start_paused = true)]
async fn raising_max_message_needs_no_other_setting() {
    let config = |seed| Config { max_message: 34 << 20, ..config(seed) };
    let (a, b) = pair(&Network::new(7), config(1), config(2)).await;
    assert_eq!(a.endpoint.internals().peer_features(b.id()), None);
    a.send_long(&b, Class::Bulk, "longest", 34 << 20);
    assert_eq!(b.expect_message(&a, "longest").await.len, 34 << 20);
    assert_eq!(a.endpoint.internals().peer_features(b.id()), Some(Features::SUPPORTED));
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_beyond_the_limit_of_its_receiver_is_not_sent() {
    for max in [1000, 100_000] {
        let (a, b) =
            pair(&Network::new(7), config(1), Config { max_message: max, ..config(2) }).await;
        a.send_long(&b, Class::Bulk, "too long", max + 1);
        a.send_long(&b, Class::Bulk, "longest", max);
        assert_eq!(b.expect_message(&a, "longest").await.len, max);
        let dropped = || a.endpoint.snapshot().class(Class::Bulk).dropped(Dropped::TooLarge);
        WAIT.until(|| dropped() == 1).await;
        assert_eq!(b.find_message(&a, "too long"), None);
        let refused = a.endpoint.send(b.id(), Class::Bulk, vec![0; MB]);
        assert_eq!(refused, Err(SendError::TooLarge { len: MB, max }), "the limit is known now");
        close_and_check(a, b).await;
    }
}
