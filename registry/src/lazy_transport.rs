//! A transport that is built at its first use.
//!
//! It is built under the lock of its scheme, so two simultaneous first users get the same instance.
//! A build neither waits nor opens anything, and a failed one is not remembered.

use std::sync::Arc;

use rumormill_transport_api::{
    AnyTransport, Context, Credentials, Factory,
    sync::{Mutex, MutexGuard},
};

use crate::{Error, Result};

/// A transport that is built at its first use.
pub(crate) struct LazyTransport {
    pub(crate) factory: Factory,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    context: Context,
    built: Option<AnyTransport>,
}

impl LazyTransport {
    pub(crate) fn new(factory: Factory) -> Self {
        Self { factory, state: Mutex::default() }
    }

    pub(crate) fn configure(&self, context: Context) -> Result<()> {
        let mut state = self.state();
        if state.built.is_some() {
            return Err(Error::AlreadyBuilt { scheme: self.factory.scheme });
        }
        state.context = context;
        Ok(())
    }

    pub(crate) fn context(&self) -> Context {
        self.state().context.clone()
    }

    /// Returns the one instance of the transport. It is built with `credentials`, unless its
    /// context has some.
    pub(crate) fn transport(&self, credentials: Option<&Arc<Credentials>>) -> Result<AnyTransport> {
        let mut state = self.state();
        if let Some(transport) = &state.built {
            return Ok(transport.clone());
        }
        let mut context = state.context.clone();
        context.credentials = context.credentials.or_else(|| credentials.cloned());
        // The lock is held meanwhile, so that concurrent first users share one instance. A build
        // opens nothing and does not block.
        let transport = (self.factory.build)(&context)?;
        Ok(state.built.insert(transport).clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A build that panicked has changed nothing here.
        self.state.lock()
    }
}
