//! What a node sends to a member after its view has shown a restart goes to the new process.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Admission, Inbox, Node, NodeId, Preset, Protocol,
    identity::SecretKey,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::{quick_or_full, rows};
use tokio::time::{Instant, sleep_until, timeout};

use crate::seeds::shifted;

#[derive(Clone, Copy, Debug)]
enum End {
    Crash,
    Leave,
}

/// What is sent first after the restart.
#[derive(Clone, Copy, Debug)]
enum Traffic {
    Call,
    Message,
    Stream,
}

#[tokio::test(start_paused = true)]
async fn a_call_succeeds() {
    check(Traffic::Call).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_arrives() {
    check(Traffic::Message).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_opens() {
    check(Traffic::Stream).await;
}

async fn check(traffic: Traffic) {
    let quick = [(Transports::Both, End::Crash), (Transports::Datagram, End::Leave)];
    let further = [
        (Transports::Both, End::Leave),
        (Transports::Datagram, End::Crash),
        (Transports::Stream, End::Crash),
        (Transports::Stream, End::Leave),
    ];
    for (transports, end) in rows(quick, further) {
        let cluster = Cluster::new(shifted(1)).with_transports(transports);
        let link = Link { latency: Duration::from_millis(10), ..Link::default() };
        cluster.network().set_default_link(link);
        let _seed = start(&cluster, transports, b'a').await;
        let (mut member, _) = start(&cluster, transports, b'b').await;
        let (sender, _) = start(&cluster, transports, b'c').await;
        let id = member.id();
        // The restarts fall into different phases of the probes and the gossip.
        for round in 0..quick_or_full(8, 20) {
            wait_ms(8000 + round * 137 % 1000).await;
            sender.call_bytes(id, "echo/1", "before").await.unwrap();
            wait_ms(100).await;
            let old = sender.state().view().get(id).unwrap().epoch();
            match end {
                End::Crash => member.crash().await,
                End::Leave => _ = member.leave().await,
            }
            wait_ms(20 + round * 53 % 400).await;
            let inbox;
            (member, inbox) = start(&cluster, transports, b'b').await;
            let state = sender.state();
            let restarted = state.wait_for(|view| view.get(id).is_some_and(|it| it.epoch() != old));
            timeout(DEADLINE, restarted).await.unwrap();
            let sent = send(traffic, &sender, id, inbox).await;
            assert_eq!(sent, Ok(()), "{transports:?}, {end:?}, round {round}");
        }
    }
}

async fn start(cluster: &Cluster, transports: Transports, name: u8) -> (Node, Inbox) {
    let seed = if transports == Transports::Datagram { "mem+udp://a:1" } else { "mem://a:1" };
    let builder = cluster.builder(&char::from(name).to_string(), Admission::Open).unwrap();
    builder
        .preset(Preset::Lan)
        .identity(SecretKey::from_bytes(&[name; 32]))
        .serve(Protocol::bytes("echo/1", (), async |(), _, bytes| Ok(bytes)))
        .serve(Protocol::streams("stream/1", (), async |(), _stream| ()))
        .join(seed)
        .start_with_inbox()
        .await
        .unwrap()
}

async fn send(traffic: Traffic, from: &Node, to: NodeId, mut inbox: Inbox) -> Result<(), String> {
    match traffic {
        Traffic::Call => {
            from.call_bytes(to, "echo/1", "after").await.map(drop).map_err(|it| it.to_string())
        }
        Traffic::Message => {
            from.send(to, "after").unwrap();
            timeout(DEADLINE, inbox.recv()).await.map(drop).map_err(|it| it.to_string())
        }
        Traffic::Stream => from.open(to, "stream/1").await.map(drop).map_err(|it| it.to_string()),
    }
}

async fn wait_ms(millis: u64) {
    sleep_until(Instant::now() + Duration::from_millis(millis)).await;
}

const DEADLINE: Duration = Duration::from_secs(10);
