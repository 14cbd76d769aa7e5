//! Tests of what is specific to TCP: names, address families, and random input.

use std::{future::ready, io::Read, net::Shutdown, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::{
    Addr, Batch, Context, Counters, Error, Limits, Listener, Reader, Target, Transport, Writer,
    serve,
};
use rumormill_transport_tcp::{FACTORY, Tcp};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    task::JoinSet,
    time::timeout,
};

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

async fn echo_through<R: Reader, W: Writer>(reader: &mut R, writer: &mut W) {
    let mut batch: Batch = ["echo"].into_iter().collect();
    writer.send(&mut batch).await.expect("sending");
    let mut echoes = Vec::new();
    let received = timeout(Duration::from_secs(20), reader.recv(&mut echoes)).await;
    received.expect("an echo in time").expect("an echo");
    assert_eq!(echoes, ["echo"]);
}

#[tokio::test]
async fn a_name_is_tried_at_all_of_its_addresses() {
    let listener = Tcp::default().listen(&addr("tcp://127.0.0.1:0")).await.unwrap();
    let port = listener.addr().rest().rsplit(':').next().unwrap().to_string();
    let _server = serve(listener, Limits::default(), |_, message| ready(Some(message)));
    // If the name also resolves to ::1, no listener is there.
    let target = Target::new(addr(&format!("tcp://localhost:{port}")));
    let mut conn = Tcp::default().dial(&target).await.unwrap();
    echo_through(&mut conn.reader, &mut conn.writer).await;
}

#[tokio::test]
async fn a_name_can_be_listened_on() {
    let listener = Tcp::default().listen(&addr("tcp://localhost:0")).await.unwrap();
    assert!(
        listener.addr().rest().starts_with("127.0.0.1:")
            || listener.addr().rest().starts_with("[::1]:")
    );
}

#[tokio::test]
async fn an_ipv4_address_may_be_mapped_into_ipv6() {
    let mut listener = Tcp::default().listen(&addr("tcp://[::ffff:127.0.0.1]:0")).await.unwrap();
    let bound = listener.addr().rest().to_owned();
    let port = bound.strip_prefix("127.0.0.1:").unwrap();
    let target = Target::new(addr(&format!("tcp://[::ffff:127.0.0.1]:{port}")));
    let dialled = Tcp::default().dial(&target).await.unwrap();
    assert_eq!(dialled.info.local, listener.accept().await.unwrap().info.remote);
}

#[tokio::test]
async fn an_unknown_name_is_unreachable() {
    for text in ["tcp://nobody.invalid:1", "tcp://a-name-without-a-host:1"] {
        let error = Tcp::default().dial(&Target::new(addr(text))).await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }) && error.is_retryable(), "{error:?}");
        assert_eq!(error.to_string(), format!("no peer answers at {text}"));
    }
}

#[tokio::test]
async fn the_families_do_not_take_each_others_ports() {
    // Another program may have the port in the other family, but not ten ports in a row.
    for _ in 0..10 {
        let Ok(v6) = Tcp::default().listen(&addr("tcp://[::]:0")).await else {
            return rumormill_testkit::skip("there is no IPv6");
        };
        let port = v6.addr().rest().trim_start_matches("[::]:").to_string();
        match Tcp::default().listen(&addr(&format!("tcp://0.0.0.0:{port}"))).await {
            Ok(_) => return,
            Err(Error::InUse { .. }) => (),
            Err(error) => panic!("{error:?}"),
        }
    }
    panic!("a listener on IPv6 takes the port of IPv4, too");
}

#[tokio::test]
async fn a_port_that_no_process_uses_may_still_be_in_use() {
    let server = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut dialed = std::net::TcpStream::connect(server.local_addr().unwrap()).unwrap();
    let port = dialed.local_addr().unwrap();
    let (mut accepted, _) = server.accept().unwrap();
    // The side that closes first keeps its port for a minute (TIME_WAIT).
    dialed.shutdown(Shutdown::Write).unwrap();
    assert_eq!(accepted.read(&mut [0]).unwrap(), 0);
    drop(accepted);
    assert_eq!(dialed.read(&mut [0]).unwrap(), 0);
    drop(dialed);
    let error = Tcp::default().listen(&addr(&format!("tcp://{port}"))).await.unwrap_err();
    assert!(matches!(error, Error::InUse { .. }), "{error:?}");
    assert!(error.to_string().ends_with("or wait a minute if it has just ended"), "{error}");
}

#[tokio::test]
async fn the_factory_builds_with_options() {
    let context = |key: &str, value: &str| Context {
        options: [(key, value)].into_iter().collect(),
        ..Context::default()
    };
    let tcp = (FACTORY.build)(&context("max_message", "1000")).unwrap();
    assert_eq!((tcp.caps().max_message, tcp.caps().packet), (1000, 1000));
    assert!(matches!((FACTORY.build)(&context("colour", "red")), Err(Error::Option { .. })));
}

