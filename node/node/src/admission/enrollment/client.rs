//! Asks the node that has invited for a ticket, with the throw-away key of the invitation.
//!
//! All machines that were given one invitation appear there as one peer, and the handshake of each ends
//! the connection of the one before. So a request without a reply is repeated after a random back-off.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng};
use rumormill_config::Tls;
use rumormill_endpoint::{self as endpoint, Endpoint, Jitter, Retry, Tickets};
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_protocol::{CallError, Protocols, TICKETS_PROTOCOL};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AddrUse, HostPort, NodeId, Timeouts, with_causes};
use tokio::time::{Instant, sleep_until};

use super::{Setup, SetupError};
use crate::{
    addresses::ipv6,
    tickets::{Invitation, IssueRefusal, Redeem, TicketRequest},
};

/// The client of the node that has invited.
pub(super) struct Client<'a> {
    invitation: &'a Invitation,
    registry: Arc<Registry>,
    requires_mutual_tls: bool,
    /// The addresses of the invitation that this program may dial.
    pub(super) addresses: Vec<Addr>,
    /// Whether a request has got no reply, so that the issuer may have noted a ticket.
    pub(super) is_uncertain: bool,
}

/// Why an attempt has led to no ticket.
enum Failure {
    Final(SetupError),
    /// Another attempt may work.
    Temporary(SetupError),
}

impl<'a> Client<'a> {
    pub(super) fn new(
        invitation: &'a Invitation,
        registry: Registry,
        tls: &Tls,
    ) -> Result<Self, SetupError> {
        tls.configure(&registry).map_err(|error| failed(&error))?;
        let registry = registry.with_credentials(invitation.key().credentials().into());
        // Another machine has chosen them, so none may start a program.
        let is_usable = |addr: &&Addr| registry.check_addr(addr, AddrUse::DialReceived).is_ok();
        // They are saved in `join`, where the node would refuse one without mutual TLS.
        let is_allowed = |addr: &&Addr| {
            !tls.required || registry.describe_addr(addr).is_ok_and(|it| it.supports_mutual_tls())
        };
        let addresses =
            invitation.addresses.iter().filter(is_usable).filter(is_allowed).cloned().collect();
        Ok(Self {
            invitation,
            registry: registry.into(),
            requires_mutual_tls: tls.required,
            addresses,
            is_uncertain: false,
        })
    }

    /// Listens for a moment at those addresses that are ports of this machine.
    pub(super) async fn try_listening(&self, addrs: &[Addr]) -> Result<(), SetupError> {
        let endpoint = self.endpoint()?;
        let is_port = |addr: &&Addr| matches!(HostPort::parse(addr), Ok(HostPort::Socket(_)));
        let mut result = Ok(());
        for addr in addrs.iter().filter(is_port).filter(|addr| !ipv6::is_skipped(addr, addrs)) {
            if let Err(source) = endpoint.listen(addr).await {
                result = Err(SetupError::Listen { addr: addr.clone(), source: source.into() });
                break;
            }
        }
        endpoint.close(CLOSE_TIMEOUT).await;
        result
    }

    /// Returns the ticket for a key.
    pub(super) async fn ask(
        &mut self,
        key: &SecretKey,
        setup: &Setup,
    ) -> Result<Bytes, SetupError> {
        let deadline = Instant::now() + RETRY_TIMEOUT;
        let mut rng = StdRng::from_seed(key.node().0);
        let mut reply_timeout = MIN_REPLY_TIMEOUT;
        let mut attempts = 0;
        loop {
            let endpoint = self.endpoint()?;
            let result = match self.connect(&endpoint).await {
                Ok(inviter) => {
                    let timeout = reply_timeout;
                    reply_timeout = MAX_REPLY_TIMEOUT.min(2 * timeout);
                    self.request(&endpoint, inviter, key, setup, timeout).await
                }
                Err(failure) => Err(failure),
            };
            endpoint.close(CLOSE_TIMEOUT).await;
            attempts += 1;
            match result {
                Ok(ticket) => return Ok(ticket),
                Err(Failure::Temporary(_))
                    if attempts < RETRY.attempts && Instant::now() < deadline =>
                {
                    sleep_until(Instant::now() + RETRY.wait(attempts, &mut rng)).await;
                }
                Err(Failure::Final(error) | Failure::Temporary(error)) => return Err(error),
            }
        }
    }

