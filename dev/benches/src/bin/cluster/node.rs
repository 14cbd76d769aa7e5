//! A node in a child process.

use std::{io::BufRead, path::Path, sync::mpsc::SyncSender, thread};

use rumormill_benches::{
    Outcome,
    process::{Process, this_program},
};
use rumormill_transport_api::NodeId;

use crate::{
    child_event::{ChildEvent, EventKind},
    member,
    options::Transports,
};

/// A node in a child process, killed on drop.
pub(crate) struct NodeProcess {
    pub(crate) process: Process,
    /// Its number, unique in this process.
    pub(crate) number: usize,
    /// Its id and its addresses, once it has printed them.
    pub(crate) identity_and_addrs: Option<(NodeId, Vec<String>)>,
}

impl NodeProcess {
    /// Starts the process, and forwards its events to `events`.
    pub(crate) fn start(
        number: usize,
        transports: Transports,
        temp_dir: &Path,
        events: SyncSender<ChildEvent>,
    ) -> Outcome<Self> {
        let mut command = this_program()?;
        command
            .args([member::NAME, "benches"])
            .arg(temp_dir)
            .args(transports.addrs(number, temp_dir));
        let mut process = Process::of(&mut command)?;
        let stdout = process.take_output()?;
        thread::spawn(move || forward_events(number, stdout, &events));
        Ok(Self { process, number, identity_and_addrs: None })
    }

    /// Returns its id.
    pub(crate) fn node(&self) -> Option<NodeId> {
        self.identity_and_addrs.as_ref().map(|(node, _)| *node)
    }

    /// Tells it to join the node at `addr`.
    pub(crate) fn join(&mut self, addr: &str) -> Outcome {
        self.process.write_line(addr)
    }
}

fn forward_events(by: usize, stdout: impl BufRead, events: &SyncSender<ChildEvent>) {
    let lines = stdout.lines().map_while(Result::ok);
    let ended = ChildEvent { by, at: 0, kind: EventKind::Ended };
    let all = lines.filter_map(|line| ChildEvent::parse(by, &line)).chain([ended]);
    // The receiver is gone when the cluster ends.
    let _ = all.map(|it| events.send(it)).find(Result::is_err);
}
