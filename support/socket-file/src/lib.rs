//! The file of a listening Unix socket. The file is created with the right permissions, replaces
//! only a stale socket, and is removed when its listener is dropped. The transport `unix` and a
//! node's admin API use this crate.
//!
//! - **Permissions:** a user may connect if the file's mode gives that user write access. The umask
//!   has no effect. The file never has wider permissions than the mode, and no client can connect
//!   before the mode is fully applied.
//! - **A live socket is never replaced.** The file `path.lock` beside it is locked (flock(2)) as
//!   long as the listener lives. If several listeners start at once, one of them succeeds.
//! - **A stale socket is replaced.** Any other file at the path is an error, and stays as it is. On
//!   systems other than Linux, a stale socket looks like the socket of a busy listener. There, it
//!   is replaced only if an existing `path.lock` shows that this crate created it.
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
