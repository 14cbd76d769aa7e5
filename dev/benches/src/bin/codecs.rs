//! Typed calls that return their request, with the default codec and with postcard.

use std::{process::ExitCode, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{Call, Codec, Never, Node, Protocol, Secret};
use rumormill_benches::{
    Outcome,
    options::Args,
    report::{print_head, print_row},
    rounds::Rounds,
    run_program,
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{
    runtime::Builder,
    time::{Instant, timeout},
};

struct Bench {
    caller: Node,
    server: Node,
    rounds: usize,
    time: Duration,
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: u64,
    customer: String,
    item: String,
    count: u32,
    price: f64,
    is_paid: bool,
    note: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Upload { data: Vec<u8> },
}

#[derive(Serialize, Deserialize)]
struct Echo<T, const IS_POSTCARD: bool>(T);

trait Body: Clone + Serialize + DeserializeOwned + Send + 'static {}

impl<T: Clone + Serialize + DeserializeOwned + Send + 'static> Body for T {}

impl<T: Body, const IS_POSTCARD: bool> Call for Echo<T, IS_POSTCARD> {
    const NAME: &str = if IS_POSTCARD { POSTCARD } else { DEFAULT };
    const CODEC: Codec = if IS_POSTCARD { Codec::Postcard } else { Codec::MarkedMessagePack };
    type Reply = T;
    type Error = Never;
}

fn main() -> ExitCode {
    run_program(|words| {
        let mut rounds = 15;
        let mut time = Duration::from_millis(100);
        let mut args = Args::new(words, USAGE);
        while let Some(option) = args.option() {
            match option {
                "--quick" => (rounds, time) = (1, Duration::ZERO),
                "--rounds" => rounds = args.value::<usize>()?.max(1),
                "--ms" => time = Duration::from_millis(args.value()?),
                other => return Err(args.unknown(other)),
            }
        }
        let secret = Secret::generate();
        let builder = || Node::builder("bench", secret.clone()).listen("tcp://127.0.0.1:0");
        let serving = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let server = serving.block_on(builder().start())?;
        let calling = Builder::new_current_thread().enable_all().build()?;
        calling.block_on(async {
            let caller = builder().join_all(server.addresses()).start().await?;
            timeout(JOIN_TIMEOUT, caller.wait_for_members(|all| !all.is_empty())).await?;
            Bench { caller, server, rounds, time }.print_table().await
        })
    })
}

impl Bench {
    async fn print_table(&self) -> Outcome {
        let rng = &mut StdRng::seed_from_u64(1);
        let orders: Vec<_> = (0..1000).map(|_| order(rng)).collect();
        let bytes: Vec<u8> = rng.random_iter().take(1_000_000).collect();
        let floats: Vec<f32> = rng.random_iter().take(10_000).collect();
        print_head("value | time of a call ÷ postcard")?;
        self.print_row("1 struct", &orders[0], &orders[0]).await?;
        self.print_row("1,000 structs", &orders, &orders).await?;
        self.print_row("1 MB in a `Vec<u8>`", &bytes, &bytes).await?;
        // postcard cannot carry such an enum, so it gets the list alone.
        let tagged = Tagged::Upload { data: bytes.clone() };
        self.print_row("the same inside `tag`", &tagged, &bytes).await?;
        self.print_row("10,000 `f32`", &floats, &floats).await
    }

    async fn print_row<A: Body, B: Body>(&self, row: &str, default: &A, postcard: &B) -> Outcome {
        self.serve::<A, false>()?;
        self.serve::<B, true>()?;
        let mut rounds = Rounds::default();
        for _ in 0..self.rounds {
            rounds.add(DEFAULT, self.measure::<A, false>(default).await?);
            rounds.add(POSTCARD, self.measure::<B, true>(postcard).await?);
        }
        let ratio = rounds.ratio_cell(DEFAULT, POSTCARD, Duration::as_secs_f64);
        print_row(&format!("{row} | {ratio}"))
    }

    fn serve<T: Body, const IS_POSTCARD: bool>(&self) -> Outcome {
        self.server.protocols().stop_serving(Echo::<T, IS_POSTCARD>::NAME);
        let echo = async |(), _, Echo::<T, IS_POSTCARD>(body)| Ok(body);
        Ok(self.server.serve(Protocol::calls((), echo))?)
    }

    /// Makes one call after the other, and returns their mean time.
    async fn measure<T: Body, const IS_POSTCARD: bool>(&self, body: &T) -> Outcome<Duration> {
        let to = self.server.id();
        let start = Instant::now();
        let mut count = 0;
        while count == 0 || start.elapsed() < self.time {
            self.caller.call(to, Echo::<T, IS_POSTCARD>(body.clone())).await?;
            count += 1;
        }
        Ok(start.elapsed() / count)
    }
}

fn order(rng: &mut StdRng) -> Order {
    Order {
        id: rng.random::<u64>() >> 16,
        customer: format!("customer-{}", rng.random_range(0..100_000)),
        item: format!("item-{}", rng.random_range(0..1000)),
        count: rng.random_range(0..20),
        price: f64::from(rng.random_range(0..10_000)) / 100.0,
        is_paid: rng.random(),
        note: None,
    }
}

const DEFAULT: &str = "default/1";
const POSTCARD: &str = "postcard/1";
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);

const USAGE: &str = "\
usage: codecs [--rounds N] [--ms SPAN] [--quick]

  --rounds   rounds with each codec, of which the table shows the medians (15)
  --ms       how long each runs in a round, in milliseconds (100)
  --quick    one call with each, to see that it works";
