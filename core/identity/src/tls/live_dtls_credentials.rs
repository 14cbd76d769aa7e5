//! Keeps the credentials of DTLS up to date with [`LiveCredentials`].

use std::sync::Arc;

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Context, Credentials, Result, with_causes};

use super::{CertificateWatch, DtlsCredentials, LiveCredentials};

/// The latest credentials of a transport that DTLS could use. It takes fewer kinds of keys than TLS.
#[derive(Debug)]
pub struct LiveDtlsCredentials {
    live: Option<LiveCredentials>,
    state: Mutex<State>,
    watch: CertificateWatch,
}

#[derive(Debug)]
struct State {
    /// The credentials that were tried last, so that each replacement is converted once.
    tried: Option<Arc<Credentials>>,
    usable: Arc<DtlsCredentials>,
}

impl LiveDtlsCredentials {
    /// Takes over the credentials of `context`.
    ///
    /// # Errors
    /// As for [`DtlsCredentials::new`].
    pub fn new(context: &Context) -> Result<Self> {
        let usable = DtlsCredentials::new(context)?.into();
        let state = Mutex::new(State { tried: context.credentials.clone(), usable });
        let watch = CertificateWatch::of(context, super::credentials(context)?);
        Ok(Self { live: LiveCredentials::with_authorities(context).cloned(), state, watch })
    }

    /// Does what [`Tls::watch`](super::Tls::watch) does.
    pub fn watch(&self) -> CertificateWatch {
        self.watch.restart()
    }

    /// Does what [`Tls::catch_up`](super::Tls::catch_up) does.
    pub async fn catch_up(&self) {
        if let Some(live) = &self.live {
            live.catch_up().await;
        }
    }

    /// Returns the credentials for the next handshake.
    pub fn get(&self) -> Arc<DtlsCredentials> {
        let mut state = self.state.lock();
        if let Some(latest) = self.live.as_ref().map(LiveCredentials::credentials)
            && !state.tried.as_ref().is_some_and(|tried| Arc::ptr_eq(tried, &latest))
        {
            match DtlsCredentials::of_authority(&latest) {
                Ok(renewed) => state.usable = renewed.into(),
                Err(error) => {
                    let problem = with_causes(&error);
                    tracing::warn!(problem, "the earlier certificate stays in use for DTLS");
                }
            }
            state.tried = Some(latest);
        }
        state.usable.clone()
    }
}
