//! The processor time of a probe and its reply over `send_to`, at the pace of gossip and in a loop.
//!
//! One process probes the endpoints of another in turn. At the pace of gossip, most of the cost is in waking up
//! for packets and timers, which a loop does not show.

use std::{
    future::pending,
    process::{self, ExitCode},
    time::Duration,
};

use rumormill::{
    Addr,
    endpoint::{Admission, Endpoint, EndpointBuilder},
};
use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent},
    report::{decimal, grouped, print_head, print_line, print_row},
    rounds::Rounds,
    run_program,
    usage::cpu_time,
};
use tokio::{
    runtime::Builder,
    task::JoinSet,
    time::{Instant, MissedTickBehavior, interval, timeout},
};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Pace {
    Gossip,
    Loop,
}

fn main() -> ExitCode {
    run_program(|args| {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        match args {
            [] => runtime.block_on(compare(5, Duration::from_secs(3))),
            [only] if only == "--quick" => runtime.block_on(compare(1, 5 * INTERVAL)),
            [first, scheme] if first == "peer" => runtime.block_on(serve(scheme)),
            _ => Err("usage: probes [--quick]".into()),
        }
    })
}

async fn compare(count: usize, span: Duration) -> Outcome {
    print_head("a probe and its reply | µs at 100 a second | µs in a loop | ÷ the loop")?;
    for scheme in ["udp", "tcp"] {
        let mut rounds = Rounds::default();
        for _ in 0..count {
            for (pace, span) in [(Pace::Gossip, span), (Pace::Loop, span / 5)] {
                rounds.add(pace, timeout(ROUND_TIMEOUT, measure(scheme, pace, span)).await??);
            }
        }
        let paced = grouped(rounds.median(Pace::Gossip, |micros| *micros));
        let looped = grouped(rounds.median(Pace::Loop, |micros| *micros));
        let ratio = decimal(rounds.ratio(Pace::Gossip, Pace::Loop, |micros| *micros));
        print_row(&format!("`{scheme}` | {paced} | {looped} | {ratio}"))?;
    }
    Ok(())
}

/// Returns the microseconds of both processes for one probe.
async fn measure(scheme: &str, pace: Pace, span: Duration) -> Outcome<f64> {
    let mut peer = Process::start_apart(&["peer", scheme])?;
    let (endpoint, mut inbox) = builder(scheme).start().await?;
    let mut probe = async |addr: &Addr| -> Outcome {
        endpoint.send_to(addr, vec![0; PROBE_LEN])?;
        inbox.recv().await.ok_or("the endpoint is closed")?;
        Ok(())
    };
    let mut addrs = Vec::new();
    for _ in 0..PEERS {
        let addr = peer.line()?.parse()?;
        // The dials are not measured.
        probe(&addr).await?;
        addrs.push(addr);
    }

    let mut ticks = interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let used = || -> Outcome<Duration> { Ok(cpu_time(process::id())? + cpu_time(peer.id())?) };
    let before = used()?;
    let since = Instant::now();
    let mut count = 0;
    while since.elapsed() < span {
        if pace == Pace::Gossip {
            ticks.tick().await;
        }
        probe(&addrs[count % PEERS]).await?;
        count += 1;
    }
    Ok((used()? - before).as_secs_f64() * 1e6 / count as f64)
}

/// Prints the address of each endpoint, and replies until the process is killed.
async fn serve(scheme: &str) -> Outcome {
    end_with_parent()?;
    let mut tasks = JoinSet::<Outcome>::new();
    for _ in 0..PEERS {
        let (endpoint, mut inbox) = builder(scheme).start().await?;
        print_line(&endpoint.addresses()[0])?;
        tasks.spawn(async move {
            while let Some(probe) = inbox.recv().await {
                endpoint.send_to(&probe.reply_to, probe.bytes)?;
            }
            Ok(())
        });
    }
    pending().await
}

fn builder(scheme: &str) -> EndpointBuilder {
    Endpoint::builder("probes", Admission::Open).listen(format!("{scheme}://127.0.0.1:0"))
}

/// So many that the acks of one probe are over before the next one to the same peer.
const PEERS: usize = 40;
const INTERVAL: Duration = Duration::from_millis(10);
const PROBE_LEN: usize = 100;
const ROUND_TIMEOUT: Duration = Duration::from_secs(60);
