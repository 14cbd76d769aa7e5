//! The address of an admin API.

use std::{
    fmt::{self, Display},
    path::PathBuf,
    str::FromStr,
};

use rumormill_transport_api::excerpt;

#[cfg(windows)]
use super::named_pipe as socket;
#[cfg(unix)]
use super::unix_socket as socket;

// Complete: the API is reached by a path or over TCP.
/// The address of an admin API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminAddr {
    /// The path of a Unix socket; on Windows the name or the path of a named pipe.
    Socket(PathBuf),
    /// A host and a TCP port, as in `localhost:7947`.
    Tcp(Box<str>),
}

/// A text that is not the address of an admin API.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' names no administration; write the path of a socket, or tcp://HOST:PORT")]
#[non_exhaustive]
pub struct AdminAddrParseError {
    /// The text, shortened and escaped.
    pub text: Box<str>,
}

rumormill_primitives::readable_debug!(AdminAddrParseError);

/// Returns the default path of a node's admin socket: `rumormill/admin.sock` in `$XDG_RUNTIME_DIR`,
/// or `/tmp/rumormill-UID/admin.sock` if that variable has no absolute path. On Windows it is the named pipe
/// `\\.\pipe\rumormill-USERNAME-admin`.
pub fn default_socket() -> PathBuf {
    socket::default_path("admin")
}

/// Returns the default path of a broker's admin socket, which is that of a node with `broker-admin` for
/// `admin`.
#[cfg(feature = "broker")]
pub fn default_broker_socket() -> PathBuf {
    socket::default_path("broker-admin")
}

impl Display for AdminAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => path.display().fmt(f),
            Self::Tcp(addr) => write!(f, "tcp://{addr}"),
        }
    }
}

impl FromStr for AdminAddr {
    type Err = AdminAddrParseError;

    fn from_str(text: &str) -> Result<Self, AdminAddrParseError> {
        let wrong = || AdminAddrParseError { text: excerpt(text).into() };
        match text.split_once("://") {
            Some(("tcp", addr)) if is_host_and_port(addr) => Ok(Self::Tcp(addr.into())),
            Some(("unix", path)) if path.starts_with('/') => Ok(Self::Socket(path.into())),
            Some(_) => Err(wrong()),
            None if text.is_empty() || text.contains('\0') => Err(wrong()),
            None => Ok(Self::Socket(text.into())),
        }
    }
}

fn is_host_and_port(addr: &str) -> bool {
    let Some((host, port)) = addr.rsplit_once(':') else { return false };
    let is_host =
        !host.is_empty() && host.chars().all(|c| c.is_ascii_graphic() && !"/@?#".contains(c));
    is_host && port.parse::<u16>().is_ok_and(|port| port != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admin_addr_is_a_socket_path_or_a_tcp_host_and_port() {
        let socket = |path: &str| Ok(AdminAddr::Socket(path.into()));
        let tcp = |addr: &str| Ok(AdminAddr::Tcp(addr.into()));
        assert_eq!("/run/a.sock".parse(), socket("/run/a.sock"));
        assert_eq!("a.sock".parse(), socket("a.sock"));
        assert_eq!("unix:///run/a.sock".parse(), socket("/run/a.sock"));
        assert_eq!("tcp://localhost:7947".parse(), tcp("localhost:7947"));
        assert_eq!("tcp://[::1]:7947".parse(), tcp("[::1]:7947"));
        assert_eq!(tcp("[::1]:7947").map(|addr| addr.to_string()), Ok("tcp://[::1]:7947".into()));
        for wrong in
            ["", "tcp://", "tcp://a", "tcp://a:0", "tcp://a:b", "http://a:1", "tcp://a/b:1"]
        {
            assert!(wrong.parse::<AdminAddr>().is_err(), "{wrong}");
        }
    }
}
