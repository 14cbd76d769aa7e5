//! The client's side of the handshake.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_identity::{PublicKey, Purpose};
use rumormill_registry::{Error as RegistryError, Registry, VerifiedDial};
use rumormill_transport_api::{
    Addr, AnyConn, AnyReader, AnyTransport, AnyWriter, Batch, Delivery, Error as TransportError,
    Expect, Info, NodeId, PeerIdentity, Reader, Renewal, Target, Transport, Writer, excerpt,
};
use tokio::time::timeout;

use super::{
    error::{ConnectAttemptError, ConnectError},
    renewal::Renewer,
    topic_queue::PublishLimits,
};
use crate::{
    ClientConfig, Side,
    handover::Handover,
    proof_digest,
    wire::{BrokerFrame, ClientFrame, Continue, Hello, MOVED, NONCE, Succession, Welcome},
};

/// A conn after the handshake.
#[derive(Debug)]
pub(super) struct Established {
    pub(super) addr: Addr,
    pub(super) reader: AnyReader,
    pub(super) writer: AnyWriter,
    pub(super) broker: Option<NodeId>,
    pub(super) limits: PublishLimits,
    pub(super) idle: Duration,
    pub(super) allows_rejoin: bool,
    /// Only for a conn that takes over from another one. The first one has a `renewer`.
    pub(super) renewal: Option<Renewal>,
    pub(super) renewer: Option<Renewer>,
}

/// Connects to the first broker that answers. The addresses are tried in turn.
pub(super) async fn connect_any(
    registry: &Arc<Registry>,
    addrs: &[Addr],
    config: &ClientConfig,
) -> Result<Established, ConnectError> {
    let mut brokers: Vec<_> = addrs.iter().map(|addr| (None, addr.clone())).collect();
    let mut member = None;
    if let Some(membership) = &config.membership {
        let found = membership.find().await;
        member = found.member.filter(|_| config.key.is_none());
        brokers = found.brokers.into_iter().map(|(broker, addr)| (Some(broker), addr)).collect();
    }
    let mut failed = Vec::new();
    for (index, (broker, addr)) in brokers.iter().cloned().enumerate() {
        let expect_broker = config.expect_broker.or(broker);
        let config = ClientConfig { expect_broker, ..config.clone() };
        match connect(registry, &addr, &config, member, None).await {
            Ok(_) if is_overtaken(&config, broker, &brokers[index + 1..]).await => {
                tracing::debug!(%addr, "a broker has restarted, so the others are tried first");
            }
            Ok(established) => return Ok(established),
            Err(error) => failed.push((addr, error)),
        }
    }
    Err(if failed.is_empty() { ConnectError::NoAddress } else { ConnectError::Nobody(failed) })
}

/// Returns whether one of the `later` brokers comes before this one by now. The node may have learnt of a
/// restart during the handshake, and all further clients then follow the new order.
async fn is_overtaken(
    config: &ClientConfig,
    broker: Option<NodeId>,
    later: &[(Option<NodeId>, Addr)],
) -> bool {
    let rivals: Vec<_> = later.iter().map(|(node, _)| *node).filter(|it| *it != broker).collect();
    let Some(membership) = config.membership.as_ref().filter(|_| !rivals.is_empty()) else {
        return false;
    };
    let order = membership.find().await.brokers.into_iter().map(|(node, _)| Some(node));
    order.take_while(|node| *node != broker).any(|node| rivals.contains(&node))
}

