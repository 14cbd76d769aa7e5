//! Measures a call of `publish` over a Unix socket, at a rate that does not wait for it.

use std::{
    thread,
    time::{Duration, Instant},
};

use rumormill_benches::{
    Outcome,
    report::{json, print_head, print_line, print_row},
    statistics::median,
};
use rumormill_broker::{ClientConfig, PublishError, Publisher, SubscriptionEvent};
use rustix::thread::set_current_timer_slack;
use tokio::runtime::{Builder, Runtime};

use crate::{
    load::Latencies,
    options::Options,
    ours::{connect, connect_as},
    serve::FANOUT,
    servers::Servers,
};

pub(crate) fn measure(servers: &Servers, options: &Options) -> Outcome {
    if !options.is_json {
        print_head(&format!(
            "time of `publish`, {RATE} calls a second | linger, ms | median, µs | p99, µs | p99.9, µs"
        ))?;
    }
    for (size, linger) in [(64, 0), (64, 2), (1 << 10, 0), (1 << 10, 2)] {
        let config = ClientConfig { linger: Duration::from_millis(linger), ..Default::default() };
        let rounds: Outcome<Vec<[f64; 3]>> =
            (0..options.rounds).map(|_| run_once(servers, &config, size, options.span)).collect();
        let rounds = rounds?;
        let [p50, p99, p999] = [0, 1, 2].map(|at| median(rounds.iter().map(|round| round[at])));
        if options.is_json {
            print_line(&format!(
                "{{\"part\":\"publish\",\"bytes\":{size},\"linger_ms\":{linger},\"p50_us\":{},\"p99_us\":{},\
                 \"p999_us\":{}}}",
                json(p50),
                json(p99),
                json(p999)
            ))?
        } else {
            print_row(&format!("{size} B | {linger} | {p50:.2} | {p99:.2} | {p999:.2}"))?
        }
    }
    Ok(())
}

/// Runs the client's tasks and a subscriber on one thread, and the calls on another.
fn run_once(
    servers: &Servers,
    config: &ClientConfig,
    size: usize,
    span: Duration,
) -> Outcome<[f64; 3]> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    let publisher = start(&runtime, servers, config)?;
    let mut latencies = calls(&publisher, size, span)?;
    runtime.shutdown_timeout(Duration::from_secs(1));
    latencies.sort_unstable();
    let latencies = Latencies(latencies);
    Ok([500, 990, 999].map(|permille| latencies.permille(permille)))
}

fn start(runtime: &Runtime, servers: &Servers, config: &ClientConfig) -> Outcome<Publisher> {
    runtime.block_on(async {
        let client = connect_as(&servers.ours.unix, config.clone()).await?;
        let other = connect(&servers.ours.unix).await?;
        let mut subscription = other.subscribe_to(FANOUT).await?;
        tokio::spawn(async move {
            let _other = other;
            while let Some(SubscriptionEvent::Message(_) | SubscriptionEvent::Gap(_)) =
                subscription.next().await
            {}
        });
        Ok(client.publisher(FANOUT.parse()?))
    })
}

/// Returns the nanoseconds of each call. Calls that are late because the thread slept follow at
/// once. After a stall of the machine they can be more than the client's buffer holds, and the rest
/// follows when it has room.
#[expect(clippy::disallowed_methods, reason = "reading the clock is what a benchmark does")]
fn calls(publisher: &Publisher, size: usize, span: Duration) -> Outcome<Vec<u64>> {
    // By default, the system may wake a thread up to 50 µs late.
    set_current_timer_slack(std::num::NonZeroU64::new(1))?;
    let (message, mut nanos) = (vec![b'.'; size], Vec::new());
    let (began, each) = (Instant::now(), Duration::from_secs(1) / RATE);
    while began.elapsed() < span {
        let due = began.elapsed().as_nanos() / each.as_nanos();
        while (nanos.len() as u128) < due {
            let before = Instant::now();
            match publisher.publish(&message) {
                Err(PublishError::Full) => break,
                published => published?,
            }
            nanos.push(before.elapsed().as_nanos() as u64);
        }
        thread::sleep(each);
    }
    if (nanos.len() as u128) < span.as_nanos() / each.as_nanos() / 2 {
        eprintln!("only {} calls were made in {span:?}; is the machine busy?", nanos.len());
    }
    Ok(nanos)
}

/// Calls per second.
const RATE: u32 = 100_000;
