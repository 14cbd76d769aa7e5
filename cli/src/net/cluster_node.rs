//! Nodes of a cluster, which `serve` and `ping` run with `--cluster` in place of bare conns.

use std::{cell::RefCell, process::ExitCode, sync::Arc, time::Duration};

use rumormill_endpoint::{
    Admission, Config, Endpoint, Error as EndpointError, Inbox, Inboxes, NoPeer, RequestError,
    SendError,
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, NodeId, Timeouts, with_causes};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{
    identity::Identity,
    pings::{PingOptions, PingReply, PingSummary, Pings},
    probe,
};
use crate::{
    Result,
    error::CommandError,
    output::{self, quantity},
    signals::Signals,
};

/// How the node of a command is started.
pub(super) struct ClusterNode<'a> {
    pub(super) cluster: &'a str,
    pub(super) identity: &'a Identity,
    pub(super) timeouts: Timeouts,
}

/// Why a node could not start, or did not reach the other one.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// An endpoint could not start, listen or connect.
    #[error(transparent)]
    Endpoint(EndpointError),
    /// The address has no peer, or none that proves to be a node of the cluster.
    #[error("no node of cluster '{cluster}'; run `rumormill serve --cluster {cluster}` there")]
    NoMember { cluster: String, source: EndpointError },
    /// The peer proved to be another node than the expected one.
    #[error("the node at {addr} is not {expected}: it proved to be {actual}")]
    WrongNode { addr: Addr, actual: NodeId, expected: NodeId },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::Endpoint(EndpointError::Config { .. }))
    }
}

impl From<EndpointError> for crate::Error {
    fn from(error: EndpointError) -> Self {
        match error {
            EndpointError::Registry(error) => error.into(),
            error => Error::Endpoint(error).into(),
        }
    }
}

/// A request has no reply, and will have none.
impl CommandError for RequestError {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NotSent(SendError::TooLarge { .. }))
    }
}

impl ClusterNode<'_> {
    fn start(&self, configure: impl FnOnce(&mut Config)) -> Result<(Endpoint, Inboxes)> {
        let (registry, key) = self.identity.node()?;
        let mut config = Config::new(self.cluster, Admission::Open);
        config.timeouts = self.timeouts;
        configure(&mut config);
        Ok(Endpoint::start(Arc::new(registry), key, config)?)
    }

    /// Replies to requests until a signal comes.
    pub(super) async fn serve(
        &self,
        addrs: &[Addr],
        drain: Duration,
        configure: impl FnOnce(&mut Config),
    ) -> Result<ExitCode> {
        let mut signals = Signals::new()?;
        let (endpoint, mut inboxes) = self.start(configure)?;
        for addr in addrs {
            let bound = endpoint.listen(addr).await?;
            output::announce(format_args!("listening on {bound}"))?;
        }
        let mut replies = 0;
        tokio::select! {
            () = signals.next() => (),
            () = reply_to_requests(&endpoint, &mut inboxes.bulk, &mut replies) => (),
        }
        let closing = endpoint.close(drain);
        tokio::select! {
            biased;
            () = signals.next() => return Ok(ExitCode::FAILURE),
            report = closing => {
                let conns = report.snapshot.links;
                let verified = conns.verified;
                let unsent = report.unsent;
                output::note(format_args!(
                    "stopped; conns of nodes: {verified}, replies: {replies}, replies not sent: {unsent}"
                ));
            }
        }
        Ok(ExitCode::SUCCESS)
    }

    /// Sends requests to the node of `options`, each after the reply to the last one.
    pub(super) async fn ping(&self, options: &PingOptions) -> Result<ExitCode> {
        let (endpoint, _inboxes) = self.start(|_| ())?;
        let node = self.connect(&endpoint, options).await?;
        let mut signals = Signals::despite_blocked_output()?;
        let pings = RefCell::new(Pings::new(self.timeouts.read));
        let result = tokio::select! {
            result = send_requests(&endpoint, node, options, &pings) => result,
            () = signals.next() => Ok(()),
        };
        match result {
            Err(error @ crate::Error::Output { .. }) => return Err(error),
            Err(error) => {
                output::note(format_args!("{} ended: {}", options.peer_addr, with_causes(&error)));
            }
            Ok(()) => (),
        }
        if pings.borrow().received == 0 {
            output::note(format_args!(
                "{node} admits this node, but its program may not reply to plain requests; \
                 `rumormill ping NAME` beside a running node needs no replies"
            ));
        }
        let code = PingSummary(&pings.borrow()).print(&options.peer_addr)?;
        endpoint.close(CLOSE_TIMEOUT).await;
        Ok(code)
    }

    async fn connect(&self, endpoint: &Endpoint, options: &PingOptions) -> Result<NodeId> {
        let addr = &options.peer_addr.addr;
        let node = endpoint.connect(addr).await.map_err(|source| match source {
            EndpointError::NoPeer { .. } | EndpointError::Timeout { .. } => {
                crate::Error::from(Error::NoMember { cluster: self.cluster.into(), source })
            }
            source => source.into(),
        })?;
        match options.peer_addr.node {
            None => output::note(format_args!("{addr} is {node}")),
            Some(expected) if expected == node => (),
            Some(expected) => {
                return Err(Error::WrongNode { addr: addr.clone(), actual: node, expected }.into());
            }
        }
        Ok(node)
    }
}