    fn endpoint(&self) -> Result<Arc<Endpoint>, SetupError> {
        let invitation = self.invitation;
        let tickets = Tickets::by(invitation.issuers().filter_map(PublicKey::of));
        let admission = endpoint::Admission::Tickets(tickets.into());
        let config = endpoint::Config {
            ticket: invitation.ticket.clone(),
            timeouts: Timeouts::wan(),
            require_mutual_tls: self.requires_mutual_tls,
            ..endpoint::Config::new(&invitation.cluster, admission)
        };
        let started = Endpoint::start(self.registry.clone(), invitation.key(), config);
        started.map(|(endpoint, _)| endpoint.into()).map_err(|error| failed(&error))
    }

    /// Returns the node at the first address that accepts the invitation.
    async fn connect(&self, endpoint: &Endpoint) -> Result<NodeId, Failure> {
        let mut reasons = Vec::new();
        let mut remedy = self.addresses.is_empty().then_some(INVITE_AGAIN);
        for addr in &self.addresses {
            let error = match endpoint.internals().connect_once(addr).await {
                Ok(inviter) => return Ok(inviter),
                Err(error) => error,
            };
            if error.is_not_admitted() {
                remedy = Some(INVITE_AGAIN);
            } else if error.is_of_certificate() {
                remedy.get_or_insert(SET_CERTIFICATES);
            }
            reasons.push(match error {
                endpoint::Error::Refused { refusal, .. } if refusal.why.is_date() => {
                    format!("the invitation has expired there; {}", refusal.clocks())
                }
                error if error.is_not_admitted() => {
                    format!("{addr} does not accept it, and may be another node now")
                }
                error => with_causes(&error),
            });
        }
        if self.addresses.is_empty() {
            reasons.push("this program can dial none of its addresses".into());
        }
        reasons.push(remedy.unwrap_or(TRY_AGAIN).into());
        let error = SetupError::Unreachable { reasons: reasons.join("; ").into() };
        Err(if remedy.is_some() { Failure::Final(error) } else { Failure::Temporary(error) })
    }

    async fn request(
        &mut self,
        endpoint: &Arc<Endpoint>,
        inviter: NodeId,
        key: &SecretKey,
        setup: &Setup,
        timeout: Duration,
    ) -> Result<Bytes, Failure> {
        let redeem = Redeem::new(key, endpoint.node(), setup.name(), setup.name.is_none());
        let request = TicketRequest::Redeem(redeem).encode();
        let protocols = Protocols::start(endpoint, None, None);
        let reply = protocols.call_bytes(inviter, TICKETS_PROTOCOL, request).timeout(timeout).await;
        self.is_uncertain = !matches!(reply, Err(CallError::Failed(_)));
        let unusable = |reasons: String| SetupError::Unreachable { reasons: reasons.into() };
        match reply {
            Ok(ticket) => match endpoint.admits(key.node(), &ticket) {
                Ok(_) => Ok(ticket),
                Err(why) => Err(Failure::Final(unusable(format!(
                    "{why}; compare the clocks of both machines, and {INVITE_AGAIN}"
                )))),
            },
            Err(CallError::Failed(refusal)) => {
                Err(Failure::Final(IssueRefusal::decode(&refusal).into()))
            }
            Err(error) => {
                Err(Failure::Temporary(unusable(format!("{}; {TRY_AGAIN}", with_causes(&error)))))
            }
        }
    }
}

fn failed(error: &dyn std::error::Error) -> SetupError {
    SetupError::Unreachable { reasons: with_causes(error).into() }
}

const INVITE_AGAIN: &str = "run `rumormill invite` again";
const SET_CERTIFICATES: &str =
    "if the cluster has mutual TLS, check the settings tls.ca, tls.cert, tls.key and tls.names";
const TRY_AGAIN: &str = "check with `rumormill status` there that it runs, and try again";
const RETRY: Retry = Retry {
    attempts: 8,
    base: Duration::from_millis(200),
    cap: Duration::from_secs(1),
    jitter: Jitter::Full,
};
/// No attempt begins after this time.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the first request waits for its reply. Each further one waits twice as long.
const MIN_REPLY_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_REPLY_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