/// Dials an address and performs the handshake. Cancel-safe: a conn that was opened is closed.
pub(super) async fn connect(
    registry: &Arc<Registry>,
    addr: &Addr,
    config: &ClientConfig,
    member: Option<NodeId>,
    continues: Option<Continue>,
) -> Result<Established, ConnectAttemptError> {
    let dial_timeout = config.timeouts.dial;
    let read = config.timeouts.read;
    let timed_out = |doing, after| move |_| ConnectAttemptError::Timeout { doing, after };
    let transport = registry.transport(addr.scheme())?;
    let expect = config.expect_broker.map_or(Expect::Any, Expect::Node);
    let by_id = Target { expect, ..Target::new(addr.clone()) };
    let by_id = by_id.with_expected_of_addr().map_err(RegistryError::from)?;
    let dialled = timeout(dial_timeout, dial(&transport, by_id.clone(), &config.expect)).await;
    let dialled = dialled.map_err(timed_out("the dial", dial_timeout))?;
    let (conn, expected) = dialled.map_err(|error| match (error, by_id.expect) {
        (error @ TransportError::Unproven { .. }, Expect::Node(node)) => {
            tracing::debug!(%error, "the broker has not proven its id");
            ConnectAttemptError::Unproven { expected: Some(node) }
        }
        (error, _) => RegistryError::from(error).into(),
    })?;
    if conn.info.caps.delivery != Delivery::Stream {
        return Err(ConnectAttemptError::Datagrams { scheme: addr.scheme().into() });
    }
    let reader = conn.reader;
    let writer = conn.writer;
    let handshake =
        Handshake { config, member, continues, expected, info: conn.info, reader, writer };
    let established = timeout(read, handshake.exchange(addr.clone())).await;
    established.map_err(timed_out("the broker's Welcome", read))?
}

/// Opens a conn whose server is verified, if the transport encrypts.
async fn dial(
    transport: &AnyTransport,
    by_id: Target,
    expect: &Expect,
) -> Result<(AnyConn, Expected), TransportError> {
    let mut expected = Expected::Any;
    let mut unsupported = None;
    if let Expect::Node(node) = by_id.expect {
        expected = Expected::ToProve(node);
        if *expect == Expect::Any {
            match transport.dial(&by_id).await {
                Err(error @ TransportError::Unsupported { .. }) => unsupported = Some(error),
                dialled => return Ok((dialled?, Expected::Proven(node))),
            }
        }
    }
    // An attacker can pass the broker's signature on, so that alone does not verify the conn.
    let dial = VerifiedDial::new(transport, &Target { expect: expect.clone(), ..by_id })?;
    match (dial.finish(transport.dial(dial.target()).await), unsupported) {
        (Err(TransportError::Unverified { .. }), Some(unsupported)) => Err(unsupported),
        (dialled, _) => Ok((dialled?, expected)),
    }
}

/// The node that the broker has to be.
#[derive(Clone, Copy)]
enum Expected {
    Any,
    /// The transport has verified it.
    Proven(NodeId),
    ToProve(NodeId),
}

struct Handshake<'a> {
    config: &'a ClientConfig,
    /// The node that signs for the client.
    member: Option<NodeId>,
    continues: Option<Continue>,
    expected: Expected,
    info: Info,
    reader: AnyReader,
    writer: AnyWriter,
}

