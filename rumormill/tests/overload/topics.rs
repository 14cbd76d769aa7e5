//! Topics behind a full link.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{Node, TopicEvent, testing::Transports};
use rumormill_testkit::{is_full_run, quick_or_full, rows};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::{MS, Net, Path, SECOND, pause};

/// What one node publishes.
#[derive(Clone, Copy, Debug)]
struct Load {
    origin: usize,
    len: usize,
    count: u32,
    interval: Duration,
}

/// Returns for each node when each message has arrived, and before them when each was published.
async fn publish(net: &Net, load: Load) -> (Vec<Duration>, Vec<Vec<Duration>>) {
    let start = Instant::now();
    let mut subscribers = JoinSet::new();
    for (index, node) in net.nodes.iter().enumerate() {
        let mut events = node.topic("t").unwrap().subscribe();
        subscribers.spawn(async move {
            let mut arrivals = Vec::new();
            for _ in 0..load.count {
                let event = timeout(60 * SECOND, events.recv()).await.unwrap().unwrap();
                assert!(matches!(event, TopicEvent::Message(_)), "n{index}: {event:?}");
                arrivals.push(start.elapsed());
            }
            (index, arrivals)
        });
    }
    let topic = net.nodes[load.origin].topic("t").unwrap();
    let mut published = Vec::new();
    for number in 0..load.count {
        sleep_until(start + load.interval * number).await;
        topic.publish(vec![0; load.len]).await.unwrap();
        published.push(start.elapsed());
    }
    let mut arrivals = subscribers.join_all().await;
    arrivals.sort();
    (published, arrivals.into_iter().map(|(_, arrivals)| arrivals).collect())
}

impl Load {
    /// Returns by how much each message is behind the schedule.
    fn lags(self, arrivals: &[Duration]) -> impl Iterator<Item = Duration> {
        (0..).zip(arrivals).map(move |(number, at)| *at - self.interval * number)
    }

