//! When TLS begins, which versions it has, and what certificates prove.

use std::sync::Arc;

use rumormill_broker::{Config, Limits, Principal};
use rumormill_testkit::{Certificate, soon, until};
use rumormill_transport_api::Addr;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, NamedGroup, RootCertStore, SupportedProtocolVersion,
        pki_types::PrivateKeyDer,
        version::{TLS12, TLS13},
    },
};

use super::{
    accounts::{only_for, write_as},
    raw_client::{RawClient, any_topic, listen, start},
};
use crate::client::test_broker::TestBroker;

struct TlsBroker {
    test: TestBroker,
    addr: Addr,
    certificate: Certificate,
    /// The options that name the files.
    files: String,
    folder: TempDir,
}

impl TlsBroker {
    /// `files` are options with the contents of their files.
    async fn start(config: Config, files: &[(&str, String)], options: &str) -> Self {
        let (folder, certificate) =
            (TempDir::new().expect("a folder"), Certificate::self_signed("localhost"));
        let own = [("cert", certificate.pem.clone()), ("key", certificate.key_pem.clone())];
        let write = |(option, text): &(&str, String)| write_as(folder.path(), option, text, 0o600);
        let files = own.iter().chain(files).map(write).collect::<Vec<_>>().join("&");
        let (test, addr) = start(config, &format!("?{files}{options}")).await;
        Self { test, addr, certificate, files, folder }
    }

    async fn after_info(&self) -> TcpStream {
        let client = RawClient::open(&self.addr).await;
        assert!(client.info.contains("\"tls_required\":true"), "{}", client.info);
        client.stream.into_inner()
    }

