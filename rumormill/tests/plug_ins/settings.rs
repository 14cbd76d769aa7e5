//! What the dial policy, the checks of a configuration and the start make of the addresses of a plug-in.

use rumormill::{
    Admission, Node, NodeBuilder, Secret,
    endpoint::{DialDenied, DialPolicy},
    transport::{AddrInfo, Caps, HostPort, with_causes},
};
use rumormill_testkit::Warnings;

use super::{
    host_behind_proxy, key_with_hosts,
    transport::{Describe, PlugIn},
};

#[test]
fn reach_judges_each_host_in_an_address() {
    let only_names: Describe =
        |addr| Ok(AddrInfo::new([HostPort::Name { host: addr.rest().into(), port: 80 }]));
    let policy =
        DialPolicy { networks: vec!["10.0.0.0/8".parse().unwrap()], ..DialPolicy::default() };
    let rows: &[(Describe, _, _)] = &[
        (key_with_hosts, "key", None),
        (key_with_hosts, "key@10.0.0.1:1@10.0.0.2:1", None),
        (key_with_hosts, "key@169.254.169.254:80", Some("Denied")),
        (key_with_hosts, "key@10.0.0.1:1@[::ffff:169.254.169.254]:80", Some("Denied")),
        (key_with_hosts, "key@10.0.0.1:1@127.0.0.1:1", Some("Loopback")),
        (key_with_hosts, "key@192.0.2.1:1@10.0.0.1:1", Some("Network")),
        (key_with_hosts, "key@10.0.0.1:0", Some("Malformed")),
        (key_with_hosts, "key@", Some("Malformed")),
        (key_with_hosts, "key?alpn=other", Some("Options")),
        (host_behind_proxy, "node.invalid:1", Some("Name")),
        (only_names, "169.254.169.254", Some("Denied")),
        (only_names, "[fd00:ec2::254]", Some("Denied")),
        (AddrInfo::from_host_port, "key@10.0.0.1:1", Some("Malformed")),
    ];
    for &(describe, rest, expected) in rows {
        let addr = format!("own://{rest}").parse().unwrap();
        let checked = policy.check(&addr, &PlugIn::new(Caps::STREAM, describe));
        let variant = checked.as_ref().err().map(|denied| match denied {
            DialDenied::Denied { .. } => "Denied",
            DialDenied::Loopback { .. } => "Loopback",
            DialDenied::Malformed { .. } => "Malformed",
            DialDenied::Name => "Name",
            DialDenied::Network { .. } => "Network",
            DialDenied::Options => "Options",
            _ => "another",
        });
        assert_eq!(variant, expected, "{rest}: {checked:?}");
    }
}

#[test]
fn listeners_of_one_protocol_share_its_ports() {
    for (one, other, expected) in [
        ("tcp://127.0.0.1:1", "tcp://127.0.0.1:1?nodelay=true", true),
        ("tcp://127.0.0.1:1", "tls://127.0.0.1:1", true),
        ("quic://0.0.0.0:1", "udp://10.0.0.1:1", true),
        ("tcp://localhost:1", "tls://localhost:1", true),
        ("ws://127.0.0.1:443", "wss://127.0.0.1", true),
        #[cfg(unix)]
        ("unix:///a", "unix:///a?mode=0600", true),
        ("own://key@127.0.0.1:2@127.0.0.1:1", "wt://127.0.0.1:1", true),
        ("own://key", "own://key?alpn=a", true),
        ("tcp://127.0.0.1:1", "udp://127.0.0.1:1", false),
        ("tcp://127.0.0.1:1", "tcp://127.0.0.1:2", false),
        ("tcp://127.0.0.1:1", "tls://127.0.0.2:1", false),
        ("tcp://0.0.0.0:1", "tls://[::]:1", false),
        ("tcp://127.0.0.1:0", "tcp://127.0.0.1:0?nodelay=true", false),
        #[cfg(unix)]
        ("unix:///a", "unix:///b", false),
        ("own://key@127.0.0.1:1", "tcp://127.0.0.1:1", false),
        ("own://key@127.0.0.1:0", "own://key@127.0.0.1:0?alpn=a", false),
    ] {
        for [first, second] in [[one, other], [other, one]] {
            let loaded = builder(key_with_hosts).listen(first).listen(second).load();
            let error = loaded.err().map(|error| with_causes(&error));
            let is_clash =
                |text: &String| text.contains("another port") || text.contains("already");
            assert_eq!(
                error.as_ref().map(is_clash),
                expected.then_some(true),
                "{first} {second}: {error:?}"
            );
        }
    }
}

#[test]
fn the_loopback_is_dialled_only_if_no_address_leads_further() {
    for (other, expected) in
        [("own://key@127.0.0.1:1", true), ("own://key@10.0.0.1:1", false), ("own://key", false)]
    {
        let loaded = builder(key_with_hosts).listen("tcp://127.0.0.1:1").listen(other).load();
        assert_eq!(loaded.unwrap().to_settings().reach.policy().loopback, expected, "{other}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_cannot_be_dialled_warns_with_a_remedy_that_works() {
    let warnings = Warnings::capture();
    let long = "k".repeat(130);
    let advertise = ("advertise", "own://192.0.2.1:1");
    let rows: &[(Describe, &str, _, _)] = &[
        (AddrInfo::from_host_port, "key", "describe_addr", advertise),
        (key_with_hosts, &long, "too long", advertise),
        (key_with_hosts, "key@0.0.0.0:1", "it has 0.0.0.0", advertise),
        (
            key_with_hosts,
            "192.0.2.1:1?alpn=a",
            "needs the option alpn",
            ("transports.own.alpn", "a"),
        ),
        (host_behind_proxy, "node.invalid:1", "has a name", ("reach.names", "true")),
    ];
    for &(describe, rest, cause, (key, value)) in rows {
        let builder = || builder(describe).listen(format!("own://{rest}"));
        builder().start().await.unwrap().leave().await;
        let lines = warnings.take();
        assert!(
            matches!(&*lines, [line] if line.contains(cause) && line.contains(key)),
            "{lines:?}"
        );

        builder().set(key, value).start().await.unwrap().leave().await;
        assert_eq!(warnings.take(), [""; 0], "{rest}");
    }
}

#[tokio::test]
async fn a_node_that_can_be_dialled_does_not_warn_of_its_address() {
    let warnings = Warnings::capture();
    let mut ours = builder(key_with_hosts).listen("ws://127.0.0.1:0?path=/gossip");
    for factory in rumormill::registry().unwrap().factories() {
        if !factory.caps.local_only {
            ours = ours.listen(format!("{}://127.0.0.1:0", factory.scheme));
        }
    }
    let behind_proxy = builder(host_behind_proxy)
        .listen("own://127.0.0.1:1")
        .advertise("own://node.invalid:1")
        .set("reach.names", true);
    for builder in [ours, behind_proxy] {
        builder.start().await.unwrap().leave().await;
        let lines = warnings.take().concat();
        assert!(!lines.contains("dial"), "{lines}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_open_node_warns_if_its_address_is_a_key() {
    let warnings = Warnings::capture();
    let registry = PlugIn::new(Caps::STREAM, key_with_hosts).registry();
    let builder = Node::builder("c", Admission::Open).registry(registry).listen("own://key");
    builder.start().await.unwrap().leave().await;
    assert!(warnings.take().concat().contains("admission is open"));
}

fn builder(describe: Describe) -> NodeBuilder {
    Node::builder("c", Secret::generate()).registry(PlugIn::new(Caps::STREAM, describe).registry())
}
