//! Signals that end the program.

use std::thread;

use tokio::time::{Duration, Instant};

use crate::{Error, Result, output};

/// The signals that ask the program to stop: SIGINT and SIGTERM, or the events of a Windows console. They no
/// longer end the program by themselves once this exists; other signals do.
#[derive(Debug)]
pub(crate) struct Signals {
    stop: system::StopSignals,
    /// When the last signal came that counted.
    last: Option<Instant>,
}

impl Signals {
    pub(crate) fn new() -> Result<Self> {
        let stop = system::StopSignals::new().map_err(|source| Error::Start { source })?;
        Ok(Self { stop, last: None })
    }

    /// As [`new`](Self::new), for a command whose data wait for their reader. A command that is blocked
    /// in a write sees no signal, so a thread ends the program then, as a closed output does.
    pub(crate) fn despite_blocked_output() -> Result<Self> {
        let not_started = |source| Error::Start { source };
        let (listening, is_listening) = std::sync::mpsc::sync_channel(1);
        let watch = move || -> std::io::Result<()> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let mut signals = runtime.block_on(async { system::StopSignals::new() })?;
            listening.send(()).unwrap_or_default();
            runtime.block_on(signals.recv());
            output::exit_when_blocked()
        };
        let signals = Self::new()?;
        let thread = thread::Builder::new().name("signals".into()).spawn(watch);
        let thread = thread.map_err(not_started)?;
        match is_listening.recv().err().and_then(|_| thread.join().ok()) {
            Some(Err(source)) => Err(not_started(source)),
            _ => Ok(signals),
        }
    }

    /// Also stops for SIGHUP, for a command whose children would otherwise outlive a closed terminal.
    #[cfg(feature = "admin")]
    pub(crate) fn with_hangup(mut self) -> Result<Self> {
        self.stop.add_hangup().map_err(|source| Error::Start { source })?;
        Ok(self)
    }

    /// Waits for the next signal. Signals that come at almost the same time count as one: `timeout`
    /// sends its signal to the program, and then to the process group of the program.
    ///
    /// Cancel-safe: no signal is lost.
    pub(crate) async fn next(&mut self) {
        loop {
            self.stop.recv().await;
            if counts(&mut self.last, Instant::now()) {
                return;
            }
        }
    }
}

/// Whether a signal is not a repetition of the last one that counted.
fn counts(last: &mut Option<Instant>, now: Instant) -> bool {
    let is_repetition = last.is_some_and(|last| now - last < REPETITION_INTERVAL);
    if !is_repetition {
        *last = Some(now);
    }
    !is_repetition
}

/// Signals within this time after one that counted are repetitions.
const REPETITION_INTERVAL: Duration = Duration::from_millis(200);

#[cfg(unix)]
mod system {
    use std::io;

    use tokio::signal::unix::{Signal, SignalKind, signal};

    /// SIGINT and SIGTERM.
    #[derive(Debug)]
    pub(super) struct StopSignals {
        interrupt: Signal,
        terminate: Signal,
        hangup: Option<Signal>,
    }

    impl StopSignals {
        pub(super) fn new() -> io::Result<Self> {
            let interrupt = signal(SignalKind::interrupt())?;
            Ok(Self { interrupt, terminate: signal(SignalKind::terminate())?, hangup: None })
        }

        /// A handler would undo `nohup`, and only Linux shows without `unsafe` whether that was used.
        #[cfg(feature = "admin")]
        pub(super) fn add_hangup(&mut self) -> io::Result<()> {
            let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
            let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
            let ignored = ignored.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
            // SIGHUP is the lowest bit.
            if ignored.is_some_and(|mask| mask & 1 == 0) {
                self.hangup = Some(signal(SignalKind::hangup())?);
            }
            Ok(())
        }

        /// Cancel-safe.
        pub(super) async fn recv(&mut self) {
            tokio::select! {
                _ = self.interrupt.recv() => (),
                _ = self.terminate.recv() => (),
                Some(()) = async { self.hangup.as_mut()?.recv().await } => (),
            }
        }
    }
}

#[cfg(windows)]
mod system {
    use std::io;

    use tokio::signal::windows::{
        CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
    };

    use crate::windows_service;

    /// The events of a console, and the stop of a service. Windows ends the program a few seconds after the
    /// last two events.
    #[derive(Debug)]
    pub(super) struct StopSignals {
        interrupt: CtrlC,
        terminate: CtrlBreak,
        close: CtrlClose,
        shutdown: CtrlShutdown,
    }

    impl StopSignals {
        pub(super) fn new() -> io::Result<Self> {
            Ok(Self {
                interrupt: ctrl_c()?,
                terminate: ctrl_break()?,
                close: ctrl_close()?,
                shutdown: ctrl_shutdown()?,
            })
        }

        /// The close of a console is among the events already.
        #[cfg(feature = "admin")]
        pub(super) fn add_hangup(&mut self) -> io::Result<()> {
            Ok(())
        }

        /// Cancel-safe.
        pub(super) async fn recv(&mut self) {
            tokio::select! {
                _ = self.interrupt.recv() => (),
                _ = self.terminate.recv() => (),
                _ = self.close.recv() => (),
                _ = self.shutdown.recv() => (),
                () = windows_service::stop_requested() => (),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_at_almost_the_same_time_count_as_one() {
        let (start, mut last) = (Instant::now(), None);
        let millis = [0, 1, 199, 200, 399, 400, 1000];
        let counted = millis.map(|it| counts(&mut last, start + Duration::from_millis(it)));
        assert_eq!(counted, [true, false, false, true, false, true, true]);
    }
}