impl Handshake<'_> {
    async fn exchange(mut self, addr: Addr) -> Result<Established, ConnectAttemptError> {
        // If a secure transport proves node ids, it has proven this client's too. The broker needs no
        // other proof.
        let is_proven =
            self.info.caps.secure && matches!(self.info.proof, Some(PeerIdentity::Node(_)));
        let key = self.config.key.as_ref().filter(|_| !is_proven);
        let node = key.map(|key| key.node()).or(self.member);
        let mut hello = Hello { nonce: rand::random(), node }.with_headers().with_pulls();
        if self.continues.is_some() {
            Succession::Later.request(&mut hello);
        } else if self.info.renewal.is_some() {
            Succession::First.request(&mut hello);
        }
        let nonce = hello.nonce;
        let sent = self.send(&ClientFrame::Hello(hello)).await;
        let welcome = self.recv_welcome().await;
        // A full broker refuses a conn without reading the Hello, so the reason may come although
        // the Hello could not be sent.
        if !matches!(welcome, Err(ConnectAttemptError::Refused { .. })) {
            sent?;
        }
        let welcome = welcome?;
        let broker = self.prove_broker(node, &nonce, &welcome)?;
        if let Some(key) = key {
            let named = welcome.broker.map(|(node, _)| node);
            let digest = proof_digest(Side::Client, node, &nonce, named, &welcome.nonce);
            let signature = key.sign(Purpose::Broker, &digest);
            self.send(&ClientFrame::Prove { signature }).await?;
        } else if let (Some(_), Some(membership), Some(broker)) =
            (node, &self.config.membership, broker)
        {
            let signature = membership.sign(broker, [nonce, welcome.nonce]).await;
            let signature = signature.ok_or(ConnectAttemptError::NoProof)?;
            self.send(&ClientFrame::Prove { signature }).await?;
        }
        let max_frame = (welcome.max_frame as usize).min(self.info.caps.max_message);
        let limits = PublishLimits { max_frame, window: welcome.publish_window.into() };
        let idle = Duration::from_millis(welcome.idle_ms.into()).max(MIN_IDLE_TIMEOUT);
        let mut renewer = None;
        if let Some(id) = self.continues {
            self.send_continue(id).await?;
        } else if let Some(id) = Continue::offered_in(&welcome)
            && let Some(renewal) = self.info.renewal.take()
        {
            let handover;
            (handover, self.reader, self.writer) = Handover::new(self.reader, self.writer, idle);
            let expect_broker = self.config.expect_broker;
            let addr = addr.clone();
            renewer =
                Some(Renewer { renewal, id, handover, addr, expect_broker, member: self.member });
        }
        Ok(Established {
            renewer,
            addr,
            reader: self.reader,
            writer: self.writer,
            broker,
            limits,
            idle,
            allows_rejoin: welcome.allows_rejoin(),
            renewal: self.info.renewal,
        })
    }

    async fn send(&mut self, frame: &ClientFrame<'_>) -> Result<(), ConnectAttemptError> {
        Ok(self.writer.send(&mut Batch::from_iter([frame.encode()])).await?)
    }

    async fn send_continue(&mut self, id: Continue) -> Result<(), ConnectAttemptError> {
        self.writer.send(&mut Batch::from_iter([id.encode()])).await?;
        let reply = self.recv_reply().await?;
        if reply == MOVED { Ok(()) } else { Err(ConnectAttemptError::Unexpected) }
    }

    async fn recv_welcome(&mut self) -> Result<Welcome, ConnectAttemptError> {
        match BrokerFrame::decode(&self.recv_reply().await?)? {
            BrokerFrame::Welcome(welcome) => Ok(welcome),
            _ => Err(ConnectAttemptError::Unexpected),
        }
    }

    /// Reads one frame that is no refusal. The broker sends nothing else before the client's next frame.
    async fn recv_reply(&mut self) -> Result<Bytes, ConnectAttemptError> {
        let mut frames = Vec::new();
        let ended = self.reader.recv(&mut frames).await;
        let Some(frame) = frames.first() else {
            return Err(ended
                .err()
                .map_or(ConnectAttemptError::Unexpected, ConnectAttemptError::Carrier));
        };
        match BrokerFrame::decode(frame) {
            Ok(BrokerFrame::Refused { why, text, .. }) => {
                Err(ConnectAttemptError::Refused { why, text: excerpt(&text).into() })
            }
            Ok(_) if frames.len() > 1 => Err(ConnectAttemptError::Unexpected),
            _ => Ok(frame.clone()),
        }
    }

    /// Returns the broker's node id as far as it is proven, or an error if it is not the expected
    /// one.
    fn prove_broker(
        &self,
        client: Option<NodeId>,
        nonce: &[u8; NONCE],
        welcome: &Welcome,
    ) -> Result<Option<NodeId>, ConnectAttemptError> {
        let signed_identity = match &welcome.broker {
            None => None,
            Some((node, signature)) => {
                let digest = proof_digest(Side::Broker, client, nonce, Some(*node), &welcome.nonce);
                let key =
                    PublicKey::of(*node).ok_or(ConnectAttemptError::Unproven { expected: None })?;
                if !key.verifies(Purpose::Broker, &digest, signature) {
                    return Err(ConnectAttemptError::Unproven { expected: None });
                }
                Some(*node)
            }
        };
        let transport_identity = match &self.info.proof {
            Some(PeerIdentity::Node(node)) => Some(*node),
            _ => None,
        };
        match self.expected {
            Expected::Any => Ok(transport_identity.or(signed_identity)),
            Expected::ToProve(node) if transport_identity.or(signed_identity) != Some(node) => {
                Err(ConnectAttemptError::Unproven { expected: Some(node) })
            }
            Expected::Proven(node) | Expected::ToProve(node) => Ok(Some(node)),
        }
    }
}

/// The minimum for a broker's idle timeout.
const MIN_IDLE_TIMEOUT: Duration = Duration::from_millis(100);
