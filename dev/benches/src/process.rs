//! Child processes, which end with the benchmark. Most are the same program in another role.

use std::{
    env,
    io::{self, BufRead, BufReader, Write},
    process::{Child, ChildStdout, Command, Stdio},
    sync::OnceLock,
};

use rustix::{
    process::{
        Pid, Resource, Rlimit, Signal, getrlimit, kill_process, set_parent_process_death_signal,
        setrlimit,
    },
    thread::{CpuSet, sched_getaffinity, sched_setaffinity},
};

use crate::Outcome;

/// A child process with pipes to its input and from its output, killed on drop.
pub struct Process {
    child: Child,
    stdout: BufReader<ChildStdout>,
}

impl Process {
    /// Starts this program with `args`, on all processors of this one.
    pub fn start(args: &[&str]) -> Outcome<Self> {
        Self::of(this_program()?.args(args))
    }

    /// Starts this program with `args` on the last processor, and gives this thread the first one, if
    /// there are several.
    ///
    /// Otherwise, the system moves the two processes together and apart as it likes, and a round trip
    /// takes 8 or 60 microseconds, whatever is measured.
    pub fn start_apart(args: &[&str]) -> Outcome<Self> {
        static CPUS: OnceLock<Vec<usize>> = OnceLock::new();
        let process = Self::start(args)?;
        let all = sched_getaffinity(None)?;
        let cpus =
            CPUS.get_or_init(|| (0..CpuSet::MAX_CPU).filter(|cpu| all.is_set(*cpu)).collect());
        if let [first, .., last] = cpus[..] {
            sched_setaffinity(None, &only(first))?;
            sched_setaffinity(Some(Pid::from_child(&process.child)), &only(last))?;
        }
        Ok(process)
    }

    /// Starts any command.
    pub fn of(command: &mut Command) -> Outcome<Self> {
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let stdout = BufReader::new(child.stdout.take().ok_or("its output is not piped")?);
        Ok(Self { child, stdout })
    }

    /// Returns the id of the process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Writes a line to its input.
    pub fn write_line(&mut self, line: &str) -> Outcome {
        let stdin = self.child.stdin.as_mut().expect("invariant: its input is piped");
        Ok(writeln!(stdin, "{line}")?)
    }

    /// Reads the next line of its output; empty if it has ended.
    pub fn line(&mut self) -> Outcome<String> {
        let mut line = String::new();
        self.stdout.read_line(&mut line)?;
        Ok(line.trim_end().into())
    }

    /// Reads its errors to their end. The command has to pipe them.
    pub fn errors(&mut self) -> Outcome<String> {
        Ok(io::read_to_string(self.child.stderr.take().ok_or("its errors are not piped")?)?)
    }

    /// Sends it a signal.
    pub fn signal(&self, signal: Signal) -> Outcome {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Whether it has ended.
    pub fn has_ended(&mut self) -> Outcome<bool> {
        Ok(self.child.try_wait()?.is_some())
    }

    /// Closes its input, and waits until it has ended.
    pub fn wait(&mut self) -> Outcome {
        self.child.wait()?;
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Returns the command that starts this program again.
pub fn this_program() -> Outcome<Command> {
    Ok(Command::new(env::current_exe()?))
}

/// Tells the system to kill this process when the thread ends that started it, for whatever reason, even
/// while this process is stopped.
pub fn end_with_parent() -> Outcome {
    Ok(set_parent_process_death_signal(Some(Signal::KILL))?)
}

/// Raises the limit of open descriptors as far as the system permits.
pub fn allow_descriptors() -> Outcome {
    let maximum = getrlimit(Resource::Nofile).maximum;
    Ok(setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?)
}

fn only(cpu: usize) -> CpuSet {
    let mut cpus = CpuSet::new();
    cpus.set(cpu);
    cpus
}
