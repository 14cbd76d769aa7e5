//! Finds the conns whose clients are cut off, in Linux's table of TCP sockets.
//!
//! `TCP_INFO` needs unsafe code. `TCP_USER_TIMEOUT` ends the conn, which a client that only reads never learns.

use std::{collections::BTreeMap, fs::read_to_string};

/// The inode of a socket.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SocketId(pub(super) u64);

/// How the peer of a socket acks. The host of a client that is merely busy still does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Acks {
    #[default]
    Timely,
    /// The system retransmits, and the peer may turn out to be cut off.
    Late,
    CutOff,
}

/// Returns the sockets whose acks are not timely. Blocks, for 0.1 s on a host with 50,000 sockets.
pub(crate) fn unacked_sockets() -> BTreeMap<SocketId, Acks> {
    let tables = ["/proc/self/net/tcp", "/proc/self/net/tcp6"].map(read_to_string);
    tables.iter().flatten().flat_map(|table| table.lines()).filter_map(unacked_socket).collect()
}

fn unacked_socket(row: &str) -> Option<(SocketId, Acks)> {
    let columns: Vec<_> = row.split_ascii_whitespace().collect();
    let [retransmits, _user, probes, inode] = columns.get(6..10)? else { return None };
    let acks = match u32::from_str_radix(retransmits, 16).ok()?.max(probes.parse().ok()?) {
        0 => return None,
        1..=MAX_RETRANSMITS => Acks::Late,
        _ => Acks::CutOff,
    };
    Some((SocketId(inode.parse().ok()?), acks))
}

/// The retransmits or window probes in a row that may go unacked. The next one is sent after 26 s in a local network.
const MAX_RETRANSMITS: u32 = 6;
