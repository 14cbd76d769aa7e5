//! Notifies the service manager, by the protocol of systemd's `sd_notify`.

use std::{env, time::Duration};

use super::ReloadResult;
use crate::output;

/// The service manager, if the environment names its socket.
#[derive(Debug)]
pub(crate) struct Notifier {
    socket: Option<socket::NotifySocket>,
    watchdog: Option<Duration>,
    /// What the service manager has not taken yet, in the order of [`Unsent`].
    unsent: [Option<String>; 3],
    has_warned: bool,
    status: String,
    is_reload_refused: bool,
}

/// The notifications that are repeated until the service manager has taken them. Of each kind, only
/// the newest one counts.
#[derive(Clone, Copy, Debug)]
enum Unsent {
    Reloading,
    Ready,
    Status,
}

impl Notifier {
    pub(crate) fn of_environment() -> Self {
        let socket = socket::NotifySocket::of_environment();
        let watchdog = watchdog(|name| env::var(name).ok(), std::process::id());
        Self {
            socket,
            watchdog,
            unsent: Default::default(),
            has_warned: false,
            status: String::new(),
            is_reload_refused: false,
        }
    }

    /// Whether there is a service manager to notify.
    pub(crate) fn is_enabled(&self) -> bool {
        self.socket.is_some()
    }

    /// Reports that the program listens.
    pub(crate) fn ready(&mut self) {
        self.send(Unsent::Ready, "READY=1".into());
    }

    /// Reports that the configuration is being reloaded, until [`reloaded`](Self::reloaded) is called.
    pub(crate) fn reloading(&mut self) {
        self.unsent[Unsent::Ready as usize] = None;
        let text = format!("RELOADING=1\nMONOTONIC_USEC={}", socket::monotonic());
        self.send(Unsent::Reloading, text);
    }

    /// Reports the end of a reload. The protocol has no failed reload, so the status shows a refusal until
    /// a reload succeeds. The reason stays in the log, since each user can read the status.
    pub(super) fn reloaded(&mut self, result: &ReloadResult) {
        // The status comes first, so that it is current when `systemctl reload` returns.
        if self.is_reload_refused != result.is_err() {
            self.is_reload_refused = result.is_err();
            self.send_status();
        }
        self.ready();
    }

    pub(crate) fn stopping(&mut self) {
        self.unsent = Default::default();
        self.send_once("STOPPING=1\nSTATUS=ending, within the deadline of the configuration");
    }

    /// Sends a status for the operator. It is not shortened, so it must not hold what peers send.
    pub(crate) fn status(&mut self, text: &str) {
        text.clone_into(&mut self.status);
        self.send_status();
    }

    /// Reports that the program is alive.
    pub(crate) fn notify_watchdog(&self) {
        self.send_once("WATCHDOG=1");
    }

    /// How often [`notify_watchdog`](Self::notify_watchdog) has to be called: twice in its timeout.
    pub(crate) fn watchdog_interval(&self) -> Option<Duration> {
        self.watchdog.filter(|_| self.is_enabled()).map(|timeout| timeout / 2)
    }

    /// Sends again what the service manager has not taken: its socket may be full, or not be there
    /// yet. To be called now and then.
    pub(crate) fn retry(&mut self) {
        let Some(socket) = &self.socket else { return };
        for unsent in &mut self.unsent {
            let Some(text) = unsent else { continue };
            if let Err(error) = socket.send(text) {
                let is_state = !text.starts_with("STATUS=");
                if is_state && !std::mem::replace(&mut self.has_warned, true) {
                    output::note(format_args!(
                        "the service manager does not accept {:?}: {error}; it is sent again",
                        text.lines().next().unwrap_or_default()
                    ));
                }
                return;
            }
            *unsent = None;
        }
    }

    fn send_status(&mut self) {
        let refusal =
            if self.is_reload_refused { "the last reload was refused, see the log; " } else { "" };
        self.send(Unsent::Status, format!("STATUS={refusal}{}", self.status));
    }

