//! Tests that run over each reliable transport.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::pool::{Ended, Error, Idempotency, Limits, Pool};
use rumormill_transport_api::{
    Counter, Error as TransportError, Listener, Reader, Target, Writer, serve,
};
use tokio::{sync::mpsc, task::JoinSet};

use crate::pool::fixture::{
    Fixture, SECOND, WAIT, accept, close, recv_one, send_reply, send_request, target_of,
};

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_burst_over_unix_waits_for_a_full_backlog() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = Fixture::new();
    let listener =
        fixture.listen(&format!("unix://{}/socket?backlog=4", folder.path().display())).await;
    let pool = fixture.pool(Limits { dial: 30 * SECOND, ..Limits::default() });
    let mut requests = JoinSet::new();
    for _ in 0..30 {
        let pool = pool.clone();
        let target = Target::new(listener.addr().clone());
        requests.spawn(async move {
            pool.request(&target, "?", Idempotency::Idempotent, 30 * SECOND).await
        });
    }
    rumormill_testkit::until(|| pool.snapshot().created > 0).await;
    let _server = serve(listener, Default::default(), async |_, request| Some(request));
    assert!(requests.join_all().await.iter().all(Result::is_ok));
}

macro_rules! over {
    ($($(#[$attribute:meta])* $scheme:ident),*) => {$(
        $(#[$attribute])*
        mod $scheme {
            over!(@tests $scheme:
                concurrent_users_get_their_own_replies_over_reused_conns,
                a_late_reply_reaches_no_other_user,
                idempotent_requests_never_see_that_a_server_closes_its_conns,
                messages_arrive_although_their_conns_are_displaced,
                an_idle_conn_is_closed_however_it_leaves_the_pool,
                the_messages_of_a_pool_count_for_its_transport
            );
        }
    )*};
    (@tests $scheme:ident: $($test:ident),*) => {$(
        #[tokio::test]
        async fn $test() {
            super::$test(stringify!($scheme)).await;
        }
    )*};
}

over!(
    mem,
    #[cfg(windows)]
    pipe,
    quic,
    tcp,
    tls,
    #[cfg(unix)]
    unix,
    ws,
    wss
);

/// Limits whose timeouts a busy machine does not reach.
fn patient() -> Limits {
    Limits { wait: 60 * SECOND, dial: 60 * SECOND, ..Limits::default() }
}

async fn concurrent_users_get_their_own_replies_over_reused_conns(scheme: &str) {
    let fixture = Fixture::new();
    let server = fixture.echo(&fixture.free_addr(scheme), Duration::ZERO).await;
    let pool = fixture.pool(patient());
    let mut users = JoinSet::new();
    for user in 0..4 {
        let pool = pool.clone();
        let peer = target_of(&server);
        users.spawn(async move {
            for index in 0..50 {
                let request = format!("{user} {index}");
                assert_eq!(send_request(&pool, &peer, &request).await.expect("a reply"), request);
            }
        });
    }
    users.join_all().await;
    assert!(pool.snapshot().created <= 4, "{pool:?}");
    close(pool).await;
}

async fn a_late_reply_reaches_no_other_user(scheme: &str) {
    let fixture = Fixture::new();
    let mut listener = fixture.listen(&fixture.free_addr(scheme)).await;
    let peer = Target::new(listener.addr().clone());
    let pool = fixture.pool(patient());
    let mut late = tokio::select! {
        reply = send_request(&pool, &peer, "cancelled") => panic!("{reply:?}"),
        conn = async {
            let mut conn = accept(&mut listener).await;
            recv_one(&mut conn).await;
            conn
        } => conn,
    };
    // The conn may be closed already.
    late.writer.send(&mut ["late"].into_iter().collect()).await.ok();
    let (reply, _conn) = tokio::join!(send_request(&pool, &peer, "next"), async {
        let mut conn = accept(&mut listener).await;
        send_reply(&mut conn).await;
        conn
    });
    assert_eq!(reply.expect("a reply"), "next");
    assert_eq!(pool.snapshot().ended(Ended::Dirty), 1);
    close(pool).await;
}

/// The server ends each conn after a few replies, at any moment.
async fn idempotent_requests_never_see_that_a_server_closes_its_conns(scheme: &str) {
    let fixture = Fixture::new();
    let mut listener = fixture.listen(&fixture.free_addr(scheme)).await;
    let peer = Target::new(listener.addr().clone());
    let server = tokio::spawn(async move {
        for index in 0..usize::MAX {
            let mut conn = accept(&mut listener).await;
            for _ in 0..=index % 3 {
                send_reply(&mut conn).await;
            }
            conn.writer.close().await.ok();
        }
    });
    let pool = fixture.pool(patient());
    for _ in 0..30 {
        assert_eq!(send_request(&pool, &peer, "?").await.expect("a reply"), "?");
    }
    assert_eq!(pool.snapshot().created, 15);
    close(pool).await;
    server.abort();
}

async fn messages_arrive_although_their_conns_are_displaced(scheme: &str) {
    let fixture = Fixture::new();
    let arrived = Arc::new(Counter::default());
    let mut servers = Vec::new();
    for _ in 0..12 {
        let arrived = arrived.clone();
        let listener = fixture.listen(&fixture.free_addr(scheme)).await;
        servers.push(serve(listener, Default::default(), move |_, _| {
            arrived.add(1);
            async { None }
        }));
    }
    let pool = fixture.pool(Limits { conns: 3, ..patient() });
    let mut users = JoinSet::new();
    for server in &servers {
        users.spawn(send_one_way(pool.clone(), target_of(server)));
    }
    for sent in users.join_all().await {
        sent.expect("a sent message");
    }
    assert_eq!(pool.snapshot().ended(Ended::Displaced), 9);
    close(pool).await;
    WAIT.until(|| arrived.get() == 12).await;
}

async fn send_one_way(pool: Pool, target: Target) -> Result<(), Error> {
    let mut conn = pool.checkout(&target).await?;
    // It takes QUIC several round trips.
    conn.send(vec![0; 100_000]).await?;
    conn.give_back();
    Ok(())
}

/// How a conn leaves its pool.
#[derive(Clone, Copy, Debug)]
enum Exit {
    EndpointClosed,
    Expired,
    Forgotten,
    NotGivenBack,
    PoolDropped,
    ReturnedAfterClose,
    Surplus,
}

async fn an_idle_conn_is_closed_however_it_leaves_the_pool(scheme: &str) {
    let fixture = Fixture::new();
    let mut listener = fixture.listen(&fixture.free_addr(scheme)).await;
    let peer = Target::new(listener.addr().clone());
    let (sender, mut ends) = mpsc::channel(1);
    let server = tokio::spawn(async move {
        loop {
            let mut conn = accept(&mut listener).await;
            let mut arrived = Vec::new();
            let end = loop {
                if let Err(end) = conn.reader.recv(&mut arrived).await {
                    break end;
                }
            };
            conn.writer.close().await.ok();
            sender.send((arrived, end)).await.expect("a test");
        }
    });
    for exit in [
        Exit::EndpointClosed,
        Exit::Expired,
        Exit::Forgotten,
        Exit::NotGivenBack,
        Exit::PoolDropped,
        Exit::ReturnedAfterClose,
        Exit::Surplus,
    ] {
        let limits = match exit {
            Exit::Expired => Limits { idle_for: Duration::ZERO, ..patient() },
            Exit::Surplus => Limits { idle: 0, warm: Duration::ZERO, ..patient() },
            _ => patient(),
        };
        let endpoint = fixture.endpoint(|config| config.pool = limits);
        let pool = match exit {
            Exit::EndpointClosed => endpoint.pool().clone(),
            _ => fixture.pool(limits),
        };
        let mut conn = pool.checkout(&peer).await.expect("a conn");
        conn.send("a rumor").await.expect("a sent message");
        if matches!(exit, Exit::ReturnedAfterClose) {
            assert_eq!(pool.close(Duration::ZERO).await, 1);
        }
        match exit {
            Exit::NotGivenBack => drop(conn),
            _ => conn.give_back(),
        }
        match exit {
            Exit::EndpointClosed => drop(endpoint.close(60 * SECOND).await),
            Exit::Forgotten => pool.forget(&peer),
            Exit::PoolDropped => drop(pool),
            Exit::Expired | Exit::NotGivenBack | Exit::ReturnedAfterClose | Exit::Surplus => (),
        }
        let (arrived, end) = WAIT.soon(ends.recv()).await.expect("a server");
        assert_eq!(arrived, ["a rumor"], "{exit:?}");
        assert!(matches!(end, TransportError::Closed), "{exit:?}: {end}");
    }
    server.abort();
}

async fn the_messages_of_a_pool_count_for_its_transport(scheme: &str) {
    let fixture = Fixture::new();
    let server = fixture.echo(&fixture.free_addr(scheme), Duration::ZERO).await;
    let peer = target_of(&server);
    let endpoint = fixture.endpoint(|config| config.pool = patient());
    let pool = endpoint.pool();
    pool.request(&peer, vec![0; 1000], Idempotency::Once, 60 * SECOND).await.expect("a reply");
    let mut conn = pool.checkout(&peer).await.expect("a conn");
    conn.send("one").await.expect("a sent message");
    conn.recv().await.expect("a reply");
    conn.give_back();

    let snapshot = endpoint.snapshot();
    let counted = snapshot.transport(scheme).expect("a transport");
    assert_eq!((counted.dialled, counted.active), (1, 1));
    assert_eq!((counted.frames_out, counted.bytes_out), (2, 1003));
    assert_eq!((counted.frames_in, counted.bytes_in), (2, 1003));
    assert_eq!((counted.dial.count(), counted.round_trip.count()), (1, 1));
    assert_eq!(pool.idle_by_scheme()[scheme], 1);
    assert_eq!(pool.transports(), snapshot.transports);
    let closed = endpoint.close(60 * SECOND).await.snapshot;
    assert_eq!(closed.transport(scheme).expect("a transport").active, 0);
    assert_eq!(pool.idle_by_scheme()[scheme], 0);
}
