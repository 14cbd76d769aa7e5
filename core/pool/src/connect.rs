//! What the dials of the pool and those of peers have in common. Nothing here knows a peer.

pub(crate) mod checked_transport;
pub(crate) mod local_faults;
pub(crate) mod open;
pub(crate) mod policy;
pub(crate) mod race;
pub(crate) mod tested_addrs;

use rumormill_transport_api::Addr;

pub fn host(addr: &Addr) -> &str {
    addr.rest().rsplit_once(':').map_or_else(|| addr.rest(), |(host, _)| host)
}

/// Returns a text that may have come from a peer in part, shortened and escaped.
pub fn problem(text: &str) -> Box<str> {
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
