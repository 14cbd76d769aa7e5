//! The admin socket that the service manager has opened for the program.

use std::{
    os::unix::net::UnixListener,
    path::{Path, PathBuf},
};

use rumormill_host::admin::inherit;
use rumormill_transport_api::with_causes;

use crate::{output, passed_sockets};

/// Returns the admin socket, if the service manager has opened one and the configuration does not
/// set another one or none. All other sockets are closed, with a message for each.
pub(super) fn socket(configured: Option<Option<&Path>>) -> Option<PathBuf> {
    let mut path = None;
    for (index, passed) in passed_sockets::take().into_iter().enumerate() {
        let result = match passed {
            Ok(listener) if configured.is_some_and(|configured| !is_at(&listener, configured)) => {
                Err("admin.socket, or --admin, sets another one or none".into())
            }
            Ok(listener) if path.is_none() => {
                inherit(listener).map_err(|error| with_causes(&error))
            }
            Ok(_) => Err("one is enough for administration".into()),
            Err(problem) => Err(problem),
        };
        match result {
            Ok(socket) => path = Some(socket),
            Err(problem) => output::note(passed_sockets::unused(
                index,
                &format!("{problem}; name a Unix socket for administration"),
            )),
        }
    }
    path
}

fn is_at(listener: &UnixListener, path: Option<&Path>) -> bool {
    let addr = listener.local_addr().ok();
    path.is_some() && addr.as_ref().and_then(|addr| addr.as_pathname()) == path
}
