//! Nodes probe idle TCP connections before a firewall forgets them.
#![cfg(feature = "default")]

use rumormill::{Node, config::Admission};

#[tokio::test]
async fn keepalive_is_20_seconds_unless_it_is_set() {
    let builder = Node::builder("c", Admission::Open).listen("tcp://127.0.0.1:0");
    let node = builder.set("transports.ws.keepalive", "30s").start().await.expect("a node");
    for (scheme, expected) in
        [("tcp", Some("20s")), ("tls", Some("20s")), ("ws", Some("30s")), ("udp", None)]
    {
        let context = node.operator().registry().context(scheme).expect("a transport");
        assert_eq!(context.options.get("keepalive"), expected, "{scheme}");
    }
}
