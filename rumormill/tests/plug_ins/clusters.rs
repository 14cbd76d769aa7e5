//! Clusters outlive their seed over each kind of transport.

use futures_util::future::join_all;
use rumormill::{
    Admission, Node,
    testing::{TransportCheckError, check_transport},
    transport::{AddrInfo, AddrSyntax, Caps, End, NameLookup},
};
use rumormill_testkit::soon;

use super::{host_behind_proxy, key_with_hosts, transport::PlugIn};

#[tokio::test]
async fn our_network_transports_pass_the_check() {
    let registry = rumormill::registry().unwrap();
    let in_network = registry.factories().filter(|factory| !factory.caps.local_only);
    let checks = in_network.map(async |factory| {
        let addr = format!("{}://127.0.0.1:0", factory.scheme);
        let checked = check_transport(|node, _| node.listen(&addr)).await;
        checked.unwrap_or_else(|error| panic!("{addr}: {error}"));
    });
    assert!(join_all(checks).await.len() >= 7);
}

#[tokio::test(start_paused = true)]
async fn addresses_of_any_form_work_if_the_transport_describes_them() {
    for pattern in ["key#", "#:7946", "key#@192.0.2.#:1", "key#@127.0.0.1:#"] {
        check(&PlugIn::new(Caps::STREAM, key_with_hosts), pattern).await.unwrap();
    }
    let undescribed = PlugIn::new(Caps::STREAM, AddrInfo::from_host_port);
    let error = check(&undescribed, "key#").await.unwrap_err().to_string();
    assert!(error.starts_with("after the seed was killed"), "{error}");
    assert!(error.contains("cannot be judged"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn names_reach_the_proxy_without_a_look_up() {
    let plug_in = PlugIn::new(Caps::STREAM, host_behind_proxy);
    // A look-up would yield 127.0.0.1, which the plug-in does not know.
    let checked = check_transport(|node, name| {
        let addr = format!("own://localhost:{}", name.len());
        node.registry(plug_in.registry()).listen(addr).set("reach.names", true)
    });
    checked.await.unwrap();

    let builder = || Node::builder("c", Admission::Open).registry(plug_in.registry());
    let _seed = builder().listen("own://localhost:1").start().await.unwrap();
    builder().join("own://localhost:1").start_client().await.unwrap();
}

#[tokio::test]
async fn a_name_is_joined_at_the_default_port_of_its_transport() {
    let plug_in = PlugIn::new(Caps::STREAM, |addr| {
        let host = AddrSyntax::Url { default_port: 22 }.describe(addr)?.hosts()[0].clone();
        Ok(AddrInfo::new([host]).with_name_lookup(NameLookup::Required))
    });
    let builder = || Node::builder("c", Admission::Open).registry(plug_in.registry());
    let _seed = builder().listen("own://127.0.0.1:22").start().await.unwrap();
    let node = builder().join("own://localhost").start().await.unwrap();
    soon(node.wait_for_members(|members| !members.is_empty())).await;
}

#[tokio::test(start_paused = true)]
async fn a_secure_transport_without_node_ids_gets_our_encryption() {
    let secure = PlugIn::new(Caps { secure: true, ..Caps::STREAM }, AddrInfo::from_host_port);
    check(&secure, "192.0.2.#:1").await.unwrap();
    assert!(!secure.has_carried("hello"));

    // Without encryption, the plug-in would have seen the calls of the check.
    let only_signed = check_transport(|node, name| {
        let addr = format!("own://192.0.2.{}:2", name.len());
        node.registry(secure.registry()).listen(addr).set("endpoint.signing", "always")
    });
    only_signed.await.unwrap();
    assert!(secure.has_carried("hello"));
}

#[tokio::test(start_paused = true)]
async fn datagrams_may_travel_over_connections() {
    for (caps, source) in [
        (Caps::DATAGRAM, "key"),
        (Caps { secure: true, ..Caps::DATAGRAM }, "key@192.0.2.9:9"),
        (Caps { end: End::Whole, ..Caps::DATAGRAM }, "key@192.0.2.9:9"),
    ] {
        let plug_in = PlugIn::new(caps, key_with_hosts).with_source(source);
        check(&plug_in, "key#").await.unwrap_or_else(|error| panic!("{caps:?}: {error}"));
    }
    let tunnel = PlugIn::new(Caps::DATAGRAM, AddrInfo::from_host_port).with_source("192.0.2.9:9");
    check(&tunnel, "192.0.2.#:1").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_check_names_a_start_that_fails() {
    let plug_in = PlugIn::new(Caps::STREAM, key_with_hosts);
    let error = check(&plug_in, &"#".repeat(200)).await.unwrap_err().to_string();
    assert!(error.contains("seed advertises no address"), "{error}");

    let checked = check_transport(|node, name| {
        let isolated = PlugIn::new(Caps::STREAM, key_with_hosts);
        node.registry(isolated.registry()).listen(format!("own://{name}"))
    });
    let error = checked.await.unwrap_err().to_string();
    assert!(error.starts_with("at the start") && error.contains("own://seed"), "{error}");
}

/// Runs the check with addresses in which `#` stands for a number of the node.
async fn check(plug_in: &PlugIn, pattern: &str) -> Result<(), TransportCheckError> {
    check_transport(|node, name| {
        // The three names differ in length.
        let addr = pattern.replace('#', &name.len().to_string());
        node.registry(plug_in.registry()).listen(format!("own://{addr}"))
    })
    .await
}
