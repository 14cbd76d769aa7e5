//! Names of version 0.1, for programs that were written with them.

/// [`broker_server`](crate::broker_server).
#[cfg(feature = "broker")]
#[doc(hidden)]
#[deprecated(note = "renamed to `broker_server`")]
pub mod hub {
    pub use crate::broker_server::*;
    use crate::config::{Difference, broker::Loaded};

    /// [`BrokerServer`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `broker_server::BrokerServer`")]
    pub type Hub = BrokerServer;

    impl BrokerServer {
        /// [`check_reload`](Self::check_reload).
        ///
        /// # Errors
        /// As there.
        #[doc(hidden)]
        #[deprecated(note = "renamed to `check_reload`")]
        pub fn rehearse(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
            self.check_reload(loaded)
        }
    }
}
