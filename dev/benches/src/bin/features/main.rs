//! Single features, each beside a baseline: the HTTP interface of the program, relays, owners, items and state.

mod agent;
mod state;

use std::{process::ExitCode, time::Duration};

use bytes::Bytes;
use rumormill::{
    Call, CallError, ItemSender, Never, Node, NodeBuilder, NodeId, Placement, Protocol, Secret,
    StreamCall,
};
use rumormill_benches::{
    Outcome,
    options::Args,
    report::{print_head, print_row, two_digits},
    rounds::Rounds,
    run_program,
};
use serde::{Deserialize, Serialize};
use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, timeout},
};

/// What all cases share. Callers run in the main thread, and servers in another one.
struct Bench {
    rounds: usize,
    time: Duration,
    secret: Secret,
    servers: Runtime,
}

#[derive(Serialize, Deserialize)]
struct Get;

impl Call for Get {
    const NAME: &str = "get/1";
    type Reply = u64;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
struct List;

impl StreamCall for List {
    const NAME: &str = "list/1";
    type Item = u64;
    type Error = Never;
}

fn main() -> ExitCode {
    run_program(|words| {
        let mut rounds = 15;
        let mut time = Duration::from_millis(200);
        let mut args = Args::new(words, USAGE);
        let program = args.option().ok_or_else(|| args.error("the program is missing"))?;
        while let Some(option) = args.option() {
            match option {
                "--quick" => (rounds, time) = (1, Duration::ZERO),
                "--rounds" => rounds = args.value::<usize>()?.max(1),
                "--ms" => time = Duration::from_millis(args.value()?),
                other => return Err(args.unknown(other)),
            }
        }
        let servers = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let bench = Bench { rounds, time, secret: Secret::generate(), servers };
        Builder::new_current_thread().enable_all().build()?.block_on(bench.print_table(program))
    })
}

impl Bench {
    async fn print_table(&self, program: &str) -> Outcome {
        let server =
            self.start_server(self.builder().listen(LOOPBACK).tag("role", "server")).await?;
        let caller = self.builder().listen(LOOPBACK).join_all(server.addresses()).start().await?;
        print_head("case | time, µs | baseline | ÷ baseline")?;
        self.time_agent(program, &caller, &server).await?;
        self.time_relay(&server).await?;
        self.time_calls(&caller, server.id()).await?;
        self.time_joiner().await?;
        self.time_writers().await
    }

    async fn time_relay(&self, relay: &Node) -> Outcome {
        // Neither of them listens.
        let server = self.start_server(self.builder().join_all(relay.addresses())).await?;
        let caller = self.builder().join_all(relay.addresses()).start().await?;
        let joined = caller.wait_for_members(|all| all.iter().any(|it| it.node == server.id()));
        timeout(JOIN_TIMEOUT, joined).await?;
        let request = Bytes::from(vec![7; LARGE]);
        let call = async |to| Ok(caller.call_bytes(to, "echo/1", &request).await.map(drop)?);
        let names = ["a relayed call of 1 MB", "a direct call"];
        self.compare(names, async || call(server.id()).await, async || call(relay.id()).await).await
    }

    async fn time_calls(&self, caller: &Node, server: NodeId) -> Outcome {
        let call = async || Ok(caller.call(server, Get).await.map(drop)?);
        let placement = Placement::new("keys").among("role=server".parse()?);
        let call_owner =
            async || Ok(caller.owners(placement.clone()).call("key", Get).await.map(drop)?);
        self.compare(["`owners.call` with a new handle", "a call"], call_owner, call).await?;
        let fetch_item = async || {
            let mut items = caller.call_stream(server, List).await?;
            while let Some(item) = items.next().await {
                item?;
            }
            Ok(())
        };
        self.compare(["`call_stream` of one item", "a call"], fetch_item, call).await
    }

    /// Times a case and its baseline in alternating rounds, and prints their row.
    async fn compare(
        &self,
        names: [&str; 2],
        mut run_case: impl AsyncFnMut() -> Outcome,
        mut run_baseline: impl AsyncFnMut() -> Outcome,
    ) -> Outcome {
        let time_case = async || micros(self.time, &mut run_case).await;
        let time_baseline = async || micros(self.time, &mut run_baseline).await;
        self.compare_times(names, time_case, time_baseline).await
    }

    /// As `compare`, for functions that run one round and return its time in microseconds.
    async fn compare_times(
        &self,
        [case, baseline]: [&str; 2],
        mut time_case: impl AsyncFnMut() -> Outcome<f64>,
        mut time_baseline: impl AsyncFnMut() -> Outcome<f64>,
    ) -> Outcome {
        // The first calls dial.
        time_case().await?;
        time_baseline().await?;
        let mut rounds = Rounds::default();
        for _ in 0..self.rounds {
            rounds.add(case, time_case().await?);
            rounds.add(baseline, time_baseline().await?);
        }
        let time = two_digits(rounds.median(case, f64::clone));
        let ratio = rounds.ratio_cell(case, baseline, f64::clone);
        print_row(&format!("{case} | {time} | {baseline} | {ratio}"))
    }

    fn builder(&self) -> NodeBuilder {
        Node::builder("bench", self.secret.clone())
    }

    async fn start_server(&self, builder: NodeBuilder) -> Outcome<Node> {
        let list = async |(), List, items: ItemSender<u64>| -> Result<(), CallError<Never>> {
            Ok(items.send(&7).await?)
        };
        let builder = builder
            .serve(Protocol::bytes("echo/1", (), async |(), _, request| Ok(request)))
            .serve(Protocol::bytes("sink/1", (), async |(), _, _| Ok(Bytes::new())))
            .serve(Protocol::calls((), async |(), _, Get| Ok(7)))
            .serve(Protocol::stream_calls((), list));
        Ok(self.servers.spawn(builder.start()).await??)
    }
}

/// Repeats an operation for one round, and returns its mean time in microseconds.
async fn micros(time: Duration, run: &mut impl AsyncFnMut() -> Outcome) -> Outcome<f64> {
    let began = Instant::now();
    let mut count = 0;
    while count == 0 || began.elapsed() < time {
        run().await?;
        count += 1;
    }
    Ok(began.elapsed().as_secs_f64() * 1e6 / f64::from(count))
}

const LOOPBACK: &str = "tcp://127.0.0.1:0";
const LARGE: usize = 1_000_000;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

const USAGE: &str = "\
usage: features PROGRAM [--rounds N] [--ms SPAN] [--quick]

  PROGRAM    the path of `rumormill`
  --rounds   rounds with each case and its baseline, of which the table shows the medians (15)
  --ms       how long each runs in a round, in milliseconds (200)
  --quick    one call in each case, to see that it works";
