//! The client with which commands connect to a broker.

use std::{mem, slice, sync::Arc, time::Duration};

use rumormill_broker::{
    Client, ClientConfig, ClientEvent, DisconnectReason, Limits, wire::RefusedWhy,
};
use rumormill_primitives::task::boxed;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Context, NodeId, with_causes};
use tokio::{
    sync::broadcast::{Receiver, error::RecvError},
    task::JoinHandle,
    time::timeout,
};

use super::Error;
#[cfg(feature = "admin")]
use super::membership::AdminMembership;
use crate::{
    Result,
    net::{
        identity::{Identity, PrintNodeId},
        peer::TimeoutArgs,
        with_options,
    },
    output::{self, quantity::counted},
};

/// The options for the conn to a broker.
#[derive(Debug, clap::Args)]
pub(crate) struct ConnectArgs {
    /// The address of the broker. By default, the command tries tcp://127.0.0.1:4322. If that fails and a node runs on
    /// this machine, the command uses a broker that a member of that node's cluster hosts
    #[arg(long, value_name = "ADDR")]
    broker: Option<Addr>,
    /// The admin address of a node: the path of its socket, or tcp://HOST:PORT. The command then connects to a broker
    /// of that node's cluster, and authenticates as that node
    #[cfg(feature = "admin")]
    #[arg(long, value_name = "ADDR", conflicts_with = "broker")]
    admin: Option<rumormill_host::admin::AdminAddr>,
    /// The file with the admin token, which is required if --admin is a tcp:// address
    #[cfg(feature = "admin")]
    #[arg(long, value_name = "FILE", conflicts_with = "broker")]
    token: Option<std::path::PathBuf>,
    #[command(flatten)]
    timeout_args: TimeoutArgs,
    /// Connect only if the broker has this id, which is its public key. To connect to a remote broker with encryption,
    /// pass this option or --ca. You need neither if you copy the address from the broker's output, because that
    /// address includes the broker's identity
    #[arg(long, value_name = "NODEID")]
    expect: Option<NodeId>,
    #[command(flatten)]
    identity: Identity,
}

/// Prints the events of a client, until this is dropped.
pub(crate) struct EventPrinter(JoinHandle<()>);

impl ConnectArgs {
    /// Connects to the broker. The client connects again whenever it loses the broker.
    pub(crate) async fn client(&self, config: ClientConfig) -> Result<Client> {
        if let Some(addr) = &self.broker {
            return self.connect(slice::from_ref(addr), config).await;
        }
        #[cfg(feature = "admin")]
        if self.admin.is_some() {
            let (addrs, config) = self.as_member(config).await?;
            return self.connect(&addrs, config).await;
        }
        let connected = self.connect(&[DEFAULT_ADDRESS.parse()?], config.clone()).await;
        #[cfg(feature = "admin")]
        if connected.is_err()
            && let Ok((addrs, config)) = self.as_member(config).await
        {
            return self.connect(&addrs, config).await;
        }
        connected
    }

    /// Returns the addresses of the brokers that a node knows, as far as this program can dial them, and the
    /// configuration of a client that acts for that node.
    #[cfg(feature = "admin")]
    async fn as_member(&self, config: ClientConfig) -> Result<(Vec<Addr>, ClientConfig)> {
        let default = rumormill_host::admin::default_socket;
        let node = crate::admin::client(self.admin.as_ref(), self.token.as_deref(), default)?;
        let registry = Registry::linked()?;
        // An address that comes from another program never starts one.
        let remote = registry.factories().filter(|it| !it.caps.local_only).map(|it| it.scheme);
        let (membership, addrs) = AdminMembership::new(node, remote.collect()).await?;
        Ok((addrs, ClientConfig { membership: Some(Arc::new(membership)), ..config }))
    }

