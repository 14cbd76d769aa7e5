//! Starts a node and its broker, which listens before the membership starts, so that the first record announces it.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::Inbox;
use rumormill_node::{Client, StartOptions, Starting};
use rumormill_primitives::{sync::Mutex, task::BoxFuture};
use rumormill_registry::Registry;
use tokio::sync::{OnceCell, watch};

use super::{Inner, Node, StartError};
#[cfg(feature = "broker")]
use crate::broker::hosted::HostedBroker;
use crate::config::Loaded;

impl Node {
    /// Starts a node as the builder does, but without its admin API.
    pub(crate) async fn start_without_admin(
        registry: Registry,
        loaded: &Loaded,
        options: StartOptions,
    ) -> Result<(Self, Inbox), StartError> {
        let starting = Starting::new::<StartError>(registry, loaded, options)?;
        let endpoint = starting.endpoint.clone();
        let started = start_on_endpoint(starting, loaded).await;
        if started.is_err() {
            endpoint.close(Duration::ZERO).await;
        }
        started
    }
}

/// Starts a client. Boxed, so that the future is compiled here and not in each crate that awaits it.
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
        starting.protocols.internals().expect_workers(super::VACANCY_TIMEOUT);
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
        #[cfg(feature = "typed")]
        shards: Default::default(),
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
