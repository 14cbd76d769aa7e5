//! Dials a target over DTLS.

use std::{io, net::Ipv4Addr, sync::Arc};

use rumormill_transport_api::{Counters, Error, HostPort, Result, Target};
use rumormill_udp_socket::Sockets;
use tokio::time::Instant;

use crate::{
    Config, FACTORY,
    conn::{self, DtlsConn},
    handshake::shake_hands,
    session::{Events, Session},
    settings::Settings,
};

/// Each dial has a socket of its own, so that there can be several conns with the same peer.
pub(crate) async fn dial(
    target: &Target,
    config: &Config,
    settings: Settings,
    counters: Arc<Counters>,
) -> Result<DtlsConn> {
    let host = HostPort::parse_named(&target.addr)?.certificate_name();
    let anywhere = (Ipv4Addr::UNSPECIFIED, 0).into();
    config.credentials.catch_up().await;
    let watch = config.credentials.watch();
    let credentials = config.credentials.get();
    // An expectation that cannot be checked is refused before anything is opened.
    let name = credentials.server_name(target, &host, anywhere)?;
    let sockets = Sockets::new(FACTORY.scheme, settings.socket(), counters);
    let mut udp = sockets.dial(target, settings.socket()).await?;
    let now = Instant::now().into_std();
    let mut session = Session::dial(&config.dtls, &credentials, settings.version, now);
    let mut events = Events::default();
    session.on_time(now, &mut events)?;
    let established = match shake_hands(session, events, &mut udp).await {
        Ok(established) => established,
        Err(Error::Cut { source: Some(source) })
            if source.kind() == io::ErrorKind::ConnectionRefused =>
        {
            return Err(Error::no_listener(&target.addr, source));
        }
        Err(Error::Cut { source }) => {
            let source = source.unwrap_or_else(|| io::ErrorKind::ConnectionReset.into());
            return Err(Error::Unreachable { addr: target.addr.clone(), source });
        }
        Err(error) => return Err(error),
    };
    let certificate = &established.certificate;
    match credentials.listener_identity(target, &name, certificate) {
        Ok(proof) => Ok(conn::open(udp, established, proof, watch, &settings, None)),
        Err(error) => {
            conn::refuse(&udp, established);
            Err(error)
        }
    }
}
