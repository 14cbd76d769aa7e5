//! How a peer is reached now, or why it is not.

use std::time::Duration;

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, with_causes};

use crate::{dial::error::DialError, endpoint::error::Error};

/// How a peer is reached now, or why it is not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The remote address of the best open conn; `None` if there is none.
    pub route: Option<Addr>,
    /// Whether another member relays that conn.
    pub is_relayed: bool,
    /// The latest measured time from a frame to its ack.
    pub round_trip: Option<Duration>,
    /// How long ago anything was received from the peer; `None` if nothing was.
    pub last_heard: Option<Duration>,
    /// The addresses that do not lead to the peer now, each with the reason: why the last dial has
    /// failed, or which setting would allow the address. Those that were not tried are missing.
    pub failures: Vec<(Addr, Box<str>)>,
    /// Whether the peer did not admit this node in the last dial of one of its addresses.
    pub is_refused: bool,
    /// Whether an ack is overdue, and the peer answers on none of its conns.
    pub is_stalled: bool,
    /// Whether the last dials of all its addresses for streams have failed, and no stream is open.
    /// Datagrams may reach it all the same, but longer messages do not.
    pub lacks_streams: bool,
    /// Whether long messages are lost again and again while short ones arrive, as on a path with a wrong MTU.
    pub drops_long_packets: bool,
}

/// Returns the reason why a dial has failed, without the address.
pub(crate) fn dial_problem(error: &DialError) -> Box<str> {
    let error = match error {
        DialError::NoPeer { reason, .. } => return reason.text().into(),
        DialError::Other(error) => error,
    };
    match error {
        Error::Denied { why, .. } => problem(&format!("this node does not admit it: {why}")),
        Error::Registry(RegistryError::Transport(TransportError::Unreachable {
            source, ..
        })) => problem(&with_causes(source)),
        Error::Timeout { after, .. } => {
            format!("no answer within {:?}", Duration::from_millis(after.as_millis() as u64)).into()
        }
        _ => problem(&with_causes(error)),
    }
}

/// Returns a text that may have come from a peer in part, shortened and escaped.
pub(crate) fn problem(text: &str) -> Box<str> {
    let mut shown = String::new();
    for character in text.chars().take(MAX_PROBLEM_CHARS) {
        match character {
            '\'' | '"' | '\\' => shown.push(character),
            _ => shown.extend(character.escape_debug()),
        }
    }
    if text.chars().nth(MAX_PROBLEM_CHARS).is_some() {
        shown.push('…');
    }
    shown.into()
}

/// The maximum length of a reason.
const MAX_PROBLEM_CHARS: usize = 240;
