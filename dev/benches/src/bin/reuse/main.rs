//! How well connections are kept, with default settings: their reuse by the pool, and their return after
//! a server has restarted.
//!
//! `reuse (pool | restart) [--quick]`

mod pool;
mod restart;

use std::process::ExitCode;

use rumormill_benches::{Outcome, options::is_quick, process::allow_descriptors, run_program};
use rumormill_transport_quic as _;
use rumormill_transport_tcp as _;
use tokio::runtime::Runtime;

fn main() -> ExitCode {
    run_program(start)
}

fn start(args: &[String]) -> Outcome {
    allow_descriptors()?;
    let runtime = Runtime::new()?;
    match args {
        [part, ..] if part == "pool" => runtime.block_on(pool::measure(is_quick(args))),
        [part, ..] if part == "restart" => restart::measure(&runtime, is_quick(args)),
        [part, addr, dir] if part == restart::SERVE => runtime.block_on(restart::serve(addr, dir)),
        _ => Err("usage: reuse (pool | restart) [--quick]".into()),
    }
}
