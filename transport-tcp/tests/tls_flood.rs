//! A test with thousands of handshakes that are begun and not continued, while other dialers are
//! served.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "what fails outside of a test function fails its test too")]

use std::{future::ready, sync::Arc, time::Duration};

use rumormill_identity::{
    SecretKey,
    tls::{Sessions, Tls as Identity},
};
use rumormill_testkit::until;
use rumormill_transport_api::{
    Addr, AnyTransport, Batch, Context, Counters, Limits, Reader, Target, Transport, Writer, serve,
};
use rumormill_transport_conformance::run_alone;
use rumormill_transport_tcp::tls::FACTORY;
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::{io::AsyncWriteExt, net::TcpStream, runtime::Handle, time::timeout};

fn transport(counters: &Arc<Counters>) -> AnyTransport {
    let context = Context {
        credentials: Some(Arc::new(SecretKey::generate().credentials())),
        counters: counters.clone(),
        ..Context::default()
    };
    (FACTORY.build)(&context).unwrap()
}

/// Returns how many dialers the limit of descriptors allows. Each takes two, one at each side.
fn dialers() -> usize {
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);
    let allowed = limit.current.map_or(usize::MAX, |max| max as usize);
    let count = 5_000.min(allowed.saturating_sub(200) / 2);
    assert!(1_000 <= count, "this system does not allow enough descriptors");
    count
}

/// Returns the hello of a dialer.
fn hello() -> Vec<u8> {
    let credentials = Some(Arc::new(SecretKey::generate().credentials()));
    let context = Context { credentials, ..Context::default() };
    let identity = Identity::new(&context, b"rumormill/1", Sessions::Never).unwrap();
    let name = "localhost".try_into().unwrap();
    let mut session = rustls::ClientConnection::new(identity.client().clone(), name).unwrap();
    let mut hello = Vec::new();
    session.write_tls(&mut hello).unwrap();
    hello
}

async fn echo(to: &Addr) {
    let echoing = async {
        let mut conn = transport(&Arc::default()).dial(&Target::new(to.clone())).await.unwrap();
        let mut batch: Batch = ["let me through"].into_iter().collect();
        conn.writer.send(&mut batch).await.unwrap();
        let mut arrived = Vec::new();
        conn.reader.recv(&mut arrived).await.unwrap();
        assert_eq!(arrived, ["let me through"]);
    };
    timeout(Duration::from_secs(60), echoing).await.expect("an echo in time");
}

fn descriptors() -> usize {
    std::fs::read_dir("/proc/self/fd").map_or(0, Iterator::count)
}

/// Runs in a process of its own, since it counts the descriptors of the whole process.
#[test]
fn half_open_handshakes_do_not_block_honest_dialers() {
    let test = "::half_open_handshakes_do_not_block_honest_dialers";
    run_alone(&[module_path!(), test].concat(), flood);
}

/// Every other dialer sends nothing, and the rest send half a hello. All come from the address of
/// the honest dialers.
#[tokio::main(worker_threads = 2)]
async fn flood() {
    let (count, hello, counters) = (dialers(), hello(), Arc::<Counters>::default());
    let (open, tasks) = (descriptors(), Handle::current().metrics().num_alive_tasks());
    // A dialer that had to wait for the deadline of another one would wait for an hour.
    let at = "tls://127.0.0.1:0?handshake=1h".parse().unwrap();
    let listener = transport(&counters).listen(&at).await.unwrap();
    let server = serve(listener, Limits::default(), |_, message| ready(Some(message)));
    let addr = server.addr().clone();
    let mut flood = Vec::new();
    for number in 0..count {
        let mut stream = TcpStream::connect(addr.rest()).await.unwrap();
        let len = [0, hello.len() / 2][number % 2];
        stream.write_all(&hello[..len]).await.unwrap();
        flood.push(stream);
        if number % 500 == 499 {
            echo(&addr).await;
        }
    }
    echo(&addr).await;
    until(|| count as u64 <= counters.conns_evicted.get() + 1024).await;
    drop(flood);
    let ended = || counters.conns_evicted.get() + counters.conns_vanished.get();
    until(|| ended() == count as u64).await;
    let served = server.stop(Duration::from_secs(20)).await;
    assert_eq!(served.accepted, count as u64 / 500 + 1, "{served:?}");
    let alive = || Handle::current().metrics().num_alive_tasks();
    until(|| descriptors() <= open && alive() <= tasks).await;
}
