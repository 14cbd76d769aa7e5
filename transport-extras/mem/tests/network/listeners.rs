//! Tests of listeners, dials and the backlog.

use std::io;

use rumormill_transport_api::{
    Delivery, Error, Expect, Listener, NodeId, Reader, Target, Transport, Writer,
};
use rumormill_transport_mem::{Mem, Network};
use tokio::task::JoinSet;

use crate::network::support::{
    MS, assert_closed, assert_cut, listen, mem_on, number, numbered, poll_once, recv, send, slow,
    soon, target,
};

#[tokio::test(start_paused = true)]
async fn an_address_has_one_listener_of_each_kind() {
    let network = Network::new(1);
    let stream = mem_on(&network, "b", Delivery::Stream);
    let datagram = mem_on(&network, "b", Delivery::Datagram);
    let listeners = (listen(&stream, "mem://b:7").await, listen(&datagram, "mem://b:7").await);
    for mem in [&stream, &datagram] {
        let taken = mem.listen(&"mem://:7".parse().unwrap()).await;
        assert!(matches!(taken, Err(Error::InUse { .. })), "{taken:?}");
    }
    drop(listeners);
    listen(&stream, "mem://b:7").await;
    listen(&datagram, "mem://b:7").await;
}

#[tokio::test(start_paused = true)]
async fn a_dial_without_listener_is_unreachable() {
    let mem = mem_on(&Network::new(1), "a", Delivery::Stream);
    let refused = mem.dial(&target("mem://b:7")).await;
    let Err(Error::NoListener { addr, source }) = refused else { panic!("{refused:?}") };
    assert_eq!(addr.to_string(), "mem://b:7");
    assert_eq!(source.kind(), io::ErrorKind::ConnectionRefused);
}