    fn send(&mut self, kind: Unsent, text: String) {
        if self.is_enabled() {
            self.unsent[kind as usize] = Some(text);
            self.retry();
        }
    }

    /// Sends what is of no use later.
    fn send_once(&self, text: &str) {
        if let Some(socket) = &self.socket {
            socket.send(text).unwrap_or_default();
        }
    }
}

/// Returns the watchdog timeout, if it is meant for the process with this id.
fn watchdog(variable: impl Fn(&str) -> Option<String>, own_pid: u32) -> Option<Duration> {
    let micros =
        variable("WATCHDOG_USEC")?.parse().ok().filter(|micros| MIN_WATCHDOG_MICROS <= *micros)?;
    let is_meant = variable("WATCHDOG_PID").is_none_or(|pid| pid.parse() == Ok(own_pid));
    is_meant.then(|| Duration::from_micros(micros))
}

/// A shorter timeout, in microseconds, is ignored: no process could keep it.
const MIN_WATCHDOG_MICROS: u64 = 1_000;

#[cfg(target_os = "linux")]
mod socket {
    use std::{
        env,
        ffi::OsStr,
        io,
        os::{
            linux::net::SocketAddrExt,
            unix::{
                ffi::OsStrExt,
                net::{SocketAddr, UnixDatagram},
            },
        },
    };

    use rustix::time::{ClockId, clock_gettime};

    use crate::output;

    /// The socket of the service manager.
    #[derive(Debug)]
    pub(crate) struct NotifySocket {
        socket: UnixDatagram,
        to: SocketAddr,
    }

    impl NotifySocket {
        pub(crate) fn of_environment() -> Option<Self> {
            let name = env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())?;
            let opened = UnixDatagram::unbound().and_then(|socket| {
                socket.set_nonblocking(true)?;
                Ok(Self { socket, to: address(&name)? })
            });
            let failed = |error| output::note(format_args!("NOTIFY_SOCKET is invalid: {error}"));
            opened.map_err(failed).ok()
        }

        /// Sends a notification. Does not wait.
        pub(crate) fn send(&self, text: &str) -> io::Result<()> {
            self.socket.send_to_addr(text.as_bytes(), &self.to).map(drop)
        }
    }

    fn address(name: &OsStr) -> io::Result<SocketAddr> {
        match name.as_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name),
            None => SocketAddr::from_pathname(name),
        }
    }

    /// Microseconds of the monotonic clock, by which the service manager distinguishes reloads.
    pub(crate) fn monotonic() -> i64 {
        let now = clock_gettime(ClockId::Monotonic);
        now.tv_sec.saturating_mul(1_000_000).saturating_add(now.tv_nsec / 1_000)
    }
}

#[cfg(not(target_os = "linux"))]
mod socket {
    /// There is no such service manager on this system.
    #[derive(Debug)]
    pub(crate) enum NotifySocket {}

    impl NotifySocket {
        pub(crate) fn of_environment() -> Option<Self> {
            None
        }

        pub(crate) fn send(&self, _: &str) -> std::io::Result<()> {
            match *self {}
        }
    }

    pub(crate) fn monotonic() -> i64 {
        0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchdog_pid_selects_the_process() {
        let watchdog = |micros: &str, pid: Option<&str>| {
            let variable = |name: &str| match name {
                "WATCHDOG_USEC" => Some(micros.into()),
                _ => pid.map(String::from),
            };
            watchdog(variable, 7)
        };
        assert_eq!(watchdog("2000000", None), Some(Duration::from_secs(2)));
        assert_eq!(watchdog("2000000", Some("7")), Some(Duration::from_secs(2)));
        assert_eq!(watchdog("2000000", Some("8")), None);
        for wrong in ["", "x", "0", "999"] {
            assert_eq!(watchdog(wrong, None), None);
        }
    }
}
