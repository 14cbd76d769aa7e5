//! A NATS client that sends any text, and a broker for it.

use rumormill_broker::{Config, Limits, TopicConfig};
use rumormill_testkit::soon;
use rumormill_transport_api::Addr;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

use crate::client::test_broker::{TestBroker, name};

pub(crate) struct RawClient {
    pub(crate) stream: BufReader<TcpStream>,
    pub(crate) info: String,
}

pub(crate) const CONNECT: &str =
    "CONNECT {\"verbose\":false,\"protocol\":1,\"headers\":true,\"no_responders\":true}\r\n";

pub(crate) fn config<const N: usize>(topics: [(&str, TopicConfig); N]) -> Config {
    Config { topics: topics.map(|(text, topic)| (name(text), topic)).into(), ..Config::default() }
}

/// Returns a queue that NATS clients may consume.
pub(crate) fn unacked_queue() -> TopicConfig {
    TopicConfig { allow_unacked: true, ..TopicConfig::queue() }
}

pub(crate) fn any_topic(limits: Limits) -> Config {
    Config { limits, ..config([(">", TopicConfig::default())]) }
}

/// Starts a broker. Returns it with its address for NATS clients, which has these options.
pub(crate) async fn start(config: Config, options: &str) -> (TestBroker, Addr) {
    let test = TestBroker::with("tcp", config).await;
    let addr = listen(&test, "nats", options).await;
    (test, addr)
}

pub(crate) async fn listen(test: &TestBroker, scheme: &str, options: &str) -> Addr {
    let addr = format!("{scheme}://127.0.0.1:0{options}").parse().expect("an address");
    test.broker.listen(&addr).await.expect("it can be bound")
}

pub(crate) fn publish(subject: &str, payload: &str) -> String {
    format!("PUB {subject} {}\r\n{payload}\r\n", payload.len())
}

/// Returns a message with a subject for replies. A short one goes directly to NATS clients.
pub(crate) fn request(subject: &str, payload: &str) -> String {
    format!("PUB {subject} back {}\r\n{payload}\r\n", payload.len())
}

impl RawClient {
    /// Opens a conn, and reads the `INFO`.
    pub(crate) async fn open(addr: &Addr) -> Self {
        let stream = TcpStream::connect(addr.rest()).await.expect("a listener");
        let mut client = Self { stream: BufReader::new(stream), info: String::new() };
        client.info = client.line().await;
        client
    }

    /// Connects, and sends operations that need no reply.
    pub(crate) async fn with(addr: &Addr, ops: &str) -> Self {
        let mut client = Self::open(addr).await;
        // With protocol 1, a current nats-server sends a further `INFO` after its first `PONG`.
        let protocol = if client.info.contains(r#""go":"go"#) { ":0" } else { ":1" };
        let connect = CONNECT.replace(":1", protocol);
        assert_eq!(client.exchange(&format!("{connect}{ops}")).await, "");
        client
    }

    pub(crate) async fn send(&mut self, text: &str) {
        soon(self.stream.write_all(text.as_bytes())).await.expect("the conn is open");
    }

    /// Returns the next line with its end. It is empty if the conn is closed.
    pub(crate) async fn line(&mut self) -> String {
        let mut line = String::new();
        soon(self.stream.read_line(&mut line)).await.unwrap_or_default();
        line
    }

    /// nats-server sends its first `PING` after two seconds.
    async fn line_after_pings(&mut self) -> String {
        loop {
            match self.line().await {
                line if line == "PING\r\n" => (),
                line => return line,
            }
        }
    }

    /// Sends operations and a `PING`. Returns all that comes before the `PONG`.
    pub(crate) async fn exchange(&mut self, ops: &str) -> String {
        self.send(&format!("{ops}PING\r\n")).await;
        let mut all = String::new();
        loop {
            match self.line_after_pings().await {
                line if line == "PONG\r\n" => return all,
                line if line.is_empty() => panic!("the conn is closed after {all:?}"),
                line => all += &line,
            }
        }
    }

    /// Returns the subject, the sid and the payload of the next `MSG`.
    pub(crate) async fn message(&mut self) -> (String, String, String) {
        let line = self.line_after_pings().await;
        let words: Vec<_> = line.split_whitespace().collect();
        let ["MSG", subject, sid, .., len] = *words else { panic!("no message: {line:?}") };
        let mut payload = vec![0; len.parse::<usize>().expect("a length") + 2];
        soon(self.stream.read_exact(&mut payload)).await.expect("the payload");
        let payload = String::from_utf8(payload).expect("text");
        (subject.into(), sid.into(), payload.trim_end().into())
    }

    /// Returns all that comes until the conn is closed.
    pub(crate) async fn rest(mut self) -> String {
        let mut rest = Vec::new();
        soon(self.stream.read_to_end(&mut rest)).await.unwrap_or_default();
        String::from_utf8_lossy(&rest).into()
    }
}

/// Sends the head of a request without its end. Returns the status and the body of the response.
pub(crate) async fn http(addr: &Addr, head: &str) -> (u16, String) {
    let stream = TcpStream::connect(addr.rest()).await.expect("a listener");
    let mut client = RawClient { stream: BufReader::new(stream), info: String::new() };
    client.send(&format!("{head}\r\n\r\n")).await;
    let response = client.rest().await;
    let (head, body) = response.split_once("\r\n\r\n").expect("a response");
    (head[9..12].parse().expect("a status"), body.into())
}
