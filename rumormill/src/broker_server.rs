//! A broker with its listeners, key, metrics and admin API, started from a configuration. It is no
//! member of a cluster; a [`Node`](crate::Node) can host a broker, too.

pub use rumormill_host::broker_server::{BrokerServer, NotListening, ReloadError, StartError};
