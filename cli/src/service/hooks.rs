//! What the program does for the admin interface: it reloads the configuration on request, and
//! mirrors messages.

use rumormill_endpoint::Message;
use rumormill_host::{Node, config::Difference};

#[cfg(not(feature = "admin"))]
pub(crate) use self::disabled::Hooks;
#[cfg(not(feature = "admin"))]
pub(crate) use self::disabled::Reload;
#[cfg(feature = "admin")]
pub(crate) use self::enabled::Hooks;
#[cfg(feature = "admin")]
pub(crate) use self::enabled::Reload;

/// What a reload has changed, or a line for each problem.
pub(crate) type ReloadResult = Result<Vec<Difference>, String>;

#[cfg(feature = "admin")]
mod enabled {
    use rumormill_host::admin;
    use tokio::sync::mpsc::Receiver;

    use super::{Message, Node, ReloadResult};

    /// The hooks of the admin interface, if there is one.
    pub(crate) struct Hooks(Option<(admin::Hooks, Receiver<admin::Reload>)>);

    /// A request to reload the configuration.
    pub(crate) struct Reload(admin::Reload);

    impl Hooks {
        pub(crate) fn of_node(node: &Node) -> Self {
            Self::from_admin(node.operator().hooks())
        }

        #[cfg(feature = "broker")]
        pub(crate) fn of_broker(server: &rumormill_host::broker_server::BrokerServer) -> Self {
            Self::from_admin(server.hooks())
        }

        fn from_admin(hooks: Option<admin::Hooks>) -> Self {
            Self(hooks.map(|hooks| (hooks.clone(), hooks.reloads())))
        }

        /// Waits for the next reload request. Cancel-safe.
        pub(crate) async fn next(&mut self) -> Option<Reload> {
            let Some((_, reloads)) = &mut self.0 else { return std::future::pending().await };
            reloads.recv().await.map(Reload)
        }

        pub(crate) fn mirror(&self, message: &Message) {
            if let Some((hooks, _)) = &self.0 {
                hooks.mirror(message);
            }
        }

        /// Tells clients what a reload has changed.
        pub(crate) fn record_reload(&self, reloaded: &ReloadResult) {
            if let Some((hooks, _)) = &self.0 {
                hooks.record_reload(reloaded.clone());
            }
        }
    }

    impl Reload {
        pub(crate) fn is_dry_run(&self) -> bool {
            self.0.is_dry_run
        }

        /// Replies to the request. The client may have disconnected.
        pub(crate) fn reply(self, reloaded: ReloadResult) {
            drop(self.0.answer.send(reloaded));
        }
    }
}

#[cfg(not(feature = "admin"))]
mod disabled {
    use super::{Message, Node, ReloadResult};

    /// No hooks: this build has no admin interface.
    pub(crate) struct Hooks;

    /// Never requested in this build.
    pub(crate) enum Reload {}

    impl Hooks {
        pub(crate) fn of_node(_: &Node) -> Self {
            Self
        }

        #[cfg(feature = "broker")]
        pub(crate) fn of_broker(_: &rumormill_host::broker_server::BrokerServer) -> Self {
            Self
        }

        pub(crate) async fn next(&mut self) -> Option<Reload> {
            std::future::pending().await
        }

        pub(crate) fn mirror(&self, _: &Message) {}

        pub(crate) fn record_reload(&self, _: &ReloadResult) {}
    }

    impl Reload {
        pub(crate) fn is_dry_run(&self) -> bool {
            match *self {}
        }

        pub(crate) fn reply(self, _: ReloadResult) {
            match self {}
        }
    }
}
