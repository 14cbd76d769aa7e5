//! The signals that only a service handles: SIGHUP, SIGUSR1 and SIGUSR2.

use crate::{Error, Result};

/// SIGHUP, SIGUSR1 and SIGUSR2. They no longer end the program once this exists. They never come on
/// systems without them.
#[derive(Debug)]
pub(super) struct ServiceSignals(system::ServiceSignals);

/// What such a signal asks for. Scripts that were written for nats-server send all three.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(windows, expect(dead_code, reason = "Windows has no such signals"))]
pub(super) enum ServiceSignal {
    /// SIGHUP.
    Reload,
    /// SIGUSR1.
    ReopenLog,
    /// SIGUSR2.
    LameDuck,
}

impl ServiceSignals {
    pub(super) fn new() -> Result<Self> {
        system::ServiceSignals::new().map(Self).map_err(|source| Error::Start { source })
    }

    /// Waits for the next signal. Cancel-safe: none is lost.
    pub(super) async fn next(&mut self) -> ServiceSignal {
        match self.0.recv().await {
            Some(signal) => signal,
            None => std::future::pending().await,
        }
    }
}

#[cfg(unix)]
mod system {
    use std::io;

    use tokio::signal::unix::{Signal, SignalKind, signal};

    use super::ServiceSignal;

    #[derive(Debug)]
    pub(super) struct ServiceSignals {
        hangup: Signal,
        user1: Signal,
        user2: Signal,
    }

    impl ServiceSignals {
        pub(super) fn new() -> io::Result<Self> {
            Ok(Self {
                hangup: signal(SignalKind::hangup())?,
                user1: signal(SignalKind::user_defined1())?,
                user2: signal(SignalKind::user_defined2())?,
            })
        }

        /// Cancel-safe.
        pub(super) async fn recv(&mut self) -> Option<ServiceSignal> {
            tokio::select! {
                Some(()) = self.hangup.recv() => Some(ServiceSignal::Reload),
                Some(()) = self.user1.recv() => Some(ServiceSignal::ReopenLog),
                Some(()) = self.user2.recv() => Some(ServiceSignal::LameDuck),
                else => None,
            }
        }
    }
}

#[cfg(windows)]
mod system {
    use std::io;

    /// There are no such signals.
    #[derive(Debug)]
    pub(super) struct ServiceSignals;

    impl ServiceSignals {
        pub(super) fn new() -> io::Result<Self> {
            Ok(Self)
        }

        pub(super) async fn recv(&mut self) -> Option<super::ServiceSignal> {
            None
        }
    }
}
