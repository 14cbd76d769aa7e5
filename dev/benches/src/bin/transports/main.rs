//! The speed and memory of transports and endpoints beside plain sockets, with two processes.

mod case;
mod options;

mod report;
mod run;

mod idle;
mod lanes;
mod many;
mod peer;
mod rivals;
mod table;

mod bare_transport;
mod own_message;
mod raw;

use std::process::ExitCode;

use rumormill_benches::{
    Outcome, report::print_line, rounds::Rounds, run_program, temp_dir::TempDir,
};
use tokio::runtime::Builder;

use crate::{
    case::{Case, Rival},
    options::Options,
    run::Sample,
};

fn main() -> ExitCode {
    run_program(start)
}

fn start(args: &[String]) -> Outcome {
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
        [first, rest @ ..] if first == "table" => runtime.block_on(table::print(rest)),
        [first, ..] if first == "--help" || first == "-h" => print_line(&options::USAGE),
        _ => runtime.block_on(compare(&Options::parse(args)?)),
    }
}

async fn compare(options: &Options) -> Outcome {
    let temp_dir = TempDir::create()?;
    if !options.json {
        report::print_head()?;
    }
    for &case in &options.cases {
        let rounds = measure(case, options, &temp_dir).await?;
        report::print(case, &rounds, options.json)?;
    }
    Ok(())
}

/// Measures all rivals in each round, so that other load on the machine affects them alike.
async fn measure(
    case: Case,
    options: &Options,
    temp_dir: &TempDir,
) -> Outcome<Rounds<Rival, Sample>> {
    let mut rounds = Rounds::default();
    for _ in 0..options.rounds {
        for rival in case.rivals().filter(|rival| options.rivals.contains(rival)) {
            if rivals::is_supported(case, rival)? {
                rounds.add(rival, run::run_once(case, rival, temp_dir.path(), options.span).await?);
            }
        }
    }
    Ok(rounds)
}