    /// Connects to the first broker that answers.
    async fn connect(&self, addrs: &[Addr], config: ClientConfig) -> Result<Client> {
        let registry = long_message_registry(addrs)?;
        let mut unknown = addrs.iter().filter(|addr| !registry.contains(addr.scheme()));
        if let Some(addr) = unknown.find(|addr| addr.scheme().split('+').next() == Some("nats")) {
            return Err(Error::NatsAddress { addr: addr.clone() }.into());
        }
        let registry = self.identity.add_credentials(registry, addrs, PrintNodeId::IfGenerated)?;
        let config = ClientConfig {
            key: self.identity.named_key()?,
            expect_broker: self.expect,
            timeouts: self.timeout_args.timeouts(),
            ..config
        };
        Ok(Client::connect(Arc::new(registry), addrs.iter().cloned(), config).await?)
    }
}

/// Returns the transports, of which those of `addrs` carry the longest message that a topic may
/// take.
pub(crate) fn long_message_registry(addrs: &[Addr]) -> Result<Registry> {
    let registry = Registry::linked()?;
    let limited = registry.factories().filter(|factory| {
        addrs.iter().any(|addr| factory.scheme == addr.scheme())
            && factory.options.iter().any(|option| option.name == MAX_MESSAGE)
    });
    for factory in limited {
        let limits = Limits { publish_window: MAX_TOPIC_MESSAGE_LEN, ..Limits::default() };
        let options = [(MAX_MESSAGE, &*limits.max_frame().to_string())].into_iter().collect();
        registry.configure(factory.scheme, Context { options, ..Context::default() })?;
    }
    Ok(registry)
}

impl EventPrinter {
    /// Prints when the conn is lost and restored, and what the broker refuses.
    pub(crate) fn of(client: &Client) -> Self {
        Self(tokio::spawn(boxed(print_events(client.events()))))
    }

    /// Prints the remaining events. All handles of the client must have been dropped.
    pub(crate) async fn end(mut self) {
        timeout(DRAIN_TIMEOUT, &mut self.0).await.map(drop).unwrap_or_default();
    }
}

impl Drop for EventPrinter {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn print_events(mut events: Receiver<ClientEvent>) {
    // Why there is no conn; printed once, and not at each attempt.
    let mut last_failure = String::new();
    let mut has_printed_denial = false;
    loop {
        match events.recv().await {
            Ok(ClientEvent::Failed { why }) => {
                let failure = with_options(&with_causes(&*why), "the broker");
                if failure != last_failure {
                    output::note(format_args!("{failure}; trying again"));
                }
                last_failure = failure;
            }
            // Each further message is refused, too, and the summary counts them.
            Ok(event @ ClientEvent::Refused { why: RefusedWhy::NotAllowed, messages: 1.., .. }) => {
                if !mem::replace(&mut has_printed_denial, true) {
                    print_event(&event);
                }
            }
            Ok(event) => print_event(&event),
            Err(RecvError::Lagged(_)) => (),
            Err(RecvError::Closed) => return,
        }
    }
}

fn print_event(event: &ClientEvent) {
    match event {
        ClientEvent::Connected { addr, .. } => output::note(format_args!("connected to {addr}")),
        ClientEvent::Disconnected { why } if matches!(**why, DisconnectReason::Closed) => (),
        ClientEvent::Disconnected { why } => {
            output::note(format_args!(
                "the broker is lost: {}; connecting again",
                with_causes(&**why)
            ));
        }
        // The caller prints failures, and the subscriber a subscription that was refused.
        ClientEvent::Failed { .. } | ClientEvent::Refused { messages: 0, .. } => (),
        ClientEvent::Refused { why, topic, messages, text } => {
            let topic = topic.as_ref().map_or_else(String::new, |topic| format!("{topic}: "));
            // Mostly the text repeats the reason.
            let text = if text.is_empty() || **text == why.to_string() {
                String::new()
            } else {
                format!(" ({})", text.escape_debug())
            };
            output::error(format_args!(
                "{topic}{} refused: {why}{text}",
                counted((*messages).into(), "message")
            ));
        }
        event => tracing::debug!(?event, "an event of the client is not printed"),
    }
}

/// How long printing the remaining events may take.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(200);
/// The length of the longest message that a topic may take, in bytes.
pub(crate) const MAX_TOPIC_MESSAGE_LEN: usize = 1 << 30;
/// The option of a transport for the longest message that it carries.
const MAX_MESSAGE: &str = "max_message";
/// The address of the broker, unless another one is named.
const DEFAULT_ADDRESS: &str = "tcp://127.0.0.1:4322";
