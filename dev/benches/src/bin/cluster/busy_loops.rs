//! Threads that do nothing but use processor time, in a child process.

use std::{
    env,
    hint::black_box,
    process::{Child, Command, Stdio},
    thread,
};

use crate::{Outcome, member::end_with_parent};

/// A child process whose threads run in loops, killed on drop.
pub(crate) struct BusyLoops(Child);

impl BusyLoops {
    pub(crate) fn start(threads: usize) -> Outcome<Self> {
        let mut command = Command::new(env::current_exe()?);
        command.args([NAME, &threads.to_string()]).stdin(Stdio::null()).stdout(Stdio::null());
        Ok(Self(command.spawn()?))
    }
}

impl Drop for BusyLoops {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the loops until this process is killed.
pub(crate) fn run(args: &[String]) -> Outcome<()> {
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
