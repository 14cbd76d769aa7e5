//! Why a broker has no uplink, and why the conn to a hub has ended.

use std::{io, time::Duration};

use rumormill_transport_api::{Error, excerpt};

use crate::nats::op::ParseError;

/// Why [`Broker::attach`](crate::Broker::attach) has failed. The broker goes on as before.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum AttachError {
    /// The broker has an uplink already.
    #[error("the broker has an uplink already")]
    Attached,
    /// An address, an option, or a file that an option names cannot be used.
    #[error(transparent)]
    Invalid(#[from] Error),
    /// The broker has stopped or is stopping.
    #[error("the broker has stopped")]
    Stopped,
}

rumormill_primitives::readable_debug!(AttachError);

/// Why an attempt has failed, or a conn has ended. The text is for the log, and names the cure.
#[derive(Debug, thiserror::Error)]
pub(super) enum HubError {
    #[error(
        "the hub has refused the credentials; name a file with a user of its `leafnodes` block, or with \
         a JWT that is valid there, in the option auth"
    )]
    Authorization,
    #[error(
        "the hub has refused the broker's certificate, or needs one; name a valid certificate of an \
         authority that the hub trusts in the options cert and key"
    )]
    Certificate,
    #[error(
        "this is a port for NATS clients; name the port of the hub's `leafnodes` block, usually 7422"
    )]
    ClientPort,
    #[error("the hub has closed the conn")]
    Closed,
    #[error(
        "cannot connect ({0}); check that the hub runs, and that its `leafnodes` block has this port"
    )]
    Dial(String),
    #[error(
        "another broker with the same name has replaced this one at the hub, so this one adds its id to \
         the name; give each broker its own in the option name, or leave that option out"
    )]
    DuplicateName,
    #[error(transparent)]
    Files(#[from] Error),
    #[error("the conn is broken")]
    Io(#[from] io::Error),
    #[error("the hub has sent a malformed INFO")]
    MalformedInfo,
    #[error(
        "the hub has refused a message that is longer than the limit of the broker's account or user; \
         set the option max_payload to that limit"
    )]
    MaxPayload,
    #[error(
        "the hub has refused a subscription, which gets only local messages; raise `max_subscriptions` of \
         the hub, or the limit of the broker's account or user there"
    )]
    MaxSubscriptions,
    #[error("the broker has no memory for the conn; raise `memory`")]
    Memory,
    #[error("the hub offers no TLS; add `tls` to its `leafnodes` block")]
    NoTls,
    #[error(
        "the peer does not speak the protocol of leaf nodes ({0}); name the port of the hub's `leafnodes` \
         block, usually 7422"
    )]
    NoHub(ParseError),
    #[error("the hub has broken the protocol")]
    Parse(#[from] ParseError),
    #[error(
        "the hub reports '{}'; grant this user the subject there, or list it in the option deny_import or \
         deny_export",
        excerpt(.0)
    )]
    Permission(String),
    #[error("the hub reports '{0}'")]
    Reported(String),
    #[error("the hub has neither answered two PINGs nor read what is before them")]
    Stale,
    #[error("the hub has read nothing for {0:?}")]
    Stuck(Duration),
    #[error(
        "the handshake has taken longer than {0:?}; check that this is the port of the hub's `leafnodes` \
         block, and set the option tls_first if that has `handshake_first`"
    )]
    Timeout(Duration),
    #[error(
        "TLS has failed ({0}); check that the option ca names the authority of the hub's certificate, and \
         that the certificate is for this host"
    )]
    Tls(io::Error),
}

impl HubError {
    /// Returns the error of the first exchange with a hub. With TLS 1.3, a client learns only then that its
    /// certificate is refused.
    pub(super) fn in_login(self) -> Self {
        let Self::Io(error) = &self else { return self };
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(Error::Refused { .. }) => Self::Certificate,
            _ => self,
        }
    }

    /// Returns the error for an `-ERR` of the hub.
    pub(super) fn reported(text: &[u8]) -> Self {
        let text = String::from_utf8_lossy(text);
        let text = text.trim_matches([' ', '\'']);
        // A violation quotes a subject, which may contain any of the other texts.
        if text.starts_with("Permissions Violation") {
            Self::Permission(text.into())
        } else if text.starts_with("Authorization") || text.contains("Authentication") {
            Self::Authorization
        } else if text.starts_with("Duplicate Remote LeafNode") {
            Self::DuplicateName
        } else if text.starts_with("Maximum Payload") {
            Self::MaxPayload
        } else if text.starts_with("maximum subscriptions") {
            Self::MaxSubscriptions
        } else {
            Self::Reported(excerpt(text))
        }
    }
}
