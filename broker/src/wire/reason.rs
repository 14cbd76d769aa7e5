//! The reasons for refusals, gaps and ends of subscriptions, with their codes on the wire.

use super::Malformed;

/// Defines an enum of reasons, each with its code on the wire and its text.
macro_rules! reasons {
    ($(#[$doc:meta])* $name:ident, $what:literal, $($(#[$each:meta])* $reason:ident = $code:literal, $words:literal;)*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
        #[non_exhaustive]
        pub enum $name {
            $($(#[$each])* #[error($words)] $reason = $code,)*
        }

        impl $name {
            /// All reasons.
            pub const ALL: &[Self] = &[$(Self::$reason),*];

            /// Returns the code on the wire.
            pub fn code(self) -> u8 {
                self as u8
            }

            /// Returns the reason with this code.
            ///
            /// # Errors
            /// [`Malformed::Value`] if there is none.
            pub fn of(code: u8) -> Result<Self, Malformed> {
                let known = Self::ALL.iter().find(|reason| reason.code() == code);
                known.copied().ok_or(Malformed::Value { what: $what, value: code })
            }
        }
    };
}

reasons! {
    /// Why a broker has refused a request.
    RefusedWhy, "the reason of a refusal",
    /// The conn is already subscribed to the topic.
    AlreadySubscribed = 1, "the conn is already subscribed to this topic";
    /// The queue is full, and its policy refuses new messages.
    Full = 2, "the topic is full";
    /// The frame is malformed. The conn is closed.
    Malformed = 3, "the frame is malformed";
    /// The broker's memory for messages is full.
    Memory = 4, "the broker's memory for messages is full";
    /// The client has no access to the topic.
    NotAllowed = 5, "the client has no access; set the topic's publish or subscribe to \
        [\"trusted\", \"ITS KEY\"] or [\"anybody\"], or use broker --open";
    /// The conn is not subscribed to the topic.
    NotSubscribed = 6, "the conn is not subscribed to this topic";
    /// The client has published more than its credit.
    Overrun = 7, "the client has published more than its credit";
    /// The broker is stopping, or the topic is being removed.
    Stopping = 8, "the broker is stopping";
    /// A message is longer than the topic accepts.
    TooLarge = 9, "a message is longer than the topic or the transport allows";
    /// The conn has the maximum number of subscriptions.
    TooManySubscriptions = 10, "the conn has too many subscriptions";
    /// The topic does not exist.
    UnknownTopic = 11, "there is no such topic";
    /// The signature is not valid for the node that the Hello named. The conn is closed.
    Unproven = 12, "the signature does not prove the node that the Hello named";
    /// The frame came at the wrong moment, for example before the Hello. The conn is closed.
    Unexpected = 13, "the frame came at the wrong moment";
    /// The broker has the maximum number of conns. This one is closed.
    TooManyConns = 14, "the broker has too many conns";
    /// The text is not a valid topic name.
    BadName = 15, "this is not a valid topic name";
}

reasons! {
    /// Why a subscriber misses messages.
    GapReason, "the reason of a gap",
    /// The subscriber's queue was full, and the topic's policy dropped them.
    Dropped = 1, "the subscriber was too slow";
    /// They were published while the subscriber was not connected, and are not kept.
    Away = 2, "the subscriber was not connected";
    /// The topic has started again from the first number. How many old messages are missing is not
    /// known.
    Restarted = 3, "the topic has restarted";
}

reasons! {
    /// Why a subscription has ended.
    EndReason, "the reason of an end",
    /// The client has unsubscribed.
    Unsubscribed = 1, "unsubscribed";
    /// The topic was removed from the configuration.
    Removed = 2, "the topic was removed";
    /// The subscriber was too slow, and the topic's policy is to disconnect slow subscribers.
    Lagging = 3, "the subscriber was too slow";
    /// The subscriber blocked the publishers of the topic for too long.
    Blocking = 4, "the subscriber blocked publishers for too long";
    /// The broker is stopping.
    Stopping = 5, "the broker is stopping";
    /// A reload has removed the client's access.
    NotAllowed = 6, "the client has no access any more";
}
