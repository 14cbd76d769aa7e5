//! Starts nodes and broker servers, and the admin API above them.
//!
//! The admin API listens first, since a node or a broker would otherwise meet others although it cannot stay.

use rumormill_endpoint::Inbox;
use rumormill_node::StartOptions;
use rumormill_primitives::task::BoxFuture;
use rumormill_registry::Registry;

#[cfg(feature = "admin")]
use crate::admin_api::ListeningServer;
use crate::{
    config::Loaded,
    node::{Node, Reloads, StartError},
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
        Self::start_with_options(registry, loaded, StartOptions::default(), Reloads::Expected).await
    }

    /// Boxed, so that the future is small, and is compiled here and not in each crate that awaits it.
    pub(crate) fn start_with_options(
        registry: Registry,
        loaded: &Loaded,
        options: StartOptions,
        #[cfg_attr(
            not(feature = "admin"),
            expect(unused_variables, reason = "only the admin API reloads")
        )]
        reloads: Reloads,
    ) -> BoxFuture<'_, Result<(Self, Inbox), StartError>> {
        Box::pin(async move {
            #[cfg(not(feature = "admin"))]
            crate::no_admin::refuse(&loaded.settings.admin)?;
            #[cfg(feature = "admin")]
            let admin = ListeningServer::listen(&loaded.settings.admin).await?;
            let (node, inbox) = Self::start_without_admin(registry, loaded, options).await?;
            #[cfg(feature = "admin")]
            if let Some(admin) = admin {
                if reloads == Reloads::Expected {
                    admin.hooks().expect_reloads();
                }
                if let Some(file) = &loaded.file {
                    admin.hooks().set_config_file(file);
                }
                let weak = node.downgrade();
                node.admin().set(admin.serve(move || weak.upgrade()));
            }
            Ok((node, inbox))
        })
    }
}

#[cfg(feature = "broker")]
mod broker {
    use rumormill_registry::Registry;

    use super::Reloads;
    use crate::{
        broker::server::{BrokerServer, StartError},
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
            Self::start_with_admin(registry, loaded, Reloads::Unknown).await
        }

        /// As [`start_with`](Self::start_with), for a caller that receives the reload requests.
        ///
        /// # Errors
        /// As for [`start`](Self::start).
        #[doc(hidden)] // For the program.
        pub async fn start_loaded(registry: Registry, loaded: &Loaded) -> Result<Self, StartError> {
            Self::start_with_admin(registry, loaded, Reloads::Expected).await
        }

        async fn start_with_admin(
            registry: Registry,
            loaded: &Loaded,
            #[cfg_attr(
                not(feature = "admin"),
                expect(unused_variables, reason = "only the admin API reloads")
            )]
            reloads: Reloads,
        ) -> Result<Self, StartError> {
            #[cfg(not(feature = "admin"))]
            crate::no_admin::refuse(&loaded.config.admin)?;
            #[cfg(feature = "admin")]
            let admin = super::ListeningServer::listen(&loaded.config.admin).await?;
            let server = Self::start_without_admin(registry, loaded).await?;
            #[cfg(feature = "admin")]
            if let Some(admin) = admin {
                if reloads == Reloads::Expected {
                    admin.hooks().expect_reloads();
                }
                server.admin().set(admin.serve(server.upgrader()));
            }
            Ok(server)
        }
    }
}
