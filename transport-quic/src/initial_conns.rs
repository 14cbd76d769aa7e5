//! How many conns a dialer may open before the listener raises the limit.
//!
//! quinn makes an entry for each conn that a peer may open, which takes a twentieth of a handshake for all
//! of [`Settings::conns`]. So a connection begins with few, and gets the others a moment later. Foreign
//! dialers may not wait for them, and get all at once: the length of the first connection id
//! tells the two apart.

use std::{future::pending, time::Duration};

use quinn::{Connection, ConnectionId};
use quinn_proto::{ConnectionIdGenerator, RandomConnectionIdGenerator};
use tokio::time::{Instant, sleep_until};

use crate::Settings;

/// Returns how many conns a dialer may open at first, if `id` is the destination of its first packet.
pub(crate) fn initial_conns(id: ConnectionId, settings: &Settings) -> u32 {
    let is_patient = id.len() == PATIENT_ID_LEN;
    // quinn does not announce a limit that hardly grows.
    if is_patient && 2 * INITIAL_CONNS <= settings.conns { INITIAL_CONNS } else { settings.conns }
}

/// Allows the peer of an accepted connection to open `conns` conns, and then waits forever.
pub(crate) async fn raise_limit(connection: &Connection, conns: u32) {
    sleep_until(Instant::now() + RAISE_DELAY).await;
    connection.set_max_concurrent_bi_streams(conns.into());
    pending().await
}

/// Returns a random destination for the first packet of a dialer that waits for the raised limit.
pub(crate) fn patient_id() -> ConnectionId {
    RandomConnectionIdGenerator::new(PATIENT_ID_LEN).generate_cid()
}

/// The conns that a patient dialer may open at first. quinn's table of them has 128 places, and grows
/// beyond 112 entries.
pub(crate) const INITIAL_CONNS: u32 = 111;
/// The time after the handshake at which the limit is raised. Connections that end sooner never need it.
const RAISE_DELAY: Duration = Duration::from_millis(10);
/// The length of the first connection id of a patient dialer. quinn's default is 20.
const PATIENT_ID_LEN: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dialers_that_wait_begin_with_few_conns() {
        let id = |len| ConnectionId::new(&[7; 20][..len]);
        let (default, few) = (Settings::default(), Settings { conns: 120, ..Settings::default() });
        assert_eq!(initial_conns(patient_id(), &default), INITIAL_CONNS);
        assert_eq!(initial_conns(patient_id(), &few), 120);
        for len in [8, 20] {
            assert_eq!(initial_conns(id(len), &default), default.conns);
        }
    }
}
