//! Accepts the conns of a listener.

use std::sync::Arc;

use rumormill_primitives::task::Boxed;
use rumormill_transport_api::{AnyConn, AnyListener, Backoff, Listener, Reader, accept_next};
use tokio::sync::Semaphore;

use crate::{conn::run_connection, handshake, shared::inner::EndpointInner};

/// Accepts conns until the endpoint is closed or the listener ends.
pub(crate) fn accept_conns(
    inner: Arc<EndpointInner>,
    accepting: Arc<Semaphore>,
    mut listener: AnyListener,
) -> Boxed<()> {
    Box::pin(async move {
        let mut backoff = Backoff::default();
        while let Ok(permit) = accepting.clone().acquire_owned().await {
            let accepted = tokio::select! {
                biased;
                () = inner.tasks.closed() => return,
                accepted = accept_next(&mut listener, &mut backoff) => accepted,
            };
            let conn = match accepted {
                Ok(conn) => conn,
                Err(error) => {
                    tracing::warn!(addr = %listener.addr(), %error, "a listener has ended");
                    break;
                }
            };
            tracing::trace!(remote = %conn.info.remote, "accepted a conn");
            inner.counters.links.accepted.add(1);
            let cloned = inner.clone();
            let runtime = conn.reader.runtime().cloned();
            inner.tasks.spawn_on(runtime.as_ref(), async move {
                let _permit = permit;
                receive(&cloned, conn).await;
            });
        }
        inner.remove_listener(listener.addr());
    })
}

async fn receive(inner: &Arc<EndpointInner>, conn: AnyConn) {
    if let Err(error) = inner.check_certificate(&conn.info) {
        return tracing::debug!(%error, "refused a conn");
    }
    if let Some((lane, established)) = handshake::respond(inner, conn).await {
        run_connection(inner, &established.link(None), lane, established).await;
    }
}
