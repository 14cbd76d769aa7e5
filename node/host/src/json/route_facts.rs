//! The keywords in the reports on routes. Each type keeps a keyword of another version as its text.

use serde::{Deserialize, Serialize};

/// What is wrong with the routes to a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RouteFault {
    /// A transport has failed.
    Fallback,
    /// A relay has been needed for some seconds.
    Relayed,
    /// No route works.
    Unreachable,
    /// A fault of another version.
    #[serde(untagged)]
    Other(String),
}

/// Whether a member has reported on its routes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FindingsOutcome {
    /// It has.
    #[default]
    Answered,
    /// It has not.
    Unanswered,
    /// An outcome of another version.
    #[serde(untagged)]
    Other(String),
}

/// What a member has found out about its routes to another one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FindingKind {
    /// A new dial over the transport has led to the member.
    Passed,
    /// That dial has failed, or the transport had failed before.
    Failed,
    /// All traffic needs a relay.
    Relayed,
    /// No route works.
    Unreachable,
    /// Large packets are lost.
    WrongMtu,
    /// No new dial works, but an open connection does.
    Open,
    /// Too many datagrams are lost.
    PacketLoss,
    /// The transport works only from the socket of the node's listener.
    OnlyOwnSocket,
    /// A finding of another version.
    #[serde(untagged)]
    Other(String),
}

impl Default for FindingKind {
    fn default() -> Self {
        Self::Other(String::new())
    }
}

#[cfg(all(test, feature = "admin"))]
mod tests {
    use super::*;

    #[test]
    fn keywords_keep_their_text_even_if_they_are_unknown() {
        for (text, kind) in [
            ("\"wrong_mtu\"", FindingKind::WrongMtu),
            ("\"only_own_socket\"", FindingKind::OnlyOwnSocket),
            ("\"later\"", FindingKind::Other("later".into())),
        ] {
            assert_eq!(serde_json::to_string(&kind).unwrap(), text);
            assert_eq!(serde_json::from_str::<FindingKind>(text).unwrap(), kind);
        }
    }
}
