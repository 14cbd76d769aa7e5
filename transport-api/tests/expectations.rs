//! The erased transport checks the peer of each dial, whatever the transport does.

use std::future::pending;

use bytes::Bytes;
use rumormill_transport_api::{
    Addr, AnyTransport, Batch, Caps, Conn, Error, Expect, Idempotent, Info, Listener, NodeId,
    PathFault, PeerIdentity, Reader, Result, Target, Transport, Writer,
};

#[tokio::test]
async fn a_dial_fails_unless_its_proof_is_the_expected_one() {
    let node = |byte| NodeId([byte; 32]);
    let name = PeerIdentity::Name("a.example".into());
    for (expect, proof, outcome) in [
        (Expect::Any, None, "ok"),
        (Expect::Node(node(1)), None, "unsupported"),
        (Expect::Node(node(1)), Some(PeerIdentity::Node(node(1))), "ok"),
        (Expect::Node(node(1)), Some(PeerIdentity::Node(node(2))), "unproven"),
        (Expect::Node(node(1)), Some(name.clone()), "unsupported"),
        (Expect::Name("A.example".into()), Some(name.clone()), "ok"),
        (Expect::Name("b.example".into()), Some(name), "unproven"),
        (Expect::Uid(7), None, "unsupported"),
    ] {
        let transport = AnyTransport::new(Careless { proof, may_send: outcome == "ok" });
        let target = Target { expect, ..Target::new("careless://a".parse().unwrap()) };
        for dialled in [
            transport.dial(&target).await,
            transport.redial(&target, PathFault::Stalled).await,
            transport.dial_with_request(&target, Idempotent::new("secret")).await,
        ] {
            let seen = match dialled {
                Ok(_) => "ok",
                Err(Error::Unsupported { .. }) => "unsupported",
                Err(Error::Unproven { .. }) => "unproven",
                Err(error) => panic!("{error}"),
            };
            assert_eq!(seen, outcome, "{target:?}");
        }
    }
}

/// A transport that ignores what a target expects, and the halves of its conns.
#[derive(Clone)]
struct Careless {
    proof: Option<PeerIdentity>,
    may_send: bool,
}

impl Transport for Careless {
    type Reader = Self;
    type Writer = Self;
    type Listener = Deaf;

    fn caps(&self) -> Caps {
        Caps::STREAM
    }

    async fn dial(&self, target: &Target) -> Result<Conn<Self, Self>> {
        let mut info = Info::new(target.addr.clone(), target.addr.clone(), Caps::STREAM);
        info.proof = self.proof.clone();
        Ok(Conn { info, reader: self.clone(), writer: self.clone() })
    }

    async fn listen(&self, addr: &Addr) -> Result<Deaf> {
        Ok(Deaf(addr.clone()))
    }
}

impl Reader for Careless {
    async fn recv(&mut self, _: &mut Vec<Bytes>) -> Result<()> {
        pending().await
    }
}

impl Writer for Careless {
    async fn send(&mut self, _: &mut Batch) -> Result<()> {
        assert!(self.may_send, "another peer gets the request");
        Ok(())
    }

    async fn close(&mut self) -> Result<()> {
        Ok(())
    }
}

struct Deaf(Addr);

impl Listener for Deaf {
    type Reader = Careless;
    type Writer = Careless;

    fn addr(&self) -> &Addr {
        &self.0
    }

    async fn accept(&mut self) -> Result<Conn<Careless, Careless>> {
        pending().await
    }
}
