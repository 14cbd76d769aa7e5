//! Requests to `compare.py`, which owns the servers and the certificates.

use std::{env, io, path::PathBuf};

use crate::Result;

/// Sends a request to the driver, and returns the port of the server.
pub(crate) fn request(command: &str) -> Result<u16> {
    println!("!{command}");
    let mut reply = String::new();
    io::stdin().read_line(&mut reply)?;
    Ok(reply.trim().parse()?)
}

/// Returns the path of a certificate or a key.
pub(crate) fn file(name: &str) -> PathBuf {
    PathBuf::from(env::args_os().nth(1).unwrap_or_default()).join(name)
}
