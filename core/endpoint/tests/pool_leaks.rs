//! Tests that a pool leaks nothing.
//!
//! The test runs in a process of its own, since it counts the resources of the whole process.
#![cfg(unix)]

use std::{env, fs, path::PathBuf, process, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::pool::{Idempotency, Limits, Pool};
use rumormill_registry::Registry;
use rumormill_testkit::{quick_or_full, until};
use rumormill_transport_api::{Addr, Limits as Serving, Server, Target, serve};
use rumormill_transport_conformance::run_alone;
use tokio::{runtime::Handle, time::timeout};

const PEERS: usize = 10;
const IDLE: usize = 20;
/// The number of checkouts between two restarts of a peer, each at another address.
const CHECKOUTS_PER_RESTART: usize = 20;
const SECOND: Duration = Duration::from_secs(1);

/// Peers that are killed and restarted at other addresses.
struct Peers {
    registry: Arc<Registry>,
    folder: PathBuf,
    running: Vec<Server>,
    /// The addresses of killed peers.
    former: Vec<Addr>,
    started: usize,
}

impl Peers {
    async fn start(registry: Arc<Registry>) -> Self {
        let folder = env::temp_dir().join(format!("rumormill-pool-leaks-{}", process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        let (running, former) = (Vec::new(), Vec::new());
        let mut peers = Self { registry, folder, running, former, started: 0 };
        for _ in 0..PEERS {
            let server = peers.start_server().await;
            peers.running.push(server);
        }
        peers
    }

    async fn start_server(&mut self) -> Server {
        self.started += 1;
        let addr = match self.started % 2 {
            0 => "tcp://127.0.0.1:0".into(),
            _ => format!("unix://{}/{}.sock", self.folder.display(), self.started),
        };
        let addr = addr.parse().expect("an address");
        let listener = self.registry.listen(&addr).await.expect("a free address");
        serve(listener, Serving::default(), async |_, request| Some(request))
    }

    async fn restart(&mut self, which: usize) {
        let server = self.start_server().await;
        let killed = std::mem::replace(&mut self.running[which], server);
        self.former.push(killed.addr().clone());
    }

    fn random_target(&self, rng: &mut StdRng) -> Target {
        let addr = match rng.random_range(0..20) {
            0 if !self.former.is_empty() => &self.former[rng.random_range(0..self.former.len())],
            _ => self.running[rng.random_range(0..PEERS)].addr(),
        };
        addr.clone().into()
    }
}

impl Drop for Peers {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder).ok();
    }
}

/// Checks out a conn, and ends its use in a random way.
async fn check_out(pool: &Pool, target: Target, rng: &mut StdRng) {
    match rng.random_range(0..20) {
        0 => drop(timeout(Duration::ZERO, pool.checkout(&target)).await),
        1 => {
            let request = pool.request(&target, "?", Idempotency::Once, SECOND);
            drop(timeout(Duration::ZERO, request).await);
        }
        2 => {
            let (pool, target) = (pool.clone(), target.clone());
            let task = tokio::spawn(async move { pool.checkout(&target).await });
            task.abort();
            drop(task.await);
        }
        3 => {
            if let Ok(mut conn) = pool.checkout(&target).await {
                conn.send("and no answer is waited for").await.ok();
            }
        }
        4 => pool.forget(&target),
        _ => {
            let conns = [pool.checkout(&target).await, pool.checkout(&target).await];
            for mut conn in conns.into_iter().flatten() {
                conn.request("?", SECOND).await.ok();
            }
        }
    }
}

async fn churn(pool: &Pool, peers: &mut Peers, checkouts: usize, rng: &mut StdRng) {
    for index in 0..checkouts {
        if index % CHECKOUTS_PER_RESTART == 0 {
            peers.restart(rng.random_range(0..PEERS)).await;
        }
        let target = peers.random_target(rng);
        check_out(pool, target, rng).await;
        let snapshot = pool.snapshot();
        let total = snapshot.active as u64 + snapshot.idle as u64 + snapshot.closed();
        assert_eq!(snapshot.created, total, "{snapshot:?}");
        assert!(snapshot.idle <= IDLE && snapshot.targets <= IDLE + 1, "{snapshot:?}");
    }
}

/// Returns the number of open descriptors; 0 if the system does not report it.
fn descriptors() -> usize {
    fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count())
}

/// Returns the memory in use, in pages; 0 if the system does not report it.
fn pages() -> usize {
    let statm = fs::read_to_string("/proc/self/statm").unwrap_or_default();
    statm.split_whitespace().nth(1).and_then(|pages| pages.parse().ok()).unwrap_or(0)
}

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

#[test]
fn a_pool_does_not_grow_under_churn_and_leaks_nothing() {
    let test = "::a_pool_does_not_grow_under_churn_and_leaks_nothing";
    run_alone(&[module_path!(), test].concat(), check);
}

#[tokio::main(flavor = "current_thread")]
async fn check() {
    let all = [rumormill_transport_tcp::FACTORY, rumormill_transport_unix::FACTORY];
    let registry = Arc::new(Registry::of(all).expect("two schemes"));
    let mut rng = StdRng::seed_from_u64(7);
    let (at_first, tasks_at_first) = (descriptors(), tasks());
    let checkouts = quick_or_full(2000, 10_000);
    for closes in [true, false] {
        let mut peers = Peers::start(registry.clone()).await;
        let pool = Pool::new(
            registry.clone(),
            Limits { idle: IDLE, warm: Duration::ZERO, ..Limits::default() },
        );
        churn(&pool, &mut peers, checkouts / 4, &mut rng).await;
        let (pages_before, limit) = (pages(), 512);
        churn(&pool, &mut peers, checkouts * 3 / 4, &mut rng).await;
        let grown = pages().saturating_sub(pages_before);
        assert!(grown < limit, "{grown} pages more than before");
        assert!(100 < pool.snapshot().reused, "{:?}", pool.snapshot());
        if closes {
            assert_eq!(pool.close(SECOND).await, 0)
        } else {
            drop(pool)
        }
        drop(peers);
        until(|| descriptors() <= at_first && tasks() <= tasks_at_first).await;
    }
}
