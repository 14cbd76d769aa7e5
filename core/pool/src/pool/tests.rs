//! Tests of a pool that belongs to an endpoint: the shared limit of conns, and nodes that leave.

use rumormill_identity::SecretKey;
use rumormill_transport_api::{
    AnyListener, Context, Credentials, Limits as Serving, Server, serve,
};
use rumormill_transport_mem::Network;

use super::*;
use crate::conn_limiter::{Evictable, Permit};

const SECOND: Duration = Duration::from_secs(1);

fn registry(key: Option<u8>) -> Arc<Registry> {
    let all = [rumormill_transport_mem::FACTORY, rumormill_transport_tcp::tls::FACTORY];
    let registry = Registry::of(all).unwrap();
    let mut context = Context::default();
    context.extensions.insert(Network::new(7));
    registry.configure("mem", context).unwrap();
    let credentials = |key| SecretKey::from_bytes(&[key; 32]).credentials();
    Arc::new(match key {
        Some(key) => registry.with_credentials(Arc::<Credentials>::new(credentials(key))),
        None => registry,
    })
}

async fn echo(registry: &Registry, addr: &str) -> Server {
    let listener: AnyListener = registry.listen(&addr.parse().unwrap()).await.unwrap();
    serve(listener, Serving::default(), async |_, request| Some(request))
}

fn target(server: &Server) -> Target {
    Target::new(server.addr().clone())
}

async fn request(pool: &Pool, target: &Target) -> Result<Bytes, Error> {
    pool.request(target, "?", Idempotency::Idempotent, SECOND).await
}

/// A link that has been idle since it was created, and releases its permit when it is evicted.
struct FakeLink(Instant, Mutex<Option<Permit>>);

impl FakeLink {
    fn of(limiter: &ConnLimiter, permit: Permit) -> Arc<Self> {
        let link = Arc::new(Self(Instant::now(), Mutex::new(Some(permit))));
        let evictable: Arc<dyn Evictable> = link.clone();
        limiter.register(Arc::downgrade(&evictable));
        link
    }

    fn is_alive(&self) -> bool {
        self.1.lock().is_some()
    }
}

impl Evictable for FakeLink {
    fn idle_since(&self) -> Option<Instant> {
        Some(self.0)
    }

    fn evict(&self) {
        self.1.lock().take();
    }
}

#[tokio::test(start_paused = true)]
async fn links_and_pooled_conns_share_one_limit() {
    let (registry, limiter) = (registry(None), ConnLimiter::new(4));
    let dialer = Dialer::new(
        registry.clone(),
        TransportStats::default(),
        Retry::default(),
        rand::make_rng(),
    );
    let pool = Pool::with_conn_limiter(limiter.clone(), dialer, Limits::default());
    let [a, b] = [echo(&registry, "mem://a:1").await, echo(&registry, "mem://b:1").await];
    let deadline = || Instant::now() + SECOND;
    let link = FakeLink::of(&limiter, limiter.acquire(deadline()).await.unwrap());
    for target in [target(&a), target(&b)] {
        request(&pool, &target).await.unwrap();
    }
    assert_eq!(pool.snapshot().idle, 2);

    let accepted = limiter.try_acquire().unwrap();
    assert!(limiter.try_acquire().is_none(), "an accepted conn displaces no idle one");
    assert_eq!(pool.snapshot().idle, 2);

    // The pooled conn that was unused longest is evicted first, then the other one.
    let second = limiter.acquire(deadline()).await.unwrap();
    assert_eq!((pool.snapshot().idle, pool.snapshot().ended(Ended::Displaced)), (1, 1));
    assert_eq!(request(&pool, &target(&b)).await.unwrap(), "?");
    assert_eq!(pool.snapshot().reused, 1);
    let third = limiter.acquire(deadline()).await.unwrap();
    assert!(pool.snapshot().idle == 0 && link.is_alive());
    assert!(matches!(
        request(&pool, &target(&a)).await,
        Err(Error::Exhausted { setting: "conns", limit: 4, .. })
    ));
    assert!(link.is_alive(), "a checkout displaces no link");
    drop((accepted, second, third, link));
    assert_eq!(pool.close(SECOND).await, 0);
    let all: Vec<_> = (0..4).map(|_| limiter.try_acquire().unwrap()).collect();
    assert_eq!(all.len(), 4);
}

#[tokio::test]
async fn conns_to_an_evicted_node_are_closed() {
    let (one, other) = (registry(Some(1)), registry(Some(2)));
    let [a, b] = [echo(&one, "tls://127.0.0.1:0").await, echo(&other, "tls://127.0.0.1:0").await];
    let pool = Pool::new(registry(Some(3)), Limits::default());
    let in_use = pool.checkout(&target(&a)).await.unwrap();
    for target in [target(&a), target(&b)] {
        request(&pool, &target).await.unwrap();
    }
    pool.evict(SecretKey::from_bytes(&[1; 32]).node());
    assert_eq!((pool.snapshot().active, pool.snapshot().idle), (1, 1));
    drop(in_use);
    let snapshot = pool.snapshot();
    assert_eq!((snapshot.idle, snapshot.ended(Ended::Evicted)), (1, 2));
    request(&pool, &target(&b)).await.unwrap();
    assert_eq!(pool.snapshot().reused, 1);
    assert_eq!(pool.close(SECOND).await, 0);
}
