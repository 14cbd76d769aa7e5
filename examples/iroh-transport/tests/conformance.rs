//! The conformance kit, for streams and for datagrams.

use std::{error::Error, io, sync::Arc};

use iroh::{Endpoint, EndpointAddr, PublicKey, endpoint::presets};
use rumormill_transport_api::{Addr, Factory, NodeId};
use rumormill_transport_conformance::{Fixture, RawStream, suite};
use tokio::sync::OnceCell;

use crate::build;

mod streams {
    use super::*;

    suite!(with_raw_dialer(fixture(transport_iroh::STREAMS)));
}

mod datagrams {
    use super::*;

    suite!(fixture(transport_iroh::DATAGRAMS));
}

fn fixture(factory: Factory) -> Fixture {
    let instance = |timeout| build(factory, &[("handshake_timeout", timeout)]).unwrap();
    // iroh refuses to dial its own key. A thousand handshakes get as long as the kit gives a check.
    Fixture::new(instance("120s"), &format!("{}://127.0.0.1:0", factory.scheme))
        .dial_from(instance("10s"))
        .under_load(instance("120s"))
}

fn with_raw_dialer(fixture: Fixture) -> Fixture {
    let endpoint = Arc::new(OnceCell::new());
    fixture.raw(move |addr| {
        let opening = open_raw(endpoint.clone(), addr);
        async { opening.await.map_err(io::Error::other) }
    })
}

/// Opens a stream with bare iroh.
async fn open_raw(
    endpoint: Arc<OnceCell<Endpoint>>,
    to: Addr,
) -> Result<impl RawStream, Box<dyn Error + Send + Sync>> {
    let endpoint = endpoint.get_or_try_init(|| Endpoint::bind(presets::Minimal)).await?;
    let (node, socket) = to.rest().split_once('@').ok_or("the listener has no IP address")?;
    let key = PublicKey::from_bytes(&node.parse::<NodeId>()?.0)?;
    let peer = EndpointAddr::new(key).with_ip_addr(socket.parse()?);
    let (send, recv) = endpoint.connect(peer, b"rumormill/stream/1").await?.open_bi().await?;
    Ok(tokio::io::join(recv, send))
}
