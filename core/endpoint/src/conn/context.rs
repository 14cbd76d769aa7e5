//! What a conn knows from its handshake on.

use std::sync::{Arc, Once, Weak};

use rumormill_pool::{ConnFailure, internal::TransportCounters};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, AnyWriter, Delivery, Info, PeerIdentity, Writer};
use tokio::{runtime::Handle, time::Instant};

use crate::{
    config::Signing,
    conn::{coop::FrameCost, read_ahead::Acked},
    features::Features,
    frame::Lane,
    handshake_message::{MAX_HANDSHAKE_MESSAGE, offer::Offer},
    inbox::overflow::Reservation,
    link::{Link, packet_size::PacketSize, sent_frames::AckTimeouts},
    peer::{Peer, retransmits::Holder, session::Session},
    seal::Require,
    session::{Sequence, SessionKey},
    shared::Shared,
};

/// What does not change while a conn runs. Its loops share it, and so do the senders that flush it.
pub(crate) struct ConnContext {
    pub(crate) shared: Arc<Shared>,
    pub(crate) peer: Arc<Peer>,
    pub(crate) session: Arc<Session>,
    /// The lane of frames without messages, such as probes.
    pub(crate) lane: Lane,
    /// The length of the longest frame that both sides accept.
    pub(crate) max_frame: usize,
    /// The session key of the handshake; `None` if the peer can agree on none, so that frames are
    /// signed. The conn may outlive it.
    pub(crate) key: Option<Weak<SessionKey>>,
    /// What the peer accepts.
    pub(crate) offer: Offer,
    /// The beginning of each direction, for frames that are encrypted.
    pub(crate) sequence: Sequence,
    /// Whether this node has dialled the conn.
    pub(crate) is_dialled: bool,
    /// Whether the peer has an invitation in place of a ticket.
    pub(crate) is_invited: bool,
    /// The runtime of the conn's task.
    pub(crate) runtime: Handle,
    pub(crate) info: Info,
    pub(crate) link: Arc<Link>,
    /// Stands for the conn in the lanes that it [holds](super::handover).
    pub(crate) holder: Arc<Holder>,
    /// [`Info::remote`], shared by all messages of the conn.
    pub(crate) via: Arc<Addr>,
    pub(crate) counters: Arc<TransportCounters>,
    pub(crate) ack_timeouts: AckTimeouts,
    pub(crate) warned_of_drop: Once,
    /// The messages that were waiting for their inbox when the read loop ended.
    pub(crate) acked: Mutex<Option<Acked>>,
    /// The room of the long message that is arriving beside a full inbox.
    pub(crate) reservation: Mutex<Option<Reservation>>,
}

/// Why one side of a conn has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloseReason {
    /// Both sides have closed it after everything was sent.
    Clean,
    /// This node has aborted it.
    LocallyClosed,
    /// The conn has failed; messages may be lost.
    Broken(ConnFailure),
}

impl ConnContext {
    /// Whether frames may get lost, be duplicated, or be forged by a third party.
    pub(crate) fn is_lossy(&self) -> bool {
        self.info.caps.delivery == Delivery::Datagram
    }

    /// Returns the length of the longest datagram that the transport declares to need no IP fragments. The path has
    /// carried a handshake.
    pub(crate) fn max_packet(&self) -> usize {
        self.info.caps.packet.max(MAX_HANDSHAKE_MESSAGE).min(self.max_frame)
    }

    /// Returns the size with which datagrams begin.
    pub(super) fn packet_size(&self, writer: &AnyWriter, now: Instant) -> PacketSize {
        let Some(range) = writer.packet_range() else {
            return PacketSize::fixed(self.max_packet());
        };
        let safe = MAX_HANDSHAKE_MESSAGE.max(*range.start()).min(self.max_frame);
        PacketSize::probed(safe, now)
    }

    /// Whether frames open only in the order in which they were sent, and without a gap.
    pub(crate) fn is_sequenced(&self) -> bool {
        self.key.is_some() && !self.is_lossy()
    }

    /// Whether the transport has authenticated the peer, and encrypts.
    pub(crate) fn is_authenticated_by_transport(&self) -> bool {
        self.info.caps.secure
            && !self.info.early
            && self.info.proof == Some(PeerIdentity::Node(self.peer.node()))
    }

    /// Whether the transport protects frames as well as the session key would, so that they are sent plain.
    pub(crate) fn is_encrypted_by_transport(&self) -> bool {
        let has_hybrid_key = self.offer.features.contains(Features::POST_QUANTUM);
        self.is_authenticated_by_transport() && (self.info.caps.post_quantum || !has_hybrid_key)
    }

    /// Whether frames of the peer that are not encrypted have to be signed; `None` if they are
    /// refused, because a genuine peer encrypts.
    pub(crate) fn unencrypted(&self) -> Option<Require> {
        if self.key.is_some() {
            return self.is_encrypted_by_transport().then_some(Require::Nothing);
        }
        let may_be_plain = self.shared.config.signing == Signing::UnlessSecure;
        if may_be_plain && self.is_authenticated_by_transport() {
            Some(Require::Nothing)
        } else {
            Some(Require::Signature)
        }
    }

    /// How much more a frame costs than its length shows.
    pub(crate) fn frame_cost(&self) -> FrameCost {
        if self.key.is_some() { FrameCost::Symmetric } else { FrameCost::Signature }
    }
}
