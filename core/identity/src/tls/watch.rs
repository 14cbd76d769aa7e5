//! Ends a conn when the certificate of its peer is no longer trusted.
//!
//! TLS checks a certificate only in the handshake. A watch keeps the peer's chain, and checks it again when the
//! authorities change and when it expires. An ordinary renewal never gets that far, because the watch of the dialer
//! requests a new conn first.

use std::{sync::Arc, time::Duration};

use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{Context, Credentials, Renewal};
use rustls::pki_types::CertificateDer;
use tokio::{
    sync::watch,
    task::AbortHandle,
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use super::{
    LiveCredentials,
    chain::{Side, chain_problem},
    dates::dates_of,
    mutual::names,
};
use crate::{ExpiryMonitor, Timestamp};

/// Watches the certificates of one conn. Take it from [`Tls::watch`](super::Tls::watch) before the handshake, so that
/// it notices a change during the handshake, and start it afterwards.
///
/// It does nothing if the credentials have no authorities, since the key of a node does not expire.
#[derive(Clone, Debug)]
pub struct CertificateWatch {
    /// The inner channel follows the files. The outer one changes if the program replaces the credentials.
    source: watch::Receiver<CredentialsFeed>,
    at_handshake: Arc<Credentials>,
    since: Timestamp,
    monitor: ExpiryMonitor,
    /// The removal of an authority may end thousands of conns at once.
    log: Arc<Mutex<LogLimiter<String>>>,
}

/// A running [`CertificateWatch`], which ends when this is dropped. Keep it with the conn.
#[derive(Debug, Default)]
pub struct WatchGuard {
    task: Option<AbortHandle>,
    renewal: Option<Renewal>,
}

/// The credentials that are in use.
pub(super) type CredentialsFeed = watch::Receiver<Arc<Credentials>>;

impl CertificateWatch {
    pub(super) fn new(source: watch::Receiver<CredentialsFeed>, monitor: ExpiryMonitor) -> Self {
        let at_handshake = source.borrow().borrow().clone();
        let log = Arc::new(Mutex::new(LogLimiter::new(MAX_LOGGED_PEERS)));
        Self { source, at_handshake, since: Timestamp::now(), monitor, log }
    }

    /// Returns the watch of a transport that has these credentials, or live ones in its context.
    pub(super) fn of(context: &Context, credentials: &Arc<Credentials>) -> Self {
        let fixed = || watch::channel(watch::channel(credentials.clone()).1).1;
        let source = context.extensions.get().map_or_else(fixed, LiveCredentials::feed);
        Self::new(source, ExpiryMonitor::of(context))
    }

    /// Returns the watch for a handshake that begins now.
    #[must_use]
    pub fn restart(&self) -> Self {
        let at_handshake = self.source.borrow().borrow().clone();
        Self { at_handshake, since: Timestamp::now(), ..self.clone() }
    }

    /// Starts to watch a dialled conn, whose listener has shown `chain`. `close` has to end the conn in both
    /// directions. Pass the guard's [renewal](WatchGuard::renewal) on in the `Info` of the conn.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn dialled(
        self,
        chain: &[CertificateDer<'_>],
        close: impl FnOnce() + Send + 'static,
    ) -> WatchGuard {
        self.start(Side::Listener, chain, Box::new(close))
    }

    /// Does the same for an accepted conn, whose dialer has shown `chain`.
    ///
    /// # Panics
    /// Outside of a tokio runtime.
    pub fn accepted(
        self,
        chain: &[CertificateDer<'_>],
        close: impl FnOnce() + Send + 'static,
    ) -> WatchGuard {
        self.start(Side::Dialer, chain, Box::new(close))
    }

    /// Counts a handshake that has failed because this side refuses the peer's certificate.
    pub fn count_refusal(&self) {
        self.monitor.count_refusal();
    }

    fn start(
        mut self,
        peer: Side,
        chain: &[CertificateDer<'_>],
        close: Box<dyn FnOnce() + Send>,
    ) -> WatchGuard {
        if self.at_handshake.authorities.is_empty() || chain.is_empty() {
            return WatchGuard::default();
        }
        let chain: Vec<_> = chain.iter().map(|der| der.to_vec()).collect();
        let renewal = Renewal::default();
        let requested = renewal.clone();
        let task = tokio::spawn(async move {
            let problem = self.distrusted(peer, &chain, &requested).await;
            close();
            self.count_refusal();
            let names = names(&chain[0]);
            if let Some(unlogged) = self.log.lock().admit(names.concat(), Instant::now()) {
                warn!(
                    ?names,
                    "closed a connection, since the peer's certificate {problem}{unlogged}"
                );
            }
        });
        let renewal = (peer == Side::Listener).then_some(renewal);
        WatchGuard { task: Some(task.abort_handle()), renewal }
    }

    /// Waits until the chain fails the check of a handshake, and returns why.
    async fn distrusted(&mut self, peer: Side, chain: &[Vec<u8>], renewal: &Renewal) -> String {
        let mut verified_with = self.at_handshake.clone();
        let mut end = next_end(chain, self.since);
        let renew_at = renewal_time(self.since, end);
        loop {
            let mut feed = self.source.borrow_and_update().clone();
            let credentials = feed.borrow_and_update().clone();
            let now = Timestamp::now();
            if !renewal.is_due()
                && (now >= renew_at || credentials.chain != self.at_handshake.chain)
            {
                debug!(?peer, %end, "a certificate of a conn was replaced, or expires soon");
                renewal.request();
            }
            if now > end || credentials.authorities != verified_with.authorities {
                if chain_problem(chain, &credentials.authorities, peer).is_some() {
                    // The peer may have a new certificate by now, and a file may be half written.
                    renewal.request();
                    sleep_until(Instant::now() + GRACE_PERIOD).await;
                    let latest = self.source.borrow().borrow().clone();
                    if let Some(problem) = chain_problem(chain, &latest.authorities, peer) {
                        return problem;
                    }
                }
                verified_with = credentials;
                end = next_end(chain, now);
            }
            let expired_at = Timestamp(end.0.saturating_add(1));
            let next = if renewal.is_due() { expired_at } else { expired_at.min(renew_at) };
            let wait = Duration::from_secs(next.0.saturating_sub(now.0)).min(MAX_WAIT);
            tokio::select! {
                biased;
                Ok(()) = self.source.changed() => (),
                Ok(()) = feed.changed() => (),
                () = sleep_until(Instant::now() + wait) => (),
            }
        }
    }
}

impl WatchGuard {
    /// Returns the request to replace the conn, if it was dialled and is watched.
    pub fn renewal(&self) -> Option<Renewal> {
        self.renewal.clone()
    }
}

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.task.iter().for_each(AbortHandle::abort);
    }
}

/// Returns when the next certificate of a chain ends. One that had expired before is not needed to verify the chain.
fn next_end(chain: &[Vec<u8>], since: Timestamp) -> Timestamp {
    let ends = chain.iter().filter_map(|der| Some(dates_of(der)?.end));
    ends.filter(|end| *end >= since).min().unwrap_or(NEVER)
}

/// Returns a random time in the last fifth of what is left. If the peer has not renewed its certificate by then, the
/// next conn gets a later time.
fn renewal_time(now: Timestamp, end: Timestamp) -> Timestamp {
    let left = end.0 - now.0;
    let lead = rand::random_range(left / 10..=left / 5).max(1);
    // Otherwise conns would replace each other without a pause during the last second.
    if lead < left { Timestamp(end.0 - lead) } else { NEVER }
}

/// How long a conn that has failed the check stays open, so that its dialer can replace it in order.
const GRACE_PERIOD: Duration = Duration::from_secs(2);
/// Timers do not follow the system's clock, which may jump. So the time is read at least this often.
const MAX_WAIT: Duration = Duration::from_secs(60);
/// How many peers the log tells apart.
const MAX_LOGGED_PEERS: usize = 256;
const NEVER: Timestamp = Timestamp(u64::MAX);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_conn_is_renewed_late_but_never_at_once() {
        let after = |left: u64| renewal_time(Timestamp(1000), Timestamp(1000 + left));
        assert!((1480..=1540).contains(&after(600).0));
        assert_eq!([after(2), after(1), after(0)], [Timestamp(1001), NEVER, NEVER]);
    }
}