#[tokio::test]
async fn options_in_an_address_hold_for_that_conn() {
    let tcp = Tcp::default();
    let mut listener = tcp.listen(&addr("tcp://127.0.0.1:0?max_message=20")).await.unwrap();
    assert!(listener.addr().options().is_empty(), "the bound address is one to dial");
    let mut target = Target::new(listener.addr().clone());
    target.addr = addr(&format!("{}?max_message=10", target.addr));
    let mut conn = tcp.dial(&target).await.unwrap();
    let accepted = listener.accept().await.unwrap();
    assert_eq!((conn.info.caps.max_message, accepted.info.caps.max_message), (10, 20));
    let mut batch: Batch = [Bytes::from(vec![0; 11])].into_iter().collect();
    let error = conn.writer.send(&mut batch).await.unwrap_err();
    assert_eq!(error.to_string(), "message of 11 bytes exceeds 10");
}

/// Dials a closed port so often that the kernel would choose it as the local port now and then.
#[tokio::test]
async fn a_dial_never_connects_to_itself() {
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = addr(&format!("tcp://{}", socket.local_addr().unwrap()));
    drop(socket);
    for _ in 0..2_000 {
        if let Ok(conn) = Tcp::default().dial(&Target::new(addr.clone())).await {
            assert_ne!(conn.info.local, conn.info.remote, "TCP connected a socket to itself");
        }
    }
}

/// Eight peers at once send 100,000 streams of random bytes. The listener keeps serving, and an
/// earlier conn is not affected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn random_bytes_do_not_disturb_other_conns() {
    let counters = Arc::new(Counters::default());
    let context = Context { counters: counters.clone(), ..Context::default() };
    let tcp = (FACTORY.build)(&context).unwrap();
    let listener = tcp.listen(&addr("tcp://127.0.0.1:0")).await.unwrap();
    // The good conn is silent until the first peer is done.
    let limits = Limits { idle: Duration::from_secs(3600), ..Limits::default() };
    let server = serve(listener, limits, |_, message| ready(Some(message)));
    let to: Arc<str> = server.addr().rest().into();
    let mut good = tcp.dial(&Target::new(server.addr().clone())).await.unwrap();
    echo_through(&mut good.reader, &mut good.writer).await;
    let streams = quick_or_full(4000, 100_000) / 8;
    let mut peers = JoinSet::new();
    for seed in 1..=8 {
        peers.spawn(send_noise(to.clone(), streams, seed));
    }
    while let Some(result) = peers.join_next().await {
        result.expect("a peer ends well");
        echo_through(&mut good.reader, &mut good.writer).await;
    }
    drop(good);
    let served = server.stop(Duration::from_secs(20)).await;
    let accepted = served.accepted + counters.conns_vanished.get();
    let echoes = 8 * (streams / STREAMS_IN_A_ROW);
    assert_eq!(
        (accepted, served.failed_accepts, served.stalled),
        (8 * streams + echoes + 1, 0, 0),
        "{served:?}"
    );
}

/// Streams that a peer opens before it waits until they are accepted. Those of all peers together
/// fit into the kernel's backlog. If it were full, the kernel would drop some of them on a busy
/// machine.
const STREAMS_IN_A_ROW: u64 = 50;

async fn send_noise(to: Arc<str>, streams: u64, mut seed: u64) {
    for count in 1..=streams {
        let mut stream = TcpStream::connect(&*to).await.expect("connecting");
        // xorshift64 (Marsaglia 2003).
        let mut random = || {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            seed
        };
        let noise: Vec<u8> = (0..random() % 64).map(|_| random() as u8).collect();
        // With this option the stream ends with a reset, so that its port is free at once. The
        // reset may overtake the data.
        stream.set_zero_linger().expect("setting linger");
        let _ = stream.write_all(&noise).await;
        if count % STREAMS_IN_A_ROW == 0 {
            echo_raw(&to).await;
        }
    }
}

/// Waits for an echo over a new conn. Conns are accepted in order, so all earlier ones have been
/// accepted then.
async fn echo_raw(to: &str) {
    let mut stream = TcpStream::connect(to).await.expect("connecting");
    stream.set_zero_linger().expect("setting linger");
    let frame = b"\0\0\0\x04echo";
    stream.write_all(frame).await.expect("sending");
    let mut echo = [0; 8];
    let received = timeout(Duration::from_secs(60), stream.read_exact(&mut echo)).await;
    received.expect("an echo in time").expect("an echo");
    assert_eq!(&echo, frame);
}
