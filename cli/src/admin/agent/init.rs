//! The duties of the first process of a container, which inherits each process whose parent has ended.
//!
//! An orphan that is not waited for stays a zombie, and its process group never ends. Waiting for any child would take
//! the exit codes of scripts away from tokio. So the first process runs the command as its child, as tini does.

use std::{
    env, io,
    os::unix::process::CommandExt,
    process::{Command, ExitCode},
};

use rustix::process::{Pid, Signal, WaitOptions, getpid, kill_process, wait};
use tokio::signal::unix::{SignalKind, signal};
use tracing::warn;

use crate::{Error, Result};

/// Runs the command in a child if this is the first process. Returns `None` if the caller has to run it.
pub(in crate::admin) async fn run() -> Result<Option<ExitCode>> {
    if !getpid().is_init() {
        return Ok(None);
    }
    supervise().await.map_err(|source| Error::Start { source })
}

async fn supervise() -> io::Result<Option<ExitCode>> {
    let mut child_ended = signal(SignalKind::child())?;
    let mut hangup = signal(SignalKind::hangup())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    // In our group, it would get Ctrl-C from the terminal and from us, and a second signal kills its handlers.
    let spawn = |path| Command::new(path).args(env::args_os().skip(1)).process_group(0).spawn();
    let command = match env::current_exe().and_then(spawn) {
        Ok(child) => Pid::from_child(&child),
        Err(error) => {
            warn!(%error, "the command cannot start itself again, so scripts may leave zombies; run it behind an init process");
            return Ok(None);
        }
    };
    loop {
        while let Some((pid, status)) = wait(WaitOptions::NOHANG)? {
            if pid == command {
                let code =
                    status.exit_status().or_else(|| Some(128 + status.terminating_signal()?));
                return Ok(Some(code.map_or(ExitCode::FAILURE, |code| (code as u8).into())));
            }
        }
        let received = tokio::select! {
            biased;
            _ = hangup.recv() => Signal::HUP,
            _ = interrupt.recv() => Signal::INT,
            _ = terminate.recv() => Signal::TERM,
            _ = child_ended.recv() => continue,
        };
        kill_process(command, received)?;
    }
}
