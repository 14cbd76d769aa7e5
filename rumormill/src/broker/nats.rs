//! The client protocol of NATS, at addresses such as `nats://127.0.0.1:4222`.
//!
//! At `nats+ws://` addresses the same protocol runs over WebSocket, and `nats+http://` addresses have
//! the monitoring routes `/healthz`, `/varz` and `/connz`.
//!
//! Subjects are topics, and queue groups are groups. Clients of NATS and our own ones get each
//! other's messages, with headers and topics for replies.
//!
//! ```
//! # use std::{sync::Arc, time::Duration};
//! use rumormill::broker::{Broker, Config, TopicConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let registry = Arc::new(rumormill_registry::Registry::of([])?);
//! let topics = [(">".parse()?, TopicConfig::default())].into();
//! let broker = Broker::start(registry, None, Config { topics, ..Config::default() })?;
//! let addr = broker.listen(&"nats://127.0.0.1:0".parse()?).await?;
//! println!("NATS clients connect to {addr}");
//! # broker.stop(Duration::from_secs(1)).await;
//! # Ok(())
//! # }
//! ```

pub use rumormill_broker::nats::{
    AttachError, OPTIONS, SCHEME, UplinkDropped, UplinkStats, check_addr, parse_nkey,
};
