//! The admin API of a running node or broker: HTTP/1.1 over a Unix socket, or a named pipe on Windows, that
//! only the user of the process can open, and, if configured, over TCP for clients that show the token.
//!
//! A [`Node`](crate::Node) starts its server if `admin.socket` or `admin.tcp` is set,
//! and the server stops with the node. [`Client`] is a client; the commands `rumormill members`,
//! `status`, `events`, `broadcast`, `send`, `request`, `call`, `join`, `forget`, `reload` and `leave` are others,
//! and so is `curl --unix-socket PATH http://node/members`.
//!
//! The module [`json`] has the types of the responses. docs/reference/admin-api.md lists the requests
//! and the limits of the server.

mod addr;
mod client;
mod dashboard;
mod expected_node;

#[cfg(windows)]
mod named_pipe;
#[cfg(unix)]
mod unix_socket;

pub(crate) mod auth;
pub(crate) mod conns;
pub(crate) mod counters;
pub(crate) mod page;
pub(crate) mod response;
pub(crate) mod server;
pub(crate) mod tcp_table;

#[cfg(unix)]
pub use self::server::inherit;
pub use self::server::{Error, Hooks, Reload};
#[doc(inline)]
pub use crate::json;
#[cfg(feature = "broker")]
pub use addr::default_broker_socket;
pub use addr::{AdminAddr, AdminAddrParseError, default_socket};
pub use client::{Client, ClientError, Lines};
pub use dashboard::Dashboard;
#[doc(hidden)]
pub use expected_node::ExpectedNode;
