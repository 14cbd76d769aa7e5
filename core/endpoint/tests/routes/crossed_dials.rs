//! Tests of two endpoints that send datagrams to each other's addresses, and both dial after an outage.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill_endpoint::{AddressedInbox, Admission, Endpoint};
use rumormill_identity::SecretKey;
use rumormill_transport_mem::{Link, Network};
use tokio::time::timeout;

use crate::routes::{
    local_faults::NO_ROUTE,
    node::{LONG, config, millis, pause},
    transports::{NodeTransports, host},
};

struct Side {
    transports: NodeTransports,
    endpoint: Endpoint,
    inbox: AddressedInbox,
}

impl Side {
    async fn start(network: &Network, name: &str, key: u8) -> Self {
        let transports = NodeTransports::new(network, name, &["udp"]);
        let builder = Endpoint::builder("routes", Admission::Open)
            .key(SecretKey::from_bytes(&[key; 32]))
            .registry(transports.registry())
            .config(|edited| *edited = config(key.into()))
            .listen(format!("udp://{}", host(name, "udp")));
        let (endpoint, inbox) = builder.start().await.unwrap();
        Self { transports, endpoint, inbox }
    }
}

#[tokio::test(start_paused = true)]
async fn no_message_is_lost_if_each_side_has_opened_a_channel() {
    check(&[0, 1]).await;
}

#[tokio::test(start_paused = true)]
async fn no_message_is_lost_if_both_sides_share_a_channel() {
    check(&[0]).await;
}

/// With some offsets the two dials cross. With others, the first one holds the port of the second's listener.
async fn check(first_senders: &[usize]) {
    for seed in 0..32 {
        let network = Network::new(seed);
        let offset = millis(seed);
        network.set_default_link(Link {
            latency: millis(2),
            jitter: millis(20),
            ..Link::default()
        });
        let mut sides =
            [Side::start(&network, "one", 1).await, Side::start(&network, "other", 2).await];
        let rounds: [&[usize]; 6] = [first_senders, &[0, 1], &[0], &[1, 0], &[1], &[0, 1]];
        for (round, senders) in rounds.into_iter().enumerate() {
            let label = format!("round {round} with an offset of {offset:?}");
            set_outage(&network, &sides, round > 0);
            for from in senders {
                let to = &sides[1 - from].endpoint.addresses()[0];
                sides[*from].endpoint.send_to(to, label.clone()).unwrap();
                pause(offset).await;
            }
            pause(OUTAGE).await;
            set_outage(&network, &sides, false);
            for from in senders {
                let message = timeout(LONG, sides[1 - from].inbox.recv()).await;
                assert_eq!(message.expect(&label).unwrap().bytes, label);
            }
            pause(OUTAGE).await;
        }
    }
}

fn set_outage(network: &Network, sides: &[Side], is_down: bool) {
    let change = if is_down { Network::partition_both } else { Network::heal_both };
    change(network, &host("one", "udp"), &host("other", "udp"));
    sides
        .iter()
        .for_each(|side| side.transports.set_dial_fault("udp", is_down.then_some(NO_ROUTE)));
}

/// Long enough for the conns to end.
const OUTAGE: Duration = Duration::from_millis(2900);
