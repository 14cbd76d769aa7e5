//! What a node states about its abilities in a handshake.

use bytes::{Buf, Bytes};

use crate::{features::Features, frame::Malformed, handshake::message::Nonce};

/// What a node accepts. Its signature or proof covers the offer, so no third party can alter it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) features: Features,
    /// The length of the longest message that it receives.
    pub(crate) max_message: usize,
}

impl Offer {
    /// Stands for the offer of a node that makes none.
    pub(crate) const NONE: Self = Self { features: Features::NONE, max_message: usize::MAX };

    /// Encodes the offer, with a byte of length before it.
    pub(crate) fn encode(self) -> Bytes {
        let max_message = u32::try_from(self.max_message).unwrap_or(u32::MAX).to_be_bytes();
        let features = self.features.to_bytes();
        [&[(max_message.len() + features.len()) as u8][..], &max_message, &features].concat().into()
    }

    /// Reads an offer from the beginning of `rest`.
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let len = usize::from(rest.try_get_u8()?);
        let mut offer = rest.split_off(..len).ok_or(Malformed::Short)?;
        let max_message = offer.try_get_u32()? as usize;
        Ok(Self { features: Features::from_bytes(offer), max_message })
    }
}

/// Marks the nonce of a Hello whose sender can read an offer in a key exchange. The transcript covers
/// the nonce, so the exchange fails if an attacker removes the mark.
pub(crate) fn ask_for_offer(nonce: &mut Nonce) {
    nonce[8..12].copy_from_slice(&MARK);
}

pub(crate) fn asks_for_offer(nonce: &Nonce) -> bool {
    nonce[8..12] == MARK
}

const MARK: [u8; 4] = *b"offr";
