//! A hub that does what its test says.

use rumormill_broker::Config;
use rumormill_testkit::soon;
use rumormill_transport_api::Addr;
use tokio::{io::BufReader, net::TcpListener};

use super::hub::Leaf;
use crate::nats::raw_client::RawClient;

/// A hub that does what its test says.
pub(super) struct ScriptedHub(pub(super) TcpListener);

impl ScriptedHub {
    pub(super) async fn listen() -> Self {
        Self(TcpListener::bind("127.0.0.1:0").await.expect("a free port"))
    }

    pub(super) fn addr(&self) -> Addr {
        format!("nats://{}", self.0.local_addr().expect("bound")).parse().expect("an address")
    }

    /// Accepts a conn, and sends the first `INFO`.
    pub(super) async fn open(&self, info: &str) -> RawClient {
        let (stream, _) = soon(self.0.accept()).await.expect("a conn");
        let mut conn = RawClient { stream: BufReader::new(stream), info: String::new() };
        conn.send(&format!("INFO {info}\r\n")).await;
        conn
    }

    /// Accepts a broker, and announces `interest` to it.
    pub(super) async fn accept(&self, urls: &str, interest: &str) -> RawClient {
        let mut conn = self.open(&format!("{{\"leafnode_urls\":[{urls}]}}")).await;
        for reply in [interest, ""] {
            while !matches!(&*conn.line().await, "PING\r\n" | "") {}
            conn.send(&format!("{reply}PONG\r\n")).await;
        }
        conn
    }

    pub(super) async fn leaf(
        &self,
        config: Config,
        urls: &str,
        interest: &str,
    ) -> (Leaf, RawClient) {
        let addr = self.addr();
        let start = Leaf::start(config, &addr, "?ping_interval=1h");
        let (leaf, conn) = tokio::join!(start, self.accept(urls, interest));
        (leaf.attached().await, conn)
    }
}
