//! Recipes of the guide under faults, in virtual time.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod forward;
mod presence;

use std::{collections::BTreeSet, time::Duration};

use rumormill::{CallError, Placement, Readiness, testing::Cluster};
use rumormill_testkit::Wait;
use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep_until},
};

use self::forward::Get;
use crate::seeds::shifted;

#[test]
fn the_guide_shows_the_tested_code() {
    let guide = include_str!("../../docs/guide/recipes.md");
    for file in [include_str!("recipes/forward.rs"), include_str!("recipes/presence.rs")] {
        let code = file[file.find("use ").unwrap()..].replace("pub(crate) ", "");
        assert!(guide.contains(&code), "{code}");
    }
}

#[tokio::test(start_paused = true)]
async fn forwards_to_a_silent_owner_delay_no_other_key() {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["front", "healthy", "silent"] {
        let node = cluster.start_with(name, |node| node.readiness(Readiness::Starting)).await;
        forward::serve(&node.unwrap()).await.unwrap();
    }
    let [front, healthy, silent] =
        ["front", "healthy", "silent"].map(|name| cluster.node(name).id());
    // The routers' own tables settle.
    sleep_until(Instant::now() + Duration::from_secs(10)).await;
    let caller = cluster.node("healthy");
    let owners = caller.owners(Placement::new("keys"));
    let table = WAIT.soon(owners.wait_for(|owners| owners.members().len() == 3)).await.unwrap();
    let key_of = |owner| {
        (0..1000).map(|key| key.to_string()).find(|key| table.owner(key) == Some(owner)).unwrap()
    };

    cluster.pause("silent");
    let mut stuck = JoinSet::new();
    // Together, these are more calls than the protocol has handlers.
    for _ in 0..10 {
        for _ in 0..500 {
            let call = caller.call(front, Get(key_of(silent))).timeout(Duration::from_secs(1));
            stuck.spawn(call.into_future());
        }
        for owner in [front, healthy] {
            caller
                .call(front, Get(key_of(owner)))
                .timeout(Duration::from_millis(100))
                .await
                .unwrap();
        }
    }
    for result in stuck.join_all().await {
        assert!(matches!(result, Err(CallError::Failed(_))), "no time for a fallback: {result:?}");
    }
    cluster.resume("silent");
    caller.call(front, Get(key_of(silent))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn users_are_online_while_any_of_their_sessions_and_its_server_last() {
    let mut cluster = Cluster::new(shifted(2));
    let a = cluster.start("a").await.unwrap();
    let b = cluster.start("b").await.unwrap();
    let _ann = presence::enter(a.state(), "lobby", 1, "ann").unwrap();
    let _elsewhere = presence::enter(a.state(), "lobby2", 2, "eve").unwrap();
    let ann_again = presence::enter(b.state(), "lobby", 1, "ann").unwrap();
    let _bob = presence::enter(b.state(), "lobby", 2, "bob").unwrap();

    let state = cluster.start("c").await.unwrap().state().clone();
    let (show, mut shown) = watch::channel(BTreeSet::new());
    let watching = tokio::spawn(presence::watch(state, "lobby", move |users| _ = show.send(users)));
    let mut expect = async |users: &[&str]| {
        WAIT.soon(shown.wait_for(|shown| shown.iter().eq(users))).await.unwrap();
    };
    expect(&["ann", "bob"]).await;
    drop(ann_again);
    let _cy = presence::enter(b.state(), "lobby", 3, "cy").unwrap();
    expect(&["ann", "bob", "cy"]).await;
    cluster.partition(&["b"]);
    expect(&["ann"]).await;
    cluster.heal();
    expect(&["ann", "bob", "cy"]).await;
    cluster.crash("a").await;
    expect(&["bob", "cy"]).await;
    cluster.start("b").await.unwrap();
    expect(&[]).await;
    cluster.leave("c").await;
    WAIT.soon(watching).await.unwrap();
}

const WAIT: Wait = Wait::within(Duration::from_secs(180));
