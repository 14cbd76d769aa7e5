//! nats-server with the configuration in `deploy/`, and brokers that attach to it.

use std::{
    env, fs,
    net::SocketAddr,
    path::Path,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use rumormill_broker::{Config, Limits, nats::UplinkStats};
use rumormill_testkit::{soon, until};
use rumormill_transport_api::Addr;
use tempfile::TempDir;
use tokio::{
    net::{TcpSocket, TcpStream},
    time::{Instant, sleep_until},
};

use crate::{
    client::test_broker::TestBroker,
    nats::raw_client::{RawClient, any_topic, publish, start},
};

/// A process of nats-server, which is killed on drop.
pub(super) struct Hub {
    pub(super) clients: Addr,
    pub(super) leaves: Addr,
    pub(super) folder: TempDir,
    process: Option<Child>,
    _ports: [Port; 2],
}

/// A broker with its address for NATS clients.
pub(super) struct Leaf {
    pub(super) test: TestBroker,
    pub(super) addr: Addr,
}

/// A port that is bound and does not listen. A server can bind it again and again, and no other program is
/// given it in between.
pub(super) struct Port(TcpSocket);

impl Port {
    pub(super) fn reserve() -> Self {
        let socket = TcpSocket::new_v4().expect("a socket");
        socket.set_reuseaddr(true).expect("an option");
        socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        Self(socket)
    }

    pub(super) fn socket(&self) -> SocketAddr {
        self.0.local_addr().expect("it is bound")
    }

    pub(super) fn addr(&self) -> Addr {
        format!("nats://{}", self.socket()).parse().expect("an address")
    }
}

impl Hub {
    /// Returns `None` if the test is skipped.
    pub(super) async fn start() -> Option<Self> {
        Self::with("", "").await
    }

    /// Adds settings at the top level, and to the block `leafnodes`.
    pub(super) async fn with(top: &str, of_leaves: &str) -> Option<Self> {
        if program().is_none() {
            rumormill_testkit::skip("there is no nats-server");
            return None;
        }
        let (ports, folder) =
            ([(); 2].map(|()| Port::reserve()), TempDir::new().expect("a folder"));
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/hub.conf");
        let config = fs::read_to_string(path).expect("the configuration");
        let config = config
            .replace("127.0.0.1:4223", &ports[0].socket().to_string())
            .replace("127.0.0.1:7422\"", &format!("{}\"\n{of_leaves}", ports[1].socket()));
        fs::write(folder.path().join("hub.conf"), format!("{config}\n{top}\n")).expect("a file");
        let (clients, leaves) = (ports[0].addr(), ports[1].addr());
        let mut hub = Self { clients, leaves, folder, process: None, _ports: ports };
        hub.restart().await;
        Some(hub)
    }

    pub(super) async fn restart(&mut self) {
        let mut command = Command::new(program().expect("it was found before"));
        command.args(["-c", "hub.conf"]).current_dir(&self.folder).stderr(Stdio::null());
        let process = self.process.insert(command.spawn().expect("it starts"));
        for addr in [&self.leaves, &self.clients] {
            soon(async {
                while TcpStream::connect(addr.rest()).await.is_err() {
                    assert_eq!(process.try_wait().expect("a child"), None, "the hub has ended");
                    sleep_until(Instant::now() + Duration::from_millis(10)).await;
                }
            })
            .await;
        }
    }

    pub(super) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().and_then(|()| process.wait()).expect("a child");
        }
    }

    /// Starts a broker for all subjects, and waits until it has attached.
    pub(super) async fn leaf(&self) -> Leaf {
        Leaf::start(any_topic(Limits::default()), &self.leaves, "").await.attached().await
    }
}

impl Drop for Hub {
    fn drop(&mut self) {
        self.kill();
    }
}

impl Leaf {
    pub(super) async fn start(mut config: Config, hub: &Addr, options: &str) -> Self {
        config.limits.handshake = Duration::from_secs(60);
        let (test, addr) = start(config, "").await;
        let hub = format!("{hub}{options}").parse().expect("an address");
        test.broker.attach(&[hub]).await.expect("valid options");
        Self { test, addr }
    }

    pub(super) async fn attached(self) -> Self {
        until(|| self.stats().hub.is_some()).await;
        self
    }

    pub(super) fn stats(&self) -> UplinkStats {
        self.test.broker.uplink().expect("an uplink")
    }

    /// Waits until the uplink reports a problem with this text.
    pub(super) async fn problem(&self, text: &str) {
        until(|| self.stats().problem.is_some_and(|it| it.contains(text))).await;
    }

    pub(super) async fn nats(&self, ops: &str) -> RawClient {
        RawClient::with(&self.addr, ops).await
    }
}

/// Waits until the server at `to` has all earlier messages of the one at `from`, and that one has all earlier
/// subscriptions of the former. It uses subjects below `sync`.
pub(super) async fn sync(from: &Addr, to: &Addr) {
    static LAST: AtomicU64 = AtomicU64::new(0);
    // A broker announces the subscriptions that change together in any order, so the second round follows all.
    for _ in 0..2 {
        let subject = format!("sync.{}", LAST.fetch_add(1, Relaxed));
        let mut receiver = RawClient::with(to, &format!("SUB {subject} 1\r\n")).await;
        let mut sender = RawClient::with(from, "").await;
        soon(async {
            while receiver.exchange("").await.is_empty() {
                sender.exchange(&publish(&subject, "")).await;
                sleep_until(Instant::now() + Duration::from_millis(2)).await;
            }
        })
        .await;
    }
}

/// `NATS_SERVER` names another one than Debian's, which is outside of the path of users.
fn program() -> Option<String> {
    let is_in_path = || Command::new("nats-server").arg("-v").output().is_ok();
    env::var("NATS_SERVER").ok().or_else(|| match "/usr/sbin/nats-server" {
        debian if Path::new(debian).exists() => Some(debian.into()),
        _ => is_in_path().then(|| "nats-server".into()),
    })
}