#[tokio::test(start_paused = true)]
async fn a_full_backlog_is_busy_until_a_conn_is_accepted() {
    let network = Network::new(1);
    let b = mem_on(&network, "b", Delivery::Stream);
    let mut listener = listen(&b, "mem://b:7?backlog=2").await;
    let a = mem_on(&network, "a", Delivery::Stream);
    let dial = || async { a.dial(&target("mem://b:7")).await };
    let _waiting = (dial().await.unwrap(), dial().await.unwrap());
    let busy = dial().await;
    assert!(matches!(busy, Err(Error::Busy { .. })), "{busy:?}");
    assert_eq!(b.counters().conns_refused.get(), 1);
    listener.accept().await.unwrap();
    dial().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_dropped_listener_cuts_off_only_waiting_conns() {
    let network = Network::new(1);
    let mut listener = listen(&mem_on(&network, "b", Delivery::Stream), "mem://b:7").await;
    let a = mem_on(&network, "a", Delivery::Stream);
    let mut accepted_one = a.dial(&target("mem://b:7")).await.unwrap();
    let mut accepted = listener.accept().await.unwrap();
    let mut waiting = a.dial(&target("mem://b:7")).await.unwrap();
    drop(listener);
    assert_cut(recv(&mut waiting).await);
    assert_cut(send(&mut waiting, ["hello"]).await);
    send(&mut accepted_one, ["hello"]).await.unwrap();
    assert_eq!(recv(&mut accepted).await.unwrap(), ["hello"]);
    assert!(a.dial(&target("mem://b:7")).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_dropped_dial_is_a_cut_at_the_listener() {
    let network = Network::new(1);
    network.set_default_link(slow(10 * MS));
    let mut listener = listen(&mem_on(&network, "b", Delivery::Stream), "mem://b:7").await;
    let a = mem_on(&network, "a", Delivery::Stream);
    for (after, is_known) in [(5, false), (15, true)] {
        let dialed = tokio::time::timeout(after * MS, a.dial(&target("mem://b:7"))).await;
        assert!(dialed.is_err());
        match soon(listener.accept()).await {
            Some(accepted) if is_known => assert_cut(recv(&mut accepted.unwrap()).await),
            accepted => assert!(accepted.is_none() && !is_known),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn port_0_gets_an_unused_port() {
    let network = Network::new(1);
    let mem = mem_on(&network, "b", Delivery::Stream);
    let mut addrs = Vec::new();
    for text in ["mem://b:0", "mem://:0", "mem://b:0", "mem://c:0"] {
        addrs.push(listen(&mem, text).await.addr().to_string());
    }
    assert_eq!(addrs, ["mem://b:49152", "mem://b:49153", "mem://b:49154", "mem://c:49155"]);
    let refused = mem.dial(&target("mem://b:0")).await;
    assert!(matches!(refused, Err(Error::Address { .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_conn_has_complete_addresses() {
    let network = Network::new(1);
    let mem = mem_on(&network, "b", Delivery::Stream);
    let listeners =
        (listen(&mem, "mem://:7").await, listen(&mem, "mem://:7?delivery=datagram").await);
    for (text, listener) in [
        ("mem://:7?window=1KiB", &listeners.0),
        ("mem://:7?delivery=datagram&host=b&window=1KiB", &listeners.1),
    ] {
        let dialed = mem.dial(&target(text)).await.unwrap();
        assert_eq!(&dialed.info.remote, listener.addr());
    }
}

#[tokio::test(start_paused = true)]
async fn unsupported_expectations_are_refused() {
    let network = Network::new(1);
    for delivery in [Delivery::Stream, Delivery::Datagram] {
        let mem = mem_on(&network, "b", delivery);
        let listener = listen(&mem, "mem://b:7").await;
        let expect = Expect::Node(NodeId([7; 32]));
        let refused = mem.dial(&Target { expect, ..target("mem://b:7") }).await;
        assert!(matches!(refused, Err(Error::Unsupported { .. })), "{refused:?}");
        let from = Some(listener.addr().clone());
        let dialed = mem.dial(&Target { from, ..target("mem://b:7") }).await;
        let is_refused = matches!(dialed, Err(Error::Unsupported { .. }));
        assert_eq!(is_refused, delivery == Delivery::Stream, "{dialed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn silent_dialers_do_not_block_others() {
    let network = Network::new(1);
    for delivery in [Delivery::Stream, Delivery::Datagram] {
        let mut listener = listen(&mem_on(&network, "b", delivery), "mem://b:7").await;
        let a = mem_on(&network, "a", delivery);
        let mut silent = Vec::new();
        for _ in 0..1000 {
            silent.push(a.dial(&target("mem://b:7")).await.unwrap());
        }
        let mut dialed = a.dial(&target("mem://b:7")).await.unwrap();
        send(&mut dialed, ["hello"]).await.unwrap();
        let mut accepted = listener.accept().await.unwrap();
        while accepted.info.remote != dialed.info.local {
            accepted = listener.accept().await.unwrap();
        }
        assert_eq!(recv(&mut accepted).await.unwrap(), ["hello"]);
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_accepts_lose_no_conn() {
    let network = Network::new(1);
    network.set_default_link(slow(10 * MS));
    let mut listener = listen(&mem_on(&network, "b", Delivery::Stream), "mem://b:7").await;
    let a = mem_on(&network, "a", Delivery::Stream);
    let mut dialing = JoinSet::new();
    for _ in 0..100 {
        let a = a.clone();
        dialing.spawn(async move { a.dial(&target("mem://b:7")).await.unwrap() });
    }
    let mut accepted = Vec::new();
    while accepted.len() < 100 {
        match poll_once(listener.accept()).await {
            Some(conn) => accepted.push(conn.unwrap()),
            None => tokio::time::advance(MS / 10).await,
        }
    }
    assert!(poll_once(listener.accept()).await.is_none());
    assert_eq!(dialing.join_all().await.len(), 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_thousand_conns_echo_at_once() {
    let network = Network::new(1);
    let mut listener = listen(&mem_on(&network, "b", Delivery::Stream), "mem://b:7").await;
    let a = mem_on(&network, "a", Delivery::Stream);
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut echoes = JoinSet::new();
        for _ in 0..1000 {
            echoes.spawn(echo(listener.accept().await.unwrap()));
        }
        echoes.join_all().await;
    });
    for _ in 0..1000 {
        tasks.spawn(request_echoes(a.clone()));
    }
    tasks.join_all().await;
}

async fn request_echoes(a: Mem) {
    let mut conn = a.dial(&target("mem://b:7")).await.unwrap();
    for start in (0..200).step_by(50) {
        send(&mut conn, numbered(start..start + 50)).await.unwrap();
        let mut replies = Vec::new();
        while replies.len() < 50 {
            conn.reader.recv(&mut replies).await.unwrap();
        }
        assert!(replies.iter().map(number).eq(start..start + 50));
    }
    conn.writer.close().await.unwrap();
    assert_closed(recv(&mut conn).await);
}

async fn echo(mut conn: crate::network::support::TestConn) {
    while let Ok(arrived) = recv(&mut conn).await {
        send(&mut conn, arrived).await.unwrap();
    }
    conn.writer.close().await.unwrap();
}
