//! The client protocol of NATS, at addresses such as `nats://127.0.0.1:4222`.
//!
//! Subjects are topics, and queue groups are groups. Clients of NATS and our own ones get each
//! other's messages, with headers and topics for replies.
//!
//! ```
//! # use std::{sync::Arc, time::Duration};
//! use rumormill_broker::{Broker, Config, TopicConfig};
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

mod settings;

pub mod op;

mod accounts;
mod client_error;
mod conn;
mod connect;
mod encoder;
mod handshake;
mod headers;
mod info;
mod input;
mod listener;
mod nkey;
mod outbox;
mod publisher;
mod read_loop;
mod secrets;
mod server;
mod session;
mod stream;
mod subscription;
mod subscriptions;
mod write_loop;

pub(crate) use listener::listen;
pub use nkey::parse_nkey;
pub use secrets::check_addr;
pub(crate) use server::Server;
pub use settings::{OPTIONS, SCHEME};
