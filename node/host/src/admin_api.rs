//! What the admin API does for each request. Its server is in [`admin`](crate::admin), since nodes and brokers
//! hold that, while the handlers here use them.

mod cors;
mod handler;
mod limit;
mod limiter;
mod query;
mod resolve;
mod routes;

mod event_log;
mod event_recorder;
mod event_stream;

mod call_results;
mod member_watch;
mod served;
mod silence;
mod synced_members;

#[cfg(feature = "broker")]
mod broker_json;
mod members_json;
mod node_json;

use std::sync::Arc;

#[cfg(feature = "broker")]
use rumormill_broker::Broker;
use rumormill_gossip::{Event, MemberInfo};
use rumormill_primitives::task::boxed;
use tokio::sync::{broadcast, watch};

use self::{event_log::EventLog, event_recorder::EventRecorder, handler::Handler};
#[cfg(feature = "broker")]
use crate::broker::{metrics::broker_page, server::BrokerServer};
use crate::{
    admin::{
        Error,
        conns::{ServiceListener, serve},
        server::{AdminListeners, AdminServer},
    },
    config::{self, AdminTokens},
    node::{Node, StatusEvents},
};

/// What an admin server serves.
#[derive(Clone)]
pub(crate) enum Target {
    Node(Node),
    /// A broker that is no node.
    #[cfg(feature = "broker")]
    Broker(BrokerServer),
}

/// An admin server that listens, and has no node or broker yet. Clients that connect wait for it.
pub(crate) struct ListeningServer {
    server: AdminServer,
    listeners: AdminListeners,
}

impl ListeningServer {
    /// Listens at the configured addresses, if there are any. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error`]; nothing is left behind.
    ///
    /// # Cancel safety
    /// Dropping the future leaves nothing behind.
    pub(crate) async fn listen(config: &config::Admin) -> Result<Option<Self>, Error> {
        if !config.is_on() {
            return Ok(None);
        }
        let (server, listeners) = AdminServer::listen(config).await?;
        Ok(Some(Self { server, listeners }))
    }

    pub(crate) fn hooks(&self) -> crate::admin::Hooks {
        self.server.hooks()
    }

    /// Serves a node or a broker, which `upgrade` returns until it has ended.
    pub(crate) fn serve<T: Into<Target>>(
        self,
        upgrade: impl Fn() -> Option<T> + Send + Sync + 'static,
    ) -> AdminServer {
        let upgrade = Arc::new(upgrade);
        let target = move || -> Option<Target> { upgrade().map(Into::into) };
        let log = match target().as_ref().and_then(Target::node) {
            Some(node) => {
                self.record(node, node.gossip().events(), node.gossip().watch_records().1)
            }
            None => watch::channel(EventLog::default()).1,
        };
        self.serve_with_log(target, log)
    }

    /// Records membership events from now on, beside the rumors and messages of the node.
    fn record(
        &self,
        node: &Node,
        events: broadcast::Receiver<Event>,
        members: watch::Receiver<Vec<MemberInfo>>,
    ) -> watch::Receiver<EventLog> {
        let (log, receiver) = watch::channel(EventLog::default());
        let recorder = EventRecorder {
            log,
            events,
            states: StatusEvents::new(node),
            rumors: node.rumors(),
            messages: self.server.hooks().messages(),
            broadcasts: self.server.hooks().broadcasts(),
            shutdown: self.server.shutdown(),
            members,
        };
        // It ends with `shutdown`, and so with the server.
        drop(tokio::spawn(boxed(recorder.run())));
        receiver
    }

    fn serve_with_log(
        self,
        target: impl Fn() -> Option<Target> + Send + Sync + 'static,
        log: watch::Receiver<EventLog>,
    ) -> AdminServer {
        let Self { server, mut listeners } = self;
        if let (Some(addr), Some(target)) = (server.tcp(), target()) {
            warn_of_readable_tokens(addr, &target.tokens().borrow());
        }
        let handler = Arc::new(Handler::new(target, server.hooks(), log));
        // These tasks end with the server.
        if let Some(listener) = listeners.socket.take() {
            drop(tokio::spawn(boxed(serve(listener, handler.clone(), server.shutdown()))));
        }
        if let Some(listener) = listeners.service_socket.take().map(ServiceListener) {
            drop(tokio::spawn(boxed(serve(listener, handler.clone(), server.shutdown()))));
        }
        if let Some(listener) = listeners.tcp.take() {
            drop(tokio::spawn(boxed(serve(listener, handler, server.shutdown()))));
        }
        server
    }
}

impl Target {
    fn node(&self) -> Option<&Node> {
        match self {
            Self::Node(node) => Some(node),
            #[cfg(feature = "broker")]
            Self::Broker(_) => None,
        }
    }

    /// The broker itself, or the one that the node hosts.
    #[cfg(feature = "broker")]
    fn broker(&self) -> Option<&Broker> {
        match self {
            Self::Node(node) => node.broker(),
            Self::Broker(server) => Some(server.broker()),
        }
    }

    /// The tokens that clients show over TCP.
    fn tokens(&self) -> watch::Receiver<AdminTokens> {
        match self {
            Self::Node(node) => node.admin_tokens(),
            #[cfg(feature = "broker")]
            Self::Broker(server) => server.admin_tokens(),
        }
    }

    /// The origins of web pages that may use the API over TCP.
    fn origins(&self) -> Vec<Box<str>> {
        match self {
            Self::Node(node) => node.operator().settings().admin.origins,
            #[cfg(feature = "broker")]
            Self::Broker(server) => server.config().admin.origins,
        }
    }

    fn is_ready(&self) -> bool {
        match self {
            Self::Node(node) => node.operator().is_ready(),
            #[cfg(feature = "broker")]
            Self::Broker(server) => server.is_ready(),
        }
    }

    fn prometheus(&self) -> String {
        match self {
            #[cfg(not(feature = "broker"))]
            Self::Node(node) => node.prometheus(),
            #[cfg(feature = "broker")]
            Self::Node(node) => {
                node.prometheus() + &node.broker().map(broker_page).unwrap_or_default()
            }
            #[cfg(feature = "broker")]
            Self::Broker(server) => server.prometheus(),
        }
    }
}

/// Warns if a token that can do more than read may cross a network.
fn warn_of_readable_tokens(addr: std::net::SocketAddr, tokens: &AdminTokens) {
    let can_change = tokens.full.is_some() || tokens.service.is_some();
    if can_change && !addr.ip().to_canonical().is_loopback() {
        tracing::warn!(
            %addr,
            "the admin API is not encrypted, so the network can read its tokens; listen on the loopback \
             behind a proxy with TLS, or set only admin.read_token"
        );
    }
}

impl From<Node> for Target {
    fn from(node: Node) -> Self {
        Self::Node(node)
    }
}

#[cfg(feature = "broker")]
impl From<BrokerServer> for Target {
    fn from(server: BrokerServer) -> Self {
        Self::Broker(server)
    }
}

#[cfg(test)]
mod tests;
