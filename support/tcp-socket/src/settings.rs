//! Settings of TCP conns and listeners.

use std::{io, net::SocketAddr, time::Duration};

use rumormill_transport_api::{
    Caps, EventLoops, Framing, OptionSpec, Options, Result, option_table::Number,
    request_buffer_size,
};
use socket2::SockRef;
use tokio::net::TcpSocket;

use crate::ProxyProtocol;

/// Settings of a transport over TCP, or of one listener or dial.
///
/// Later versions may add fields, so build it from another value: `Settings { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Conns that may wait to be accepted, 1 to 65,535. The kernel slows down or refuses further
    /// dialers. It also has a limit of its own.
    pub backlog: u32,
    /// The maximum length of a message, and how many bytes are read or gathered at a time.
    pub framing: Framing,
    /// Silence after which the kernel probes the peer, and the interval of further probes, in whole
    /// seconds, at least one. `None`: it never probes. A peer that misses several probes in a row
    /// is cut off.
    pub keepalive: Option<Duration>,
    /// Whether small writes are sent at once instead of waiting for the acknowledgement of earlier
    /// ones.
    pub nodelay: bool,
    /// Size of the kernel's receive buffer in bytes. `None`: the kernel adapts it, which is usually
    /// faster.
    pub recv_buffer: Option<u32>,
    /// Size of the kernel's send buffer in bytes. `None`: the kernel adapts it. If the peer is on the
    /// same machine, it then takes only 64 KiB ahead of what the peer has room for.
    pub send_buffer: Option<u32>,
}

rumormill_transport_api::option_table! {
    Settings { framing: Framing::default(), .. }

    /// The options that set the fields of the same names, and those for [event loops](EventLoops::OPTION)
    /// and [proxies](ProxyProtocol::OPTION), which the transports parse.
    pub const OPTIONS = [
        backlog = "1024", Number(1..=65_535), "conns that may wait to be accepted, 1 to 65535";
        ..[Framing::BUFFER];
        keepalive = OptionSpec::KEEPALIVE.default, keepalive, OptionSpec::KEEPALIVE.doc;
        ..[EventLoops::OPTION, Framing::MAX_MESSAGE];
        nodelay = "true", Options::flag, "whether small writes go out at once";
        ..[ProxyProtocol::OPTION];
        recv_buffer = "0", Options::kernel_buffer,
            "bytes that the kernel keeps for the reader; 0: it adapts";
        send_buffer = "0", Options::kernel_buffer,
            "bytes that the kernel takes ahead of the peer; 0: it adapts";
    ];
}

impl Settings {
    /// Returns these settings, overridden by `options`.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for an unknown key, or a value that
    /// is malformed or out of range.
    pub fn with(self, options: &Options) -> Result<Self> {
        if options.is_empty() {
            return Ok(self);
        }
        options.check(Self::OPTIONS)?;
        self.overridden(options)
    }

    /// Like [`with`](Self::with), but ignores unknown keys, which the caller has checked.
    ///
    /// # Errors
    /// [`Error::Option`](rumormill_transport_api::Error::Option) for a value that is malformed or out
    /// of range.
    pub fn overridden(self, options: &Options) -> Result<Self> {
        EventLoops::count(options)?;
        ProxyProtocol::default().overridden(options)?;
        Ok(Self { framing: self.framing.with(options)?, ..self.with_rows(options)? })
    }

    /// Returns the capabilities of a plain TCP conn with these settings.
    pub fn caps(&self) -> Caps {
        Caps::STREAM.with_max_message(self.framing.max_message)
    }

    /// Returns a socket of the family of `addr`, with all options that can be set before it is
    /// bound or connected.
    pub(crate) fn socket(&self, addr: SocketAddr) -> io::Result<TcpSocket> {
        let socket = match addr {
            SocketAddr::V4(_) => TcpSocket::new_v4()?,
            SocketAddr::V6(_) => TcpSocket::new_v6()?,
        };
        if addr.is_ipv6() {
            SockRef::from(&socket).set_only_v6(true)?;
        }
        if let Some(bytes) = self.recv_buffer {
            request_buffer_size("recv_buffer", bytes as usize, |size| {
                SockRef::from(&socket).set_recv_buffer_size(size)
            });
        }
        if let Some(bytes) = self.send_buffer {
            request_buffer_size("send_buffer", bytes as usize, |size| {
                SockRef::from(&socket).set_send_buffer_size(size)
            });
        }
        Ok(socket)
    }
}

fn keepalive(options: &Options, key: &str) -> Result<Option<Option<Duration>>> {
    let max = Duration::from_secs(32_767);
    match options.duration(key)? {
        Some(Duration::ZERO) => Ok(Some(None)),
        Some(interval) if interval < Duration::from_secs(1) || interval > max => {
            Err(options.out_of_range(key, "use 0s, or 1s to 32767s"))
        }
        interval => Ok(interval.map(Some)),
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;

    fn with(options: &[(&str, &str)]) -> Result<Settings> {
        Settings::default().with(&options.iter().copied().collect())
    }

    #[test]
    fn options_override_settings() {
        let all = with(&[
            ("backlog", "7"),
            ("buffer", "32KiB"),
            ("keepalive", "10s"),
            ("max_message", "1MiB"),
            ("nodelay", "false"),
            ("recv_buffer", "128KiB"),
            ("send_buffer", "64KiB"),
        ]);
        let expected = Settings {
            backlog: 7,
            framing: Framing { max_message: 1 << 20, buffer: NonZeroUsize::new(32 << 10).unwrap() },
            keepalive: Some(Duration::from_secs(10)),
            nodelay: false,
            recv_buffer: Some(128 << 10),
            send_buffer: Some(64 << 10),
        };
        assert_eq!(all.unwrap(), expected);
        assert_eq!(with(&[]).unwrap(), Settings::default());
        assert_eq!(with(&[("keepalive", "0s")]).unwrap().keepalive, None);
    }

    #[test]
    fn documented_defaults_are_the_defaults() {
        let documented: Options =
            Settings::OPTIONS.iter().map(|option| (option.name, option.default)).collect();
        assert_eq!(Settings::default().with(&documented).unwrap(), Settings::default());
    }

    #[test]
    fn invalid_options_are_refused_with_a_hint() {
        for (key, value, hint) in [
            ("no_delay", "true", "did you mean 'nodelay'?"),
            ("nodelay", "yes", "true or false"),
            ("keepalive", "30", "which has no unit; write s for seconds"),
            ("keepalive", "10ms", "use 0s, or 1s to 32767s"),
            ("keepalive", "100h", "use 0s, or 1s to 32767s"),
            ("backlog", "0", "not within 1 and 65535"),
            ("backlog", "-1", "a whole number"),
            ("buffer", "1B", "not within 1024 and"),
            ("max_message", "5GiB", "not within 1 and 4294967295"),
            ("recv_buffer", "3GiB", "not within 0 and 2147483647"),
        ] {
            let message = with(&[(key, value)]).unwrap_err().to_string();
            assert!(message.contains(key) && message.contains(hint), "{message}");
        }
    }
}
