//! Tests of `serve`: limits, stopping and failed attempts to accept.

use std::{
    future::{pending, ready},
    io,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, Backoff, Batch, Caps, Conn, Error, FrameReader, FrameWriter, Framing, Info, Limits,
    Listener, Reader, Result, Server, ServerStats, Writer, accept_next, serve,
};
use tokio::{
    io::{DuplexStream, ReadHalf, WriteHalf, duplex, split},
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};

type TestReader = FrameReader<ReadHalf<DuplexStream>>;
type TestWriter = FrameWriter<WriteHalf<DuplexStream>>;
type TestConn = Conn<TestReader, TestWriter>;

/// A listener that returns the conns and errors that are sent to it.
struct TestListener {
    addr: Addr,
    incoming: mpsc::Receiver<Result<TestConn>>,
}

impl Listener for TestListener {
    type Reader = TestReader;
    type Writer = TestWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<TestConn> {
        self.incoming.recv().await.unwrap_or(Err(Error::Finished))
    }
}

fn listener() -> (mpsc::Sender<Result<TestConn>>, TestListener) {
    let (sender, incoming) = mpsc::channel(100);
    (sender, TestListener { addr: "test://port".parse().expect("an address"), incoming })
}

fn conn(stream: DuplexStream) -> TestConn {
    let addr: Addr = "test://end".parse().expect("an address");
    let (read, write) = split(stream);
    Conn {
        info: Info::new(addr.clone(), addr, Caps::STREAM),
        reader: FrameReader::new(read, Framing::default()),
        writer: FrameWriter::new(write, Framing::default()),
    }
}

async fn dial(dialer: &mpsc::Sender<Result<TestConn>>) -> TestConn {
    let (local, remote) = duplex(1 << 16);
    dialer.send(Ok(conn(remote))).await.expect("the port is open");
    conn(local)
}

async fn request(conn: &mut TestConn, message: &'static str) -> Result<Bytes> {
    conn.writer.send(&mut [message].into_iter().collect()).await?;
    let mut replies = Vec::new();
    conn.reader.recv(&mut replies).await?;
    Ok(replies.remove(0))
}

fn uppercase(_: Arc<Info>, message: Bytes) -> std::future::Ready<Option<Bytes>> {
    ready(Some(message.to_ascii_uppercase().into()))
}

fn start(limits: Limits) -> (mpsc::Sender<Result<TestConn>>, Server) {
    let (dialer, listener) = listener();
    (dialer, serve(listener, limits, uppercase))
}

#[tokio::test(start_paused = true)]
async fn messages_are_handled_and_get_replies() {
    let (dialer, server) = start(Limits::default());
    assert_eq!(server.addr().to_string(), "test://port");
    let (mut one, mut two) = (dial(&dialer).await, dial(&dialer).await);
    assert_eq!(request(&mut one, "a").await.unwrap(), "A");
    assert_eq!(request(&mut two, "b").await.unwrap(), "B");
    drop((one, two));
    let stats = server.stop(Duration::from_secs(5)).await;
    let mut expected = ServerStats::default();
    (expected.accepted, expected.messages) = (2, 2);
    assert_eq!(stats, expected);
}

#[tokio::test(start_paused = true)]
async fn a_handler_may_return_no_reply() {
    let (dialer, listener) = listener();
    let server = serve(listener, Limits::default(), |_, _| ready(None));
    let mut conn = dial(&dialer).await;
    let reply = timeout(Duration::from_secs(1), request(&mut conn, "anybody?")).await;
    assert!(reply.is_err());
    assert_eq!(server.stop(Duration::ZERO).await.accepted, 1);
}

#[tokio::test(start_paused = true)]
async fn no_conn_is_accepted_beyond_max_conns() {
    let (dialer, _server) = start(Limits { max_conns: 1, ..Limits::default() });
    let (mut first, mut second) = (dial(&dialer).await, dial(&dialer).await);
    request(&mut first, "a").await.unwrap();
    let waited = timeout(Duration::from_secs(1), request(&mut second, "b")).await;
    assert!(waited.is_err(), "a second conn was served");
    drop(first);
    let mut replies = Vec::new();
    second.reader.recv(&mut replies).await.unwrap();
    assert_eq!(replies, ["B"]);
}

