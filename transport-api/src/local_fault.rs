//! The errors by which a system says that this host cannot send now.

use std::io;

/// Why this host cannot send now. That says nothing about a peer, and is often soon over.
// Complete: a host either may not use a path, or lacks the means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalFault {
    /// A link is down, a route or an address is missing, or a rule of this host refuses the packet.
    NoRoute,
    /// The system is out of buffers, memory or descriptors.
    Shortage,
}

impl LocalFault {
    /// Returns the fault behind the error of a connect or a send, if it is one.
    pub fn of(error: &io::Error) -> Option<Self> {
        use io::ErrorKind as Kind;
        match (error.kind(), error.raw_os_error()) {
            (
                Kind::AddrNotAvailable
                | Kind::HostUnreachable
                | Kind::NetworkDown
                | Kind::NetworkUnreachable,
                _,
            ) => Some(Self::NoRoute),
            // Linux has these for the routes `blackhole` and `prohibit`, and for firewalls. Without a code of the
            // system, a transport has found a mistake in the address.
            (Kind::InvalidInput | Kind::PermissionDenied, Some(_)) => Some(Self::NoRoute),
            (Kind::OutOfMemory, _) => Some(Self::Shortage),
            (_, Some(code)) if SHORTAGES.contains(&code) => Some(Self::Shortage),
            _ => None,
        }
    }
}

/// The codes of ENFILE, EMFILE and ENOBUFS, for which std has no `ErrorKind`. Windows has only the last two.
const SHORTAGES: &[i32] = if cfg!(any(target_os = "linux", target_os = "android")) {
    &[23, 24, 105]
} else if cfg!(windows) {
    &[10_024, 10_055]
} else {
    &[23, 24, 55]
};

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::{Addr, Error};

    fn of_dial(code: i32) -> Error {
        let addr: Addr = "tcp://10.0.0.1:7946".parse().expect("it is an address");
        Error::of_dial(&addr, io::Error::from_raw_os_error(code))
    }

    #[test]
    fn a_dial_can_be_repeated_after_each_local_fault() {
        // EPERM, EACCES, EINVAL, EADDRNOTAVAIL, ENETDOWN, ENETUNREACH, EHOSTUNREACH, ENOMEM, ENFILE, EMFILE, ENOBUFS
        for code in [1, 13, 22, 99, 100, 101, 113, 12, 23, 24, 105] {
            let error = of_dial(code);
            assert!(error.is_local_fault() && error.is_retryable(), "{error:?}");
            assert!(!error.is_no_listener(), "{error:?}");
            assert!(Error::from(io::Error::from_raw_os_error(code)).is_local_fault(), "{code}");
        }
    }

    #[test]
    fn errors_of_the_peer_and_mistakes_are_no_local_faults() {
        // ECONNRESET, ETIMEDOUT, ECONNREFUSED, EAFNOSUPPORT
        for code in [104, 110, 111, 97] {
            assert!(!of_dial(code).is_local_fault(), "{code}");
        }
        let denied = Error::io("reading a key", io::Error::from_raw_os_error(13));
        let addr = "tcp://[fe80::1]:7946".parse().unwrap();
        let mistake =
            Error::of_dial(&addr, io::Error::new(io::ErrorKind::InvalidInput, "no scope"));
        for error in [denied, mistake] {
            assert!(!error.is_local_fault() && !error.is_retryable(), "{error:?}");
        }
    }
}
