//! Under other schemes, `tcp`, `ws` and `wss` are treated as the originals are.

use std::sync::Arc;

use rumormill::{
    Addr, Node, NodeBuilder, Registry, Secret,
    endpoint::Endpoint,
    identity::SecretKey,
    testing::check_transport,
    transport::{AddrSyntax, AddrUse, Context, Error, Factory, OptionSpec, Target, Transport},
};
use rumormill_testkit::soon;
use rumormill_transport_tcp::FACTORY as TCP;
use rumormill_transport_ws::{FACTORY as WS, wss::FACTORY as WSS};

use super::wrapper::Versioned;

#[test]
fn the_guide_shows_the_whole_wrapper() {
    let file = include_str!("wrapper.rs");
    let code = file[file.find("use ").unwrap()..].replace("pub(super)", "pub");
    assert!(include_str!("../../../docs/guide/transports.md").contains(&code), "{code}");
}

#[test]
fn they_accept_and_refuse_the_same_addresses() {
    // Those with `y-` have no wrapper, and so show that the checks ignore the scheme.
    let mut registry = registry();
    registry.register(Factory { scheme: "y-tcp", ..TCP }).unwrap();
    registry.register(Factory { scheme: "y-ws", ..WS }).unwrap();
    for (text, is_valid) in [
        ("tcp://10.0.0.1:1", true),
        ("tcp://10.0.0.1:1/typo", false),
        ("tcp://10.0.0.1:1/", false),
        ("tcp://10.0.0.1:1?path=/g", false),
        ("tcp://10.0.0.1", false),
        ("ws://a.example", true),
        ("ws://[::1]/v1.2/gossip", true),
        ("ws://10.0.0.1:1?path=/g", true),
        ("ws://10.0.0.1:1/a?path=/b", false),
        ("ws://10.0.0.1:1?path=g", false),
        ("ws:///g", false),
    ] {
        let describe =
            |addr: &Addr| registry.describe_addr(addr).ok().map(|info| (info.syntax(), info));
        let original = describe(&text.parse().unwrap());
        for prefix in ["", "x-", "y-"] {
            let addr: Addr = format!("{prefix}{text}").parse().unwrap();
            assert_eq!(describe(&addr), original, "{addr}");
            for purpose in [AddrUse::Dial, AddrUse::DialReceived, AddrUse::Listen] {
                assert_eq!(registry.check_addr(&addr, purpose).is_ok(), is_valid, "{addr}");
            }
        }
    }
}

#[tokio::test]
async fn each_transport_dials_and_listens_by_its_syntax_under_another_scheme() {
    let linked = Registry::linked().unwrap();
    let credentials = Arc::new(SecretKey::generate().credentials());
    let addr = |rest| Addr::new("y", rest).unwrap();
    let mut tested = Vec::new();
    for factory in linked.factories().filter(|factory| !factory.caps.local_only) {
        let mut context = Context { credentials: Some(credentials.clone()), ..Context::default() };
        if factory.options.iter().any(|option| option.name == "proxy") {
            context.options.insert("proxy", "off");
        }
        let transport = (factory.build)(&context).unwrap();
        let described = transport.describe_addr(&addr("127.0.0.1:1"));
        let Some(syntax) = described.ok().and_then(|info| info.syntax()) else { continue };
        // No socket can have an interface that does not exist, so the default port is never opened.
        let addr = addr(if syntax == AddrSyntax::HostPort {
            "127.0.0.1:1/typo"
        } else {
            "[fe80::1%none0]"
        });
        let listened = transport.listen(&addr).await.map(drop);
        let dialled = transport.dial(&Target::new(addr)).await.map(drop);
        for error in [listened, dialled].map(Result::unwrap_err) {
            let is_refused = matches!(error, Error::Address { .. });
            assert_eq!(is_refused, syntax == AddrSyntax::HostPort, "{}: {error}", factory.scheme);
        }
        tested.push(factory.scheme);
    }
    assert!(tested.contains(&"tcp") && tested.contains(&"ws"), "{tested:?}");
}

