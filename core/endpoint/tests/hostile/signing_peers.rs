//! An endpoint that would encrypt warns of a peer that makes their messages readable.

use rumormill_endpoint::{Class, Config, Endpoint, Signing};
use rumormill_testkit::{Warnings, soon};
use rumormill_transport_mem::Network;

use crate::hostile::{STREAM, addr, config, key, registry};

#[tokio::test]
async fn an_endpoint_warns_of_a_peer_that_only_signs() {
    use Signing::{Always, UnlessSecure};
    const TCP: &str = "tcp://127.0.0.1:0";
    for (at, signing, warned_of) in [
        (TCP, [UnlessSecure, Always], Some(2)),
        (TCP, [Always, UnlessSecure], Some(1)),
        (TCP, [Always; 2], None),
        (TCP, [UnlessSecure; 2], None),
        (STREAM, [UnlessSecure, Always], None),
    ] {
        let warnings = Warnings::capture();
        let registry = registry(&Network::new(7));
        let start = |seed, signing| {
            let config = Config { signing, ..config() };
            Endpoint::start(registry.clone(), key(seed), config).expect("a good config")
        };
        let (dialer, _inboxes) = start(1, signing[0]);
        let (listener, mut inboxes) = start(2, signing[1]);
        let bound = listener.listen(&addr(at)).await.expect("listening");
        dialer.set_peer_addrs(listener.node(), vec![bound]).expect("room");
        dialer.send(listener.node(), Class::Bulk, "hello").expect("room");
        soon(inboxes.bulk.recv()).await.expect("a message");
        let logged = warnings.find(&["only signs"]);
        assert_eq!(logged.len(), warned_of.iter().len(), "{at} {signing:?}: {logged:?}");
        assert!(warned_of.is_none_or(|seed| logged[0].contains(&key(seed).node().to_string())));
    }
}
