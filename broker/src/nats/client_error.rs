//! Why the conn of a NATS client is cut.

use std::io;

use super::op::ParseError;
use crate::CutReason;

/// Why the conn of a NATS client is cut. The text is for the log.
#[derive(Debug, thiserror::Error)]
pub(super) enum ClientError {
    #[error("its handshake has taken longer than handshake_timeout")]
    AuthenticationTimeout,
    #[error("its token, user, password or nkey is not in the file of the option auth")]
    Authorization,
    #[error("its CONNECT is malformed")]
    Connect,
    #[error("it has sent HPUB, but its CONNECT has not announced headers")]
    Headers,
    #[error("the conn is broken")]
    Io(#[from] io::Error),
    #[error(
        "it has shown no credentials, and no certificate that the file of the option auth lists"
    )]
    NoCredentials,
    #[error("its CONNECT asks for no_responders without headers")]
    NoResponders,
    #[error("it has sent no valid request of HTTP/1 to a listener for WebSocket")]
    NoWebSocket,
    #[error("it is a web page that the option origins does not list; to admit it, add '{origin}'")]
    Origin { origin: String },
    #[error(transparent)]
    Parse(#[from] ParseError),
    #[error("its CONNECT names an unknown version of the protocol")]
    Protocol,
    #[error("it reads more slowly than messages come")]
    SlowConsumer,
    #[error("it has not answered two PINGs")]
    Stale,
    #[error("the handshake of TLS has failed")]
    Tls(#[source] io::Error),
    #[error("its access has changed with the accounts or the members of the cluster")]
    Trust,
}

impl ClientError {
    /// Returns what nats-server sends before it closes the conn, if anything. Clients compare these
    /// texts, and most of them do not connect again after an unknown one.
    pub(super) fn reply(&self) -> Option<&'static str> {
        Some(match self {
            Self::AuthenticationTimeout => "-ERR 'Authentication Timeout'\r\n",
            Self::Authorization | Self::NoCredentials => "-ERR 'Authorization Violation'\r\n",
            Self::NoResponders => "-ERR 'no responders requires headers support'\r\n",
            Self::Parse(ParseError::LineTooLong) => "-ERR 'maximum control line exceeded'\r\n",
            Self::Parse(ParseError::PayloadTooLong) => "-ERR 'Maximum Payload Violation'\r\n",
            Self::Parse(ParseError::Unknown) => "-ERR 'Unknown Protocol Operation'\r\n",
            Self::Protocol => "-ERR 'invalid client protocol'\r\n",
            Self::Stale => "-ERR 'Stale Connection'\r\n",
            _ => return None,
        })
    }

    pub(super) fn cut_reason(&self) -> CutReason {
        match self {
            Self::AuthenticationTimeout | Self::NoWebSocket | Self::Tls(_) => CutReason::Handshake,
            Self::Authorization | Self::NoCredentials | Self::Origin { .. } | Self::Trust => {
                CutReason::Unproven
            }
            Self::Connect | Self::Parse(_) | Self::Protocol => CutReason::Malformed,
            Self::Headers | Self::NoResponders => CutReason::Unexpected,
            Self::Io(_) => CutReason::Broken,
            Self::SlowConsumer => CutReason::Lagging,
            Self::Stale => CutReason::Idle,
        }
    }
}