/// Whether a node of any cluster answers at an address. It shows that by refusing a cluster of another name.
#[cfg_attr(not(feature = "identity"), expect(unused_variables, reason = "there is no TLS"))]
pub(super) async fn is_node(addr: &Addr, identity: &Identity, timeouts: Timeouts) -> bool {
    let key = SecretKey::generate();
    let Ok(registry) = Registry::linked() else { return false };
    // The dial of the pings has checked the name.
    #[cfg(feature = "identity")]
    if identity.add_mutual_tls(&registry, "*").is_err() {
        return false;
    }
    let registry = registry.with_credentials(key.credentials().into());
    // The dial of some addresses starts a program.
    if registry.check_addr(&addr.clone().without_options(), AddrUse::DialReceived).is_err() {
        return false;
    }
    let mut config = Config::new("rumormill ping", Admission::Open);
    config.timeouts.dial = timeouts.dial.min(timeouts.read);
    let Ok((endpoint, _)) = Endpoint::start(Arc::new(registry), key, config) else { return false };
    endpoint.internals().connect_once(addr).await.is_err_and(|error| error.is(NoPeer::OtherCluster))
}

/// Replies to each request with its own bytes.
async fn reply_to_requests(endpoint: &Endpoint, inbox: &mut Inbox, replies: &mut u64) {
    while let Some(message) = inbox.recv().await {
        if !message.is_request() {
            continue;
        }
        match endpoint.reply(&message, message.bytes.clone()) {
            Ok(()) => *replies += 1,
            Err(error) => output::note(format_args!("no reply to {}: {error}", message.from)),
        }
    }
}

async fn send_requests(
    endpoint: &Endpoint,
    node: NodeId,
    options: &PingOptions,
    pings: &RefCell<Pings>,
) -> Result<()> {
    let mut ticks = interval(options.interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while options.count.is_none_or(|count| pings.borrow().sent < count) {
        ticks.tick().await;
        let number = pings.borrow_mut().on_sent(Instant::now());
        let request = probe::message(number, options.size);
        match endpoint.request(node, request, options.wait).await {
            Ok(reply) => {
                let number = probe::number(&reply, options.size);
                print_reply(options, pings, number, reply.len())?;
            }
            Err(error @ (RequestError::NotSent(_) | RequestError::Unreachable)) => {
                return Err(error.into());
            }
            Err(_) => {
                let wait = options.wait;
                output::line(format_args!("no reply to seq={number} within {wait:?}"))?;
            }
        }
    }
    Ok(())
}

fn print_reply(
    options: &PingOptions,
    pings: &RefCell<Pings>,
    number: Option<u64>,
    len: usize,
) -> Result<()> {
    let number = number.unwrap_or_default();
    let Some(PingReply { time, .. }) = pings.borrow_mut().on_reply(number, Instant::now()) else {
        return Err(super::Error::NoEcho { addr: options.peer_addr.addr.clone() }.into());
    };
    let peer_addr = &options.peer_addr;
    let time = quantity::millis(time);
    output::line(format_args!("{len} bytes from {peer_addr}: seq={number} time={time} ms"))
}

/// How long conns may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
