//! The admin API of a running node or broker: HTTP/1.1 over a Unix socket, or a named pipe on Windows, that
//! only the user of the process can open, and, if configured, over TCP for clients that show the token.
//!
//! A [`Node`](crate::Node) starts its server if `admin.socket` or `admin.tcp` is set,
//! and the server stops with the node. [`Client`] is a client; the commands `rumormill members`,
//! `status`, `events`, `broadcast`, `send`, `request`, `call`, `join`, `forget`, `reload` and `leave` are others,
//! and so is `curl --unix-socket PATH http://node/members`.
//!
//! docs/reference/admin-api.md lists the requests, their responses, and the limits of the server.

#[cfg(feature = "broker")]
pub use rumormill_host::admin::default_broker_socket;
#[cfg(unix)]
pub use rumormill_host::admin::inherit;
pub use rumormill_host::admin::{
    AdminAddr, AdminAddrParseError, Client, ClientError, Dashboard, Error, Hooks, Lines, Reload,
    default_socket,
};

// The manual of 0.14 names this path.
#[doc(hidden)]
pub use rumormill_host::admin::json;