#[test]
fn their_configurations_have_the_same_errors_and_warnings() {
    // `None` is an error.
    for (listen, advertise, warnings) in [
        ("tcp://10.0.0.1:1", "tcp://10.0.0.2:1", Some(0)),
        ("tcp://10.0.0.1:1/typo", "tcp://10.0.0.2:1", None),
        ("tcp://10.0.0.1:80 ws://10.0.0.1", "tcp://10.0.0.2:1", None),
        ("ws://10.0.0.1:1", "ws://0.0.0.0", None),
        ("ws://10.0.0.1:1", "wss://10.0.0.2/v1.2", Some(0)),
        ("wss://10.0.0.1:1", "ws://10.0.0.2", Some(1)),
        ("tcp://10.0.0.1:1", "wss://10.0.0.2", Some(1)),
    ] {
        for prefix in ["", "x-"] {
            let mut builder = builder().advertise(format!("{prefix}{advertise}"));
            for addr in listen.split(' ') {
                builder = builder.listen(format!("{prefix}{addr}"));
            }
            let found = builder.load().ok().map(|loaded| loaded.warnings().len());
            assert_eq!(found, warnings, "{prefix}{listen} as {advertise}");
        }
    }
}

#[tokio::test]
async fn a_node_lowers_each_keepalive_that_is_declared() {
    const SLOW: OptionSpec = OptionSpec { default: "2h", ..OptionSpec::KEEPALIVE };
    const FAST: OptionSpec = OptionSpec { default: "5s", ..OptionSpec::KEEPALIVE };
    const UNRELATED: OptionSpec = OptionSpec::new("keepalive", "2h", "how long a session lasts");
    let mut registry = registry();
    for (scheme, options) in [("slow", &[SLOW]), ("fast", &[FAST]), ("unrelated", &[UNRELATED])] {
        registry.register(Factory { scheme, options, ..TCP }).unwrap();
    }
    let node = builder().registry(registry).start().await.unwrap();
    let registry = node.operator().registry();
    for scheme in registry.schemes() {
        let expected = (!["fast", "unrelated"].contains(&scheme)).then_some("20s");
        assert_eq!(
            registry.context(scheme).unwrap().options.get("keepalive"),
            expected,
            "{scheme}"
        );
    }
}

#[tokio::test]
async fn they_carry_a_cluster() {
    for listen in ["x-tcp://127.0.0.1:0", "x-ws://127.0.0.1:0?path=/v1.2/gossip"] {
        check_transport(|node, _| node.registry(registry()).listen(listen)).await.unwrap();
    }
}

#[tokio::test]
async fn the_option_path_is_advertised() {
    let builder = builder().listen("x-ws://127.0.0.1:0").advertise("x-ws://127.0.0.1?path=/g");
    let node = builder.start().await.unwrap();
    assert_eq!(node.operator().advertised()[0].to_string(), "x-ws://127.0.0.1/g");
}

#[tokio::test]
async fn the_option_path_leads_to_a_peer() {
    let secret = Secret::generate();
    let builder = || Endpoint::builder("c", secret.clone()).registry(registry());
    let (alice, _inbox) = builder().start().await.unwrap();
    let (bob, mut inbox) = builder().listen("x-ws://127.0.0.1:0/g").start().await.unwrap();
    let addr = bob.addresses()[0].to_string().replace("/g", "?path=/g");
    alice.send_to(&addr.parse().unwrap(), "hello").unwrap();
    assert_eq!(soon(inbox.recv()).await.unwrap().bytes, "hello");
}

fn builder() -> NodeBuilder {
    Node::builder("c", Secret::generate()).registry(registry())
}

fn registry() -> Registry {
    let factories = [
        TCP,
        WS,
        WSS,
        Factory {
            scheme: "x-tcp",
            build: |context| TCP.build_wrapped("x-tcp", Versioned, context),
            ..TCP
        },
        Factory {
            scheme: "x-ws",
            build: |context| WS.build_wrapped("x-ws", Versioned, context),
            ..WS
        },
        Factory {
            scheme: "x-wss",
            build: |context| WSS.build_wrapped("x-wss", Versioned, context),
            ..WSS
        },
    ];
    Registry::of(factories).unwrap()
}
