//! Starts a node between its admin API and its broker.
//!
//! The admin API listens first, since the node would otherwise meet other members although it cannot stay. The broker
//! listens before the membership starts, so that the node's first record announces it.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::Inbox;
use rumormill_primitives::{sync::Mutex, task::BoxFuture};
use rumormill_registry::Registry;
use tokio::sync::{OnceCell, watch};

use super::{Inner, Node, StartError};
#[cfg(feature = "admin")]
use crate::admin_api::ListeningServer;
#[cfg(feature = "broker")]
use crate::broker::hosted::HostedBroker;
use crate::{
    client::Client,
    config::Loaded,
    node_core::{StartOptions, Starting},
};

impl Node {
    /// Starts a node with the transports of `registry`, none of which may have been built yet.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left open.
    #[doc(hidden)] // For the program, which keeps the configuration to watch and reload its files.
    pub async fn start_loaded(
        registry: Registry,
        loaded: &Loaded,
    ) -> Result<(Self, Inbox), StartError> {
        start(registry, loaded, StartOptions::default()).await
    }
}

/// Boxed, so that the future is small, and is compiled here and not in each crate that awaits it.
pub(super) fn start(
    registry: Registry,
    loaded: &Loaded,
    options: StartOptions,
) -> BoxFuture<'_, Result<(Node, Inbox), StartError>> {
    Box::pin(async move {
        #[cfg(not(feature = "admin"))]
        crate::no_admin::refuse(&loaded.settings.admin)?;
        #[cfg(feature = "admin")]
        let admin = ListeningServer::listen(&loaded.settings.admin).await?;
        let starting = Starting::new::<StartError>(registry, loaded, options)?;
        let endpoint = starting.endpoint.clone();
        let started = start_on_endpoint(starting, loaded).await;
        if started.is_err() {
            endpoint.close(Duration::ZERO).await;
        }
        #[cfg(feature = "admin")]
        if let (Some(admin), Ok((node, _))) = (admin, &started) {
            let weak = node.downgrade();
            let server = admin.serve(move || weak.upgrade());
            if let Some(file) = &loaded.file {
                server.hooks().set_config_file(file);
            }
            node.0.admin.set(server);
        }
        started
    })
}

/// Starts a client. Boxed like [`start`].
pub(super) fn start_client(
    registry: Registry,
    loaded: &Loaded,
    options: StartOptions,
) -> BoxFuture<'_, Result<Client, StartError>> {
    Box::pin(async move {
        let mut starting = Starting::new::<StartError>(registry, loaded, options)?;
        starting.serve()?;
        Ok(starting.into_client(loaded).await?)
    })
}

/// An error leaves the endpoint open.
async fn start_on_endpoint(
    mut starting: Starting,
    loaded: &Loaded,
) -> Result<(Node, Inbox), StartError> {
    starting.serve()?;
    #[cfg(feature = "admin")]
    if loaded.settings.node.health_ttl.is_some() {
        // After a quick restart, callers still take this node for an owner.
        starting.protocols.expect_workers(super::VACANCY_TIMEOUT);
    }
    let listening = starting.listen(loaded).await;
    let listening = listening.map_err(|(addr, source)| StartError::Listen { addr, source })?;
    #[cfg(feature = "broker")]
    let (broker, broker_addresses) = if loaded.settings.broker.listen.is_empty() {
        (None, Vec::new())
    } else {
        let registry = super::brokers::further_transports(&starting.registry)?;
        let (hosted, bound) = HostedBroker::start(registry, loaded.into()).await?;
        starting.expiry.include(hosted.expiry());
        (Some(hosted), bound)
    };
    #[cfg(not(feature = "broker"))]
    let broker_addresses = Vec::new();
    let (core, inbox) =
        starting.finish::<StartError>(listening, &loaded.settings, broker_addresses)?;
    let node = Node(Arc::new(Inner {
        core,
        #[cfg(feature = "broker")]
        broker,
        #[cfg(feature = "broker")]
        key: loaded.files.key.clone(),
        tokens: watch::Sender::new(loaded.checked.tokens.clone()),
        last_reload: Mutex::default(),
        shutdown_report: OnceCell::new(),
        has_left: watch::Sender::new(false),
        #[cfg(feature = "admin")]
        admin: Default::default(),
        #[cfg(feature = "admin")]
        service_health: Default::default(),
    }));
    #[cfg(feature = "broker")]
    node.admit_members_to_broker();
    Ok((node, inbox))
}
