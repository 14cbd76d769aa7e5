//! A transport from outside: rooms within the process, which a program finds by name.

use std::{
    collections::HashMap,
    io,
    sync::{LazyLock, Mutex, MutexGuard, PoisonError},
};

use rumormill_identity::SecretKey;
use rumormill_transport_api::{
    Addr, AnyTransport, Batch, Caps, Conn, Error, Expect, Factory, Info, Limits, Listener, Proof,
    Reader, Result, Target, Transport, Writer, bytes::Bytes, inventory, serve,
};
use rumormill_transport_conformance::{Faults, Faulty, Road};
use tokio::{
    sync::mpsc::{Receiver, Sender, channel},
    time::timeout,
};

use crate::programs::{DEADLINE, Outcome};

#[tokio::test]
async fn a_transport_from_outside_passes_a_message() -> Outcome {
    let registry = rumormill::registry()?;
    assert!(registry.contains("room"));
    let mut listener = registry.listen(&"room://one".parse()?).await?;
    let mut dialled = registry.dial(&Target::new(listener.addr().clone())).await?;
    let mut accepted = timeout(DEADLINE, listener.accept()).await??;

    dialled.writer.send(&mut Batch::from_iter(["hello"])).await?;
    dialled.writer.close().await?;
    let mut arrived = Vec::new();
    timeout(DEADLINE, accepted.reader.recv(&mut arrived)).await??;
    assert_eq!(arrived, ["hello"]);
    assert!(matches!(accepted.reader.recv(&mut arrived).await, Err(Error::Closed)));
    assert!(registry.dial(&"room://two".parse::<Addr>()?.into()).await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_transport_can_be_blocked() -> Outcome {
    let faulty = Faulty::new(Rooms, Faults::default());
    let listener = faulty.listen(&"room://blocked".parse()?).await?;
    let target = Target::new(listener.addr().clone());
    faulty.set_road(Road::Refused);
    assert!(faulty.dial(&target).await.is_err());
    faulty.set_road(Road::Open);
    assert!(faulty.dial(&target).await.is_ok());
    Ok(())
}

#[tokio::test]
async fn encrypted_transports_prove_both_sides() -> Outcome {
    let [alice, bob] = [SecretKey::generate(), SecretKey::generate()];
    let of_alice = rumormill::registry()?.with_credentials(alice.credentials().into());
    let of_bob = rumormill::registry()?.with_credentials(bob.credentials().into());
    for addr in ["tls://127.0.0.1:0", "quic://127.0.0.1:0"] {
        let listener = of_alice.listen(&addr.parse()?).await?;
        let server = serve(listener, Limits::default(), async |peer, _| match &peer.proof {
            Some(Proof::Node(node)) => Some(node.to_string().into()),
            _ => None,
        });
        let expect = Expect::Node(alice.node());
        let target = Target { expect, ..Target::new(server.addr().clone()) };
        let mut conn = of_bob.dial(&target).await?;
        assert_eq!(conn.info.proof, Some(Proof::Node(alice.node())));
        conn.writer.send(&mut Batch::from_iter(["who am I?"])).await?;
        let mut replies = Vec::new();
        timeout(DEADLINE, conn.reader.recv(&mut replies)).await??;
        assert_eq!(replies, [bob.node().to_string()]);
    }
    Ok(())
}

const FACTORY: Factory = Factory {
    scheme: "room",
    provider: "compat",
    caps: Caps::STREAM,
    options: &[],
    build: |_| Ok(AnyTransport::new(Rooms)),
};

inventory::submit! { FACTORY }

struct Rooms;

struct Room {
    addr: Addr,
    arriving: Receiver<RoomConn>,
}

struct RoomReader(Receiver<Bytes>);

/// Nothing once it is closed.
struct RoomWriter(Option<Sender<Bytes>>);

type RoomConn = Conn<RoomReader, RoomWriter>;

impl Transport for Rooms {
    type Reader = RoomReader;
    type Writer = RoomWriter;
    type Listener = Room;

    fn caps(&self) -> Caps {
        FACTORY.caps
    }

    async fn dial(&self, target: &Target) -> Result<RoomConn> {
        target.refuse_expectation()?;
        let room = lock().get(target.addr.rest()).cloned();
        let (addr, source) = (target.addr.clone(), io::ErrorKind::NotFound.into());
        let room = room.ok_or(Error::Unreachable { addr, source })?;
        let ((there, from_here), (here, from_there)) = (channel(QUEUE), channel(QUEUE));
        let info = Info::new(target.addr.clone(), target.addr.clone(), self.caps());
        let end = |reader, writer| Conn {
            info: info.clone(),
            reader: RoomReader(reader),
            writer: RoomWriter(Some(writer)),
        };
        room.send(end(from_here, here)).await.map_err(|_| Error::Closed)?;
        Ok(end(from_there, there))
    }

    async fn listen(&self, addr: &Addr) -> Result<Room> {
        let (sender, arriving) = channel(QUEUE);
        lock().insert(addr.rest().into(), sender);
        Ok(Room { addr: addr.clone(), arriving })
    }
}

impl Listener for Room {
    type Reader = RoomReader;
    type Writer = RoomWriter;

    fn addr(&self) -> &Addr {
        &self.addr
    }

    async fn accept(&mut self) -> Result<RoomConn> {
        self.arriving.recv().await.ok_or(Error::Finished)
    }
}

impl Reader for RoomReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        into.push(self.0.recv().await.ok_or(Error::Closed)?);
        Ok(())
    }
}

impl Writer for RoomWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        let sender = self.0.as_ref().ok_or(Error::Closed)?;
        for message in batch.iter() {
            sender.send(message.to_bytes()).await.map_err(|_| Error::Closed)?;
        }
        batch.clear();
        Ok(())
    }

    async fn close(&mut self) -> Result<()> {
        self.0.take().map(drop).ok_or(Error::Closed)
    }
}

fn lock() -> MutexGuard<'static, Listening> {
    LISTENING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Where conns arrive, by the name of the room.
type Listening = HashMap<Box<str>, Sender<RoomConn>>;
static LISTENING: LazyLock<Mutex<Listening>> = LazyLock::new(Mutex::default);
const QUEUE: usize = 16;
