//! A node in a child process.

use std::{
    io::{BufRead, BufReader, Write},
    path::Path,
    process::{Child, ChildStdout, Command, Stdio},
    sync::mpsc::SyncSender,
    thread,
};

use rumormill_transport_api::NodeId;
use rustix::process::{Pid, Signal, kill_process};

use crate::{
    Outcome,
    child_event::{ChildEvent, EventKind},
    member::{self, REQUEST},
    options::Transports,
    usage::Usage,
};

/// A node in a child process, killed on drop.
pub(crate) struct NodeProcess {
    child: Child,
    /// Its number, unique in this process.
    pub(crate) number: usize,
    /// Its id and its addresses, once it has printed them.
    pub(crate) identity_and_addrs: Option<(NodeId, Vec<String>)>,
}

impl NodeProcess {
    /// Starts the process, and forwards its events to `events`.
    pub(crate) fn start(
        program: &Path,
        number: usize,
        transports: Transports,
        temp_dir: &Path,
        events: SyncSender<ChildEvent>,
    ) -> Outcome<Self> {
        let mut command = Command::new(program);
        command
            .args([member::NAME, "benches"])
            .arg(temp_dir)
            .args(transports.addrs(number, temp_dir));
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn()?;
        let stdout = child.stdout.take().expect("invariant: its output is piped");
        thread::spawn(move || forward_events(number, stdout, &events));
        Ok(Self { child, number, identity_and_addrs: None })
    }

    /// Returns its id.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.identity_and_addrs.as_ref().map(|(node, _)| *node)
    }

    /// Tells it to join the node at `addr`.
    pub(crate) fn join(&mut self, addr: &str) -> Outcome<()> {
        let stdin = self.child.stdin.as_mut().expect("invariant: its input is piped");
        Ok(writeln!(stdin, "{addr}")?)
    }

    /// Tells it to send requests to all members it knows, this many in all.
    pub(crate) fn request(&mut self, count: usize) -> Outcome<()> {
        let stdin = self.child.stdin.as_mut().expect("invariant: its input is piped");
        Ok(writeln!(stdin, "{REQUEST} {count}")?)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Outcome<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    pub(crate) fn process(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn usage(&self) -> Outcome<Usage> {
        Usage::of(self.child.id())
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn forward_events(by: usize, stdout: ChildStdout, events: &SyncSender<ChildEvent>) {
    let lines = BufReader::new(stdout).lines().map_while(Result::ok);
    let ended = ChildEvent { by, at: 0, kind: EventKind::Ended };
    let all = lines.filter_map(|line| ChildEvent::parse(by, &line)).chain([ended]);
    // The receiver is gone when the cluster ends.
    let _ = all.map(|it| events.send(it)).find(Result::is_err);
}
