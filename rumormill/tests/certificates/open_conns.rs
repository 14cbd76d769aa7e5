//! Raw conns, pools and brokers whose certificates end or are renewed while they are in use.

use std::{fs, time::Duration};

use futures_util::future::join_all;
use rumormill::{
    broker::{
        AckPolicy, Broker, Client, ClientConfig, Config, Routing, SubscriptionEvent, TopicConfig,
    },
    endpoint::pool::{Idempotency, Limits, Pool},
    identity::Timestamp,
    transport::{self, Listener, PeerIdentity, Reader, Target, Writer, serve},
};
use rumormill_testkit::{Authority, soon, until};

use super::{DAY, Volume};

const LIFETIME: Duration = Duration::from_secs(15);

#[tokio::test]
async fn a_conn_ends_on_both_sides_when_one_removes_the_authority() {
    let schemes =
        ["tls", "quic", "wss"].into_iter().chain(cfg!(feature = "dtls").then_some("dtls"));
    let cases = schemes.flat_map(|scheme| [(scheme, 0), (scheme, 1)]);
    join_all(cases.map(async |(scheme, remover)| {
        let authority = Authority::generate();
        let volumes = ["client.example", "127.0.0.1"].map(|name| Volume::new(&authority, name));
        let [client, server] = volumes.each_ref().map(Volume::registry);
        let addr = format!("{scheme}://127.0.0.1:0").parse().unwrap();
        let mut listener = server.listen(&addr).await.unwrap();
        let target = Target::new(listener.addr().clone());
        let dial = async {
            let mut conn = client.dial(&target).await.unwrap();
            conn.writer.send(&mut ["hello"].into_iter().collect()).await.unwrap();
            conn
        };
        let (mut dialled, accepted) = soon(async { tokio::join!(dial, listener.accept()) }).await;
        let mut accepted = accepted.unwrap();
        soon(accepted.reader.recv(&mut Vec::new())).await.unwrap();
        let renewal = dialled.info.renewal.clone().unwrap();
        assert!(!renewal.is_due() && accepted.info.renewal.is_none(), "{scheme}");

        fs::write(volumes[remover].path("ca.pem"), &Authority::generate().certificate().pem)
            .unwrap();
        soon(dialled.reader.recv(&mut Vec::new())).await.unwrap_err();
        soon(accepted.reader.recv(&mut Vec::new())).await.unwrap_err();
        assert_eq!(renewal.is_due(), remover == 0, "{scheme}");
    }))
    .await;
}

#[tokio::test]
async fn a_pool_replaces_its_conns_after_a_renewal() {
    for scheme in ["tls", "quic", "wss"] {
        let authority = Authority::generate();
        let of_client = Volume::new(&authority, "old.example");
        let of_server = Volume::new(&authority, "127.0.0.1");
        let addr = format!("{scheme}://127.0.0.1:0").parse().unwrap();
        let listener = of_server.registry().listen(&addr).await.unwrap();
        let server = serve(listener, transport::Limits::default(), |info, _| {
            let Some(PeerIdentity::Name(name)) = &info.proof else { panic!("{info:?}") };
            std::future::ready(Some(name.to_string().into()))
        });
        let pool = Pool::new(of_client.registry(), Limits::default());
        let target = Target::new(server.addr().clone());
        let name =
            async || pool.request(&target, "name?", Idempotency::Idempotent, DAY).await.unwrap();
        assert_eq!(soon(name()).await, "old.example");
        of_client.update(&authority, "new.example");
        soon(async { while name().await != "new.example" {} }).await;
    }
}

#[tokio::test]
async fn a_broker_keeps_a_client_only_if_that_renews_its_certificate() {
    join_all(["tls", "quic", "wss"].map(async |scheme| {
        let authority = Authority::generate();
        let names = ["127.0.0.1", "a.example", "b.example"];
        let volumes = names.map(|name| Volume::new(&authority, name));
        let [of_broker, of_renewing, of_expiring] = &volumes;
        let end = Timestamp::now().0 + LIFETIME.as_secs();
        for (volume, name) in volumes.iter().zip(names) {
            authority.issue_lasting(name, LIFETIME).write(&volume.path("..data"));
        }
        let queue = TopicConfig { routing: Routing::Queue, ..TopicConfig::default() };
        let topics = [(">", TopicConfig::default()), ("jobs", queue)];
        let topics = topics.map(|(name, topic)| (name.parse().unwrap(), topic)).into();
        let config = Config { topics, ..Config::default() };
        let broker = Broker::start(of_broker.registry(), None, config).unwrap();
        let addr =
            broker.listen(&format!("{scheme}://127.0.0.1:0").parse().unwrap()).await.unwrap();
        let connect = async |volume: &Volume| {
            Client::connect(volume.registry(), [addr.clone()], ClientConfig::default())
                .await
                .unwrap()
        };
        let renewing = connect(of_renewing).await;
        let expiring = connect(of_expiring).await;
        let mut jobs = renewing.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.unwrap();
        renewing.publish_to("jobs", "job").await.unwrap();
        let job = soon(jobs.next()).await.unwrap();
        // A pattern shows a gap after each reconnect.
        let mut events = renewing.subscribe_to("events.*").await.unwrap();
        let mut sent = 0;
        let mut exchange_until = async |is_done: &dyn Fn() -> bool| {
            while !is_done() {
                sent += 1;
                renewing.publish_to("events.a", sent.to_string()).await.unwrap();
                let Some(SubscriptionEvent::Message(event)) = events.next().await else {
                    panic!("{scheme} has lost event {sent}");
                };
                assert_eq!(event.payload, sent.to_string());
            }
        };

        let accepted = broker.stats().accepted;
        of_renewing.update(&authority, "a.example");
        soon(exchange_until(&|| broker.stats().accepted > accepted)).await;
        of_broker.update(&authority, "127.0.0.1");
        soon(exchange_until(&|| Timestamp::now().0 > end + 5)).await;
        until(|| !expiring.stats().is_connected && broker.stats().conns == 1).await;
        assert_eq!(renewing.stats().reconnects, 0, "{scheme}");
        assert!(jobs.try_next().is_none(), "{scheme} has delivered {job:?} again");
    }))
    .await;
}
