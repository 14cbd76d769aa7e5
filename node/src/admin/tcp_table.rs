//! Finds the conns whose clients are cut off, in Linux's table of TCP sockets.
//!
//! `TCP_INFO` needs unsafe code. `TCP_USER_TIMEOUT` ends the conn, which a client that only reads never learns.

use std::{collections::BTreeSet, fs::read_to_string};

/// The inode of a socket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SocketId(pub(super) u64);

/// Returns the sockets whose peers ack nothing. The host of a client that is merely busy still acks. Blocks.
pub(crate) fn cut_off_sockets() -> BTreeSet<SocketId> {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(cut_off_socket).collect()
}

fn cut_off_socket(row: &str) -> Option<SocketId> {
    let columns: Vec<_> = row.split_ascii_whitespace().collect();
    let [retransmits, _user, probes, inode] = columns.get(6..10)? else { return None };
    let unacked = u32::from_str_radix(retransmits, 16).ok()?.max(probes.parse().ok()?);
    inode.parse().ok().filter(|_| unacked > MAX_RETRANSMITS).map(SocketId)
}

/// The retransmits or window probes in a row that may go unacked. The next one is sent after 26 s in a local network.
const MAX_RETRANSMITS: u32 = 6;
