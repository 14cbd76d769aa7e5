//! Measures round trips to a program over its standard input and output, beside bare pipes.
//!
//! `cargo run --release --manifest-path dev/benches/Cargo.toml --bin stdio`
#![expect(clippy::print_stdout, reason = "a benchmark prints its figures")]

use std::{
    env,
    error::Error,
    io::{Read, Write},
    os::fd::AsFd,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Batch, Listener, Reader, Writer};
use rumormill_transport_stdio as _;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::unix::pipe,
};

type Outcome<T> = Result<T, Box<dyn Error>>;

/// What both ends do.
#[derive(Clone, Copy)]
enum Rival {
    /// The pipes of tokio.
    Tokio,
    /// Blocking calls of the standard library.
    Blocking,
    /// The pipes of tokio, and in the program its standard streams, for which it has threads.
    Threads,
    Ours,
}

const RIVALS: [(&str, Rival); 4] = [
    ("bare tokio", Rival::Tokio),
    ("bare, blocking", Rival::Blocking),
    ("tokio's standard streams", Rival::Threads),
    ("rumormill", Rival::Ours),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    if let Some(name) = env::args().nth(1) {
        let rival = RIVALS.iter().find(|(rival, _)| *rival == name).ok_or("no such program")?;
        return echo(rival.1).await;
    }
    let mut times = RIVALS.map(|_| Vec::new());
    for _ in 0..ROUNDS {
        for ((name, rival), times) in RIVALS.iter().zip(&mut times) {
            times.push(match rival {
                Rival::Blocking => blocking(name)?,
                Rival::Tokio | Rival::Threads => tokio_pipes(name).await?,
                Rival::Ours => ours(name).await?,
            });
        }
    }
    println!("64 B there and back            time   ÷ bare");
    for ((name, _), own) in RIVALS.iter().zip(&times) {
        let ratios = own.iter().zip(&times[0]).map(|(own, bare)| own / bare);
        println!("{name:<26} {:>6.1} µs   {:>6.2}", median(own.clone()), median(ratios.collect()));
    }
    Ok(())
}

/// Returns every message to the parent.
async fn echo(rival: Rival) -> Outcome<()> {
    let mut message = [0; LEN];
    match rival {
        Rival::Blocking => {
            let (mut input, mut output) = (std::io::stdin().lock(), std::io::stdout().lock());
            while input.read_exact(&mut message).is_ok() {
                output.write_all(&message)?;
                output.flush()?;
            }
        }
        Rival::Tokio => {
            let input = std::io::stdin().as_fd().try_clone_to_owned()?;
            let output = std::io::stdout().as_fd().try_clone_to_owned()?;
            let mut input = pipe::Receiver::from_owned_fd(input)?;
            let mut output = pipe::Sender::from_owned_fd(output)?;
            while input.read_exact(&mut message).await.is_ok() {
                output.write_all(&message).await?;
            }
        }
        Rival::Threads => {
            let (mut input, mut output) = (tokio::io::stdin(), tokio::io::stdout());
            while input.read_exact(&mut message).await.is_ok() {
                output.write_all(&message).await?;
                output.flush().await?;
            }
        }
        Rival::Ours => {
            let mut listener = Registry::linked()?.listen(&"stdio://".parse()?).await?;
            let (mut conn, mut messages) = (listener.accept().await?, Vec::new());
            while conn.reader.recv(&mut messages).await.is_ok() {
                conn.writer.send(&mut messages.drain(..).collect()).await?;
            }
        }
    }
    Ok(())
}

fn blocking(name: &str) -> Outcome<f64> {
    let mut command = Command::new(env::current_exe()?);
    let mut child = command.arg(name).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    let (Some(mut input), Some(mut output)) = (child.stdin.take(), child.stdout.take()) else {
        return Err("no pipes".into());
    };
    let (mut message, mut timer) = ([1; LEN], Timer::default());
    while timer.goes_on() {
        input.write_all(&message)?;
        output.read_exact(&mut message)?;
    }
    drop(input);
    child.wait()?;
    Ok(timer.result())
}

async fn tokio_pipes(name: &str) -> Outcome<f64> {
    let mut command = tokio::process::Command::new(env::current_exe()?);
    let mut child = command.arg(name).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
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

async fn ours(name: &str) -> Outcome<f64> {
    let program = env::current_exe()?;
    let addr = format!("stdio://{}?args={name}", program.display()).parse::<Addr>()?;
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

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_unstable_by(f64::total_cmp);
    figures[figures.len() / 2]
}

/// Length of a message.
const LEN: usize = 64;
const ROUNDS: usize = 101;
const SPAN: Duration = Duration::from_millis(30);
const WARM_UP: u32 = 100;
