//! The server and the client of the admin API. `rumormill::admin` has an introduction.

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
pub use expected_node::ExpectedNode;
