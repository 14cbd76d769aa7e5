//! Benchmarks of rumormill's speed and memory beside plain sockets, with two processes.

mod case;
mod options;

mod report;
mod run;

mod idle;
mod lanes;
mod many;
mod peer;
mod rivals;

mod bare_transport;
mod cpus;
mod credentials;
mod meter;
mod own_message;
mod raw;
mod temp_dir;

use std::{env, error::Error, process::ExitCode};

use tokio::runtime::Builder;

use crate::{case::Case, options::Options, peer::print_line, report::Rounds, temp_dir::TempDir};

type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> ExitCode {
    let args: Vec<String> = env::args().skip(1).collect();
    match start(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn start(args: &[String]) -> Outcome<()> {
    // One thread per process, so that both run undisturbed on a machine with two cores.
    let runtime = Builder::new_current_thread().enable_all().build()?;
    match args {
        [first, rest @ ..] if first == "peer" => runtime.block_on(peer::run(rest)),
        [first, rest @ ..] if first == "idle-peer" => runtime.block_on(idle::run_peer(rest)),
        [first, rest @ ..] if first == "idle" => runtime.block_on(idle::compare(rest)),
        [first, rest @ ..] if first == "lanes-peer" => runtime.block_on(lanes::run_peer(rest)),
        [first, rest @ ..] if first == "lanes" => runtime.block_on(lanes::compare(rest)),
        [first, rest @ ..] if first == "many-peer" => runtime.block_on(many::run_peer(rest)),
        [first, rest @ ..] if first == "many-client" => runtime.block_on(many::run_client(rest)),
        [first, rest @ ..] if first == "many" => runtime.block_on(many::compare(rest)),
        [first, ..] if first == "--help" || first == "-h" => {
            print_line(&options::USAGE);
            Ok(())
        }
        _ => runtime.block_on(compare(&Options::parse(args)?)),
    }
}

async fn compare(options: &Options) -> Outcome<()> {
    let temp_dir = TempDir::create()?;
    if !options.json {
        report::print_head();
    }
    for &case in &options.cases {
        let rounds = measure(case, options, &temp_dir).await?;
        if options.json { rounds.print_json() } else { rounds.print() }
    }
    Ok(())
}

/// Measures all rivals in each round, so that other load on the machine affects them alike.
async fn measure(case: Case, options: &Options, temp_dir: &TempDir) -> Outcome<Rounds> {
    let mut rounds = Rounds::of(case);
    for _ in 0..options.rounds {
        for rival in case.rivals().filter(|rival| options.rivals.contains(rival)) {
            if rivals::is_supported(case, rival)? {
                rounds.add(rival, run::run_once(case, rival, temp_dir.path(), options.span).await?);
            }
        }
    }
    Ok(rounds)
}
