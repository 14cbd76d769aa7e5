//! The errors of a broker, for the program that runs it.

use std::fmt;

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::Addr;

use crate::TopicName;

/// Everything that is wrong with a configuration. The broker has not changed.
#[derive(Clone, PartialEq, Eq)]
pub struct ConfigError {
    faults: Vec<ConfigFault>,
}

rumormill_primitives::readable_debug!(ConfigError);

/// One thing that is wrong with a configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigFault {
    /// The dead-letter topics of this topic lead back to it.
    #[error(
        "topic '{topic}': its dead letters come back to it; end the chain with a topic without dead_letter"
    )]
    DeadLetterCycle {
        /// The topic.
        topic: TopicName,
    },
    /// The dead-letter topic does not accept messages as long as this topic's.
    #[error(
        "topic '{topic}': max_message_size is {longest}, and its dead_letter '{dead_letter}' takes {most} bytes at most"
    )]
    DeadLetterShort {
        /// The topic.
        topic: TopicName,
        /// Its dead-letter topic.
        dead_letter: TopicName,
        /// The maximum message size of the topic.
        longest: usize,
        /// The maximum message size of the dead-letter topic.
        most: usize,
    },
    /// The dead-letter topic does not exist.
    #[error("topic '{topic}': its dead_letter '{dead_letter}' is no topic of this broker")]
    DeadLetterUnknown {
        /// The topic.
        topic: TopicName,
        /// The name of the missing dead-letter topic.
        dead_letter: TopicName,
    },
    /// A limit of the broker is out of range.
    #[error("{limit} must be {range}")]
    Limit {
        /// The limit.
        limit: &'static str,
        /// Its range.
        range: &'static str,
    },
    /// The limit cannot change while the broker runs.
    #[error("{limit} does not change while the broker runs; restart it")]
    NeedsRestart {
        /// The limit.
        limit: &'static str,
    },
    /// The routing of a topic cannot change while the broker runs.
    #[error("topic '{topic}': its routing does not change while it exists; remove it first")]
    RoutingChanged {
        /// The topic.
        topic: TopicName,
    },
    /// The broker has stopped.
    #[error("the broker has stopped")]
    Stopped,
    /// A setting of a topic is out of range.
    #[error("topic '{topic}': {setting} must be {range}")]
    Topic {
        /// The topic.
        topic: TopicName,
        /// The setting.
        setting: &'static str,
        /// Its range.
        range: &'static str,
    },
}

/// Why a broker cannot listen at an address. Nothing was opened.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ListenError {
    /// The transport sends datagrams, which can get lost. A broker needs ordered, reliable
    /// delivery.
    #[error("{} sends datagrams, which can get lost; use a stream, such as tcp or unix", .addr.redacted())]
    Datagram {
        /// The address.
        addr: Addr,
    },
    /// An error of the registry or the transport.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The broker has stopped.
    #[error("the broker has stopped")]
    Stopped,
}

rumormill_primitives::readable_debug!(ListenError);

/// Why a broker does not serve a conn. The conn is closed.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The transport sends datagrams, which can get lost. A broker needs ordered, reliable
    /// delivery.
    #[error("the conn sends datagrams, which can get lost; use a stream, such as tcp or unix")]
    Datagram,
    /// The broker has stopped or is stopping.
    #[error("the broker has stopped")]
    Stopped,
    /// There are [`max_conns`](crate::Limits::max_conns) conns already. The peer gets a refusal.
    #[error("the broker has max_conns conns already")]
    TooManyConns,
}

rumormill_primitives::readable_debug!(ServeError);

impl ConfigError {
    /// Returns `Err` if there are any faults.
    pub(crate) fn unless_none(faults: Vec<ConfigFault>) -> Result<(), Self> {
        if faults.is_empty() { Ok(()) } else { Err(Self { faults }) }
    }

    /// Returns what is wrong: at least one fault.
    pub fn faults(&self) -> &[ConfigFault] {
        &self.faults
    }
}

impl From<ConfigFault> for ConfigError {
    fn from(fault: ConfigFault) -> Self {
        Self { faults: vec![fault] }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, fault) in self.faults.iter().enumerate() {
            write!(f, "{}{fault}", if at == 0 { "" } else { "; " })?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigError {}