    fn bytes(self) -> f64 {
        self.len as f64 * f64::from(self.count)
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_catches_up_after_an_outage() {
    for size in rows([2], [4]) {
        let net = Net::start(size, Path::new(10_000, 30), |node| node).await;
        let load = Load { origin: 1, len: 16_000, count: 720, interval: 25 * MS };
        let outage = async {
            pause(2 * SECOND).await;
            net.cluster.partition(&["n0"]);
            pause(3 * SECOND).await;
            net.cluster.heal();
        };
        let ((_, arrivals), ()) = tokio::join!(publish(&net, load), outage);
        let late = load.lags(&arrivals[0]).zip(&arrivals[0]).filter(|(lag, _)| *lag > 200 * MS);
        let recovery = *late.last().unwrap().1 - 5 * SECOND;
        eprintln!("an outage among {size}: recovery={:.1}", recovery.as_secs_f64());
        assert!(recovery <= 10 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_dropped_catches_up_with_all_origins_at_once() {
    for outage in rows([Outage::CutOff], [Outage::Paused, Outage::Deaf]) {
        let net = Net::start(7, Path::new(1_000_000, 2), |node| node).await;
        let mut nodes = JoinSet::new();
        for (index, node) in net.nodes.iter().enumerate() {
            nodes.spawn(exchange_messages(node.clone(), index));
        }
        pause(2 * SECOND).await;
        outage.begin(&net);
        pause(12 * SECOND).await;
        Outage::end(&net);
        net.cluster.converged().await;
        let returned = Instant::now();
        let caught_up = nodes.join_all().await.into_iter().max().unwrap();
        let recovery = caught_up - returned;
        eprintln!("{outage:?} for 12 s: recovery={:.1}", recovery.as_secs_f64());
        assert!(recovery <= SECOND);
    }
}

/// What happens to the first node.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Paused,
    CutOff,
    /// It sends, and receives nothing.
    Deaf,
}

impl Outage {
    fn begin(self, net: &Net) {
        match self {
            Self::Paused => net.cluster.pause("n0"),
            Self::CutOff => net.cluster.partition(&["n0"]),
            Self::Deaf => (1..net.nodes.len())
                .for_each(|at| net.cluster.network().partition(&format!("n{at}"), "n0")),
        }
    }

    fn end(net: &Net) {
        net.cluster.resume("n0");
        net.cluster.heal();
        (1..net.nodes.len()).for_each(|at| net.cluster.network().heal(&format!("n{at}"), "n0"));
    }
}

/// Publishes for 20 s, now and then a long message. Returns when the last message has arrived that was over a
/// second late.
async fn exchange_messages(node: Node, index: usize) -> Instant {
    const COUNT: u8 = 50;
    let start = Instant::now();
    let due = |number: u8| start + 400 * MS * number.into();
    let origins = node.gossip().live_members().len() + 1;
    let topic = node.topic("t").unwrap();
    let mut events = topic.subscribe();
    let publish = async {
        for number in 1..=COUNT {
            sleep_until(due(number) + 50 * MS * index as u32).await;
            let len = match (usize::from(number) + 5 * index) % 32 {
                0 => 150_000,
                8 | 16 | 24 => 10_000,
                _ => 100,
            };
            topic.publish(vec![number; len]).await.unwrap();
        }
    };
    let receive = async {
        let mut last_late = start;
        for _ in 0..origins * usize::from(COUNT) {
            match timeout(60 * SECOND, events.recv()).await.unwrap().unwrap() {
                TopicEvent::Message(message) if due(message.value[0]).elapsed() <= SECOND => (),
                TopicEvent::Message(_) => last_late = Instant::now(),
                TopicEvent::Gap(gap) => panic!("n{index}: {gap:?}"),
            }
        }
        last_late
    };
    tokio::join!(publish, receive).1
}

#[tokio::test(start_paused = true)]
async fn an_outage_that_turns_the_stores_over_causes_no_gap() {
    let net = Net::start(3, Path::new(1_000_000, 2), |node| node).await;
    // The outage takes more bytes than the outbox and the store have.
    let load = Load { origin: 1, len: 16_000, count: 4500, interval: MS };
    let outage = async {
        pause(SECOND / 2).await;
        net.cluster.partition(&["n0"]);
        pause(3 * SECOND).await;
        net.cluster.heal();
    };
    let ((_, arrivals), ()) = tokio::join!(publish(&net, load), outage);
    let [cut_off, other] = [0, 2].map(|at| load.lags(&arrivals[at]).max().unwrap());
    assert!(cut_off <= 10 * SECOND && other < SECOND / 2, "{cut_off:?} and {other:?} behind");
}

#[tokio::test(start_paused = true)]
async fn full_batches_take_the_tree_over_a_slow_uplink() {
    for interval in rows([Duration::ZERO], [300 * MS, 2 * SECOND]) {
        let net = Net::start(17, Path::new(10_000, 30), |node| node).await;
        publish(&net, Load { origin: 0, len: 30_000, count: 12, interval }).await;
        let forwarded = net.nodes[0].gossip().counters().forwarded;
        // It has 7 children.
        assert!(forwarded <= 12 * 8, "{forwarded} copies at an interval of {interval:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_message_to_many_members_crosses_a_slow_uplink_once() {
    // The first length is sent whole, and the second one in pieces.
    for len in [8000, 15_000] {
        // The link turns slow after the join, whose traffic would count otherwise.
        let net = Net::start(16, Path::new(10_000, 30), |node| node).await;
        net.cluster.set_bandwidth("n0", NonZeroU64::new(125_000));
        let load = Load { origin: 0, len, count: 1, interval: SECOND };
        let before = net.bytes("out");
        publish(&net, load).await;
        let copies = (net.bytes("out") - before) / load.bytes() / 15.0;
        assert!(copies < 1.2, "{len} bytes: {copies}");
        net.assert_no_member_was_dropped();
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_late_probe_members_ack_batches_only_over_datagrams() {
    let path = Path::new(100_000, 2);
    for (path, has_acks) in [(path, false), (path.with_datagrams(), true)] {
        let mut net = Net::start(3, path, |node| node).await;
        net.cluster.power_off("n2").await;
        net.nodes.pop();
        pause(10 * SECOND).await;
        let sent = || {
            let page = net.nodes[0].prometheus();
            let lines = page.lines().filter(|it| it.starts_with("rumormill_messages_sent_total"));
            lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap()).sum::<u32>()
        };
        let before = sent();
        publish(&net, Load { origin: 1, len: 100, count: 200, interval: 20 * MS }).await;
        let messages = sent() - before;
        assert_eq!(messages > 100, has_acks, "{messages} messages over {path:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_member_gets_one_copy_and_delays_no_other() {
    // Long messages take the tree, and short ones do not.
    for (size, len, count) in rows([(5, 4000, 400), (8, 200_000, 12)], [(12, 30_000, 60)]) {
        let path = Path::new(1000, 30);
        let net = Net::start(size, path, |node| node).await;
        let interval = Duration::from_secs_f64(len as f64 / path.bytes_per_second() / 2.0);
        let load = Load { origin: 1, len, count, interval };
        let before = net.bytes("in");
        let (_, arrivals) = publish(&net, load).await;
        pause(5 * SECOND).await;
        let copies = (net.bytes("in") - before) / load.bytes();
        let lag = arrivals[1..].iter().flat_map(|arrivals| load.lags(arrivals)).max().unwrap();
        eprintln!(
            "a slow member among {size}, {len} B: copies={copies:.2} lag_ms={}",
            lag.as_millis()
        );
        assert!(copies <= 1.2 && lag < 2 * SECOND);
        net.assert_no_member_was_dropped();
    }
}

#[tokio::test(start_paused = true)]
async fn publish_waits_for_a_full_uplink() {
    let path = Path::new(2000, 30);
    for (size, path) in rows([(2, path)], [(5, path), (2, path.with_datagrams())]) {
        let net = Net::start(size, path, |node| node).await;
        let receivers = size as u32 - 1;
        let load = Load { origin: 0, len: 2000, count: 2400 / receivers, interval: Duration::ZERO };
        let before = net.bytes("out");
        let (published, arrivals) = publish(&net, load).await;
        let end = *arrivals.iter().flatten().max().unwrap();
        let lag = end - *published.last().unwrap();
        let bytes = load.bytes() * f64::from(receivers);
        let share = bytes / path.bytes_per_second() / end.as_secs_f64();
        let copies = (net.bytes("out") - before) / bytes;
        eprintln!(
            "a topic among {size} over {path:?}: share={share:.2} copies={copies:.2} lag_ms={}",
            lag.as_millis()
        );
        assert!(share >= 0.8 && copies <= 1.2 && lag < 3 * SECOND);
        net.assert_no_member_was_dropped();
    }
}

#[tokio::test(start_paused = true)]
async fn long_messages_to_many_over_a_link_that_turns_slow_drop_no_member() {
    for path in rows([Path::new(1000, 30).with_streams()], [Path::new(1000, 30).with_datagrams()]) {
        let quick = Path { kbit: 1_000_000, ..path };
        let ratio = bytes_after_change(quick, path).await / bytes_after_change(quick, quick).await;
        eprintln!("a link that turns slow, {path:?}: {ratio:.2} times the bytes of a quick one");
        // The bound is that of reliable routes. Datagrams that overflow the queue of the link are sent again.
        assert!(ratio <= 1.2 || path.transports == Transports::Datagram);
    }
}

/// Publishes long messages before and after the link changes. Returns what is sent in the minute after that.
async fn bytes_after_change(before: Path, after: Path) -> f64 {
    let net = Net::start(6, before, |node| node).await;
    let load = Load { origin: 0, len: 40_000, count: 2, interval: 2 * SECOND };
    publish(&net, load).await;
    pause(3 * SECOND).await;
    net.cluster.set_bandwidth("n0", NonZeroU64::new(after.bytes_per_second() as u64));
    let earlier = net.bytes("out");
    tokio::join!(publish(&net, load), pause(60 * SECOND));
    let sent = net.bytes("out") - earlier;
    net.assert_no_member_was_dropped();
    sent
}

#[tokio::test(start_paused = true)]
async fn a_short_message_that_overtakes_a_long_one_causes_no_further_copies() {
    // On the slower link, the long one takes longer than members wait for a missing message.
    let alone = bytes_of(Path::new(5000, 30), &[100_000]).await;
    for kbit in rows([1000], [5000]) {
        let overtaken = bytes_of(Path::new(kbit, 30), &[100_000, 9]).await;
        eprintln!("an overtaken message at {kbit} kbit/s: ratio={:.2}", overtaken / alone);
        assert!(overtaken <= 1.2 * alone, "{overtaken} bytes at {kbit} kbit/s, but {alone} alone");
    }
}

#[tokio::test(start_paused = true)]
async fn the_longest_message_crosses_a_slow_uplink_without_a_gap() {
    let [quick, slow] = [1_000_000, 1000].map(|kbit| bytes_of(Path::new(kbit, 30), &[250_000, 9]));
    let ratio = slow.await / quick.await;
    eprintln!("the longest message, overtaken: ratio={ratio:.2}");
    assert!(ratio <= 1.2);
}

#[tokio::test(start_paused = true)]
async fn long_messages_that_take_seconds_to_a_slow_member_are_not_fetched_again() {
    let net = Net::start(8, Path::new(1000, 30).with_streams(), |node| node).await;
    let mut events = net.nodes[0].topic("t").unwrap().subscribe();
    let before = net.bytes("in");
    for origin in &net.nodes[1..] {
        origin.topic("t").unwrap().publish(vec![7; 250_000]).await.unwrap();
    }
    for _ in 1..net.nodes.len() {
        let event = timeout(120 * SECOND, events.recv()).await.unwrap().unwrap();
        assert!(matches!(event, TopicEvent::Message(_)), "{event:?}");
    }
    pause(20 * SECOND).await;
    let copies = (net.bytes("in") - before) / 1_750_000.0;
    assert!(copies <= 1.35, "{copies:.2} copies with framing and probes");
}

#[tokio::test(start_paused = true)]
async fn many_conns_of_datagrams_share_a_slow_uplink_without_overflowing_it() {
    for size in [6, 8] {
        let net = Net::start(size, Path::new(1000, 30).with_datagrams(), |node| node).await;
        let load = Load { origin: 0, len: 5000, count: 40, interval: Duration::ZERO };
        let before = net.bytes("out");
        publish(&net, load).await;
        let copies = (net.bytes("out") - before) / load.bytes() / (size - 1) as f64;
        eprintln!("datagrams to {size} nodes at 1 Mbit/s: copies={copies:.2}");
        assert!(copies <= 1.5);
        net.assert_no_member_was_dropped();
    }
}

#[tokio::test(start_paused = true)]
async fn many_streams_that_share_a_slow_uplink_deliver_a_topic_without_a_gap() {
    let net =
        Net::start(quick_or_full(12, 24), Path::new(1000, 30).with_streams(), |node| node).await;
    let slow = Load { origin: 0, len: 500, count: 60, interval: 50 * MS };
    let others = async {
        let topics: Vec<_> = net.nodes[1..].iter().map(|node| node.topic("u").unwrap()).collect();
        for topic in topics.iter().cycle().take(200) {
            topic.publish(vec![7; 9]).await.unwrap();
            pause(100 * MS).await;
        }
    };
    tokio::join!(publish(&net, slow), others);
    net.assert_no_member_was_dropped();
}

#[tokio::test(start_paused = true)]
async fn a_forwarder_whose_batch_takes_two_round_trips_is_not_replaced() {
    // Without a limit of the rate, the batch arrives at a whole number of round trips.
    let near = bytes_of(Path::new(0, 2), &[40_000]).await;
    let far = bytes_of(Path::new(0, 100), &[40_000]).await;
    assert!(far <= 1.2 * near, "{far} bytes, but {near} on a short path");
}

/// Returns what an origin sends until twelve members have messages of these lengths.
async fn bytes_of(path: Path, lens: &[usize]) -> f64 {
    let net = Net::start(13, path.with_streams(), |node| node).await;
    let topics: Vec<_> = net.nodes.iter().map(|node| node.topic("t").unwrap()).collect();
    let subscribers: Vec<_> = topics.iter().map(|topic| topic.subscribe()).collect();
    let earlier = net.bytes("out");
    for len in lens {
        topics[0].publish(vec![7; *len]).await.unwrap();
        pause(20 * MS).await;
    }
    for mut events in subscribers {
        for _ in lens {
            let event = timeout(120 * SECOND, events.recv()).await.unwrap().unwrap();
            assert!(matches!(event, TopicEvent::Message(_)), "{event:?}");
        }
    }
    // Further copies may still be under way.
    pause(3 * SECOND).await;
    net.bytes("out") - earlier
}

#[tokio::test(start_paused = true)]
async fn only_an_origin_in_a_local_network_sends_a_copy_to_each_of_many_members() {
    const SIZE: usize = 50;
    let net = Net::start(SIZE, Path::new(1000, 0), |node| node).await;
    let copies_of = async |origin: usize| {
        let forwarded = || net.nodes[origin].gossip().counters().forwarded;
        let before = forwarded();
        publish(&net, Load { origin, len: 256, count: 1, interval: SECOND }).await;
        (forwarded() - before) as usize
    };
    assert_eq!(copies_of(1).await, SIZE - 1);
    let of_slow_node = copies_of(0).await;
    assert!(of_slow_node < SIZE / 2, "{of_slow_node}");

    // The conns of this origin keep their short round trips, and its direct copies need twice the uplink.
    net.cluster.set_bandwidth("n1", NonZeroU64::new(125_000));
    let load = Load { origin: 1, len: 256, count: 80, interval: 100 * MS };
    let (_, arrivals) = publish(&net, load).await;
    let last = arrivals.iter().flat_map(|arrivals| load.lags(arrivals).last()).max().unwrap();
    assert!(last < 200 * MS, "{last:?}");
    let fallbacks = |origin: usize| net.nodes[origin].gossip().counters().direct_fallbacks;
    assert_eq!([fallbacks(0), fallbacks(1)], [0, 1]);

    // Repairs among so many members take long.
    if !is_full_run() {
        return;
    }
    let publish_through_outage = async |origin: usize| {
        let outage = async {
            net.cluster.partition(&[&format!("n{origin}")]);
            pause(4 * SECOND).await;
            net.cluster.heal();
        };
        tokio::join!(publish(&net, Load { origin, count: 60, ..load }), outage);
    };
    publish_through_outage(4).await;
    assert_eq!(fallbacks(4), 1);

    assert_eq!(copies_of(2).await, SIZE - 1);
    net.nodes[2].state().set_tag("zone", "a").unwrap();
    pause(5 * SECOND).await;
    for origin in [2, 3] {
        let with_zones = copies_of(origin).await;
        assert!(with_zones < SIZE / 2, "n{origin}: {with_zones}");
    }

    publish_through_outage(2).await;
    assert_eq!(fallbacks(2), 0, "it was on the tree already");
}
