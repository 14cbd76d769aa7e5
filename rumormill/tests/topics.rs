//! Topics of the cluster among whole nodes, in virtual time.
#![cfg(all(feature = "testing", feature = "typed"))]

use std::{future::poll_fn, mem::replace, num::NonZeroU64, pin::pin, task::Poll, time::Duration};

use rumormill::{
    Admission, Codec, Node, NodeBuilder, Preset, RumorEvent, TopicEvent,
    gossip::{GapCause, Subscription, TopicError, TopicGap},
    testing::{Cluster, Link, Transports},
};
use tokio::{
    task::{JoinSet, yield_now},
    time::{Instant, advance, sleep_until, timeout},
};

use crate::seeds::shifted;

const DEADLINE: Duration = Duration::from_secs(60);

async fn start<const N: usize>(names: [&str; N]) -> (Cluster, [Node; N]) {
    let (mut cluster, mut nodes) = (Cluster::new(shifted(7)), Vec::new());
    for name in names {
        nodes.push(cluster.start(name).await.expect("a node"));
    }
    cluster.converged().await;
    (cluster, nodes.try_into().expect("a node for each name"))
}

async fn next<T>(subscription: &mut Subscription<T>) -> TopicEvent<T> {
    timeout(DEADLINE, subscription.recv()).await.expect("in time").expect("the node runs")
}

/// Returns the labels and values of the counters of gaps that are not 0.
fn gap_reasons(node: &Node) -> Vec<String> {
    let page = node.prometheus();
    let gaps = page.lines().filter_map(|it| it.strip_prefix("rumormill_cluster_topic_gaps_total"));
    gaps.filter(|line| !line.ends_with(" 0")).map(Into::into).collect()
}

