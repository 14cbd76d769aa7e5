//! Clients, which call and follow the members without being one, in virtual time.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeSet, num::NonZeroU64, time::Duration};

use rumormill::{
    Admission, Caller, Client, FollowError, MemberChange, Node, NodeBuilder, NodeId, Placement,
    Preset, Protocol, Readiness, Secret, Selector, StartError,
    discovery::{self, Candidate, Source},
    identity::SecretKey,
    protocol::ErrorKind,
    state::{Edit, MemberChanges, Removal},
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::Wait;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);
const WAIT: Wait = Wait::within(Duration::from_secs(120)).every(Duration::from_millis(50));
const NAMES: [&str; 3] = ["a", "b", "c"];

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Serves calls that take as many seconds as their request has bytes.
fn server(node: NodeBuilder) -> NodeBuilder {
    let work = Protocol::bytes("work/1", (), async |(), _, request| {
        pause(SECOND * request.len() as u32).await;
        Ok(request)
    });
    node.tag("role", "server").serve(work)
}

fn servers() -> Selector {
    "role=server".parse().unwrap()
}

async fn start_servers(cluster: &mut Cluster, names: &[&str]) {
    for name in names {
        cluster.start_with(name, server).await.unwrap();
    }
    cluster.converged().await;
}

fn followed_name(client: &Client) -> String {
    client.view().get(client.followed().unwrap()).unwrap().name().into()
}

fn ready_names(client: &Client) -> Vec<String> {
    let view = client.view().select(&servers()).ready();
    view.iter()
        .map(|member| member.name().to_owned())
        .collect::<BTreeSet<_>>()
        .into_iter()
        .collect()
}

/// Waits for a change of a kind, and skips those of suspicions and readiness before it.
async fn expect(changes: &mut MemberChanges, node: NodeId, is_it: fn(&MemberChange) -> bool) {
    loop {
        let change = timeout(60 * SECOND, changes.next()).await.unwrap().unwrap();
        if change.member().id() == node && is_it(&change) {
            return;
        }
        assert!(matches!(change, MemberChange::Changed { .. }), "{change:?}");
    }
}

async fn follow_error(builder: NodeBuilder) -> FollowError {
    match builder.start_client().await {
        Err(StartError::Client(error)) => error,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn sixty_short_lived_clients_move_no_key_and_leave_nothing_behind() {
    let mut cluster = Cluster::new(shifted(1));
    start_servers(&mut cluster, &NAMES).await;
    let a = cluster.node("a");
    let mut owners = a.owners(Placement::new("keys").partitions(16));
    while owners.changed().await.unwrap().new.members().len() < 3 {}
    let mut events = a.gossip().events();
    for number in 0..60 {
        let client = cluster.client(&format!("client-{number}")).await.unwrap();
        client.service(servers()).call_bytes("work/1", "").await.unwrap();
        if number % 2 == 0 {
            client.close().await;
        }
    }
    assert!(timeout(20 * SECOND, owners.changed()).await.is_err());
    assert!(events.try_recv().is_err());
    for node in NAMES.map(|name| cluster.node(name)) {
        assert_eq!((node.gossip().members().len(), node.endpoint().peers().len()), (2, 2));
        assert_eq!(node.protocols().stats().served["rumormill/members/1"].running, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_follows_joins_drains_restarts_failures_and_leaves() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        let mut cluster = Cluster::new(shifted(2)).with_transports(transports);
        let a = cluster.start("a").await.unwrap();
        let client = cluster.client("client").await.unwrap();
        let (view, mut changes) = client.watch_selected(&servers());
        assert!(view.is_empty() && client.view().ids().eq([a.id()]));

        let b = cluster.start_with("b", server).await.unwrap();
        let id = b.id();
        expect(&mut changes, id, |it| matches!(it, MemberChange::Added(_))).await;
        client.call_bytes(id, "work/1", "").await.unwrap();
        b.state().update(|edit| _ = edit.set("big", [7; 9999]).set_tag("zone", "x")).unwrap();
        b.state().set_readiness(Readiness::Draining).unwrap();
        expect(&mut changes, id, |it| !it.member().is_ready()).await;
        let member = client.view().get(id).cloned().unwrap();
        assert_eq!((member.tag("zone"), member.state().unwrap().get("big")), (Some("x"), None));

        cluster.start_with("b", server).await.unwrap();
        expect(&mut changes, id, |it| matches!(it, MemberChange::Restarted { .. })).await;
        client.call_bytes(id, "work/1", "").await.unwrap();

        let call = client.call_bytes(id, "work/1", [0; 500]).timeout(600 * SECOND);
        let call = tokio::spawn(call.into_future());
        pause(SECOND).await;
        cluster.crash("b").await;
        let is_failure =
            |it: &_| matches!(it, MemberChange::Removed { reason: Removal::Failed, .. });
        expect(&mut changes, id, is_failure).await;
        let error = timeout(SECOND, call).await.unwrap().unwrap().unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::PeerGone));

        cluster.start_with("b", server).await.unwrap();
        expect(&mut changes, id, |it| matches!(it, MemberChange::Added(_))).await;
        client.call_bytes(id, "work/1", "").await.unwrap();
        // The others may find it before it has joined, and until then it knows no member to notify.
        cluster.converged().await;
        cluster.leave("b").await;
        let is_leave = |it: &_| matches!(it, MemberChange::Removed { reason: Removal::Left, .. });
        expect(&mut changes, id, is_leave).await;

        client.close().await;
        assert!(changes.next().await.is_none());
        assert_eq!(client.followed(), Err(FollowError::Closed));
        let error = client.call_bytes(a.id(), "work/1", "").await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::Closed));
    }
}

