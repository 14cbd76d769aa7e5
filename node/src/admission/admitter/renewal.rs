//! Renews the ticket of a node when half of its time is over: with its own key, or by asking members.

use std::time::Duration;

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_identity::Timestamp;
use rumormill_protocol::TICKETS_PROTOCOL;
use rumormill_transport_api::{NodeId, with_causes};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::{DAY, is_renewal, task::Context};
use crate::tickets::{TicketRequest, replace_file};

/// What the attempts to renew have shown. Times are in seconds since 1970.
struct Renewal {
    /// No attempt is made before this time.
    not_before: u64,
    /// The node that has renewed the ticket last.
    issuer: Option<NodeId>,
    warned_at: u64,
    rng: StdRng,
}

impl Context {
    pub(super) async fn keep_renewed(&self) {
        let admitter = &self.admitter;
        let mut policy = self.admitter.policy.subscribe();
        let rng = StdRng::seed_from_u64(admitter.endpoint.session());
        let mut renewal = Renewal { not_before: 0, issuer: None, warned_at: 0, rng };
        loop {
            let now = admitter.now();
            let half = admitter.policy().lifetime / 2;
            let end = admitter.own_ticket().map(|ticket| ticket.not_after);
            if let Some(end) = end.filter(|end| *end <= now + half) {
                match admitter.self_issued_ticket() {
                    Some(ticket) => self.use_ticket(ticket).await,
                    None if now < renewal.not_before || admitter.own_denial().is_some() => (),
                    None => self.renew(&mut renewal, end).await,
                }
            }
            if timeout(CHECK_INTERVAL, policy.changed()).await.is_ok() {
                renewal.not_before = 0;
            }
        }
    }

    async fn renew(&self, renewal: &mut Renewal, end: u64) {
        let ticket = self.ask_members(renewal).await;
        let now = self.admitter.now();
        if let Some(ticket) = ticket {
            self.save_ticket(ticket.clone()).await;
            self.use_ticket(ticket).await;
            // The issuer may give less time than this node's own lifetime.
            let end = self.admitter.own_ticket().map_or(end, |ticket| ticket.not_after);
            *self.admitter.learned_lifetime.lock() = Some(end.saturating_sub(now));
            renewal.not_before = now.midpoint(end);
            return info!(until = %Timestamp(end), "renewed the ticket of this node");
        }
        let left = end.saturating_sub(now);
        renewal.not_before = now + (left / 16).min(MAX_RETRY_SECONDS);
        if left < WARN_SECONDS && now.abs_diff(renewal.warned_at) >= DAY {
            renewal.warned_at = now;
            warn!(
                "the ticket of this node expires at {}, and no member has renewed it; start the node \
                 that has the issuer's key, or have a new ticket issued",
                Timestamp(end)
            );
        }
    }

    /// Returns the ticket with a later end, if one of the nodes that are asked has the issuer's key.
    async fn ask_members(&self, renewal: &mut Renewal) -> Option<Bytes> {
        let endpoint = &self.admitter.endpoint;
        for node in self.candidates(renewal).await {
            let request = TicketRequest::Renew(endpoint.ticket()).encode();
            let reply = self.protocols.call_bytes(node, TICKETS_PROTOCOL, request).await;
            let ticket = reply.inspect_err(|error| debug!(%node, %error, "no ticket was renewed"));
            let is_valid = |ticket: &Bytes| {
                is_renewal(ticket, &endpoint.ticket())
                    && endpoint.admits(endpoint.node(), ticket).is_ok()
            };
            if let Some(ticket) = ticket.ok().filter(is_valid) {
                renewal.issuer = Some(node);
                return Some(ticket);
            }
        }
        None
    }

    /// Returns the nodes to ask: first those that are likely to be issuers, then random members.
    async fn candidates(&self, renewal: &mut Renewal) -> Vec<NodeId> {
        let any_live =
            self.gossip.wait_for(|members| members.iter().any(|it| it.status().is_live()));
        drop(timeout(JOIN_TIMEOUT, any_live).await);
        let live: Vec<_> = self.gossip.live_members().iter().map(|member| member.node).collect();
        let joined = self.join_status.last_attempts();
        let joined = joined.into_iter().filter_map(|attempt| attempt.outcome.ok()).take(MAX_ASKED);
        let likely = renewal.issuer.into_iter().chain(joined).filter(|node| live.contains(node));
        let has_key = self.admitter.policy().issuing.issuer.is_some();
        let mut nodes = Vec::from_iter(has_key.then(|| self.admitter.endpoint.node()));
        for node in likely.chain(live.sample(&mut renewal.rng, MAX_ASKED).copied()) {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }

    async fn save_ticket(&self, ticket: Bytes) {
        let Some(file) = self.admitter.policy().ticket_file.clone() else { return };
        if let Some(Err(error)) = self.admitter.on_disk(move |_| replace_file(&file, &ticket)).await
        {
            warn!("{}; the renewed ticket is lost when this node ends", with_causes(&error));
        }
    }

    async fn use_ticket(&self, ticket: Bytes) {
        self.admitter.endpoint.set_ticket(ticket);
        let current = self.profile.lock().await;
        // The record has the ticket, too. The profile was accepted before.
        self.gossip.change(current.profile.clone()).await.unwrap_or_default();
    }
}

/// How often the date is checked. The system clock may be set at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long an attempt waits for a first member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The random members that are asked in one attempt.
const MAX_ASKED: usize = 8;
const MAX_RETRY_SECONDS: u64 = 3600;
/// How long before the end of its ticket a node warns, once a day.
const WARN_SECONDS: u64 = 30 * DAY;
