//! Servers, and pools that can reach them.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Config, Endpoint,
    pool::{Error, Idempotency, Limits, Pool},
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::{Wait, soon};
use rumormill_transport_api::{
    AnyConn, AnyListener, Batch, Context, Limits as Serving, Listener, Reader, Server, Target,
    Writer, serve,
};
use rumormill_transport_mem::Network;
use tempfile::TempDir;

use crate::pool::metered::{self, Meter};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

/// A network with all transports that a pool can dial.
pub(crate) struct Fixture {
    pub(crate) network: Network,
    pub(crate) meter: Meter,
    pub(crate) registry: Arc<Registry>,
    folder: TempDir,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let network = Network::new(7);
        let registry = Registry::of([
            metered::FACTORY,
            #[cfg(windows)]
            rumormill_transport_pipe::FACTORY,
            rumormill_transport_quic::FACTORY,
            rumormill_transport_tcp::FACTORY,
            rumormill_transport_tcp::tls::FACTORY,
            rumormill_transport_udp::FACTORY,
            #[cfg(unix)]
            rumormill_transport_unix::FACTORY,
            rumormill_transport_ws::FACTORY,
            rumormill_transport_ws::wss::FACTORY,
        ])
        .expect("different schemes");
        let mut context = Context::default();
        let meter = Meter::default();
        context.extensions.insert(network.clone());
        context.extensions.insert(meter.clone());
        registry.configure("mem", context).expect("mem is there");
        let key = SecretKey::from_bytes(&[7; 32]);
        let registry = Arc::new(registry.with_credentials(key.credentials().into()));
        Self { network, meter, registry, folder: TempDir::new().expect("a folder") }
    }

    /// Returns an address of this transport at which nothing listens.
    pub(crate) fn free_addr(&self, scheme: &str) -> String {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Relaxed);
        match scheme {
            "mem" => format!("mem://free{number}:1"),
            "pipe" => format!("pipe://rumormill-pool-{}-{number}", std::process::id()),
            "unix" => format!("unix://{}/{number}.sock", self.folder.path().display()),
            _ => format!("{scheme}://127.0.0.1:0"),
        }
    }

    /// Starts an endpoint with a new key.
    pub(crate) fn endpoint(&self, configure: impl FnOnce(&mut Config)) -> Endpoint {
        let mut config = Config::new("pool", Admission::Open);
        configure(&mut config);
        Endpoint::start(self.registry.clone(), SecretKey::generate(), config).expect("a start").0
    }

    pub(crate) fn pool(&self, limits: Limits) -> Pool {
        Pool::new(self.registry.clone(), limits)
    }

    pub(crate) async fn listen(&self, addr: &str) -> AnyListener {
        let addr = addr.parse().expect("an address");
        self.registry.listen(&addr).await.expect("a free address")
    }

    /// Starts a server that replies to each message with its contents, after a delay.
    pub(crate) async fn echo(&self, addr: &str, delay: Duration) -> Server {
        let limits = Serving { max_conns: 10_000, ..Serving::default() };
        serve(self.listen(addr).await, limits, move |_, request| async move {
            pause(delay).await;
            Some(request)
        })
    }
}

pub(crate) fn target(addr: &str) -> Target {
    Target::new(addr.parse().expect("an address"))
}

pub(crate) fn target_of(server: &Server) -> Target {
    Target::new(server.addr().clone())
}

pub(crate) async fn send_request(
    pool: &Pool,
    target: &Target,
    request: &str,
) -> Result<Bytes, Error> {
    pool.request(target, request.to_owned(), Idempotency::Idempotent, 5 * SECOND).await
}

#[expect(clippy::disallowed_methods, reason = "peers take their time, and it is virtual")]
pub(crate) async fn pause(time: Duration) {
    tokio::time::sleep(time).await;
}

/// Accepts the next conn.
pub(crate) async fn accept(listener: &mut AnyListener) -> AnyConn {
    soon(listener.accept()).await.expect("a conn")
}

pub(crate) async fn recv_one(conn: &mut AnyConn) -> Bytes {
    let mut arrived = Vec::new();
    soon(conn.reader.recv(&mut arrived)).await.expect("a message");
    assert_eq!(arrived.len(), 1, "{arrived:?}");
    arrived.remove(0)
}

pub(crate) async fn send(conn: &mut AnyConn, text: impl Into<Bytes>) {
    conn.writer.send(&mut Batch::from_iter([text])).await.expect("a conn");
}

/// Receives a request and replies with its contents.
pub(crate) async fn send_reply(conn: &mut AnyConn) {
    let request = recv_one(conn).await;
    send(conn, request).await;
}

/// Checks that every created conn is active, idle or closed.
pub(crate) fn check_balance(pool: &Pool) {
    let snapshot = pool.snapshot();
    let total = snapshot.active as u64 + snapshot.idle as u64 + snapshot.closed();
    assert_eq!(snapshot.created, total, "{snapshot:?}");
}

/// Closes the pool, and checks that nothing is left of it.
pub(crate) async fn close(pool: Pool) {
    check_balance(&pool);
    assert_eq!(pool.close(60 * SECOND).await, 0);
    let snapshot = pool.snapshot();
    assert_eq!(snapshot.created, snapshot.closed(), "{snapshot:?}");
    assert_eq!((snapshot.idle, snapshot.waiting, snapshot.targets), (0, 0, 0), "{snapshot:?}");
}

pub(crate) const WAIT: Wait = Wait::within(Duration::from_secs(20)).every(Duration::from_millis(2));