async fn value<T>(subscription: &mut Subscription<T>) -> T {
    match next(subscription).await {
        TopicEvent::Message(message) => message.value,
        TopicEvent::Gap(gap) => panic!("{gap:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_the_subscribers_of_its_topic_and_no_others() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let subscribe = |node: &Node, name| node.topic(name).unwrap().subscribe();
    let (mut other, mut rumors) = (subscribe(&bob, "other"), bob.rumors());
    let subscriptions = [&alice, &bob, &bob].map(|node| subscribe(node, "news"));
    alice.topic("news").unwrap().publish("first").await.unwrap();
    alice.topic("other").unwrap().publish("second").await.unwrap();
    alice.broadcast("third").await.unwrap();
    for mut subscription in subscriptions {
        let TopicEvent::Message(message) = next(&mut subscription).await else { panic!("a gap") };
        assert_eq!((message.origin, message.value), (alice.id(), "first".into()));
    }
    assert_eq!(value(&mut other).await, "second");
    let rumor = timeout(DEADLINE, rumors.recv()).await.unwrap();
    assert!(matches!(rumor, Some(RumorEvent::Rumor(it)) if it.number == 1 && it.bytes == "third"));
    assert!(alice.prometheus().contains("\nrumormill_cluster_topic_published_total 2\n"));
}

#[tokio::test(start_paused = true)]
async fn publishing_waits_for_the_quota_and_a_slow_subscriber_holds_up_no_other() {
    const COUNT: u32 = 20_000;
    let (mut cluster, [alice]) = start(["alice"]).await;
    // Alice has the default quota, and must not overrun a member that has kept the value of 0.4.
    let lowered = |node: NodeBuilder| node.set("gossip.rumors.per_second", "5000");
    let bob = cluster.start_with("bob", lowered).await.unwrap();
    cluster.converged().await;
    let topic = |node: &Node| node.topic("numbers").unwrap().typed::<u32>();
    let (mut fast, mut slow, begin) =
        (topic(&bob).subscribe(), topic(&bob).subscribe(), Instant::now());
    let numbers = topic(&alice);
    let publisher = tokio::spawn(async move {
        for number in 0..COUNT {
            numbers.publish(&number).await.unwrap();
        }
    });
    for number in 0..COUNT {
        assert_eq!(value(&mut fast).await, number);
    }
    publisher.await.unwrap();
    // A burst of 5,000, and 5,000 in each second.
    assert!((2900..3200).contains(&begin.elapsed().as_millis()), "{:?}", begin.elapsed());
    assert_eq!(value(&mut slow).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_short_messages_waits_for_a_slower_subscriber() {
    const COUNT: u32 = 100_000;
    let (_cluster, [writer, cache]) = start(["writer", "cache"]).await;
    let mut keys = cache.topic("invalidate").unwrap().subscribe();
    let topic = writer.topic("invalidate").unwrap();
    for key in 0..COUNT {
        topic.publish(key.to_string()).await.unwrap();
    }
    sleep_until(Instant::now() + Duration::from_secs(10)).await;
    for key in 0..COUNT {
        assert_eq!(value(&mut keys).await, key.to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn an_origin_that_alone_has_lowered_its_rate_gets_the_lower_burst() {
    let (mut cluster, [_alice]) = start(["alice"]).await;
    let lowered = |node: NodeBuilder| node.set("gossip.rumors.per_second", "1000");
    let bob = cluster.start_with("bob", lowered).await.unwrap();
    cluster.converged().await;
    let (topic, begin) = (bob.topic("news").unwrap(), Instant::now());
    for _ in 0..7000 {
        topic.publish("text").await.unwrap();
    }
    assert!((1900..2200).contains(&begin.elapsed().as_millis()), "{:?}", begin.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_quota_key_that_is_set_to_its_default_applies() {
    let (mut cluster, []) = start([]).await;
    let configure = |node: NodeBuilder| {
        node.set("gossip.rumors.per_second", "50000").set("gossip.rumors.bytes_per_second", "48MiB")
    };
    cluster.start_with("alice", configure).await.unwrap();
    let with_edit = move |node| configure(node).settings(|settings| settings.relay = false);
    cluster.start_with("bob", with_edit).await.unwrap();
    cluster.converged().await;
    for name in ["alice", "bob"] {
        let (topic, begin) = (cluster.node(name).topic("news").unwrap(), Instant::now());
        for _ in 0..120 {
            topic.publish(vec![0; 100_000]).await.unwrap();
        }
        assert!(begin.elapsed() < Duration::from_secs(1), "{name}: {:?}", begin.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_within_the_default_quota_reaches_a_subscriber_that_pauses_for_a_second() {
    const COUNT: u32 = 30_000;
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let topic = |node: &Node, name| node.topic(name).unwrap().typed::<u32>();
    let mut subscriptions = ["all", "rare"].map(|name| topic(&bob, name).subscribe());
    let [all, rare] = ["all", "rare"].map(|name| topic(&alice, name));
    let begin = Instant::now();
    for number in 0..COUNT {
        all.publish(&number).await.unwrap();
        if number % 3000 == 0 {
            rare.publish(&number).await.unwrap();
        }
    }
    assert!(begin.elapsed() < Duration::from_millis(250), "{:?}", begin.elapsed());
    sleep_until(Instant::now() + Duration::from_secs(1)).await;
    for (subscription, step) in subscriptions.iter_mut().zip([1, 3000]) {
        for number in (0..COUNT).step_by(step) {
            assert_eq!(value(subscription).await, number);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_subscribers_of_all_topics_share_the_room_for_a_burst() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let mut subscriptions = Vec::new();
    // Each topic gets 32 MB, and all get 128 MB within two seconds.
    for name in ["a", "b", "c", "d"] {
        subscriptions.push(bob.topic(name).unwrap().subscribe());
        for _ in 0..160 {
            alice.topic(name).unwrap().publish(vec![0; 200_000]).await.unwrap();
        }
    }
    sleep_until(Instant::now() + Duration::from_millis(100)).await;
    let first = next(&mut subscriptions[0]).await;
    assert!(matches!(first, TopicEvent::Gap(gap) if gap.cause == GapCause::Slow));
    assert_eq!(gap_reasons(&bob), [r#"{reason="slow"} 1"#]);
    for _ in 0..160 {
        value(&mut subscriptions[3]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_gap_is_counted_once_with_its_reason_where_there_are_subscribers() {
    let (mut cluster, [alice, bob, carol]) = start(["alice", "bob", "carol"]).await;
    let mut subscriptions = ["news", "other"].map(|name| bob.topic(name).unwrap().subscribe());
    alice.topic("news").unwrap().publish("first").await.unwrap();
    value(&mut subscriptions[0]).await;
    drop(alice);
    cluster.crash("alice").await;
    let alice = cluster.start("alice").await.unwrap();
    cluster.converged().await;
    alice.topic("news").unwrap().publish("second").await.unwrap();
    for subscription in &mut subscriptions {
        assert!(matches!(next(subscription).await, TopicEvent::Gap(_)));
    }
    value(&mut subscriptions[0]).await;
    assert_eq!(gap_reasons(&bob), [r#"{reason="origin_ended"} 1"#]);

    cluster.crash("alice").await;
    let silent = timeout(3 * DEADLINE, subscriptions[0].recv()).await;
    assert!(matches!(silent, Ok(Some(TopicEvent::Gap(_)))), "{silent:?}");
    assert_eq!(gap_reasons(&bob)[1..], [r#"{reason="origin_silent"} 1"#]);
    assert_eq!(gap_reasons(&carol), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn messages_from_a_partition_arrive_in_order_once_it_has_healed() {
    let (cluster, [alice, _bob, carol]) = start(["alice", "bob", "carol"]).await;
    let topic = |node: &Node| node.topic("numbers").unwrap().typed::<u32>();
    let mut subscription = topic(&carol).subscribe();
    topic(&alice).publish(&0).await.unwrap();
    assert_eq!(value(&mut subscription).await, 0);
    cluster.partition(&["carol"]);
    for number in 1..50 {
        topic(&alice).publish(&number).await.unwrap();
    }
    assert!(timeout(DEADLINE / 2, subscription.recv()).await.is_err());
    cluster.heal();
    cluster.converged().await;
    topic(&alice).publish(&50).await.unwrap();
    for number in 1..=50 {
        assert_eq!(value(&mut subscription).await, number);
    }
}

#[tokio::test(start_paused = true)]
async fn message_pack_carries_a_new_field_and_what_postcard_refuses() {
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct Old {
        cents: u32,
    }
    #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
    struct New {
        #[serde(skip_serializing_if = "Option::is_none")]
        currency: Option<String>,
        cents: u32,
    }

    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let new = bob.topic("prices").unwrap().typed::<New>().codec(Codec::Postcard);
    let refused = new.publish(&New { currency: None, cents: 1 }).await.unwrap_err();
    assert!(refused.to_string().contains("leaves out 'currency'"), "{refused}");

    let new = new.codec(Codec::MessagePack);
    let old = alice.topic("prices").unwrap().typed::<Old>().codec(Codec::MessagePack);
    let mut at_new = new.subscribe();
    old.publish(&Old { cents: 2 }).await.unwrap();
    assert_eq!(value(&mut at_new).await, New { currency: None, cents: 2 });
    let mut at_old = old.subscribe();
    new.publish(&New { currency: Some("EUR".into()), cents: 3 }).await.unwrap();
    assert_eq!(value(&mut at_old).await, Old { cents: 3 });
}

#[tokio::test(start_paused = true)]
async fn wrong_names_lengths_and_types_are_reported() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    for name in ["", "two words", "caf\u{e9}", "line\n", &"x".repeat(65)] {
        assert!(matches!(alice.topic(name), Err(TopicError::InvalidName { .. })), "{name}");
    }
    let name = "x".repeat(64);
    let (topic, max) = (alice.topic(&name).unwrap(), (256 << 10) - 128);
    let mut flags = bob.topic(&name).unwrap().typed::<bool>().subscribe();
    let refused = topic.publish(vec![1; max + 1]).await;
    assert_eq!(refused, Err(TopicError::TooLong { len: max + 1, max }));
    topic.publish(vec![1; max]).await.unwrap();
    topic.clone().typed::<bool>().publish(&true).await.unwrap();
    let TopicEvent::Gap(gap) = next(&mut flags).await else { panic!("no gap") };
    assert_eq!((gap.cause, gap.origin), (GapCause::Undecodable, Some(alice.id())));
    assert!(value(&mut flags).await);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_sends_what_it_has_accepted_and_ends_its_topics() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let [ours, theirs] = [&alice, &bob].map(|node| node.topic("last").unwrap().typed::<u8>());
    let subscriptions = [ours.subscribe(), theirs.subscribe()];
    for number in 0..100 {
        ours.publish(&number).await.unwrap();
    }
    alice.leave().await;
    for mut subscription in subscriptions {
        for number in 0..100 {
            assert_eq!(value(&mut subscription).await, number);
        }
    }
    assert_eq!(ours.publish(&0).await, Err(TopicError::Ended));
    assert_eq!(timeout(DEADLINE, ours.subscribe().recv()).await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn a_topic_does_not_keep_its_node_running() {
    let (cluster, [alice]) = start(["alice"]).await;
    let topic = alice.topic("news").unwrap();
    let mut subscription = topic.subscribe();
    drop((cluster, alice));
    assert_eq!(timeout(DEADLINE, subscription.recv()).await, Ok(None));
    assert_eq!(topic.publish("late").await, Err(TopicError::Ended));
}

#[tokio::test(start_paused = true)]
async fn a_message_that_is_published_right_after_ready_reaches_the_joiner() {
    let (mut cluster, [.., origin]) = start(["a", "b", "c", "origin"]).await;
    origin.topic("news").unwrap().publish("earlier").await.unwrap();
    let link = Link { latency: Duration::from_millis(20), ..Link::default() };
    cluster.network().set_default_link(link);
    let joiner = cluster.start("joiner").await.unwrap();
    let mut subscription = joiner.topic("news").unwrap().subscribe();
    joiner.ready().await;
    origin.topic("news").unwrap().publish("later").await.unwrap();
    assert_eq!(value(&mut subscription).await, "later");
}

#[tokio::test(start_paused = true)]
async fn a_joiner_that_another_one_reaches_first_is_not_owed_earlier_messages() {
    let (cluster, [origin]) = start(["origin"]).await;
    origin.topic("news").unwrap().publish("earlier").await.unwrap();
    sleep_until(Instant::now() + Duration::from_secs(15)).await;
    let far = Link { latency: Duration::from_millis(50), ..Link::default() };
    cluster.network().set_link("origin", "joiner", far);
    let builder = |name| cluster.builder(name, Admission::Open).unwrap();
    let joiner = builder("joiner").join(origin.addresses().remove(0)).start().await.unwrap();
    let mut subscription = joiner.topic("news").unwrap().subscribe();
    let _other = builder("other").join(joiner.addresses().remove(0)).start().await.unwrap();
    joiner.ready().await;
    origin.topic("news").unwrap().publish("later").await.unwrap();
    assert_eq!(value(&mut subscription).await, "later");
}

#[tokio::test(start_paused = true)]
async fn a_founder_that_joins_its_first_member_gets_all_that_this_has_published() {
    let cluster = Cluster::new(shifted(7));
    let builder = |name| cluster.builder(name, Admission::Open).unwrap();
    let founder = builder("founder").start().await.unwrap();
    let mut subscription = founder.topic("news").unwrap().subscribe();
    let origin = builder("origin").join(founder.addresses().remove(0)).start().await.unwrap();
    origin.ready().await;
    cluster.set_bandwidth("origin", NonZeroU64::new(125_000));
    for len in [200_000, 1] {
        origin.topic("news").unwrap().publish(vec![7; len]).await.unwrap();
        sleep_until(Instant::now() + Duration::from_secs(1)).await;
        founder.gossip().join(&origin.addresses()[0]).await.unwrap();
    }
    assert_eq!(value(&mut subscription).await.len(), 200_000);
}

#[tokio::test(start_paused = true)]
async fn a_leave_over_a_slow_link_delivers_all_that_fits_its_deadline() {
    let (cluster, [cache, origin]) = start(["cache", "origin"]).await;
    let mut subscription = cache.topic("news").unwrap().subscribe();
    let link = Link { bandwidth: NonZeroU64::new(125_000), ..Link::default() };
    cluster.network().set_default_link(link);
    for number in 0..30 {
        origin.topic("news").unwrap().publish(vec![number; 10_000]).await.unwrap();
    }
    origin.leave().await;
    assert!(origin.operator().drain_report().unwrap().is_complete());
    for number in 0..30 {
        assert_eq!(value(&mut subscription).await[0], number);
    }
    assert!(timeout(5 * DEADLINE, subscription.recv()).await.is_err(), "no gap follows");
}

#[tokio::test(start_paused = true)]
async fn a_leave_reports_the_messages_that_do_not_fit_its_deadline_and_they_are_a_gap() {
    let (cluster, [cache, origin]) = start(["cache", "origin"]).await;
    let mut subscription = cache.topic("news").unwrap().subscribe();
    let link = Link { bandwidth: NonZeroU64::new(10_000), ..Link::default() };
    cluster.network().set_default_link(link);
    for number in 0..30 {
        origin.topic("news").unwrap().publish(vec![number; 10_000]).await.unwrap();
    }
    origin.leave().await;
    assert!(origin.operator().drain_report().unwrap().unfinished.contains(&"topics"));
    let gap = async { while let Some(TopicEvent::Message(_)) = subscription.recv().await {} };
    assert!(timeout(5 * DEADLINE, gap).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_the_origin_is_an_uncertain_gap_before_its_next_message() {
    let (mut cluster, [cache, _witness, origin]) = start(["cache", "witness", "origin"]).await;
    let mut subscription = cache.topic("news").unwrap().subscribe();
    origin.topic("news").unwrap().publish("before").await.unwrap();
    assert_eq!(value(&mut subscription).await, "before");
    assert!(timeout(DEADLINE, subscription.recv()).await.is_err());
    let origin = cluster.start("origin").await.unwrap();
    origin.topic("news").unwrap().publish("after").await.unwrap();
    let TopicEvent::Gap(gap) = next(&mut subscription).await else { panic!("no gap") };
    let expected = (GapCause::Uncertain, Some(origin.id()), TopicGap::UNKNOWN_COUNT);
    assert_eq!((gap.cause, gap.origin, gap.count), expected);
    assert_eq!(value(&mut subscription).await, "after");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_ready_before_it_found_the_cluster_gets_a_gap() {
    let (cluster, [origin]) = start(["origin"]).await;
    let late = cluster.builder("late", Admission::Open).unwrap().start().await.unwrap();
    let mut subscription = late.topic("news").unwrap().subscribe();
    late.ready().await;
    origin.topic("news").unwrap().publish("unheard").await.unwrap();
    late.gossip().join(&origin.addresses()[0]).await.unwrap();
    let TopicEvent::Gap(gap) = next(&mut subscription).await else { panic!("no gap") };
    assert_eq!((gap.cause, gap.origin), (GapCause::Uncertain, None));
}

#[tokio::test(start_paused = true)]
async fn a_message_has_the_same_id_at_each_member_however_it_is_batched() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let subscriptions = [&alice, &bob].map(|node| node.topic("a").unwrap().subscribe());
    let names = ["a", "a", "b", "a", "b", "b", "a"].repeat(30);
    let names = [names, vec!["a"; 3000]].concat();
    for name in &names {
        alice.topic(name).unwrap().publish("").await.unwrap();
    }
    let epoch = alice.broadcast("").await.unwrap().epoch;
    for mut subscription in subscriptions {
        for (_, number) in names.iter().zip(1..).filter(|(name, _)| **name == "a") {
            let TopicEvent::Message(message) = next(&mut subscription).await else {
                panic!("a gap")
            };
            assert_eq!((message.epoch, message.number), (epoch, number));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_saturated_runtime_makes_batches_larger_and_an_idle_one_holds_nothing() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let topic = |node: &Node| node.topic("numbers").unwrap().typed::<u32>();
    let numbers = topic(&alice);
    let mut subscription = topic(&bob).subscribe();
    let signed = || alice.gossip().counters().batches_signed;
    // Each task waits for 2 ms before it runs.
    let load = tokio::spawn(poll_fn(|context| {
        _ = pin!(advance(Duration::from_millis(2))).poll(context);
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
    sleep_until(Instant::now() + Duration::from_secs(1)).await;
    let shared = numbers.clone();
    let publisher = tokio::spawn(async move {
        for number in 0..200 {
            shared.publish(&number).await.unwrap();
            // It gives each task one turn. A yield would give them about 60.
            let mut has_waited = false;
            let turn = poll_fn(|context| {
                context.waker().wake_by_ref();
                if replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending }
            });
            turn.await;
        }
    });
    publisher.await.unwrap();
    load.abort();
    for number in 0..200 {
        assert_eq!(value(&mut subscription).await, number);
    }
    let before = signed();
    assert!(before < 100, "{before} batches for 200 messages");
    assert!(alice.gossip().counters().batches_paced > 0);

    sleep_until(Instant::now() + Duration::from_secs(1)).await;
    for number in 0..50 {
        numbers.publish(&number).await.unwrap();
        sleep_until(Instant::now() + Duration::from_millis(1)).await;
    }
    assert_eq!(signed() - before, 50);
}

#[tokio::test(start_paused = true)]
async fn a_publisher_that_yields_to_many_short_tasks_builds_no_backlog() {
    let (_cluster, [alice, bob]) = start(["alice", "bob"]).await;
    let topic = |node: &Node| node.topic("numbers").unwrap().typed::<u32>();
    let numbers = topic(&alice);
    let mut subscription = topic(&bob).subscribe();
    // A yield lasts about 60 polls, and so 4 ms. The tasks of the nodes wait only for one poll.
    let load = tokio::spawn(poll_fn(|context| {
        _ = pin!(advance(Duration::from_micros(70))).poll(context);
        context.waker().wake_by_ref();
        Poll::<()>::Pending
    }));
    for number in 0..200 {
        numbers.publish(&number).await.unwrap();
        yield_now().await;
    }
    let published = Instant::now();
    for number in 0..200 {
        assert_eq!(value(&mut subscription).await, number);
    }
    load.abort();
    assert!(published.elapsed() < Duration::from_millis(20), "{:?}", published.elapsed());
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "processor time is what is compared")]
async fn a_new_subscription_costs_no_more_beside_many_others() {
    let (_cluster, [node]) = start(["node"]).await;
    let subscribe = |number: u32| node.topic(&format!("session/{number}")).unwrap().subscribe();
    // Other load hardly affects the quickest of many attempts.
    let cost = || {
        let attempts = (0..200).map(|number| {
            let begin = std::time::Instant::now();
            drop(subscribe(number));
            begin.elapsed()
        });
        attempts.min().unwrap().max(Duration::from_micros(1))
    };
    let alone = cost();
    let _sessions: Vec<_> = (0..20_000).map(subscribe).collect();
    let among_many = cost();
    eprintln!("a subscription takes {alone:?} alone, and {among_many:?} among 20,000");
    assert!(among_many < 20 * alone);
}

#[tokio::test(start_paused = true)]
async fn a_longer_path_and_paused_members_are_not_taken_for_load() {
    let troubles: [fn(&Cluster); 2] = [
        |cluster| {
            let latency = Duration::from_millis(75);
            cluster.network().set_default_link(Link { latency, ..Link::default() });
        },
        |cluster| ["carol", "dave"].into_iter().for_each(|name| cluster.pause(name)),
    ];
    for trouble in troubles {
        let (cluster, [alice, bob, ..]) = start(["alice", "bob", "carol", "dave"]).await;
        for round in 0..150 {
            if round == 50 {
                trouble(&cluster);
            }
            for node in [&alice, &bob] {
                node.topic("news").unwrap().publish("short").await.unwrap();
                node.broadcast(vec![7; 1000]).await.unwrap();
            }
            sleep_until(Instant::now() + Duration::from_millis(20)).await;
        }
        for node in [alice, bob] {
            assert_eq!(node.gossip().counters().batches_paced, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn two_short_outages_refuse_no_rumor() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let mut nodes = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        nodes.push(cluster.start_with(name, |node| node.preset(Preset::Lan)).await.unwrap());
    }
    sleep_until(Instant::now() + Duration::from_secs(5)).await;
    let mut broadcasts = JoinSet::new();
    for tenth in 0..80 {
        match tenth {
            20 | 35 => cluster.partition(&["a"]),
            30 | 55 => cluster.heal(),
            _ => (),
        }
        for node in &nodes {
            for node in vec![node.clone(); 10] {
                broadcasts.spawn(async move { node.broadcast(vec![0; 2000]).await });
            }
            sleep_until(Instant::now() + Duration::from_millis(20)).await;
        }
    }
    assert_eq!(broadcasts.join_all().await.into_iter().find_map(Result::err), None);
}
