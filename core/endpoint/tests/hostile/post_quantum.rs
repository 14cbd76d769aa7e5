//! Tests of the hybrid key exchange between whole endpoints.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Config, Endpoint, Features, Rejected, Signing, frame::fragment::Fragment,
};
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_testkit::Warnings;
use rumormill_transport_mem::{Link, Network};

use crate::hostile::{
    DATAGRAM, STREAM, Victim, addr, config, key,
    raw_peer::RawConn,
    registry,
    sessions::{To, replace_messages},
    until,
};

fn start(registry: &Arc<Registry>, seed: u8, config: Config) -> Endpoint {
    Endpoint::start(registry.clone(), key(seed), config).expect("a good config").0
}

/// The dialer sends a Hello and the three parts of its Confirm, and the listener a KeyAnswer and two fragments.
#[tokio::test(start_paused = true)]
async fn a_handshake_fails_if_any_part_is_changed_or_dropped() {
    let attacks: [fn(Bytes) -> Vec<Bytes>; 3] = [
        |_| Vec::new(),
        |part| vec![part.slice(..part.len() - 1)],
        |part| vec![part.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == 20)).collect()],
    ];
    let parts = [1, 2, 3].map(|it| (To::Listener, it));
    for (direction, index) in parts.into_iter().chain([1, 2].map(|it| (To::Dialer, it))) {
        for attack in attacks {
            let victim = Victim::at(&[STREAM]).await;
            let mut position = 0;
            replace_messages(&victim.registry, STREAM, move |to, message| {
                if to != direction {
                    return vec![message];
                }
                let is_first = matches!(message[..], [1, 1 | 7, ..]);
                position = if is_first { 0 } else { position + 1 };
                if position == index { attack(message) } else { vec![message] }
            })
            .await;
            let dialer = start(&victim.registry, 1, config());
            dialer.connect(&addr("mem://between")).await.expect_err("it was noticed");
            assert!(dialer.peers().is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_new_key_takes_shares_and_their_parts_are_small() {
    let victim = Victim::at(&[STREAM]).await;
    let messages = Arc::new(Mutex::new(Vec::new()));
    let seen = messages.clone();
    replace_messages(&victim.registry, STREAM, move |_, message| {
        seen.lock().push(message.clone());
        vec![message]
    })
    .await;
    let dialer = start(&victim.registry, 1, config());
    let node = victim.endpoint.node();
    dialer.set_peer_addrs(node, vec![addr("mem://between")]).expect("room");
    for class in [rumormill_endpoint::Class::Control, rumormill_endpoint::Class::Bulk] {
        dialer.send(node, class, "hello").expect("room");
        tokio::time::advance(Duration::from_secs(1)).await;
    }
    until(|| dialer.snapshot().links.dialled == 2, || dialer.snapshot()).await;
    let messages = messages.lock();
    let fragments = messages.iter().filter_map(|message| Fragment::parse(message).unwrap());
    assert_eq!(fragments.map(|it| it.bytes.len()).sum::<usize>(), 2 + 1184 + 98 + 1088);
    assert!(messages.iter().all(|message| message.len() <= 640));
}

#[tokio::test(start_paused = true)]
async fn it_works_with_the_lowest_limits_for_messages() {
    for at in ["mem://b?max_message=256", "mem://b?delivery=datagram&max_message=640"] {
        let victim = Victim::at(&[at]).await;
        start(&victim.registry, 1, config()).connect(&addr(at)).await.expect(at);
    }
}

#[tokio::test(start_paused = true)]
async fn it_works_over_datagrams_that_are_lost_repeated_and_reordered() {
    let latency = Duration::from_millis(5);
    let link = Link { latency, loss: 0.05, duplicate: 0.05, reorder: 0.2, ..Link::default() };
    let first = crate::seeds::requested().unwrap_or(0);
    for seed in first..first + 100 {
        let network = Network::new(seed);
        network.set_default_link(link);
        let victim = Victim::with(&registry(&network), config(), &[DATAGRAM]).await;
        let dialer = start(&victim.registry, 1, config());
        dialer
            .connect(&addr(DATAGRAM))
            .await
            .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert_eq!(victim.rejected(Rejected::Forged) + victim.rejected(Rejected::Malformed), 0);
    }
}

#[tokio::test(start_paused = true)]
async fn parts_from_a_stranger_are_neither_kept_nor_answered() {
    let victim = Victim::at(&[DATAGRAM]).await;
    let fragment = Fragment { id: 7, index: 0, count: 2, bytes: &[1; 600] }.encode();
    for (part, count) in [fragment, Bytes::from_static(&[1, 8, 0x81, 0])].into_iter().zip(1..) {
        let mut conn = RawConn::dial(&victim.registry, DATAGRAM, 3, 1).await;
        conn.send(part).await;
        victim.expect_rejected(Rejected::Unexpected, count).await;
        assert_eq!(victim.endpoint.snapshot().links.ended, count);
        assert_eq!(conn.recv().await, None);
    }
}

#[tokio::test(start_paused = true)]
async fn peers_without_it_are_counted_while_they_are_connected() {
    let victim = Victim::at(&[STREAM]).await;
    let [old, new] = [1, 3].map(|seed| start(&victim.registry, seed, config()));
    old.internals().mask_features(Features::REQUIRED);
    let signer = start(&victim.registry, 4, Config { signing: Signing::Always, ..config() });
    for dialer in [&old, &new, &signer] {
        dialer.connect(&addr(STREAM)).await.expect("all are admitted");
    }
    until(|| victim.endpoint.internals().classical_peers() == 2, || victim.endpoint.snapshot())
        .await;
    assert_eq!(new.internals().classical_peers(), 0);
    old.close(Duration::from_secs(1)).await;
    until(|| victim.endpoint.internals().classical_peers() == 1, || victim.endpoint.snapshot())
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_setting_refuses_peers_without_it_in_both_directions() {
    let others =
        [(Features::REQUIRED, Signing::UnlessSecure), (Features::SUPPORTED, Signing::Always)];
    for (at, (features, signing)) in
        [STREAM, DATAGRAM].into_iter().flat_map(|at| others.map(|it| (at, it)))
    {
        for is_dialer in [false, true] {
            let warnings = Warnings::capture();
            let registry = registry(&Network::new(7));
            let strict = start(&registry, 1, Config { require_post_quantum: true, ..config() });
            let other = start(&registry, 2, Config { signing, ..config() });
            other.internals().mask_features(features);
            let (dialer, listener) = if is_dialer { (&strict, &other) } else { (&other, &strict) };
            listener.listen(&addr(at)).await.expect("listening");
            let error = dialer.connect(&addr(at)).await.unwrap_err().to_string();
            assert!(error.contains("require_post_quantum"), "{at} {signing:?}: {error}");
            until(|| !strict.recent_refusals().is_empty(), || strict.snapshot()).await;
            assert_eq!(warnings.find(&["refused a node", "remove its endpoint.signing"]).len(), 1);
            assert!(strict.peers().is_empty());
            if !is_dialer {
                start(&registry, 3, config()).connect(&addr(at)).await.expect("it is hybrid");
            }
        }
    }
    let config = Config { require_post_quantum: true, signing: Signing::Always, ..config() };
    assert!(Endpoint::start(registry(&Network::new(7)), key(1), config).is_err());
}
