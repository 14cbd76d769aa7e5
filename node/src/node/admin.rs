//! The admin API of a node, for the program around it.

use std::{net::SocketAddr, path::PathBuf};

use tokio::sync::watch;

use super::Node;
use crate::{
    admin::server::{AdminHandle, Hooks},
    config::AdminTokens,
};

impl Node {
    /// Connects the program to the admin API of the node; `None` if the API is off.
    pub fn hooks(&self) -> Option<Hooks> {
        self.0.admin.hooks()
    }

    /// The path of the Unix socket that the node's admin API has made; `None` if there is none, or
    /// a service manager has opened it.
    pub fn admin_socket(&self) -> Option<PathBuf> {
        self.0.admin.socket()
    }

    /// The TCP address of the node's admin API, as bound, if it has one.
    pub fn admin_tcp(&self) -> Option<SocketAddr> {
        self.0.admin.tcp()
    }

    pub(crate) fn admin_tokens(&self) -> watch::Receiver<AdminTokens> {
        self.0.tokens.subscribe()
    }

    pub(crate) fn admin(&self) -> &AdminHandle {
        &self.0.admin
    }
}
