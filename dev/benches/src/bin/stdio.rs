//! Measures round trips to a program over its standard input and output, beside bare pipes.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin stdio`

use std::{
    env, io,
    os::fd::AsFd,
    process::Stdio,
    time::{Duration, Instant},
};

use rumormill_benches::{
    Outcome,
    report::{print_head, print_row, two_digits},
    rounds::Rounds,
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Batch, Listener, Reader, Writer};
use rumormill_transport_stdio as _;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::unix::pipe,
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let args: Vec<String> = env::args().skip(1).collect();
    match args.first().map(String::as_str) {
        Some(BARE) => echo_bare().await,
        Some(OURS) => echo_ours().await,
        None => compare(ROUNDS).await,
        Some("--quick") => compare(1).await,
        Some(_) => Err("usage: stdio [--quick]".into()),
    }
}

async fn compare(rounds: usize) -> Outcome {
    let mut times = Rounds::default();
    for _ in 0..rounds {
        times.add(BARE, bare().await?);
        times.add(OURS, ours().await?);
    }
    print_head("64 B to a child process and back | round trip, µs | ÷ bare")?;
    for rival in [BARE, OURS] {
        let time = two_digits(times.median(rival, |time| *time));
        let ratio = times.ratio_cell(rival, BARE, |time| *time);
        print_row(&format!("{rival} | {time} | {ratio}"))?;
    }
    Ok(())
}

/// Returns every message to the parent, over the pipes of tokio.
async fn echo_bare() -> Outcome {
    let mut input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let mut output = pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)?;
    let mut message = [0; LEN];
    while input.read_exact(&mut message).await.is_ok() {
        output.write_all(&message).await?;
    }
    Ok(())
}

async fn echo_ours() -> Outcome {
    let mut listener = Registry::linked()?.listen(&"stdio://".parse()?).await?;
    let mut conn = listener.accept().await?;
    let mut messages = Vec::new();
    while conn.reader.recv(&mut messages).await.is_ok() {
        conn.writer.send(&mut messages.drain(..).collect()).await?;
    }
    Ok(())
}

async fn bare() -> Outcome<f64> {
    let mut command = tokio::process::Command::new(env::current_exe()?);
    let mut child = command.arg(BARE).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (Some(mut input), Some(mut output)) = (child.stdin.take(), child.stdout.take()) else {
        return Err("no pipes".into());
    };
    let (mut message, mut timer) = ([1; LEN], Timer::default());
    while timer.goes_on() {
        input.write_all(&message).await?;
        output.read_exact(&mut message).await?;
    }
    drop(input);
    child.wait().await?;
    Ok(timer.result())
}

async fn ours() -> Outcome<f64> {
    let program = env::current_exe()?;
    let addr = format!("stdio://{}?args={OURS}", program.display()).parse::<Addr>()?;
    let mut conn = Registry::linked()?.dial(&addr.into()).await?;
    let (mut batch, mut replies, mut timer) = (Batch::default(), Vec::new(), Timer::default());
    while timer.goes_on() {
        batch.push_slice(&[1; LEN]);
        conn.writer.send(&mut batch).await?;
        conn.reader.recv(&mut replies).await?;
        replies.clear();
    }
    Ok(timer.result())
}

/// Counts round trips, after some that are not measured.
#[derive(Default)]
struct Timer {
    since: Option<Instant>,
    count: u32,
}

impl Timer {
    #[expect(clippy::disallowed_methods, reason = "reading the clock is what a benchmark does")]
    fn goes_on(&mut self) -> bool {
        self.count += 1;
        if self.since.is_none() && self.count == WARM_UP {
            (self.since, self.count) = (Some(Instant::now()), 0);
        }
        self.since.is_none_or(|since| since.elapsed() < SPAN)
    }

    /// Returns the microseconds of a round trip.
    fn result(&self) -> f64 {
        let elapsed = self.since.map_or(f64::NAN, |since| since.elapsed().as_secs_f64());
        elapsed * 1e6 / f64::from(self.count)
    }
}

const BARE: &str = "bare tokio";
const OURS: &str = "rumormill";
/// Length of a message.
const LEN: usize = 64;
const ROUNDS: usize = 101;
const SPAN: Duration = Duration::from_millis(30);
const WARM_UP: u32 = 100;