    /// Begins TLS, and sends a text. Returns the first line that comes, which is empty if TLS fails.
    async fn first_line(
        &self,
        stream: TcpStream,
        (version, shown): (&'static SupportedProtocolVersion, Option<&Certificate>),
        text: &str,
    ) -> String {
        let mut roots = RootCertStore::empty();
        roots.add(self.certificate.der.clone().into()).expect("a certificate");
        let builder = ClientConfig::builder_with_provider(rumormill_identity::tls::provider());
        let builder = builder.with_protocol_versions(&[version]).expect("a version that it has");
        let builder = builder.with_root_certificates(roots);
        let config = match shown {
            Some(it) => {
                let key = PrivateKeyDer::try_from(it.key_der.clone()).expect("a key");
                builder.with_client_auth_cert(vec![it.der.clone().into()], key).expect("a pair")
            }
            None => builder.with_no_client_auth(),
        };
        let name = "localhost".try_into().expect("a name");
        let connecting = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let Ok(mut tls) = soon(connecting).await else { return String::new() };
        let group = tls.get_ref().1.negotiated_key_exchange_group().map(|group| group.name());
        assert_eq!(group == Some(NamedGroup::X25519MLKEM768), *version == TLS13);
        drop(tls.write_all(text.as_bytes()).await);
        soon(BufReader::new(tls).lines().next_line()).await.ok().flatten().unwrap_or_default()
    }
}

async fn dial(addr: &Addr) -> TcpStream {
    TcpStream::connect(addr.rest()).await.expect("a listener")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_is_required_and_proves_its_name() {
    let [known, stranger] = ["billing.example"; 2].map(Certificate::self_signed);
    let only = only_for(Principal::Name("billing.example".into()));
    let broker = TlsBroker::start(only, &[("ca", known.pem.clone())], "").await;
    for (shown, wanted) in [(Some(&known), "+OK"), (Some(&stranger), ""), (None, "")] {
        let stream = broker.after_info().await;
        assert_eq!(broker.first_line(stream, (&TLS13, shown), "SUB a 1\r\n").await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_may_show_the_certificate_of_the_authority_until_it_expires() {
    let [known, stranger, expired] =
        [4096, 4096, 2001].map(|year| Certificate::of_openssl(&["billing.example"], year));
    let only = only_for(Principal::Name("billing.example".into()));
    let broker = TlsBroker::start(only, &[("ca", known.pem.clone() + &expired.pem)], "").await;
    for (shown, wanted) in [(&known, "+OK"), (&stranger, ""), (&expired, "")] {
        let stream = broker.after_info().await;
        assert_eq!(broker.first_line(stream, (&TLS13, Some(shown)), "SUB a 1\r\n").await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_is_cut_off_and_counted_when_its_authority_is_removed() {
    let [known, other] = ["billing.example"; 2].map(Certificate::self_signed);
    let only = only_for(Principal::Name("billing.example".into()));
    let broker = TlsBroker::start(only, &[("ca", known.pem.clone())], "").await;
    let stream = broker.after_info().await;
    let stats = || broker.test.broker.stats();
    let remove = async {
        until(|| stats().topics.values().any(|topic| topic.subscribers > 0)).await;
        write_as(broker.folder.path(), "ca", &other.pem, 0o600);
    };
    let subscribe = "CONNECT {\"verbose\":false}\r\nSUB a 1\r\n";
    let (line, ()) =
        tokio::join!(broker.first_line(stream, (&TLS13, Some(&known)), subscribe), remove);
    assert_eq!(line, "");
    let refusals = || broker.test.broker.expiry_monitor().refusals();
    until(|| stats().conns == 0 && refusals() == 1).await;
    let stream = broker.after_info().await;
    assert_eq!(broker.first_line(stream, (&TLS13, Some(&known)), "PING\r\n").await, "");
    until(|| refusals() == 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_listed_certificate_is_a_user() {
    let accounts = ("auth", "certificate billing billing.example".to_owned());
    for (name, wanted) in
        [("billing.example", "+OK"), ("b.example", "-ERR 'Authorization Violation'")]
    {
        let (shown, only) =
            (Certificate::self_signed(name), only_for(Principal::Name("billing".into())));
        let broker =
            TlsBroker::start(only, &[("ca", shown.pem.clone()), accounts.clone()], "").await;
        let stream = broker.after_info().await;
        assert_eq!(broker.first_line(stream, (&TLS13, Some(&shown)), "SUB a 1\r\n").await, wanted);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_may_come_before_the_info() {
    let broker = TlsBroker::start(any_topic(Limits::default()), &[], "&tls_first=true").await;
    let line = broker.first_line(dial(&broker.addr).await, (&TLS13, None), "").await;
    assert!(line.starts_with("INFO {"), "{line}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_does_not_begin_tls_in_time_gets_the_info_first() {
    let broker = TlsBroker::start(any_topic(Limits::default()), &[], "&tls_first=10ms").await;
    let stream = broker.after_info().await;
    assert_eq!(broker.first_line(stream, (&TLS13, None), "PING\r\n").await, "PONG");
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_1_2_needs_its_option() {
    for (options, wanted) in [("", ["", "PONG"]), ("&tls_min=1.2", ["PONG", "PONG"])] {
        let broker = TlsBroker::start(any_topic(Limits::default()), &[], options).await;
        for (version, wanted) in [&TLS12, &TLS13].into_iter().zip(wanted) {
            let stream = broker.after_info().await;
            assert_eq!(broker.first_line(stream, (version, None), "PING\r\n").await, wanted);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn listeners_for_http_have_tls_too() {
    let broker = TlsBroker::start(any_topic(Limits::default()), &[], "").await;
    let request = "GET /healthz HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
        Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    for (scheme, status) in [("nats+ws", "101 Switching Protocols"), ("nats+http", "200 OK")] {
        let addr = listen(&broker.test, scheme, &format!("?{}", broker.files)).await;
        let line = broker.first_line(dial(&addr).await, (&TLS13, None), request).await;
        assert_eq!(line, format!("HTTP/1.1 {status}"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_health_check_is_no_refused_client() {
    for options in ["", "&tls_first=true"] {
        let broker = TlsBroker::start(any_topic(Limits::default()), &[], options).await;
        drop(dial(&broker.addr).await);
        let resetting = dial(&broker.addr).await;
        until(|| broker.test.broker.stats().accepted == 2).await;
        resetting.set_zero_linger().expect("a socket");
        drop(resetting);
        until(|| broker.test.broker.stats().conns == 0).await;
        let stats = broker.test.broker.stats();
        assert_eq!((stats.closed, stats.cut.len()), (2, 0), "{options} {:?}", stats.cut);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_port_can_serve_clients_with_and_without_tls() {
    let options = "&allow_non_tls=true&server_name=edge-1";
    let broker = TlsBroker::start(any_topic(Limits::default()), &[], options).await;
    let plain = RawClient::with(&broker.addr, "").await;
    for field in [r#""tls_required":false"#, r#""tls_available":true"#, r#""server_name":"edge-1""#]
    {
        assert!(plain.info.contains(field), "{}", plain.info);
    }
    let stream = RawClient::open(&broker.addr).await.stream.into_inner();
    assert_eq!(broker.first_line(stream, (&TLS13, None), "PING\r\n").await, "PONG");
    let both = format!("nats://127.0.0.1:0?{}{options}&tls_first=true", broker.files);
    let error = rumormill_broker::nats::check_addr(&both.parse().expect("an address"));
    assert!(error.is_err_and(|error| error.to_string().contains("contradicts")));
}
