//! The frames between a broker and its clients, and the names of topics.

use bytes::Bytes;
use rumormill_broker::{
    TopicName,
    wire::{BrokerFrame, ClientFrame, InProgress, Matched, Pull, PullStart, Recall},
};

/// Decodes a frame as a broker and as a client, and encodes it again.
///
/// # Panics
/// If that gives other bytes, or if a topic's name changes.
pub fn broker_frames(input: &[u8]) {
    let whole = Bytes::copy_from_slice(input);
    if let Ok(frame) = ClientFrame::decode(&whole) {
        assert_eq!(frame.encode(), whole, "{frame:?}");
    }
    if let Ok(frame) = BrokerFrame::decode(&whole) {
        // The number of a receipt without its flag is not kept, and long texts are cut.
        let again = frame.encode();
        assert_eq!(BrokerFrame::decode(&again).as_ref(), Ok(&frame));
    }
    if let Ok(matched) = Matched::decode(&whole) {
        assert_eq!(matched.encode(), whole, "{matched:?}");
    }
    if let Ok(pull) = Pull::decode(&whole) {
        assert_eq!(pull.encode(), whole, "{pull:?}");
    }
    if let Ok(progress) = InProgress::decode(&whole) {
        assert_eq!(progress.encode(), whole, "{progress:?}");
    }
    if let Ok(start) = PullStart::decode(&whole) {
        assert_eq!(start.encode(), whole, "{start:?}");
    }
    if let Ok(recall) = Recall::decode(&whole) {
        assert_eq!(recall.encode(), whole, "{recall:?}");
    }
    let name = str::from_utf8(input).ok().and_then(|text| text.parse::<TopicName>().ok());
    assert!(name.is_none_or(|name| name.as_str().as_bytes() == input));
}
