//! Limits the invalid input that a conn tolerates, and recognizes repeated handshakes.

use std::time::Duration;

use bytes::Bytes;
use rumormill_primitives::{Rate, RateUsage};
use rumormill_transport_api::{Delivery, Info};
use tokio::time::Instant;

use crate::{
    frame::Frame,
    handshake::LastFlight,
    handshake_message::Nonce,
    opened_frame::OpenedFrame,
    seal::{OpenError, Opener, Require},
    stats::Rejected,
};

/// Limits the invalid input that a conn tolerates.
///
/// A stream with too much of it is closed, since only the peer can have sent it. Datagrams can be
/// forged by a third party, so their conn stays open; but only a limited number of forged frames is
/// verified.
pub(crate) struct InputLimiter {
    is_lossy: bool,
    max_faults: Rate,
    faults: RateUsage,
    /// When a frame was last opened, over datagrams.
    opened: Option<Instant>,
    last_flight: Option<LastFlight>,
}

impl InputLimiter {
    pub(crate) fn new(info: &Info, last_flight: Option<LastFlight>) -> Self {
        let is_lossy = info.caps.delivery == Delivery::Datagram;
        let now = Instant::now();
        let max_faults = if is_lossy { MAX_FORGERIES } else { MAX_FAULTS };
        let faults = RateUsage::new(now);
        let opened = is_lossy.then_some(now);
        Self { is_lossy, max_faults, faults, opened, last_flight }
    }

    /// Returns the reply to send again, if `whole` is the last frame of the handshake once more.
    pub(crate) fn repeated_reply(&self, whole: &Bytes) -> Option<&[Bytes]> {
        self.last_flight
            .as_ref()
            .filter(|last_flight| last_flight.confirm == *whole)
            .map(|last_flight| &last_flight.reply[..])
    }

    /// Whether a Hello is a late duplicate or a replay. The peer was active just now; if it has
    /// restarted, it will repeat its Hello.
    pub(crate) fn is_replay(&self, hello: &Nonce) -> bool {
        let is_duplicate =
            self.last_flight.as_ref().is_some_and(|last_flight| last_flight.hello == *hello);
        is_duplicate || self.opened.is_some_and(|opened| opened.elapsed() < MIN_SILENCE)
    }

    pub(crate) fn open(
        &mut self,
        opener: &Opener,
        frame: &Frame,
        require: Require,
    ) -> Result<OpenedFrame, Rejected> {
        if !self.is_lossy {
            return Ok(opener.open_frame(frame, require)?);
        }
        opener.precheck(frame, require)?;
        let now = Instant::now();
        if !self.tolerates_more(now) {
            return Err(Rejected::Crowded);
        }
        let opened = opener.open_frame(frame, require);
        match opened {
            Ok(_) => self.opened = Some(now),
            Err(OpenError::Forged) => self.count_fault(now),
            Err(_) => (),
        }
        Ok(opened?)
    }

    /// Notes that a frame was opened that costs too little to be limited.
    pub(crate) fn on_opened(&mut self) {
        if self.is_lossy {
            self.opened = Some(Instant::now());
        }
    }

    /// Notes refused input. Returns whether the conn may go on.
    pub(crate) fn tolerates(&mut self, why: Rejected) -> bool {
        let now = Instant::now();
        // Unacked frames of a closed conn may arrive twice, which is no fault.
        let is_fault = !matches!(why, Rejected::Replayed | Rejected::Old);
        if !self.is_lossy && is_fault {
            self.count_fault(now);
        }
        self.is_lossy || self.tolerates_more(now)
    }

    fn count_fault(&mut self, now: Instant) {
        self.faults.try_take(1, self.max_faults, now);
    }

    fn tolerates_more(&self, now: Instant) -> bool {
        self.faults.wait(1, self.max_faults, now).is_zero()
    }
}

/// The faults of a stream that are tolerated.
const MAX_FAULTS: Rate = Rate::per_second(1, 16);
/// The forged frames that are verified for a conn of datagrams: about 3 ms of work in each second.
const MAX_FORGERIES: Rate = Rate::per_second(64, 64);
/// How long a conn of datagrams has to be silent before a new Hello counts as a restart of the
/// peer.
const MIN_SILENCE: Duration = Duration::from_millis(100);
