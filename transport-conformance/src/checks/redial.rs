//! The check of `redial`, which an endpoint calls beside a conn whose path it suspects.

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, PathFault, Result,
    Target, Transport,
};

use crate::{
    Fixture,
    checks::Applicable,
    pair::{Pair, exchange},
};

pub(super) const FAULTS: [PathFault; 2] = [PathFault::DropsLargePackets, PathFault::Stalled];

pub(crate) async fn redials_work_beside_other_conns(mut fixture: Fixture) -> Applicable {
    let Pair { mut listener, dialer, accepted } = fixture.pair().await;
    let mut conns = vec![(dialer, accepted)];
    let transport = fixture.dialling().clone();
    for fault in FAULTS {
        fixture = fixture.dial_from(Redialling { transport: transport.clone(), fault });
        conns.push(fixture.connect(&mut listener).await);
    }
    for (index, (dialer, accepted)) in conns.iter_mut().enumerate() {
        let delivery = dialer.info.caps.delivery;
        let sent = [Bytes::from(format!("conn {index}"))];
        exchange(delivery, &mut dialer.writer, &mut accepted.reader, &sent).await;
        exchange(delivery, &mut accepted.writer, &mut dialer.reader, &sent).await;
    }
    Applicable::Yes
}

/// Turns each dial of a transport into a redial.
struct Redialling {
    transport: AnyTransport,
    fault: PathFault,
}

impl Transport for Redialling {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = AnyListener;

    fn caps(&self) -> Caps {
        self.transport.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        self.transport.redial(target, self.fault).await
    }

    async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        self.transport.listen(addr).await
    }
}
