//! What the admin API does for each request. Its server is in [`admin`](crate::admin), since nodes and brokers
//! hold that, while the handlers here use them.

mod handler;
mod route;
mod target;

mod admission;
mod call;
mod cluster_topics;
mod resolve;
mod tags;

mod event_log;
mod event_recorder;
mod event_stream;
mod known_member;
mod status_reports;

#[cfg(feature = "broker")]
mod broker_json;
mod members_json;
mod node_api;
mod node_json;
mod process_json;

use std::sync::Arc;

use rumormill_gossip::MemberInfo;
use tokio::sync::watch;

use self::{
    event_log::EventLog,
    event_recorder::{EventRecorder, MemberLookup},
    handler::Handler,
    node_api::NodeApi,
    target::AdminTarget,
};
use crate::{
    admin::{
        Error, Hooks,
        conns::serve,
        server::{AdminListeners, AdminServer, keep_inherited},
    },
    config,
};

/// An admin server that listens, and has no node or broker yet. Clients that connect wait for it.
pub(crate) struct ListeningServer {
    server: AdminServer,
    listeners: AdminListeners,
}

impl ListeningServer {
    /// Listens at the configured addresses. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`Error`]; nothing is left behind.
    ///
    /// # Cancel safety
    /// Dropping the future leaves nothing behind.
    pub(crate) async fn listen(config: &config::Admin) -> Result<Self, Error> {
        let (server, listeners) = AdminServer::listen(config).await?;
        Ok(Self { server, listeners })
    }

    /// Serves a node or a broker.
    pub(crate) fn serve<A: AdminTarget>(
        self,
        target: impl Fn() -> Option<A> + Send + Sync + 'static,
    ) -> AdminServer {
        let Self { server, listeners: AdminListeners { socket, tcp } } = self;
        let target = Arc::new(target);
        let log = record_events(&target, &server.hooks(), &server.shutdown());
        let handler = Arc::new(Handler::new(move || target(), server.hooks(), log));
        // These tasks end with the server.
        if let Some(listener) = socket {
            drop(tokio::spawn(serve(listener, handler.clone(), server.shutdown())));
        }
        if let Some(listener) = tcp {
            drop(tokio::spawn(serve(listener, handler, server.shutdown())));
        }
        server
    }

    /// Closes the server, since its node or broker has not started. A socket that was handed over to the
    /// process is kept for the next one.
    pub(crate) fn give_up(self) {
        let Self { server, listeners } = self;
        if let Some(inherited) = listeners.socket.filter(|_| server.socket().is_none()) {
            keep_inherited(inherited);
        }
    }
}

/// Records the events of the node from now on, if the target is one.
fn record_events<A: AdminTarget>(
    target: &Arc<impl Fn() -> Option<A> + Send + Sync + 'static>,
    hooks: &Hooks,
    shutdown: &watch::Receiver<bool>,
) -> watch::Receiver<EventLog> {
    let (log, receiver) = watch::channel(EventLog::default());
    if let Some(node) = target().as_ref().and_then(AdminTarget::node) {
        let (events, rumors) = (node.events(), node.rumors());
        let (messages, shutdown) = (hooks.messages(), shutdown.clone());
        let target = target.clone();
        let members = MemberLookup::new(move || members(target().as_ref()));
        let recorder = EventRecorder { log, events, rumors, messages, shutdown, members };
        // It ends with `shutdown`, and so with the server.
        drop(tokio::spawn(recorder.run()));
    }
    receiver
}

/// Returns the other members by id; none if the node has ended.
fn members<A: AdminTarget>(target: Option<&A>) -> Vec<MemberInfo> {
    target.and_then(AdminTarget::node).map(NodeApi::members).unwrap_or_default()
}

#[cfg(test)]
mod tests;
