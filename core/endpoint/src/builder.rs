//! Starts an endpoint step by step.

use std::{fmt::Display, sync::Arc};

use bytes::Bytes;
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_primitives::task::BoxFuture;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NodeId};

use crate::{
    addressed::inbox::AddressedInbox,
    admission::{Admission, Ticket, Tickets, secret::Secret},
    config::Config,
    endpoint::Endpoint,
    error::Error,
    limits::queue::OVERHEAD,
    seal::Cluster,
};

/// The steps to start an [`Endpoint`] for a gossip protocol of your own. [`Endpoint::builder`] returns it.
#[derive(Debug)]
#[must_use = "nothing runs before `start`"]
pub struct EndpointBuilder {
    config: Config,
    secret: Option<Secret>,
    key: Option<SecretKey>,
    registry: Option<Registry>,
    listen: Vec<String>,
}

/// What admits the peers of an endpoint: a [`Secret`], or an [`Admission`]. Both convert into it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum AdmitBy {
    /// The nodes that these rules admit.
    Rules(Admission),
    /// The nodes that have this secret.
    Secret(Secret),
}

impl Endpoint {
    /// Returns a builder of an endpoint of `cluster`, whose peers are admitted by a [`Secret`] or an
    /// [`Admission`].
    ///
    /// ```
    /// # mod rumormill { pub use {rumormill_endpoint::Secret, rumormill_endpoint as endpoint}; }
    /// use rumormill::{Secret, endpoint::Endpoint};
    /// # use rumormill_transport_tcp as _;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let secret = Secret::generate();
    /// let start = || Endpoint::builder("docs", secret.clone()).listen("tcp://127.0.0.1:0").start();
    /// let (alice, mut alice_inbox) = start().await?;
    /// let (bob, mut bob_inbox) = start().await?;
    ///
    /// alice.send_to(&bob.addresses()[0], "ping")?;
    /// let ping = bob_inbox.recv().await.ok_or("closed")?;
    /// assert_eq!(ping.from, alice.node());
    ///
    /// bob.send_to(&ping.reply_to, "pong")?;
    /// assert_eq!(alice_inbox.recv().await.ok_or("closed")?.bytes, "pong");
    /// # Ok(())
    /// # }
    /// ```
    pub fn builder(cluster: &str, admit_by: impl Into<AdmitBy>) -> EndpointBuilder {
        let (admission, secret) = match admit_by.into() {
            AdmitBy::Rules(admission) => (admission, None),
            AdmitBy::Secret(secret) => {
                let issuer = PublicKey::of(secret.issuer(cluster).node());
                (Admission::Tickets(Tickets::by(issuer).into()), Some(secret))
            }
        };
        let mut config = Config::new(cluster, admission);
        // A burst of short messages arrives in a few frames, before the program can take any.
        config.inbox.messages = config.inbox.bytes / OVERHEAD;
        EndpointBuilder { config, secret, key: None, registry: None, listen: Vec::new() }
    }
}

impl EndpointBuilder {
    /// Sets the key of this node, for its handshakes, its signatures and the transports that encrypt.
    /// Without it, each start generates a key, and so is a new node.
    pub fn key(mut self, key: SecretKey) -> Self {
        self.key = Some(key);
        self
    }

    /// Also admits the nodes that have this secret, while the cluster moves from one secret to another. It has
    /// no effect unless the endpoint admits by a secret or by tickets.
    pub fn also_admit(mut self, secret: Secret) -> Self {
        if let Admission::Tickets(tickets) = &mut self.config.admission {
            let issuer = PublicKey::of(secret.issuer(&self.config.cluster).node());
            Arc::make_mut(tickets).issuers.extend(issuer);
        }
        self
    }

    /// Adds an address to listen at, such as `"quic://0.0.0.0:7946"`. Its scheme selects the transport.
    /// An endpoint that does not listen can still send, and receive replies.
    pub fn listen(mut self, addr: impl Display) -> Self {
        self.listen.push(addr.to_string());
        self
    }

    /// Sets the transports, with their options. The default is all that the program links.
    pub fn registry(mut self, registry: Registry) -> Self {
        self.registry = Some(registry);
        self
    }

    /// Changes the configuration, for example its [`retry`](Config::retry) or its limits.
    pub fn config(mut self, edit: impl FnOnce(&mut Config)) -> Self {
        edit(&mut self.config);
        self
    }

    /// Starts the endpoint, and binds its listeners. It runs until it is closed or dropped.
    ///
    /// # Errors
    /// [`Error::Registry`] for an address that is malformed, has no transport or cannot be bound;
    /// [`Error::Config`], [`Error::Confidential`].
    ///
    /// # Cancel safety
    /// Dropping the future drops the endpoint with its listeners.
    pub async fn start(self) -> Result<(Endpoint, AddressedInbox), Error> {
        self.start_boxed().await
    }

    fn start_boxed(self) -> BoxFuture<'static, Result<(Endpoint, AddressedInbox), Error>> {
        Box::pin(self.start_and_listen())
    }

    async fn start_and_listen(self) -> Result<(Endpoint, AddressedInbox), Error> {
        let Self { mut config, secret, key, registry, listen } = self;
        let listen: Vec<Addr> = listen.iter().map(|addr| addr.parse()).collect::<Result<_, _>>()?;
        let key = key.unwrap_or_else(SecretKey::generate);
        if let Some(secret) = secret {
            config.ticket = own_ticket(&secret, &config.cluster, key.node());
        }
        let registry = registry.map_or_else(Registry::linked, Ok)?;
        let registry = Arc::new(registry.with_credentials(key.credentials().into()));
        let (endpoint, inboxes) = Endpoint::start(registry, key, config)?;
        for addr in &listen {
            endpoint.listen(addr).await?;
        }
        let inbox = AddressedInbox::new(inboxes, &endpoint.inner);
        Ok((endpoint, inbox))
    }
}

impl From<Admission> for AdmitBy {
    fn from(admission: Admission) -> Self {
        Self::Rules(admission)
    }
}

impl From<Secret> for AdmitBy {
    fn from(secret: Secret) -> Self {
        Self::Secret(secret)
    }
}

/// Returns a ticket that needs no renewal. An expiry would protect nothing, since a holder of the secret
/// can issue itself any ticket.
fn own_ticket(secret: &Secret, cluster: &str, node: NodeId) -> Bytes {
    let serial = Ticket::serial_of(node);
    let ticket = Ticket { node, name: Box::default(), not_after: END_OF_YEAR_9999, serial };
    ticket.sign(&Cluster::named(cluster), &secret.issuer(cluster))
}

/// The last second that can be shown as a date.
const END_OF_YEAR_9999: u64 = 253_402_300_799;
