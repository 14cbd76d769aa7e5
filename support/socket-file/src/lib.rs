//! The file of a listening Unix socket. It has its permissions from its creation on, replaces only
//! a stale socket, and is removed with its listener. The transport `unix` and the administration of
//! a node use it.
//!
//! - **Permissions:** users that the mode lets write to the file may connect, whatever the umask.
//!   The file never has more permissions than that, and no client can connect before it has all of
//!   them.
//! - **A live socket is never replaced.** The file `path.lock` beside it is locked (flock(2)) as
//!   long as the listener lives. Of several that start at once, one wins.
//! - **A stale socket is replaced.** Any other file at the path is an error, and stays as it is.
//!   Outside of Linux this includes a stale socket of another program: these systems do not tell it
//!   from that of a busy listener. The older `path.lock` beside it shows that it was one of ours.
//! - **The directory** must be one in which no other user can replace the socket.
//!
//! On systems without Unix sockets this crate is empty.

#![cfg(unix)]

mod socket_file;

mod lock;

mod error;
mod file_id;

pub use error::{Error, Result};
pub use socket_file::{SocketFile, is_wrong_socket_type, socket};
