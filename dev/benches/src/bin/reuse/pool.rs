//! The share of requests for which the pool has a connection already.

use std::{sync::Arc, time::Duration};

use rumormill::{
    Addr,
    endpoint::pool::{Idempotency, Limits, Pool},
    transport::{Limits as ServeLimits, Target, Transport, serve},
};
use rumormill_benches::{Outcome, report::print_line};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

pub(crate) async fn measure(is_quick: bool) -> Outcome {
    let registry = Arc::new(rumormill::registry()?);
    let addr: Addr = "tcp://127.0.0.1:0".parse()?;
    let listener = registry.transport(addr.scheme())?.listen(&addr).await?;
    let server = serve(listener, ServeLimits::default(), async |_, message| Some(message));
    let requests = if is_quick { 2 } else { REQUESTS };

    print_line("| users of one pool | requests | connections | reuse |\n|---|---|---|---|")?;
    for users in [8, 64, 512] {
        let pool = Pool::new(registry.clone(), Limits::default());
        let mut tasks = JoinSet::new();
        for _ in 0..users {
            tasks.spawn(use_pool(pool.clone(), Target::new(server.addr().clone()), requests));
        }
        tasks.join_all().await.into_iter().collect::<Outcome>()?;
        let counts = pool.snapshot();
        let (all, dialled, reuse) = (users * requests, counts.created, 100.0 * counts.reuse_rate());
        print_line(&format!("| {users} | {all} | {dialled} | {reuse:.1} % |"))?;
        pool.close(TIMEOUT).await;
    }
    Ok(())
}

/// Makes requests with pauses between them, in which the connections are idle.
async fn use_pool(pool: Pool, target: Target, requests: usize) -> Outcome {
    for _ in 0..requests {
        pool.request(&target, "ping", Idempotency::Idempotent, TIMEOUT).await?;
        sleep_until(Instant::now() + MAX_PAUSE.mul_f64(rand::random())).await;
    }
    Ok(())
}

/// The requests of each user.
const REQUESTS: usize = 200;
const MAX_PAUSE: Duration = Duration::from_millis(20);
const TIMEOUT: Duration = Duration::from_secs(10);
