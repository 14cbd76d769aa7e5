//! Endpoints that connect to each other, and a pool of conns for requests.

use std::sync::Arc;

use rumormill_endpoint::{
    Admission, Class, Config, Endpoint, Event, Inboxes, Lease, Reach, Report, Unallowed,
    pool::Effect,
};
use rumormill_identity::SecretKey;
use rumormill_transport_api::{Addr, Limits, Served, Target, serve};
use tokio::time::timeout;

use crate::programs::{DEADLINE, Outcome};

#[tokio::test]
async fn peers_are_reached_at_known_and_advertised_addresses() -> Outcome {
    let (alice, mut for_alice) = start(Reach::default())?;
    let (bob, mut for_bob) = start(Reach { loopback: true, ..Reach::default() })?;
    let (at_alice, at_bob) = (listen(&alice).await?, listen(&bob).await?);

    // An advertised loopback address is not dialled unless `reach` allows it.
    let refused = alice.hear_of(bob.node(), vec![at_bob.clone()])?;
    assert!(matches!(&refused[..], [(addr, Unallowed::Loopback { .. })] if *addr == at_bob));
    assert!(bob.hear_of(alice.node(), vec![at_alice])?.is_empty());
    bob.send(alice.node(), Class::Bulk, "from bob")?;
    let message = timeout(DEADLINE, for_alice.bulk.recv()).await?.ok_or("closed")?;
    assert_eq!((message.from, &*message.bytes), (bob.node(), &b"from bob"[..]));

    let mut events = alice.events();
    assert!(alice.forget(bob.node()));
    assert!(!alice.forget(bob.node()), "it is not known any more");
    alice.learn(bob.node(), vec![at_bob.clone()])?;
    alice.try_again(bob.node());
    assert_eq!(timeout(DEADLINE, alice.contact(&at_bob)).await??, bob.node());
    while timeout(DEADLINE, events.recv()).await?? != Event::Connected(bob.node()) {}
    alice.send(bob.node(), Class::Gossip, "from alice")?;
    let message = timeout(DEADLINE, for_bob.gossip.recv()).await?.ok_or("closed")?;
    assert_eq!(message.bytes, "from alice");

    let Report { unsent, .. } = timeout(DEADLINE, alice.close(DEADLINE)).await?;
    assert_eq!(unsent, 0);
    Ok(())
}

#[tokio::test]
async fn pooled_conns_are_reused() -> Outcome {
    let (endpoint, _inboxes) = start(Reach::default())?;
    let listener = rumormill::registry()?.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    let server = serve(listener, Limits::default(), async |_, request| Some(request));
    let (pool, target) = (endpoint.pool(), Target::new(server.addr().clone()));

    let mut lease: Lease = pool.checkout(&target).await?;
    lease.send("one").await?;
    assert_eq!(timeout(DEADLINE, lease.recv()).await??, "one");
    lease.give_back();
    let reply = pool.request(&target, "two", Effect::Idempotent, DEADLINE).await?;
    assert_eq!((reply, pool.snapshot().reused), ("two".into(), 1));

    pool.close(DEADLINE).await;
    let served: Served = server.stop(DEADLINE).await;
    assert_eq!((served.accepted, served.messages), (1, 2));
    Ok(())
}

fn start(reach: Reach) -> Outcome<(Endpoint, Inboxes)> {
    let key = SecretKey::generate();
    let registry = rumormill::registry()?.with_credentials(key.credentials().into());
    let config = Config { reach, ..Config::new("compat", Admission::Open) };
    Ok(Endpoint::start(Arc::new(registry), key, config)?)
}

async fn listen(endpoint: &Endpoint) -> Outcome<Addr> {
    Ok(endpoint.listen(&"tcp://127.0.0.1:0".parse()?).await?)
}
