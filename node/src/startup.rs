//! Starts nodes and broker servers, and the admin API above them.

use std::pin::Pin;

use rumormill_endpoint::Inbox;
use rumormill_registry::Registry;

#[cfg(not(feature = "admin"))]
use crate::no_admin::NoAdmin;
use crate::{
    Node,
    config::{self, Loaded},
    node::{StartError, StartOptions},
};
#[cfg(feature = "admin")]
use crate::{admin, admin_api::ListeningServer};

type Starting<'a> = Pin<Box<dyn Future<Output = Result<(Node, Inbox), StartError>> + Send + 'a>>;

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
        Self::start_with_options(registry, loaded, StartOptions::default()).await
    }

    /// Boxed, so that the future is small, and is compiled here and not in each crate that awaits it.
    pub(crate) fn start_with_options(
        registry: Registry,
        loaded: &Loaded,
        options: StartOptions,
    ) -> Starting<'_> {
        Box::pin(Self::start_with_admin(registry, loaded, options))
    }

    async fn start_with_admin(
        registry: Registry,
        loaded: &Loaded,
        options: StartOptions,
    ) -> Result<(Self, Inbox), StartError> {
        #[cfg(not(feature = "admin"))]
        refuse_admin(&loaded.settings.admin)?;
        // Before the node, which would otherwise meet other members although it cannot stay.
        #[cfg(feature = "admin")]
        let admin = listen(&loaded.settings.admin).await?;
        let started = Self::start_without_admin(registry, loaded, options).await;
        #[cfg(feature = "admin")]
        match (admin, &started) {
            (Some(admin), Ok((node, _))) => {
                let weak = node.downgrade();
                let server = admin.serve(move || weak.upgrade());
                if let Some(file) = &loaded.file {
                    server.hooks().set_config_file(file);
                }
                node.admin().set(server);
            }
            (Some(admin), Err(_)) => admin.give_up(),
            (None, _) => (),
        }
        started
    }
}

#[cfg(feature = "broker")]
mod broker {
    use rumormill_registry::Registry;

    use crate::{
        broker_server::{BrokerServer, StartError},
        config::broker::{Config, Loaded},
    };

    impl BrokerServer {
        /// Starts a broker with the transports of this program. Returns once it listens. Must be
        /// called inside a tokio runtime.
        ///
        /// # Errors
        /// [`StartError`]; nothing is left open.
        ///
        /// # Cancel safety
        /// Dropping the future leaves nothing open.
        pub async fn start(config: Config) -> Result<Self, StartError> {
            let registry = Registry::linked()?;
            let loaded = Loaded::of(config, &registry)?;
            Self::start_with(registry, &loaded).await
        }

        /// Starts a broker with the transports of `registry`, none of which may have been built
        /// yet, and a configuration that was checked.
        ///
        /// # Errors
        /// As for [`start`](Self::start).
        ///
        /// # Cancel safety
        /// As for [`start`](Self::start).
        pub async fn start_with(registry: Registry, loaded: &Loaded) -> Result<Self, StartError> {
            #[cfg(not(feature = "admin"))]
            super::refuse_admin(&loaded.config.admin)?;
            // Before the broker, which would otherwise accept clients although it cannot stay.
            #[cfg(feature = "admin")]
            let admin = super::listen(&loaded.config.admin).await?;
            let started = Self::start_without_admin(registry, loaded).await;
            #[cfg(feature = "admin")]
            match (admin, &started) {
                (Some(admin), Ok(server)) => {
                    let weak = server.downgrade();
                    server.admin().set(admin.serve(move || weak.upgrade()));
                }
                (Some(admin), Err(_)) => admin.give_up(),
                (None, _) => (),
            }
            started
        }
    }
}

/// Opens the addresses of the admin API, if there are any.
#[cfg(feature = "admin")]
async fn listen(config: &config::Admin) -> Result<Option<ListeningServer>, admin::Error> {
    if !has_admin(config) {
        return Ok(None);
    }
    let mut server = ListeningServer::listen(config).await?;
    if let Some(path) = &config.service_socket {
        server.listen_for_services(path)?;
    }
    Ok(Some(server))
}

#[cfg(not(feature = "admin"))]
fn refuse_admin(config: &config::Admin) -> Result<(), NoAdmin> {
    if has_admin(config) { Err(NoAdmin) } else { Ok(()) }
}

fn has_admin(config: &config::Admin) -> bool {
    config.socket.is_some() || config.tcp.is_some() || config.service_socket.is_some()
}
