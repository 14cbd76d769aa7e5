//! A pool verifies its servers, unless they are on the loopback.
#![cfg(feature = "default")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{
    Addr, Registry, RegistryError,
    endpoint::pool::{self, Idempotency, Pool},
    identity::SecretKey,
    transport::{
        AddrUse, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Error, Expect,
        Factory, HostPort, Limits, Result, Target, Transport, serve,
    },
};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A plug-in that does not say what its dials verify.
struct Silent(AnyTransport);

const SILENT: Factory = Factory {
    scheme: "silent",
    provider: "tests",
    caps: Caps { secure: true, ..Caps::STREAM },
    options: &[],
    build: |context| {
        let tls =
            Registry::linked().unwrap().with_credentials(context.credentials.clone().unwrap());
        Ok(AnyTransport::new(Silent(tls.transport("tls").unwrap())))
    },
};

impl Transport for Silent {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = AnyListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        self.0.dial(&Target { addr: target.addr.with_scheme("tls")?, ..target.clone() }).await
    }

    async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        self.0.listen(&addr.with_scheme("tls")?).await
    }
}

fn registry(key: &SecretKey) -> Arc<Registry> {
    let linked = rumormill::registry().unwrap();
    let registry = Registry::of(linked.factories().copied().chain([SILENT])).unwrap();
    registry.with_credentials(key.credentials().into()).into()
}

#[tokio::test]
async fn a_pool_sends_nothing_to_a_server_that_it_cannot_verify() {
    let key = SecretKey::generate();
    let servers = registry(&key);
    let pool = Pool::new(registry(&SecretKey::generate()), pool::Limits::default());
    for scheme in ["tls", "quic", "wss", "wt", "silent"] {
        let any_port = format!("{scheme}://127.0.0.1:0").parse().unwrap();
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let server =
            serve(servers.listen(&any_port).await.unwrap(), Limits::default(), move |_, it| {
                counter.fetch_add(1, Relaxed);
                std::future::ready(Some(it))
            });
        let HostPort::Socket(socket) = HostPort::parse_for(server.addr(), AddrUse::Dial).unwrap()
        else {
            panic!("no IP address");
        };
        let named: Addr = format!("{scheme}://server.example:{}", socket.port()).parse().unwrap();
        let named = named.resolved_to(socket).unwrap();
        let request = async |addr: &Addr, expect| {
            let target = Target { expect, early: true, ..Target::new(addr.clone()) };
            pool.request(&target, "secret", Idempotency::Idempotent, TIMEOUT).await
        };

        let refused = request(&named, Expect::Any).await.unwrap_err();
        let pool::Error::Dial { source: RegistryError::Transport(cause), .. } = &refused else {
            panic!("{scheme}: {refused:?}");
        };
        assert!(matches!(cause, Error::Unverified { .. }), "{scheme}: {cause:?}");
        assert!(!refused.is_retryable());
        let other = named.expecting(SecretKey::generate().node()).unwrap();
        request(&other, Expect::Any).await.unwrap_err();
        request(&other, Expect::Node(key.node())).await.unwrap_err();
        assert_eq!(requests.load(Relaxed), 0, "{scheme}");

        request(&named, Expect::Node(key.node())).await.unwrap();
        request(&named.expecting(key.node()).unwrap(), Expect::Any).await.unwrap();
        request(&format!("{scheme}://{socket}").parse().unwrap(), Expect::Any).await.unwrap();
    }
}
