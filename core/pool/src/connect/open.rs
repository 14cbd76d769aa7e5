//! Opens a conn of a transport whose listener or socket may be busy.

use rumormill_primitives::backoff_delay;
use rumormill_transport_api::{
    Addr, AnyConn, Delivery, End, Error, HostPort, Listener, PathFault, Target, Transport,
};
use tokio::time::{Instant, sleep_until};

use crate::connect::{checked_transport::CheckedTransport, race::ATTEMPT_DELAY};

/// Dials `target`. The caller sets the deadline.
pub async fn open_conn(
    transport: &CheckedTransport<'_>,
    target: &Target,
    fault: Option<PathFault>,
) -> Result<AnyConn, Error> {
    let caps = transport.inner.caps();
    let mut target = target.clone();
    let mut failures = 0;
    loop {
        match transport.dial(&target, fault).await {
            // There is a conn from that listener to the peer already, or another task is dialling one. Or a name
            // has turned out to be of another family than the listener. Or the listener has ended, as in a close.
            Err(Error::Busy { .. } | Error::Unsupported { .. } | Error::Address { .. })
                if target.from.is_some() && caps.end == End::None =>
            {
                target.from = None
            }
            Err(busy @ Error::Busy { .. }) if caps.end == End::None && !caps.local_only => {
                return dial_from_new_socket(transport, target).await.ok_or(busy);
            }
            // The listener's backlog is full. Over TCP the kernel would try again.
            Err(Error::Busy { .. }) if caps.delivery == Delivery::Stream && caps.local_only => {
                let delay = backoff_delay(ATTEMPT_DELAY / 64, ATTEMPT_DELAY, failures);
                sleep_until(Instant::now() + delay).await;
                failures += 1;
            }
            dialled => return dialled,
        }
    }
}

/// Dials `target` from a new source port, as far as the transport can. A firewall may keep old flows alone.
pub async fn open_new_flow(
    transport: &CheckedTransport<'_>,
    target: &Target,
) -> Result<AnyConn, Error> {
    let caps = transport.inner.caps();
    let is_ip = matches!(HostPort::parse(&target.addr), Ok(HostPort::Socket(_)));
    if is_ip
        && caps.end == End::None
        && !caps.local_only
        && let Some(conn) = dial_from_new_socket(transport, target.clone()).await
    {
        return Ok(conn);
    }
    open_conn(transport, target, Some(PathFault::Stalled)).await
}

/// A socket has one conn for each remote address, so a further one needs its own. It outlives its listener.
async fn dial_from_new_socket(
    transport: &CheckedTransport<'_>,
    mut target: Target,
) -> Option<AnyConn> {
    let any = if target.addr.rest().starts_with('[') { "[::]:0" } else { "0.0.0.0:0" };
    let listener =
        transport.inner.listen(&Addr::new(target.addr.scheme(), any).ok()?).await.ok()?;
    target.from = Some(listener.addr().clone());
    transport.dial(&target, None).await.ok()
}