#[tokio::test(start_paused = true)]
async fn the_conn_that_was_idle_longest_gives_way_to_a_new_one() {
    let (dialer, _server) = start(Limits { max_conns: 2, ..Limits::default() });
    let mut conns = Vec::new();
    for _ in 0..3 {
        let mut conn = dial(&dialer).await;
        timeout(Duration::from_millis(1), request(&mut conn, "a")).await.unwrap().unwrap();
        conns.push(conn);
        tokio::time::advance(Duration::from_secs(10)).await;
    }
    assert!(request(&mut conns[0], "b").await.is_err());
    request(&mut conns[1], "b").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_idle_conn_is_cut_off_after_the_idle_timeout() {
    let (dialer, server) = start(Limits { idle: Duration::from_secs(10), ..Limits::default() });
    let (mut conn, before) = (dial(&dialer).await, Instant::now());
    let ended = conn.reader.recv(&mut Vec::new()).await;
    assert!(ended.is_err());
    assert_eq!(before.elapsed(), Duration::from_secs(10));
    assert_eq!(server.stop(Duration::ZERO).await.stalled, 1);
}

#[tokio::test(start_paused = true)]
async fn each_message_renews_the_idle_timeout() {
    let (dialer, _server) = start(Limits { idle: Duration::from_secs(10), ..Limits::default() });
    let (mut conn, before) = (dial(&dialer).await, Instant::now());
    for seconds in [0, 7, 9] {
        sleep_until(Instant::now() + Duration::from_secs(seconds)).await;
        assert_eq!(request(&mut conn, "a").await.unwrap(), "A");
    }
    assert!(conn.reader.recv(&mut Vec::new()).await.is_err());
    assert_eq!(before.elapsed(), Duration::from_secs(26));
}

#[tokio::test(start_paused = true)]
async fn an_idle_timeout_may_be_unlimited() {
    let (dialer, _server) = start(Limits { idle: Duration::MAX, ..Limits::default() });
    assert_eq!(request(&mut dial(&dialer).await, "a").await.unwrap(), "A");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_does_not_read_is_cut_off() {
    let (dialer, server) = start(Limits::default());
    let mut conn = dial(&dialer).await;
    let message = Bytes::from(vec![b'x'; 1 << 15]);
    let sending = async {
        loop {
            let mut batch: Batch = [message.clone()].into_iter().collect();
            if conn.writer.send(&mut batch).await.is_err() {
                return;
            }
        }
    };
    timeout(Duration::from_secs(30), sending).await.expect("it is cut off");
    assert_eq!(server.stop(Duration::ZERO).await.stalled, 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_sends_pending_replies_and_reads_until_the_peer_closes() {
    let (dialer, server) = start(Limits::default());
    let mut conn = dial(&dialer).await;
    request(&mut conn, "before").await.unwrap();
    let stopping = server.stop(Duration::from_secs(60));
    let leaving = async {
        let mut into = Vec::new();
        assert!(matches!(conn.reader.recv(&mut into).await, Err(Error::Closed)));
        conn.writer.send(&mut ["too", "late"].into_iter().collect()).await.unwrap();
        conn.writer.close().await.unwrap();
    };
    let before = Instant::now();
    let (stats, ()) = tokio::join!(stopping, leaving);
    let mut expected = ServerStats::default();
    (expected.accepted, expected.messages, expected.discarded) = (1, 1, 2);
    assert_eq!(stats, expected);
    assert_eq!(before.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_stop_ends_at_its_deadline() {
    let (dialer, listener) = listener();
    let (entered, mut inside) = mpsc::channel(1);
    let server = serve(listener, Limits::default(), move |_, _| {
        let entered = entered.clone();
        async move {
            entered.send(()).await.unwrap();
            pending().await
        }
    });
    let mut stuck = dial(&dialer).await;
    stuck.writer.send(&mut ["x"].into_iter().collect()).await.unwrap();
    inside.recv().await.unwrap();
    let before = Instant::now();
    let stats = server.stop(Duration::from_secs(3)).await;
    assert_eq!((stats.aborted, before.elapsed()), (1, Duration::from_secs(3)));
    assert!(stuck.reader.recv(&mut Vec::new()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_dropped_server_leaves_no_task() {
    let tasks = || tokio::runtime::Handle::current().metrics().num_alive_tasks();
    let before = tasks();
    let (dialer, server) = start(Limits::default());
    let mut conn = dial(&dialer).await;
    request(&mut conn, "a").await.unwrap();
    drop(server);
    assert!(conn.reader.recv(&mut Vec::new()).await.is_err());
    while before < tasks() {
        tokio::task::yield_now().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_panics_ends_only_its_conn() {
    let (dialer, listener) = listener();
    let server = serve(listener, Limits::default(), |_, message: Bytes| {
        assert_ne!(message, "boom");
        ready(Some(message))
    });
    let (mut bad, mut good) = (dial(&dialer).await, dial(&dialer).await);
    assert!(request(&mut bad, "boom").await.is_err());
    assert_eq!(request(&mut good, "fine").await.unwrap(), "fine");
    assert_eq!(server.stop(Duration::ZERO).await.accepted, 2);
}

#[tokio::test(start_paused = true)]
async fn failed_accepts_back_off() {
    let (dialer, mut listener) = listener();
    for _ in 0..9 {
        dialer.send(Err(Error::io("accepting", io::Error::other("out of luck")))).await.unwrap();
    }
    let _peer = dial(&dialer).await;
    let (mut backoff, before) = (Backoff::default(), Instant::now());
    // A dropped future does not start the next attempt early.
    for _ in 0..100 {
        let _ = timeout(Duration::from_millis(1), accept_next(&mut listener, &mut backoff)).await;
    }
    accept_next(&mut listener, &mut backoff).await.unwrap();
    let waits = 10 + 20 + 40 + 80 + 160 + 320 + 640 + 1000 + 1000;
    let elapsed = before.elapsed().as_millis();
    assert!((waits..waits + 20).contains(&elapsed), "{elapsed} ms instead of {waits}");
    assert_eq!(backoff.failures(), 9);
    drop(dialer);
    assert!(matches!(accept_next(&mut listener, &mut backoff).await, Err(Error::Finished)));
}

#[tokio::test(start_paused = true)]
async fn a_server_has_finished_when_its_last_conn_has_ended() {
    let (dialer, listener) = listener();
    let server = serve(listener, Limits::default(), |_, message| ready(Some(message)));
    let mut peer = dial(&dialer).await;
    drop(dialer);
    assert_eq!(request(&mut peer, "still served").await.unwrap(), "still served");
    assert!(timeout(Duration::from_secs(1), server.finished()).await.is_err());
    drop(peer);
    server.finished().await;
    assert_eq!(server.stop(Duration::ZERO).await.accepted, 1);
}
