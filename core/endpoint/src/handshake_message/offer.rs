//! What a node states about its abilities in a handshake.

use std::num::NonZeroU64;

use bytes::{Buf, Bytes};

use crate::{features::Features, frame::Malformed, handshake_message::Nonce};

/// What a node accepts. Its signature or proof covers the offer, so no third party can alter it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Offer {
    pub(crate) features: Features,
    /// The length of the longest message that it receives.
    pub(crate) max_message: usize,
    /// The channel for which a dialer opens the conn.
    pub(crate) channel: Option<ChannelId>,
}

/// Identifies a channel between two nodes. The node that first dials it draws the id at random.
pub(crate) type ChannelId = NonZeroU64;

impl Offer {
    /// Stands for a missing offer, which lacks the required features.
    pub(crate) const NONE: Self =
        Self { features: Features::NONE, max_message: usize::MAX, channel: None };

    /// Creates an offer that names no channel.
    pub fn new(features: Features, max_message: usize) -> Self {
        Self { features, max_message, channel: None }
    }

    /// Encodes the offer, with a byte of length before it.
    pub fn encode(self) -> Bytes {
        let max_message = u32::try_from(self.max_message).unwrap_or(u32::MAX).to_be_bytes();
        let mut features = self.features.to_bytes();
        if let Some(channel) = self.channel {
            features.resize(FEATURES_LEN, 0);
            features.extend(channel.get().to_be_bytes());
        }
        [&[(max_message.len() + features.len()) as u8][..], &max_message, &features].concat().into()
    }

    /// Reads an offer from the beginning of `rest`.
    pub(crate) fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let len = usize::from(rest.try_get_u8()?);
        let mut offer = rest.split_off(..len).ok_or(Malformed::Short)?;
        let max_message = offer.try_get_u32()? as usize;
        let channel =
            offer.get(FEATURES_LEN..).and_then(|mut rest| ChannelId::new(rest.try_get_u64().ok()?));
        Ok(Self { features: Features::from_bytes(offer), max_message, channel })
    }
}

/// Marks the nonce of a Hello whose sender can read an offer in a key exchange. The transcript covers
/// the nonce, so the exchange fails if an attacker removes the mark.
pub fn ask_for_offer(nonce: &mut Nonce) {
    nonce[8..12].copy_from_slice(&MARK);
}

pub(crate) fn asks_for_offer(nonce: &Nonce) -> bool {
    nonce[8..12] == MARK
}

const MARK: [u8; 4] = *b"offr";
/// The length of the features before a channel.
const FEATURES_LEN: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_follows_the_padded_features() {
        let channel = ChannelId::new(7);
        let offer =
            Offer { features: Features::from_bits(1 << 18), max_message: 10 << 20, channel };
        let bytes = [20, 0, 0xa0, 0, 0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];
        assert_eq!(offer.encode(), bytes[..]);
        assert_eq!(Offer::read(&mut &bytes[..]), Ok(offer));
    }
}
