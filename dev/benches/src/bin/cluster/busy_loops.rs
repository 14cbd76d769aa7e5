//! Threads that do nothing but use processor time, in a child process.

use std::{hint::black_box, thread};

use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent},
};

/// Starts a process whose threads run in loops.
pub(crate) fn start(threads: usize) -> Outcome<Process> {
    Process::start(&[NAME, &threads.to_string()])
}

/// Runs the loops until this process is killed.
pub(crate) fn run(args: &[String]) -> Outcome {
    end_with_parent()?;
    let [threads] = args else { return Err("it takes the number of threads".into()) };
    let threads = threads.parse()?;
    thread::scope(|scope| (0..threads).for_each(|_| _ = scope.spawn(|| spin())));
    Ok(())
}

fn spin() -> ! {
    loop {
        black_box(());
    }
}

pub(crate) const NAME: &str = "busy-loops";
