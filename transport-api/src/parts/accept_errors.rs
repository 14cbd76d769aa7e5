//! Tells errors of accepting that concern a single conn from those of the listener.

use std::io;

/// Tells which errors of a listening socket concern a single conn.
///
/// A listener counts and skips such a conn, because peers must not cause errors of
/// [`Listener::accept`](crate::Listener::accept). It returns other errors, such as a lack of file
/// descriptors, so that the caller waits before the next attempt:
///
/// ```
/// # use rumormill_transport_api::{AcceptErrors, Counters, Error, Result};
/// # async fn accept(
/// #     socket: &mut std::collections::VecDeque<std::io::Result<u8>>,
/// #     counters: &Counters,
/// # ) -> Result<u8> {
/// # let mut next = async || socket.pop_front().expect("a conn");
/// let mut errors = AcceptErrors::default();
/// loop {
///     match next().await {
///         Ok(conn) => return Ok(conn),
///         Err(error) if errors.concerns_conn(&error) => counters.conns_vanished.add(1),
///         Err(error) => return Err(Error::io("accepting", error)),
///     }
/// }
/// # }
/// ```
///
/// Create one for each call of `accept`.
#[derive(Debug, Default)]
pub struct AcceptErrors {
    /// The errors of this call that are neither a peer's nor known to be the listener's.
    others: u32,
}

impl AcceptErrors {
    /// Whether `error` concerns only the conn that was next, so that the following one can be
    /// accepted at once.
    ///
    /// Linux returns errors of the network that have hit a waiting conn, and accept(2) says to
    /// treat them like EAGAIN. A process that may not accept conns (seccomp, SELinux) gets some of
    /// the same codes each time, so a series of more than 64 is an error of this side.
    pub fn concerns_conn(&mut self, error: &io::Error) -> bool {
        if is_peer_gone(error) {
            return true;
        }
        self.others += 1;
        !is_of_listener(error) && self.others <= MAX_OTHERS
    }
}

fn is_peer_gone(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    match error.kind() {
        Kind::ConnectionAborted | Kind::ConnectionReset | Kind::NotConnected | Kind::TimedOut => {
            true
        }
        // For a peer that has left, macOS returns a conn without an address, which is refused
        // before it gets here. The system's own code (EINVAL) concerns the listener.
        Kind::InvalidInput => error.raw_os_error().is_none(),
        _ => false,
    }
}

/// Whether this process lacks a resource, or the listening socket is unusable.
fn is_of_listener(error: &io::Error) -> bool {
    use io::ErrorKind as Kind;
    let codes: &[i32] = if cfg!(target_os = "linux") || IS_BSD {
        &[EBADF, EFAULT, ENFILE, EMFILE, ENOTSOCK, ENOBUFS]
    } else if cfg!(unix) {
        &[EBADF, EFAULT, ENFILE, EMFILE]
    } else {
        &[]
    };
    matches!(error.kind(), Kind::InvalidInput | Kind::OutOfMemory)
        || error.raw_os_error().is_some_and(|code| codes.contains(&code))
}

const EBADF: i32 = 9;
const EFAULT: i32 = 14;
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;
const ENOTSOCK: i32 = if IS_BSD { 38 } else { 88 };
const ENOBUFS: i32 = if IS_BSD { 55 } else { 105 };
/// Whether the system has the error codes of BSD, as macOS does.
const IS_BSD: bool = cfg!(any(target_vendor = "apple", target_os = "freebsd"));
/// The number of other errors in a row that are taken for errors of as many conns.
const MAX_OTHERS: u32 = 64;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    fn concerns_conn(code: i32) -> bool {
        AcceptErrors::default().concerns_conn(&io::Error::from_raw_os_error(code))
    }

    #[test]
    fn errors_of_a_peer_or_its_network_concern_one_conn() {
        // EPERM, ENONET, EPROTO, ENOPROTOOPT, EPROTONOSUPPORT, ESOCKTNOSUPPORT, EOPNOTSUPP,
        // ENETDOWN, ENETUNREACH, ECONNABORTED, ECONNRESET, ETIMEDOUT, EHOSTDOWN, EHOSTUNREACH
        let codes = [1, 64, 71, 92, 93, 94, 95, 100, 101, 103, 104, 110, 112, 113];
        assert!(codes.into_iter().all(concerns_conn));
        assert!(AcceptErrors::default().concerns_conn(&io::ErrorKind::InvalidInput.into()));
    }

    #[test]
    fn lacking_resources_and_a_broken_listener_are_errors_of_this_side() {
        // EBADF, ENOMEM, EFAULT, EINVAL, ENFILE, EMFILE, ENOTSOCK, ENOBUFS
        assert!(![9, 12, 14, 22, 23, 24, 88, 105].into_iter().any(concerns_conn));
    }

    #[test]
    fn a_process_that_may_not_accept_conns_learns_it() {
        let mut errors = AcceptErrors::default();
        let mut forbidden = || errors.concerns_conn(&io::Error::from_raw_os_error(1));
        assert!((0..MAX_OTHERS).all(|_| forbidden()));
        assert!(!forbidden());
    }
}
