//! Names of version 0.1, for programs that were written with them.

use rumormill_transport_api::NodeId;

use crate::{Member, MemberStatus, RecordState, RumorEvent, RumorReceiver, TestSigner};

/// [`RumorEvent`].
#[doc(hidden)]
#[deprecated(note = "renamed to `RumorEvent`")]
pub type Heard = RumorEvent;

/// [`RumorReceiver`].
#[doc(hidden)]
#[deprecated(note = "renamed to `RumorReceiver`")]
pub type Rumors = RumorReceiver;

/// [`TestSigner`].
#[deprecated(note = "renamed to `TestSigner`")]
#[doc(hidden)]
pub type StandIn = TestSigner;

/// [`TestSigner`], of which the type alias has no constructor.
#[deprecated(note = "renamed to `TestSigner`")]
#[expect(non_snake_case, reason = "it stands for the constructor of the type")]
#[doc(hidden)]
pub fn StandIn(node: NodeId) -> TestSigner {
    TestSigner(node)
}

/// [`MemberStatus`].
#[doc(hidden)]
#[deprecated(note = "renamed to `MemberStatus`")]
pub type Standing = MemberStatus;

/// [`RecordState`].
#[deprecated(note = "renamed to `RecordState`")]
#[doc(hidden)]
pub type State = RecordState;

/// [`MAX_ADDRESSES_BYTES`](crate::MAX_ADDRESSES_BYTES).
#[doc(hidden)]
#[deprecated(note = "renamed to `MAX_ADDRESSES_BYTES`")]
pub const MAX_PLACES: usize = crate::MAX_ADDRESSES_BYTES;

/// [`MAX_RUMORS_MESSAGE`](crate::MAX_RUMORS_MESSAGE).
#[deprecated(note = "renamed to `MAX_RUMORS_MESSAGE`")]
#[doc(hidden)]
pub const MAX_RUMORS: usize = crate::MAX_RUMORS_MESSAGE;

impl Member {
    /// [`status`](Self::status).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `status`")]
    pub fn standing(&self) -> MemberStatus {
        self.status()
    }
}

impl MemberStatus {
    /// [`is_live`](Self::is_live).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `is_live`")]
    pub fn is_here(self) -> bool {
        self.is_live()
    }
}
