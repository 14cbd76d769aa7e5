//! Refusing a peer during its handshake.

use rumormill_identity::{ClockDifference, Timestamp};
use rumormill_transport_api::Writer;
use tokio::time::{Instant, timeout_at};

use crate::{
    admission::refusal::RefusalReason,
    handshake::{
        conn::{CanRead, Claimed, HandshakeConn, HandshakeError, REFUSAL_TIMEOUT},
        message::Nonce,
        refusal_message::RefusalMessage,
    },
    stats::Rejected,
};

impl HandshakeConn<'_> {
    /// If `error` means that this node refuses the peer, logs that and tells the peer, unless it
    /// cannot read that.
    pub(crate) async fn refuse(&mut self, error: &HandshakeError) {
        let Some(Claimed { party, nonce, reader }) = self.claimed else { return };
        let own = self.endpoint.us;
        let why = match error {
            HandshakeError::Denied(_, why) => RefusalReason::Denied(*why),
            HandshakeError::NoRoom(_) => RefusalReason::NoRoom,
            HandshakeError::Unencrypted => RefusalReason::Unencrypted,
            HandshakeError::Rejected(Rejected::Cluster) => RefusalReason::OtherCluster,
            HandshakeError::Rejected(Rejected::Myself) if party == own => RefusalReason::SameNode,
            HandshakeError::Rejected(Rejected::Myself) => RefusalReason::SameKey,
            _ => return,
        };
        let clocks = match reader {
            CanRead::Yes => self.send_refusal(why, nonce).await,
            CanRead::No => None,
        };
        let addr = self.dialled.as_ref().unwrap_or(&self.info.remote);
        self.endpoint.refusal_log.refused(party.node, addr, why, clocks, Instant::now());
    }

    /// Tells a peer why it is refused. Returns the clocks of both sides if the reason is a date and
    /// the peer has told its own.
    async fn send_refusal(&mut self, why: RefusalReason, nonce: Nonce) -> Option<ClockDifference> {
        let deadline = Instant::now() + REFUSAL_TIMEOUT;
        let here = self.endpoint.config.clock.unix_seconds();
        let refused = RefusalMessage::Refused { nonce, why, unix_seconds: here };
        self.send(refused.encode(), deadline).await.ok()?;
        if !self.is_lossy() {
            // Dropping the conn could destroy the message before the peer has read it.
            timeout_at(deadline, self.writer.close()).await.ok()?.ok()?;
        } else if !why.is_date() {
            return None;
        }
        match RefusalMessage::parse(&self.next(deadline).await.ok()?)? {
            RefusalMessage::Clock { nonce: of, unix_seconds } if of == nonce => {
                Some(ClockDifference { peer: Timestamp(unix_seconds), here: Timestamp(here) })
            }
            _ => None,
        }
    }

    /// Returns the refusal if the peer has sent one and then nothing else, and otherwise `error`.
    pub(crate) fn with_refusal(&self, error: HandshakeError) -> HandshakeError {
        match (error, self.refusal) {
            (HandshakeError::Silent | HandshakeError::Ended, Some(refusal)) => {
                HandshakeError::Refused(refusal)
            }
            (error, _) => error,
        }
    }
}
