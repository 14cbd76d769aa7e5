//! What a program can do with the handles of a service and of owners, in virtual time.
#![cfg(all(feature = "testing", feature = "tower"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{future::poll_fn, time::Duration};

use rumormill::{
    Call, Caller, ItemSender, Never, NodeBuilder, Placement, Protocol, Readiness, StreamCall,
    protocol::{CallRequest, Denial, Handling, Incoming, Interceptor},
    testing::Cluster,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep_until},
};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

/// The reply is the name of the server.
#[derive(Serialize, Deserialize)]
struct Who;

impl Call for Who {
    const NAME: &str = "who/1";
    type Reply = String;
    type Error = Never;
}

/// The only item is the name of the server, and the call ends when that leaves.
#[derive(Serialize, Deserialize)]
struct Watch;

impl StreamCall for Watch {
    const NAME: &str = "watch/1";
    type Item = String;
    type Error = Never;
}

fn server(node: NodeBuilder, name: &'static str) -> NodeBuilder {
    let who = Protocol::calls(name, async |name: &str, _, Who| Ok(name.to_owned()));
    let bytes = Protocol::bytes("bytes/1", name, async |name: &'static str, _, _| Ok(name.into()));
    let watch =
        Protocol::stream_calls(name, async |name: &str, Watch, items: ItemSender<String>| {
            items.send(&name.to_owned()).await?;
            items.draining().await;
            Ok(())
        });
    let stream = Protocol::streams("stream/1", name, async |name: &str, mut stream| {
        stream.write_all(name.as_bytes()).await.unwrap();
        stream.shutdown().await.unwrap();
    });
    node.tag("role", "server").serve(who).serve(bytes).serve(watch).serve(stream)
}

async fn start(steps: fn(NodeBuilder) -> NodeBuilder) -> Cluster {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["a", "b", "c"] {
        cluster.start_with(name, |node| steps(server(node, name))).await.unwrap();
    }
    cluster.converged().await;
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_service_is_a_tower_service() {
    async fn call<S: tower::Service<Who>>(mut service: S) -> Result<S::Response, S::Error> {
        poll_fn(|context| service.poll_ready(context)).await?;
        service.call(Who).await
    }

    let cluster = start(|node| node).await;
    let service = cluster.node("a").service("role=server".parse().unwrap());
    assert!(["a", "b", "c"].contains(&&*call(service).await.unwrap()));
}

#[tokio::test(start_paused = true)]
async fn each_kind_of_request_reaches_the_owner_of_its_key() {
    let cluster = start(|node| node).await;
    let node = cluster.node("a");
    let owners = node.owners(Placement::new("keys").partitions(16));
    let ownership = owners.wait_for(|owners| owners.members().len() == 3).await.unwrap();
    for key in (0..12_u8).map(|key| [key]) {
        let owner =
            node.state().view().get(ownership.owner(key).unwrap()).unwrap().name().to_owned();
        assert_eq!(owners.call(key, Who).await.unwrap(), owner);
        assert_eq!(owners.call_bytes(key, "bytes/1", "").await.unwrap(), owner);
        let mut items = owners.call_stream(key, Watch).await.unwrap();
        assert_eq!(items.next().await.unwrap().unwrap(), owner);
        let mut read = String::new();
        owners.open(key, "stream/1").await.unwrap().read_to_string(&mut read).await.unwrap();
        assert_eq!(read, owner);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_for_items_goes_on_from_an_owner_that_is_silent() {
    let mut cluster = start(|node| node).await;
    let client = cluster.client("client").await.unwrap();
    let owners = client.owners(Placement::new("keys").partitions(16).replicas(2));
    let watch = async || owners.call_stream("key", Watch).await.unwrap().next().await.unwrap();
    let first = watch().await.unwrap();
    cluster.power_off(&first).await;
    assert_ne!(watch().await.unwrap(), first);
}

#[tokio::test(start_paused = true)]
async fn a_new_handle_names_the_owner_that_an_earlier_one_would() {
    let mut cluster = start(|node| node).await;
    let client = cluster.client("client").await.unwrap();
    let caller = cluster.start("caller").await.unwrap();
    let among = Placement::new("keys").among("role=server".parse().unwrap());
    let placement = || among.clone().partitions(16).settle(5 * SECOND);
    let call = async || {
        let handles = [caller.owners(placement()), client.owners(placement())];
        [handles[0].call("key", Who).await.unwrap(), handles[1].call("key", Who).await.unwrap()]
    };
    let before = call().await;
    cluster.node(&before[0]).state().set_readiness(Readiness::Draining).unwrap();
    sleep_until(Instant::now() + 4 * SECOND).await;
    assert_eq!(call().await, before);
    sleep_until(Instant::now() + 2 * SECOND).await;
    assert!(!call().await.contains(&before[0]));

    // Each handle reports its own changes.
    for _ in 0..2 {
        let change = caller.owners(placement()).changed().await.unwrap();
        assert_eq!((change.old.members().len(), change.new.members().len()), (0, 2));
    }
    let state = caller.state().clone();
    cluster.leave("caller").await;
    assert_eq!(state.owners(placement()).current().members().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_keeps_the_tables_with_handles_and_those_of_its_last_64_placements() {
    let cluster = start(|node| node).await;
    let node = cluster.node("a");
    let owners = |number: u32| node.owners(Placement::new(&number.to_string()).partitions(1));
    // A new table has no owners until its task has run.
    let is_kept = |number| owners(number).current().owner("key").is_some();
    let _held = owners(0);
    for number in 1..=65 {
        owners(number).changed().await.unwrap();
    }
    assert!((2..=65).all(is_kept));
    assert!(is_kept(0));
    assert!(!is_kept(1));
}

#[tokio::test(start_paused = true)]
async fn the_admin_api_shares_tables_and_prefers_a_placement_with_a_handle() {
    let cluster = start(|node| node).await;
    let state = cluster.node("a").state();
    let placement = |partitions| Placement::new("keys").partitions(partitions);
    let mut unlisted = state.internals().unlisted_owners(placement(1));
    unlisted.changed().await.unwrap();
    assert_eq!(state.internals().followed_placement("keys"), None);

    let held = state.owners(placement(1));
    assert_eq!(held.current().members().len(), 3);
    drop((unlisted, state.owners(placement(2))));
    assert_eq!(state.internals().followed_placement("keys"), Some(placement(1)));
    drop(held);
    assert_eq!(state.internals().followed_placement("keys"), Some(placement(2)));
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_the_drain_of_its_owner_and_goes_on_at_the_next_one() {
    let mut cluster = start(|node| node).await;
    let client = cluster.client("client").await.unwrap();
    let owners = client.owners(Placement::new("keys").partitions(16));
    let mut items = owners.call_stream("key", Watch).await.unwrap();
    let first = items.next().await.unwrap().unwrap();
    let leaver = cluster.node(&first).clone();
    let watch_again = async {
        assert_eq!(items.next().await, None);
        owners.call_stream("key", Watch).await.unwrap().next().await.unwrap().unwrap()
    };
    let ((), second) = tokio::join!(cluster.leave(&first), watch_again);
    assert_ne!(second, first);
    assert!(leaver.operator().drain_report().unwrap().is_complete());
}

#[tokio::test(start_paused = true)]
async fn a_call_through_tower_carries_metadata_and_a_deadline() {
    use tower::Service;

    let mut cluster = Cluster::new(shifted(1));
    let show = Protocol::calls((), async |(), caller: Caller, Who| {
        Ok(format!("{} {:.0?}", caller.metadata().get("tenant").unwrap(), caller.time_left()))
    });
    let node =
        cluster.start_with("a", |node| node.tag("role", "server").serve(show)).await.unwrap();
    let mut service = node.service("role=server".parse().unwrap());
    let mut client = node.protocols().client(node.id());
    let request = || CallRequest::new(Who).metadata("tenant", "acme");
    let minute = Duration::from_secs(60);

    assert_eq!(client.call(request()).await.unwrap(), "acme 10s");
    assert_eq!(client.call(request().timeout(minute)).await.unwrap(), "acme 60s");
    let limited = client.clone().timeout(minute / 2).call(request().timeout(minute));
    assert_eq!(limited.await.unwrap(), "acme 30s");
    let delayed = request().timeout(minute).timeout(2 * minute);
    sleep_until(Instant::now() + minute / 4).await;
    assert_eq!(Service::call(&mut service, delayed).await.unwrap(), "acme 45s");
    assert!(!client.call(request().metadata("no key", "")).await.unwrap_err().may_have_run());

    let forward = Protocol::bytes("forward/1", client, async |mut client, caller, _| {
        Ok(client.call(CallRequest::new(Who).inherit(caller)).await.unwrap().into())
    });
    node.serve(forward).unwrap();
    let call = node.call_bytes(node.id(), "forward/1", "").metadata("tenant", "other");
    assert_eq!(call.timeout(minute).await.unwrap(), "other 60s");
}

#[tokio::test(start_paused = true)]
async fn interceptors_nest_in_their_order() {
    tokio::task_local!(static PATH: String);

    struct Needs(&'static str);

    impl Interceptor for Needs {
        fn admit(&self, request: &Incoming<'_>) -> Result<(), Denial> {
            request.metadata().get(self.0).map(drop).ok_or_else(|| Denial::new(self.0))
        }

        fn around(&self, _: &Incoming<'_>, handling: Handling) -> Handling {
            Box::pin(
                PATH.scope(PATH.try_with(String::clone).unwrap_or_default() + self.0, handling),
            )
        }
    }

    let cluster =
        start(|node| node.interceptor(Needs("x")).interceptor(Needs("y")).interceptor(Needs("z")))
            .await;
    let server = cluster.node("b");
    server.serve(Protocol::bytes("path/1", (), async |(), _, _| Ok(PATH.get().into()))).unwrap();
    let call = |keys: &[&str]| {
        let call = cluster.node("a").call_bytes(server.id(), "path/1", "");
        keys.iter().fold(call, |call, key| call.metadata(key, ""))
    };
    for (keys, reason) in [(&["z"][..], ": x"), (&["x"], ": y"), (&["x", "y"], ": z")] {
        assert!(call(keys).await.unwrap_err().to_string().ends_with(reason));
    }
    assert_eq!(call(&["x", "y", "z"]).await.unwrap(), "xyz");
}
