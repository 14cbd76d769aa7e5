//! Calls between two processes with and without compression, on a slow link and on the loopback interface.
//!
//! The slow link is the loopback interface of a network namespace, behind a token bucket that both directions share.
//! That needs Linux, iproute2 and util-linux, and changes nothing outside of the namespace.

use std::{
    env,
    process::{Command, ExitCode},
    time::Duration,
};

use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use rumormill::{Compression, Node, NodeId, Protocol, Secret};
use rumormill_benches::{
    Outcome,
    options::Args,
    process::Process,
    report::{decimal, print_head, print_line, print_row, two_digits},
    rounds::Rounds,
    run_program,
};
use tokio::{
    io::{AsyncReadExt, stdin},
    runtime::Runtime,
    task::JoinSet,
    time::{Instant, timeout},
};

#[derive(Clone, Copy)]
struct Options {
    rounds: usize,
    time: Duration,
}

/// The name of a row, and the body of its requests and replies.
type Row = (String, Bytes);

/// What a round has measured.
struct Sample {
    calls_per_second: f64,
    bytes_per_call: f64,
}

fn main() -> ExitCode {
    run_program(|words| {
        let runtime = Runtime::new()?;
        let mut options = Options { rounds: 15, time: Duration::from_millis(400) };
        let mut is_on_slow_link = false;
        let mut args = Args::new(words, USAGE);
        while let Some(option) = args.option() {
            match option {
                SERVE => return runtime.block_on(runtime.spawn(serve()))?,
                ON_SLOW_LINK => is_on_slow_link = true,
                "--quick" => options = Options { rounds: 1, time: Duration::from_millis(20) },
                "--rounds" => options.rounds = args.value::<usize>()?.max(1),
                "--ms" => options.time = Duration::from_millis(args.value()?),
                other => return Err(args.unknown(other)),
            }
        }
        let (link, rows) = if is_on_slow_link {
            ("at 100 Mbit/s", vec![json(10), json(30), json(100)])
        } else {
            run_on_slow_link(words)?;
            ("on the loopback", vec![random(10), random(100), json(10), json(100)])
        };
        // A service works in tasks. The thread of `main` is none of the workers.
        runtime.block_on(runtime.spawn(print_table(link, rows, options)))?
    })
}

fn run_on_slow_link(words: &[String]) -> Outcome {
    let script = "PATH=$PATH:/usr/sbin:/sbin && ip link set lo up mtu 1500 && \
        tc qdisc add dev lo root tbf rate 100mbit burst 32kb latency 100ms && exec \"$0\" \"$@\"";
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--net", "sh", "-c", script]).arg(env::current_exe()?);
    let status = command.arg(ON_SLOW_LINK).args(words).status()?;
    if status.success() {
        Ok(())
    } else {
        Err(format!("the slow link has failed: {status}").into())
    }
}

/// Prints its secret and its address, and echoes both protocols until the standard input ends.
async fn serve() -> Outcome {
    let secret = Secret::generate();
    let node = Node::builder("bench", secret.clone()).listen("tcp://127.0.0.1:0").start().await?;
    for name in [PLAIN, COMPRESSED] {
        node.serve(Protocol::bytes(name, (), async |(), _, request| Ok(request)))?;
    }
    node.protocols().set_compression(COMPRESSED, Compression::Lz4);
    print_line(&secret.reveal())?;
    print_line(&node.addresses()[0])?;
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}

