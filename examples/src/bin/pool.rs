//! A hundred clients of an echo server that share a pool of conns.
//!
//! `cargo run -p rumormill-examples --bin pool -- tcp://127.0.0.1:0`
//!
//! Each client sends a hundred requests. A conn is dialled only if none is idle, and returns to the
//! pool after the reply.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, process::ExitCode, sync::Arc, time::Duration};

use rumormill::{
    identity::SecretKey,
    pool::{Idempotency, Limits, Pool},
    transport::{Limits as ServeLimits, Target, serve, with_causes},
};
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("{}", with_causes(&*error));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error + Send + Sync>> {
    let addr = env::args().nth(1).unwrap_or_else(|| "tcp://127.0.0.1:0".into());
    let key = SecretKey::generate();
    let registry = Arc::new(rumormill::registry()?.with_credentials(key.credentials().into()));
    let listener = registry.listen(&addr.parse()?).await?;
    let server = serve(listener, ServeLimits::default(), async |_, message| Some(message));

    let pool = Pool::new(registry, Limits::default());
    let target = Target::new(server.addr().clone());
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        clients.spawn(run_client(client, pool.clone(), target.clone()));
    }
    while let Some(result) = clients.join_next().await {
        result??;
    }

    let (requests, numbers) = (CLIENTS * REQUESTS_PER_CLIENT, pool.snapshot());
    println!("{CLIENTS} clients had {requests} questions answered by {}", target.addr);
    println!(
        "{} conns dialled, {} uses of one that was there: {:.1} % reuse",
        numbers.created,
        numbers.reused,
        100.0 * numbers.reuse_rate()
    );
    pool.close(CLOSE_TIMEOUT).await;
    server.stop(CLOSE_TIMEOUT).await;
    Ok(())
}

/// Sends one request after the other.
async fn run_client(
    client: u32,
    pool: Pool,
    target: Target,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    for number in 0..REQUESTS_PER_CLIENT {
        let request = format!("question {number} of client {client}");
        let reply =
            pool.request(&target, request.clone(), Idempotency::Idempotent, REPLY_TIMEOUT).await?;
        if reply != request {
            return Err(format!("a strange answer: {reply:?}").into());
        }
    }
    Ok(())
}

const CLIENTS: u32 = 100;
/// The number of requests from each client.
const REQUESTS_PER_CLIENT: u32 = 100;
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
