//! Transports report that nothing listens, and crash detection believes that and nothing else.
#![cfg(all(feature = "default", target_os = "linux"))]

use std::{io, sync::Arc, time::Duration};

use rumormill::{
    Addr, Registry,
    endpoint::{Admission, Config, Endpoint},
    identity::SecretKey,
    transport::{
        AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Context, Error, Factory,
        Result, Target, Transport,
    },
};
use rumormill_endpoint::{Identify, Liveness};
use rumormill_testkit::{in_namespaces, soon};

#[test]
fn a_crash_is_detected_over_our_transports() {
    // No other test can take a port here that has become free.
    in_namespaces("ip link set lo up", || {
        let folder = tempfile::tempdir().unwrap();
        let schemes = ["tcp", "tls", "ws", "wss", "udp", "quic"];
        let mut addrs = schemes.map(|scheme| format!("{scheme}://127.0.0.1:0")).to_vec();
        addrs.push(format!("unix://{}/socket", folder.path().display()));
        for addr in addrs {
            let liveness = liveness_after_crash(&addr, || Registry::linked().unwrap());
            assert!(matches!(liveness, Liveness::Refuses(_)), "{addr}: {liveness:?}");
        }
    });
}

#[test]
fn a_crash_is_detected_over_a_plug_in_that_reports_it() {
    in_namespaces("ip link set lo up", || {
        let over = |build| {
            let factory = Factory { build, ..tcp_factory() };
            liveness_after_crash("tcp://127.0.0.1:0", || Registry::of([factory]).unwrap())
        };
        let reported = over(|context| PlugIn::build(context, Error::no_listener));
        assert!(matches!(reported, Liveness::Refuses(_)), "{reported:?}");
        let hidden = over(|context| {
            PlugIn::build(context, |addr, source| Error::Unreachable { addr: addr.clone(), source })
        });
        assert_eq!(hidden, Liveness::Unknown);
    });
}

#[tokio::test]
async fn a_missing_socket_file_has_no_listener_and_keeps_its_cause() {
    let folder = tempfile::tempdir().unwrap();
    let addr: Addr = format!("unix://{}/socket", folder.path().display()).parse().unwrap();
    let unix = Registry::linked().unwrap().transport("unix").unwrap();
    let error = unix.dial(&addr.into()).await.map(drop).unwrap_err();
    assert!(error.is_no_listener(), "{error:?}");
    let Error::NoListener { source, .. } = error else { panic!("{error:?}") };
    assert_eq!(source.kind(), io::ErrorKind::NotFound);
    assert!(source.to_string().contains("No such file"), "{source}");
}

#[tokio::test]
async fn a_proxy_that_is_down_says_nothing_about_the_listener() {
    // It holds the port, and refuses dials.
    let proxy = tokio::net::TcpSocket::new_v4().unwrap();
    proxy.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let addr = format!("ws://node.invalid?proxy=http://{}", proxy.local_addr().unwrap());
    let ws = Registry::linked().unwrap().transport("ws").unwrap();
    let error = ws.dial(&Target::new(addr.parse().unwrap())).await.map(drop).unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }) && !error.is_no_listener(), "{error:?}");
}

/// TCP, as through a library that has an error type of its own.
struct PlugIn {
    tcp: AnyTransport,
    failure: fn(&Addr, io::Error) -> Error,
}

impl PlugIn {
    fn build(context: &Context, failure: fn(&Addr, io::Error) -> Error) -> Result<AnyTransport> {
        Ok(AnyTransport::new(Self { tcp: (tcp_factory().build)(context)?, failure }))
    }
}

impl Transport for PlugIn {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = AnyListener;

    fn caps(&self) -> Caps {
        self.tcp.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        target.refuse_from()?;
        let dialled = self.tcp.dial(target).await;
        dialled.map_err(|error| (self.failure)(&target.addr, io::Error::other(error.to_string())))
    }

    async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        self.tcp.listen(addr).await
    }
}

fn tcp_factory() -> Factory {
    let registry = Registry::linked().expect("the transports");
    *registry.factories().find(|factory| factory.scheme == "tcp").expect("tcp is linked")
}

/// Connects two endpoints, closes the sockets of one, and returns what the other finds out.
fn liveness_after_crash(listen: &str, registry: impl Fn() -> Registry) -> Liveness {
    let start = async |listen: &str| {
        let key = SecretKey::generate();
        let registry = Arc::new(registry().with_credentials(key.credentials().into()));
        let started = Endpoint::start(registry, key, Config::new("crash", Admission::Open));
        let (endpoint, _) = started.expect("an endpoint");
        let addr = endpoint.listen(&listen.parse().expect("an address")).await.expect("it listens");
        (endpoint, addr)
    };
    let runtime = || tokio::runtime::Runtime::new().expect("a runtime");
    let (surviving, crashing) = (runtime(), runtime());
    let (survivor, _) = surviving.block_on(start(&listen.replace("/socket", "/survivor")));
    let (victim, addr) = crashing.block_on(start(listen));
    let node = surviving.block_on(async { soon(survivor.connect(&addr)).await }).expect("a peer");
    // The end of its runtime closes its sockets, as the end of a process does.
    drop(crashing);
    drop(victim);
    surviving.block_on(survivor.internals().check_peer_with(
        node,
        Identify::Never,
        Duration::from_millis(500),
    ))
}