async fn print_table(link: &str, rows: Vec<Row>, options: Options) -> Outcome {
    let mut process = Process::start(&[SERVE])?;
    let secret: Secret = process.line()?.parse()?;
    let node = Node::builder("bench", secret).join(process.line()?).start().await?;
    node.protocols().set_compression(COMPRESSED, Compression::Lz4);
    let members = timeout(JOIN_TIMEOUT, node.wait_for_members(|all| !all.is_empty())).await?;
    let server = members[0].node;

    print_head(&format!("calls/s {link} | off | LZ4 | ÷ off | bytes sent ÷ off"))?;
    for (row, body) in rows {
        let mut rounds = Rounds::default();
        for round in 0..options.rounds {
            // The second one finds the windows and the allocator as the first one has left them.
            let order = if round % 2 == 0 { [PLAIN, COMPRESSED] } else { [COMPRESSED, PLAIN] };
            for name in order {
                rounds.add(name, measure(&node, server, name, &body, options.time).await?);
            }
        }
        let rate = |sample: &Sample| sample.calls_per_second;
        let [off, on] = [PLAIN, COMPRESSED].map(|name| two_digits(rounds.median(name, rate)));
        let ratio = rounds.ratio_cell(COMPRESSED, PLAIN, rate);
        let bytes = decimal(rounds.ratio(COMPRESSED, PLAIN, |sample| sample.bytes_per_call));
        print_row(&format!("{row} | {off} | {on} | {ratio} | {bytes}"))?;
    }
    Ok(())
}

/// Runs [`CALLERS`] tasks, each of which makes one call after the other.
async fn measure(
    node: &Node,
    server: NodeId,
    name: &'static str,
    body: &Bytes,
    time: Duration,
) -> Outcome<Sample> {
    let earlier_bytes = sent_bytes(node);
    let start = Instant::now();
    let mut callers = JoinSet::<Outcome<u32>>::new();
    for _ in 0..CALLERS {
        let node = node.clone();
        let body = body.clone();
        callers.spawn(async move {
            let mut count = 0;
            while count == 0 || start.elapsed() < time {
                assert_eq!(node.call_bytes(server, name, &body).await?.len(), body.len());
                count += 1;
            }
            Ok(count)
        });
    }
    let calls = f64::from(callers.join_all().await.into_iter().sum::<Outcome<u32>>()?);
    Ok(Sample {
        calls_per_second: calls / start.elapsed().as_secs_f64(),
        bytes_per_call: (sent_bytes(node) - earlier_bytes) as f64 / calls,
    })
}

fn sent_bytes(node: &Node) -> u64 {
    node.endpoint().snapshot().transports.iter().map(|transport| transport.bytes_out).sum()
}

/// Returns a list of orders, whose ids, numbers and times are random.
fn json(kilobytes: usize) -> Row {
    let rng = &mut StdRng::seed_from_u64(1);
    let mut text = String::from("[");
    while text.len() < kilobytes * 1000 {
        let id: u64 = rng.random();
        let customer = rng.random_range(0..100_000);
        let status = ["open", "paid", "shipped", "returned"][rng.random_range(0..4)];
        let city = ["Berlin", "Lagos", "Lima", "Osaka", "Toronto"][rng.random_range(0..5)];
        let [hour, minute, second] = [24, 60, 60].map(|end| rng.random_range(0..end));
        let [sku, quantity, cents] = [10_000, 10, 100_000].map(|end| rng.random_range(1..end));
        text += &format!(
            "{{\"id\":\"{id:016x}\",\"customer\":\"user{customer}@example.com\",\"status\":\"{status}\",\
             \"city\":\"{city}\",\"created_at\":\"2026-05-04T{hour:02}:{minute:02}:{second:02}Z\",\
             \"items\":[{{\"sku\":\"A-{sku}\",\"quantity\":{quantity},\"price_cents\":{cents}}}]}},"
        );
    }
    text.pop();
    (format!("{kilobytes} kB of JSON"), (text + "]").into())
}

fn random(kilobytes: usize) -> Row {
    let mut bytes = vec![0; kilobytes * 1000];
    StdRng::seed_from_u64(1).fill_bytes(&mut bytes);
    (format!("{kilobytes} kB of random bytes"), bytes.into())
}

const CALLERS: usize = 8;
const PLAIN: &str = "plain/1";
const COMPRESSED: &str = "compressed/1";
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

/// The arguments with which the program starts itself.
const SERVE: &str = "--serve";
const ON_SLOW_LINK: &str = "--on-slow-link";

const USAGE: &str = "\
usage: compression [--rounds N] [--ms SPAN] [--quick]

  --rounds   rounds with and without compression, of which the tables show the medians (15)
  --ms       how long each runs in a round, in milliseconds (400)
  --quick    one short round, to see that everything works";
