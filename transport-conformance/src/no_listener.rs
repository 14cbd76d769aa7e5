//! Reports a transport that notices a missing listener, but whose error does not say so.
//!
//! This is no entry of `CHECKS`, since such a transport keeps the contract: crashes are only detected later.

use std::{io, time::Duration};

use rumormill_transport_api::{
    AnyConn, Batch, Error, Listener, Reader, Target, Transport, Writer, with_causes,
};
use tokio::time::timeout;

use crate::{Fixture, pair::HELLO};

/// Returns the report, if there is something to report.
pub(crate) async fn report(fixture: &Fixture) -> Option<String> {
    let error = timeout(DIAL_TIMEOUT, error_without_listener(fixture)).await.ok()??;
    // A protocol that waits in vain does not know whether anything listens.
    let is_silence = match &error {
        Error::Timeout { .. } => true,
        Error::Unreachable { source, .. } => source.kind() == io::ErrorKind::TimedOut,
        _ => false,
    };
    if is_silence || error.is_no_listener() {
        return None;
    }
    let scheme = fixture.listen.scheme();
    Some(format!(
        "\n{scheme}:// does not report that nothing listens, so nodes detect a crash as late as a \
         silent host:\n- without a listener, the error is \"{}\"\n  \
         return `Error::no_listener(addr, source)` there\n",
        with_causes(&error)
    ))
}

/// Dials an address whose listener was dropped, as a node dials a member that may have crashed. Other
/// checks fail if the transport cannot listen.
async fn error_without_listener(fixture: &Fixture) -> Option<Error> {
    let Fixture { transport, listen, .. } = fixture;
    let dialling = fixture.dialling();
    // This one first, so that it does not get the address of the other.
    let own = dialling.listen(listen).await;
    let (own, unused) = match transport.listen(listen).await {
        Ok(other) => (own.ok(), other.addr().clone()),
        // The fixture has a single address, such as a path.
        Err(_) if fixture.dial_from.is_none() => (None, own.ok()?.addr().clone()),
        // The instance that dials may refuse an address that was its own.
        Err(_) => {
            drop(own);
            tokio::task::yield_now().await;
            (None, transport.listen(listen).await.ok()?.addr().clone())
        }
    };
    // A dropped listener may need another turn of the runtime to close.
    tokio::task::yield_now().await;
    let from = own.as_ref().map(|listener| listener.addr().clone());
    let dialled = match dialling.dial(&Target { from, ..Target::new(unused.clone()) }).await {
        Err(Error::Address { .. } | Error::Unsupported { .. }) => {
            dialling.dial(&Target::new(unused)).await
        }
        dialled => dialled,
    };
    match dialled {
        Ok(_) if fixture.is_stream() => None,
        Ok(conn) => error_of_datagram(conn).await,
        Err(error) => Some(error),
    }
}

async fn error_of_datagram(mut conn: AnyConn) -> Option<Error> {
    if let Err(error) = conn.writer.send(&mut Batch::from_iter([HELLO])).await {
        return Some(error);
    }
    timeout(REPLY_TIMEOUT, conn.reader.recv(&mut Vec::new())).await.ok()?.err()
}

/// After how long a transport counts as silent. Windows takes 2 s to refuse a dial of TCP.
const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the network gets to report a closed port for datagrams.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
