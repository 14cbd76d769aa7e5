//! How often and how soon calls work again, after their server was killed and has started again.
//!
//! The server has its former key and address, and no address to join. So the caller has to find it.

use std::{future::pending, path::Path, thread, time::Duration};

use rumormill::{Admission, Call, Never, Node, NodeId, Protocol};
use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent},
    report::print_line,
    statistics::quantile,
    temp_dir::TempDir,
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::Runtime,
    time::{Instant, interval, timeout},
};

#[derive(Serialize, Deserialize)]
struct Ping;

impl Call for Ping {
    const NAME: &str = "ping/1";
    type Reply = ();
    type Error = Never;
}

pub(crate) fn measure(runtime: &Runtime, is_quick: bool) -> Outcome {
    let (pairs, restarts) = if is_quick { (1, 1) } else { (PAIRS, RESTARTS) };
    let dir = TempDir::create()?;
    print_line("| transport | restarts | reconnected | median | longest |\n|---|---|---|---|---|")?;
    for scheme in ["tcp", "udp", "quic"] {
        let outcomes = thread::scope(|scope| {
            let threads: Vec<_> = (1..=pairs)
                .map(|pair| {
                    // With an address of its own, no other socket takes the port meanwhile.
                    let addr = format!("{scheme}://127.0.1.{pair}:0");
                    let state = dir.path().join(format!("{scheme}{pair}"));
                    scope.spawn(move || restart(runtime, &addr, &state, restarts))
                })
                .collect();
            threads
                .into_iter()
                .map(|it| it.join().map_err(|_| "a panic")?)
                .collect::<Outcome<Vec<_>>>()
        })?;
        let (all, mut seconds) = (pairs * restarts, outcomes.concat());
        let share = 100.0 * seconds.len() as f64 / all as f64;
        let median = quantile(&mut seconds, 0.5);
        let longest = seconds.last().copied().unwrap_or(f64::NAN);
        print_line(&format!(
            "| {scheme} | {all} | {share:.1} % | {median:.2} s | {longest:.2} s |"
        ))?;
    }
    Ok(())
}

/// Restarts one server again and again. Returns the seconds until a call worked, for each time that one did.
fn restart(runtime: &Runtime, addr: &str, dir: &Path, restarts: usize) -> Outcome<Vec<f64>> {
    let dir = dir.to_str().ok_or("the directory for temporary files has a strange name")?;
    let mut server = Process::start(&[SERVE, addr, dir])?;
    let (id, addr): (NodeId, _) = (server.line()?.parse()?, server.line()?);
    let node = runtime.block_on(Node::builder(CLUSTER, Admission::Open).join(&addr).start())?;
    runtime
        .block_on(call_until_answered(&node, id, DEADLINE))
        .ok_or("the first call has failed")?;
    let mut seconds = Vec::new();
    for _ in 0..restarts {
        drop(server);
        let outage = MAX_OUTAGE.mul_f64(rand::random());
        if runtime.block_on(call_until_answered(&node, id, outage)).is_some() {
            return Err("a killed server has answered".into());
        }
        server = Process::start(&[SERVE, &addr, dir])?;
        if server.line()? != id.to_string() {
            return Err("the server has not started again".into());
        }
        seconds.extend(runtime.block_on(call_until_answered(&node, id, DEADLINE)));
    }
    Ok(seconds)
}

/// Returns the seconds until a call was answered, or `None` if none was in time.
async fn call_until_answered(node: &Node, server: NodeId, deadline: Duration) -> Option<f64> {
    let (start, mut ticks) = (Instant::now(), interval(CALL_INTERVAL));
    let calls = async {
        while node.call(server, Ping).await.is_err() {
            ticks.tick().await;
        }
    };
    timeout(deadline, calls).await.ok().map(|()| start.elapsed().as_secs_f64())
}

/// Runs the server, which prints its id and its address.
pub(crate) async fn serve(addr: &str, dir: &str) -> Outcome {
    end_with_parent()?;
    let node = Node::builder(CLUSTER, Admission::Open)
        .listen(addr)
        .state_dir(dir)
        .serve(Protocol::calls((), async |(), _, Ping| Ok(())))
        .start()
        .await?;
    print_line(&format!("{}\n{}", node.id(), node.addresses()[0]))?;
    pending().await
}

/// The first argument of the server's process.
pub(crate) const SERVE: &str = "serve";
const CLUSTER: &str = "bench";
/// Servers that restart side by side, each with a caller of its own.
const PAIRS: usize = 50;
/// The restarts of each server.
const RESTARTS: usize = 4;
const MAX_OUTAGE: Duration = Duration::from_secs(3);
const CALL_INTERVAL: Duration = Duration::from_millis(50);
/// After this time, a reconnection counts as failed.
const DEADLINE: Duration = Duration::from_secs(30);