#[tokio::test(start_paused = true)]
async fn no_call_fails_while_each_member_is_replaced() {
    let mut cluster = Cluster::new(shifted(3));
    start_servers(&mut cluster, &NAMES).await;
    let client = cluster.client("client").await.unwrap();
    let service = client.service(servers());
    let load = tokio::spawn(async move {
        loop {
            service.call_bytes("work/1", "").await.unwrap();
            pause(SECOND / 10).await;
        }
    });
    for (old, new) in NAMES.into_iter().zip(["d", "e", "f"]) {
        cluster.leave(old).await;
        start_servers(&mut cluster, &[new]).await;
    }
    WAIT.until(|| ready_names(&client) == ["d", "e", "f"]).await;
    assert!(!load.is_finished());
}

#[cfg(feature = "typed")]
#[tokio::test(start_paused = true)]
async fn a_client_gets_items_and_its_propagator_fills_the_metadata() {
    use rumormill::{ItemSender, Never, StreamCall, protocol::Metadata};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Tenants;

    impl StreamCall for Tenants {
        const NAME: &str = "tenants/1";
        type Item = Option<String>;
        type Error = Never;
    }

    let tenants =
        Protocol::stream_calls((), async |(), _: Tenants, items: ItemSender<Option<String>>| {
            Ok(items.send(&items.metadata().get("tenant").map(str::to_owned)).await?)
        });
    let mut cluster = Cluster::new(shifted(16));
    let a = cluster.start_with("a", |node| server(node).serve(tenants)).await.unwrap();
    let propagator = |metadata: &mut Metadata| metadata.insert("tenant", "acme").unwrap();
    let client = cluster.client_with("client", |it| it.propagator(propagator)).await.unwrap();
    let service = client.service(servers());
    for call in [client.call_stream(a.id(), Tenants), service.call_stream(Tenants)] {
        let mut items = call.await.unwrap();
        assert_eq!(items.next().await, Some(Ok(Some("acme".into()))));
        assert_eq!(items.next().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_has_the_owners_of_the_members() {
    let mut cluster = Cluster::new(shifted(4));
    start_servers(&mut cluster, &NAMES).await;
    let client = cluster.client("client").await.unwrap();
    let placement = Placement::new("carts").among(servers()).partitions(64).replicas(2);
    let ours = client.owners(placement.clone());
    let theirs = cluster.node("a").owners(placement);
    for members in [3, 2] {
        let ours = ours.wait_for(|owners| owners.members().len() == members).await.unwrap();
        let theirs = theirs.wait_for(|owners| owners.members().len() == members).await.unwrap();
        assert_eq!((ours.fingerprint(), ours.my_partitions().count()), (theirs.fingerprint(), 0));
        if members == 3 {
            cluster.leave("c").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn another_member_is_followed_when_one_crashes_or_falls_silent() {
    let mut cluster = Cluster::new(shifted(5));
    start_servers(&mut cluster, &NAMES).await;
    let client = cluster.client("client").await.unwrap();
    let first = followed_name(&client);
    cluster.crash(&first).await;
    pause(SECOND).await;
    let second = followed_name(&client);
    assert_ne!(second, first);
    cluster.pause(&second);
    pause(4 * SECOND).await;
    assert!(![first, second].contains(&followed_name(&client)));
}

#[tokio::test(start_paused = true)]
async fn a_client_leaves_a_member_that_is_cut_off_from_the_others() {
    let mut cluster = Cluster::new(shifted(6));
    start_servers(&mut cluster, &NAMES).await;
    let client = cluster.client("client").await.unwrap();
    let lonely = followed_name(&client);
    let others: Vec<_> = NAMES.into_iter().filter(|name| *name != lonely).collect();
    others.iter().for_each(|other| cluster.network().partition_both(&lonely, other));
    WAIT.until(|| ready_names(&client) == others).await;

    // The same holds for a client that has only the address of that member.
    WAIT.until(|| cluster.node(&lonely).gossip().live_members().is_empty()).await;
    let builder = cluster.builder("late", Admission::Open).unwrap();
    let late = builder.join_all(cluster.node(&lonely).addresses()).start_client().await.unwrap();
    WAIT.until(|| ready_names(&late) == others).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_cut_off_keeps_its_view_says_why_and_returns() {
    let mut cluster = Cluster::new(shifted(7));
    start_servers(&mut cluster, &["a", "b"]).await;
    let client = cluster.client("client").await.unwrap();
    cluster.partition(&["client"]);
    WAIT.until(|| matches!(client.followed(), Err(FollowError::Unreachable { .. }))).await;
    start_servers(&mut cluster, &["c"]).await;
    assert_eq!(ready_names(&client), ["a", "b"]);
    WAIT.until(|| NAMES.iter().all(|name| cluster.node(name).endpoint().peers().len() == 2)).await;
    cluster.heal();
    WAIT.until(|| ready_names(&client) == NAMES).await;
}

#[tokio::test(start_paused = true)]
async fn one_address_of_several_suffices_and_an_error_names_the_others() {
    let mut cluster = Cluster::new(shifted(8));
    start_servers(&mut cluster, &["a", "silent"]).await;
    cluster.pause("silent");
    let builder = || cluster.builder("client", Admission::Open).unwrap();
    assert_eq!(follow_error(builder()).await, FollowError::NoAddress);
    let dead = || builder().join("mem://nowhere:1").join("mem://silent:1");
    for _ in 0..4 {
        let client = timeout(4 * SECOND, dead().join("mem://a:1").start_client()).await;
        assert_eq!(followed_name(&client.unwrap().unwrap()), "a");
    }
    let text = follow_error(dead()).await.to_string();
    assert!(text.contains("mem://nowhere:1") && text.contains("mem://silent:1"), "{text}");

    let joiner = cluster.builder("joiner", Admission::Open).unwrap().join("mem://nowhere:1");
    let _joiner = joiner.start().await.unwrap();
    let text = follow_error(builder().join("mem://joiner:1")).await.to_string();
    assert!(text.contains("has not joined"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_client_finds_members_by_a_source() {
    let mut cluster = Cluster::new(shifted(9));
    start_servers(&mut cluster, &["a"]).await;
    let builder = cluster.builder("client", Admission::Open).unwrap();
    let client = builder.discover_with("fixed", Fixed).start_client().await.unwrap();
    assert_eq!(ready_names(&client), ["a"]);
}

struct Fixed;

impl Source for Fixed {
    async fn candidates(&self) -> Result<Vec<Candidate>, discovery::Error> {
        Ok(vec![Candidate::new("mem://a:1".parse().unwrap())])
    }
}

#[tokio::test(start_paused = true)]
async fn foreign_and_removed_clients_are_refused_and_so_is_a_removed_member() {
    let cluster = Cluster::new(shifted(10));
    let secret = Secret::generate();
    let builder = |name| cluster.builder(name, secret.clone()).unwrap().join("mem://a:1");
    let a = server(builder("a")).start().await.unwrap();
    let b = server(builder("b")).start().await.unwrap();
    let foreign = |admission| cluster.builder("foreign", admission).unwrap().join("mem://a:1");
    let other_cluster = builder("foreign").set("node.cluster", "other");
    for builder in [foreign(Admission::Open), foreign(Secret::generate().into()), other_cluster] {
        let error = follow_error(builder).await;
        assert!(matches!(error, FollowError::Refused { .. }), "{error}");
    }

    let key = SecretKey::generate();
    let removed = builder("removed").identity(key.clone()).start_client().await.unwrap();
    WAIT.until(|| ready_names(&removed) == ["a", "b"]).await;
    removed.call_bytes(b.id(), "work/1", "").await.unwrap();
    b.operator().remove(removed.id()).await.unwrap();
    WAIT.until(|| matches!(removed.followed(), Err(FollowError::Refused { .. }))).await;
    let error = removed.service(servers()).call_bytes("work/1", "").await.unwrap_err();
    assert!(!error.may_have_run(), "{error}");
    drop(removed);
    let error = follow_error(builder("removed").identity(key)).await;
    assert!(matches!(error, FollowError::Refused { .. }), "{error}");

    // The client cannot tell a removed member from one that is cut off, unless it learns of the removal.
    let client = builder("client").join("mem://b:1").start_client().await.unwrap();
    a.operator().remove(b.id()).await.unwrap();
    WAIT.until(|| ready_names(&client) == ["a"]).await;
    pause(SECOND).await;
    a.crash().await;
    WAIT.until(|| matches!(client.followed(), Err(FollowError::Refused { .. }))).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_with_the_key_of_a_member_is_closed() {
    let mut cluster = Cluster::new(shifted(11));
    let key = SecretKey::generate();
    let a = cluster.start("a").await.unwrap();
    let client = cluster.client_with("client", |it| it.identity(key.clone())).await.unwrap();
    let b = cluster.start("b").await.unwrap();
    let twin = cluster.builder("twin", Admission::Open).unwrap().identity(key);
    let twin = twin.join_all(b.addresses()).start().await.unwrap();
    WAIT.until(|| client.followed() == Err(FollowError::SameKey)).await;
    pause(20 * SECOND).await;
    a.call_bytes(twin.id(), "none/1", "").await.unwrap_err();
    assert_eq!(a.gossip().live_members().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_full_member_passes_clients_on_and_dead_ones_make_room() {
    let mut cluster = Cluster::new(shifted(12));
    let small = |node| server(node).set("endpoint.max_conns", 8);
    let a = cluster.start_with("a", small).await.unwrap();
    let connect = async |cluster: &Cluster, name| {
        let builder = cluster.builder(name, Admission::Open).unwrap();
        builder.join("mem://a:1").start_client().await.unwrap()
    };
    let followers = |node: &Node| node.protocols().stats().served["rumormill/members/1"].running;
    let _first = [connect(&cluster, "one").await, connect(&cluster, "two").await];
    let third = connect(&cluster, "three").await;
    third.call_bytes(a.id(), "work/1", "").await.unwrap();
    let b = cluster.start_with("b", server).await.unwrap();
    WAIT.until(|| third.followed() == Ok(b.id())).await;
    WAIT.until(|| followers(&a) == 2).await;
    assert!(a.prometheus().contains("\nrumormill_clients 2\n"));
    let none_turned_away = "\nrumormill_clients_turned_away_total 0\n";
    assert_eq!([&a, &b].map(|node| node.prometheus().contains(none_turned_away)), [false, true]);

    cluster.partition(&["one", "two"]);
    pause(16 * SECOND).await;
    let fourth = connect(&cluster, "four").await;
    pause(5 * SECOND).await;
    assert_eq!((fourth.followed(), followers(&a)), (Ok(a.id()), 1));
}

#[tokio::test(start_paused = true)]
async fn a_member_forgets_a_client_and_keeps_another_peer_without_addresses() {
    let mut cluster = Cluster::new(shifted(17));
    let a = cluster.start("a").await.unwrap();
    let client = cluster.client("client").await.unwrap();
    // It connects, and ends before it has joined.
    let other = cluster.builder("other", Admission::Open).unwrap().start().await.unwrap();
    other.endpoint().connect(&a.addresses()[0]).await.unwrap();
    WAIT.until(|| a.endpoint().peers().len() == 2).await;
    other.crash().await;
    client.close().await;
    pause(20 * SECOND).await;
    assert!(a.endpoint().peers().iter().map(|peer| peer.node).eq([other.id()]));
}

#[tokio::test(start_paused = true)]
async fn a_handler_learns_that_its_client_has_crashed() {
    let mut cluster = Cluster::new(shifted(13));
    let (sender, mut gone) = mpsc::channel(1);
    let poll = Protocol::bytes("poll/1", sender, async |sender, caller: Caller, request| {
        caller.gone().await;
        sender.send(()).await.unwrap();
        Ok(request)
    });
    let a = cluster.start_with("a", |node| node.serve(poll)).await.unwrap();
    let client = cluster.client("client").await.unwrap();
    let call = client.call_bytes(a.id(), "poll/1", "").timeout(3600 * SECOND);
    let _call = tokio::spawn(call.into_future());
    assert!(timeout(20 * SECOND, gone.recv()).await.is_err());
    cluster.partition(&["client"]);
    timeout(60 * SECOND, gone.recv()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_outlasts_its_idle_conn() {
    let mut cluster = Cluster::new(shifted(14));
    for name in ["a", "b"] {
        cluster.start_with(name, |node| server(node).set("endpoint.idle", "5s")).await.unwrap();
    }
    cluster.converged().await;
    let client = cluster.client("client").await.unwrap();
    let other = client.view().ids().find(|node| client.followed() != Ok(*node)).unwrap();
    client.call_bytes(other, "work/1", [0; 42]).timeout(60 * SECOND).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_long_list_arrives_over_a_slow_link() {
    let mut cluster = Cluster::new(shifted(15));
    for name in NAMES {
        let node = cluster.start_with(name, |node| server(node).preset(Preset::Lan)).await.unwrap();
        let tags = |edit: &mut Edit| {
            (0..200).for_each(|number| _ = edit.set_tag(&format!("t{number}"), &"x".repeat(250)));
        };
        node.state().update(tags).unwrap();
    }
    pause(5 * SECOND).await;
    let link =
        Link { latency: SECOND / 10, bandwidth: NonZeroU64::new(125_000), ..Link::default() };
    cluster.network().set_link("a", "client", link);
    let builder = cluster.builder("client", Admission::Open).unwrap();
    let client = builder.join("mem://a:1").start_client().await.unwrap();
    assert!(client.view().iter().map(|member| member.state().unwrap().len()).eq([201; 3]));
}

#[tokio::test(start_paused = true)]
async fn replies_reach_clients_whose_conns_are_evicted() {
    let mut cluster = Cluster::new(shifted(18));
    let a =
        cluster.start_with("a", |node| server(node).set("endpoint.max_conns", 8)).await.unwrap();
    let mut calls = tokio::task::JoinSet::new();
    for number in 0..12 {
        let client = cluster.client(&format!("client-{number}")).await.unwrap();
        let call = client.call_bytes(a.id(), "work/1", [0; 20]).timeout(300 * SECOND);
        calls.spawn(async move { (call.await.is_ok(), client) });
        pause(SECOND).await;
    }
    let results = timeout(25 * SECOND, calls.join_all()).await.unwrap();
    assert!(results.iter().all(|(is_ok, _)| *is_ok));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_closes_ends_its_calls_and_streams_at_once() {
    let mut cluster = Cluster::new(shifted(19));
    let poll = Protocol::bytes("poll/1", (), async |(), caller: Caller, request| {
        caller.gone().await;
        Ok(request)
    });
    let tail = Protocol::streams("tail/1", (), async |(), stream| stream.closed().await);
    let a = cluster.start_with("a", |node| node.serve(poll).serve(tail)).await.unwrap();
    let running = || ["poll/1", "tail/1"].map(|name| a.protocols().stats().served[name].running);
    let client = cluster.client("client").await.unwrap();
    let call = client.call_bytes(a.id(), "poll/1", "").timeout(3600 * SECOND);
    let call = tokio::spawn(call.into_future());
    let dropped = client.open(a.id(), "tail/1").await.unwrap();
    let _kept = client.open(a.id(), "tail/1").await.unwrap();
    WAIT.until(|| running() == [1, 2]).await;
    drop(dropped);
    client.close().await;
    pause(SECOND / 10).await;
    assert_eq!(running(), [0, 0]);
    assert_eq!(call.await.unwrap().unwrap_err().kind(), Some(ErrorKind::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_client_that_is_refused_for_the_key_of_a_member_does_that_member_no_harm() {
    for transports in [Transports::Stream, Transports::Datagram] {
        let mut cluster = Cluster::new(shifted(20)).with_transports(transports);
        let key = SecretKey::from_bytes(&[9; 32]);
        let a = cluster.start("a").await.unwrap();
        let b = cluster.start_with("b", |node| server(node).identity(key.clone())).await.unwrap();
        cluster.converged().await;
        let call = a.call_bytes(b.id(), "work/1", [0; 20]).timeout(30 * SECOND);
        let call = tokio::spawn(call.into_future());
        pause(SECOND).await;
        let client = || cluster.builder("client", Admission::Open).unwrap().identity(key.clone());
        for member in [&a, &b] {
            assert_eq!(
                follow_error(client().join_all(member.addresses())).await,
                FollowError::SameKey
            );
        }
        call.await.unwrap().unwrap();

        let id = b.id();
        b.leave().await;
        WAIT.until(|| a.state().view().get(id).is_none()).await;
        client().join_all(a.addresses()).start_client().await.unwrap();
    }
}
