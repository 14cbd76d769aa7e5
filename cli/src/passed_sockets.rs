//! Sockets that the service manager has opened for this process, as `sd_listen_fds` has them.

use std::os::unix::net::UnixListener;

use listenfd::ListenFd;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::with_causes;

/// A Unix listener, or why another descriptor is of no use.
pub(crate) type PassedSocket = Result<UnixListener, String>;

/// Keeps the Unix listeners that were passed to this process, and closes all other descriptors that
/// were. The variables are removed, so that no child process takes them for its own.
///
/// To be called before this process opens anything: later, a number that was named but not passed
/// would be that of another file.
pub(crate) fn receive() {
    let mut passed = ListenFd::from_env();
    let sockets = (0..passed.len()).map(|index| match passed.take_unix_listener(index) {
        Ok(listener) => listener.ok_or_else(|| "it was taken before".into()),
        Err(error) => {
            if let Ok(Some(descriptor)) = passed.take_raw_fd(index) {
                // This fails only if there is no such descriptor.
                nix::unistd::close(descriptor).unwrap_or_default();
            }
            Err(with_causes(&error))
        }
    });
    *PASSED.lock() = sockets.collect();
}

/// Takes the sockets that were passed, in their order. Those that the caller drops are closed.
pub(crate) fn take() -> Vec<PassedSocket> {
    std::mem::take(&mut PASSED.lock())
}

/// Closes all sockets, for a command that uses none. Returns a message for each.
pub(crate) fn close_all() -> Vec<String> {
    let indices = 0..take().len();
    indices.map(|index| unused(index, "this command opens its sockets itself")).collect()
}

/// Returns the message that a socket is closed.
pub(crate) fn unused(index: usize, problem: &str) -> String {
    format!("socket {index} of LISTEN_FDS is not used: {problem}")
}

static PASSED: Mutex<Vec<PassedSocket>> = Mutex::new(Vec::new());
