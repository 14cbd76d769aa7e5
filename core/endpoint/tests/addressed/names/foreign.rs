//! A transport over TCP that implements only the required methods.

use std::cell::RefCell;

use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, AnyReader, AnyTransport, AnyWriter, Caps, Factory, Result, Target,
    Transport,
};
use rumormill_transport_tcp::FACTORY as TCP;

pub(super) const FACTORY: Factory = Factory {
    scheme: "foreign",
    build: |context| Ok(AnyTransport::new(Foreign((TCP.build)(context)?))),
    ..TCP
};

thread_local! {
    pub(super) static DIALLED: RefCell<Vec<Addr>> = RefCell::default();
}

struct Foreign(AnyTransport);

impl Transport for Foreign {
    type Reader = AnyReader;
    type Writer = AnyWriter;
    type Listener = AnyListener;

    fn caps(&self) -> Caps {
        self.0.caps()
    }

    async fn dial(&self, target: &Target) -> Result<AnyConn> {
        DIALLED.with_borrow_mut(|dialled| dialled.push(target.addr.clone()));
        let mut conn = self.0.dial(&Target::new(Addr::new("tcp", target.addr.rest())?)).await?;
        conn.info.remote = Addr::new(FACTORY.scheme, conn.info.remote.rest())?;
        Ok(conn)
    }

    async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        self.0.listen(&Addr::new("tcp", addr.rest())?).await
    }
}
