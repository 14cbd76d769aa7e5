//! Renews the ticket of a node when half of its lifetime is over: with its own key, or by asking members.
//!
//! A ticket does not say when it began, so its issuer decides when it is due. A node asks now and then, and
//! gets the same ticket back until then. From the replies it learns the lifetime, by which it warns.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill_config::load_ticket;
use rumormill_endpoint::{Retry, Ticket};
use rumormill_identity::Timestamp;
use rumormill_protocol::{Protocols, TICKETS_PROTOCOL};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::time::timeout;
use tracing::{debug, info, warn};

use super::{Admitter, DAY, task::Context};
use crate::{
    member_lookup::member_ids,
    tickets::{StateDir, StateError, TicketRequest, read_file, replace_file},
};

/// What the attempts to renew have shown. Times are in seconds since 1970.
struct Renewal {
    /// No attempt is made in this time. A clock that is set back leaves it.
    pause: std::ops::Range<u64>,
    /// The attempts in a row that were followed by a back-off.
    failures: u32,
    /// The node that has replied last.
    issuer: Option<NodeId>,
    /// The other issuers' keys that have signed the tickets of live members, each with some of those members.
    other_keys: BTreeMap<NodeId, Vec<NodeId>>,
    warned_at: u64,
    /// What could not be written. It is tried again at each check.
    unsaved_ticket: Option<Bytes>,
    unsaved_lifetime: Option<Lifetime>,
    rng: StdRng,
}

/// The lifetime of the ticket with this end. It is a lower bound until the node has seen a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lifetime {
    end: u64,
    seconds: u64,
}

/// What the members that were asked have replied.
enum Reply {
    /// There was no member to ask.
    Alone,
    NoIssuer,
    NotDue,
    Renewed(Bytes),
}

/// What renews the ticket of a member or of a client.
pub(super) struct Renewer<'a, M> {
    pub(super) admitter: &'a Arc<Admitter>,
    pub(super) protocols: &'a Protocols,
    pub(super) members: &'a M,
}

/// How the holder of a ticket knows the members, and they know its ticket.
pub(super) trait Members {
    fn live(&self) -> Vec<NodeId>;

    /// Waits until there is a live member, and returns those by which the holder has come in.
    async fn contacts(&self) -> Vec<NodeId>;

    /// Lets the members know the new ticket of the endpoint.
    async fn announce_ticket(&self);
}

impl Members for Context {
    fn live(&self) -> Vec<NodeId> {
        member_ids(&self.gossip, |member| member.status().is_live())
    }

    async fn contacts(&self) -> Vec<NodeId> {
        self.gossip.wait_for(|members| members.iter().any(|it| it.status().is_live())).await;
        let joined = self.join_status.last_attempts();
        joined.into_iter().filter_map(|attempt| attempt.outcome.ok()).take(MAX_ASKED).collect()
    }

    async fn announce_ticket(&self) {
        let current = self.profile.lock().await;
        // The record has the ticket, too. The profile was accepted before.
        self.gossip.change(current.profile.clone()).await.unwrap_or_default();
    }
}

impl<M: Members> Renewer<'_, M> {
    pub(super) async fn keep_renewed(&self) {
        let admitter = &self.admitter;
        let mut changes = admitter.policy.subscribe();
        let mut renewal = Renewal {
            pause: 0..0,
            failures: 0,
            issuer: None,
            other_keys: BTreeMap::new(),
            warned_at: 0,
            unsaved_ticket: None,
            unsaved_lifetime: None,
            rng: StdRng::seed_from_u64(admitter.endpoint.internals().session()),
        };
        let saved = self.load_lifetime().await;
        *admitter.learned_lifetime.lock() = saved;
        loop {
            self.save_again(&mut renewal).await;
            let policy = admitter.policy();
            match admitter.own_ticket().map(|ticket| ticket.not_after) {
                Some(end) if policy.is_self_issued => {
                    let is_due = end <= admitter.now() + policy.lifetime / 2;
                    if let Some(ticket) = is_due.then(|| admitter.self_issued_ticket()).flatten() {
                        self.use_ticket(ticket).await;
                    }
                }
                Some(end) if admitter.own_denial().is_none() => {
                    renewal.set_other_keys(self.other_keys());
                    if !renewal.pause.contains(&admitter.now()) {
                        self.renew(&mut renewal, end).await;
                    }
                }
                _ => {
                    if let Some(ticket) = admitter.replace_expired() {
                        self.use_ticket(ticket).await;
                    }
                }
            }
            if timeout(CHECK_INTERVAL, changes.changed()).await.is_ok() {
                renewal.ask_now();
            }
        }
    }

    async fn renew(&self, renewal: &mut Renewal, end: u64) {
        let lifetime = self.admitter.lifetime_until(end);
        let assumed = lifetime.unwrap_or_else(|| self.admitter.policy().lifetime);
        let is_due = end <= self.admitter.now().saturating_add(assumed / 2);
        let reply = self.ask_members(renewal, is_due).await;
        let now = self.admitter.now();
        let left = end.saturating_sub(now);
        // The issuer that has replied may still have the former key.
        let may_be_replaced = matches!(reply, Reply::NotDue) && !renewal.other_keys.is_empty();
        let learned = match reply {
            Reply::Renewed(ticket) => {
                renewal.unsaved_ticket = None;
                if let Err(error) = self.save_ticket(ticket.clone()).await {
                    let error = with_causes(&error);
                    warn!(
                        "{error}; the renewed ticket is lost if this node ends before it can save it"
                    );
                    renewal.unsaved_ticket = Some(ticket.clone());
                }
                self.use_ticket(ticket).await;
                let end = self.admitter.own_ticket().map_or(end, |ticket| ticket.not_after);
                info!(until = %Timestamp(end), "renewed the ticket of this node");
                Lifetime::at_most_half_over(lifetime, end, now)
            }
            Reply::NotDue => Lifetime::at_most_half_over(lifetime, end, now),
            Reply::Alone => return renewal.warn(end, now, lifetime),
            Reply::NoIssuer => {
                let max = if is_due { (left / 16).min(MAX_RETRY_SECONDS) } else { left / POLLS };
                renewal.back_off(now, max);
                return renewal.warn(end, now, lifetime);
            }
        };
        let interval = learned.end.saturating_sub(now) / POLLS;
        if may_be_replaced {
            renewal.back_off(now, interval);
        } else {
            renewal.failures = 0;
            renewal.pause = now..now + interval;
        }
        let before = self.admitter.learned_lifetime.lock().replace(learned);
        if before != Some(learned) {
            let saved = self.save_lifetime(learned).await;
            let has_warned = renewal.unsaved_ticket.is_some() || renewal.unsaved_lifetime.is_some();
            renewal.unsaved_lifetime = saved.is_err().then_some(learned);
            if !has_warned && let Err(error) = saved {
                warn!("{}; this node keeps trying", with_causes(&error));
            }
        }
    }

    /// Writes what a full disk has refused before.
    async fn save_again(&self, renewal: &mut Renewal) {
        if let Some(ticket) = renewal.unsaved_ticket.take() {
            if self.has_other_ticket_in_file(&ticket).await {
                debug!("the file has another ticket now, so the renewed one is not saved");
            } else if self.save_ticket(ticket.clone()).await.is_ok() {
                info!("saved the renewed ticket");
            } else {
                renewal.unsaved_ticket = Some(ticket);
            }
        }
        if let Some(lifetime) = renewal.unsaved_lifetime
            && self.save_lifetime(lifetime).await.is_ok()
        {
            renewal.unsaved_lifetime = None;
        }
    }

    /// Whether the file has a ticket that `renewed` does not succeed. The operator has put it there then.
    async fn has_other_ticket_in_file(&self, renewed: &[u8]) -> bool {
        let Some(file) = self.admitter.policy().ticket_file.clone() else { return false };
        let in_file = self.admitter.on_disk(move |_| load_ticket(&file)).await;
        in_file.is_ok_and(|old| Ticket::unverified(&old).is_ok() && !is_successor(renewed, &old))
    }

    /// Asks until an issuer replies. Any member can send the same ticket back, so that reply suffices only
    /// while this node expects no new one.
    async fn ask_members(&self, renewal: &mut Renewal, is_due: bool) -> Reply {
        let endpoint = &self.admitter.endpoint;
        let candidates = self.candidates(renewal).await;
        let expects_new = is_due || !renewal.other_keys.is_empty();
        let mut outcome = if candidates.is_empty() { Reply::Alone } else { Reply::NoIssuer };
        for node in candidates {
            let request = TicketRequest::Renew(endpoint.ticket()).encode();
            let reply = self.protocols.call_bytes(node, TICKETS_PROTOCOL, request).await;
            let reply = reply.inspect_err(|error| debug!(%node, %error, "no ticket was renewed"));
            let Ok(ticket) = reply else { continue };
            if ticket == endpoint.ticket() {
                renewal.issuer = Some(node);
                outcome = Reply::NotDue;
                if !expects_new {
                    break;
                }
            } else if is_successor(&ticket, &endpoint.ticket())
                && endpoint.admits(endpoint.node(), &ticket).is_ok()
            {
                renewal.issuer = Some(node);
                return Reply::Renewed(ticket);
            }
        }
        outcome
    }

    /// Returns the nodes to ask: first those that are likely to be issuers, then random members.
    async fn candidates(&self, renewal: &mut Renewal) -> Vec<NodeId> {
        let joined = timeout(JOIN_TIMEOUT, self.members.contacts()).await.unwrap_or_default();
        renewal.other_keys = self.other_keys();
        let live = self.members.live();
        let of_other_keys = renewal.other_keys.values().flatten().copied();
        let likely = renewal.issuer.into_iter().chain(joined).chain(of_other_keys);
        let likely = likely.filter(|node| live.contains(node));
        let has_key = self.admitter.policy().issuing.issuer.is_some();
        let mut nodes = Vec::from_iter(has_key.then(|| self.admitter.endpoint.node()));
        for node in likely.chain(live.sample(&mut renewal.rng, MAX_ASKED).copied()) {
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        nodes
    }

    /// Returns the value of [`Renewal::other_keys`]. One of those keys may have replaced that of this ticket.
    fn other_keys(&self) -> BTreeMap<NodeId, Vec<NodeId>> {
        let admitter = &self.admitter;
        let mut keys = BTreeMap::<_, Vec<_>>::new();
        if admitter.policy().tickets().is_none_or(|tickets| tickets.issuers().len() < 2) {
            return keys;
        }
        let own = Ticket::unverified(&admitter.endpoint.ticket()).ok().map(|(_, key)| key);
        for node in self.members.live() {
            if let Some((_, key)) = admitter.ticket_of(node).filter(|(_, key)| Some(*key) != own) {
                let members = keys.entry(key).or_default();
                members.extend((members.len() < MAX_ASKED).then_some(node));
            }
        }
        keys
    }

    async fn save_ticket(&self, ticket: Bytes) -> Result<(), StateError> {
        let Some(file) = self.admitter.policy().ticket_file.clone() else { return Ok(()) };
        self.admitter.on_disk(move |_| replace_file(&file, &ticket)).await
    }

    async fn use_ticket(&self, ticket: Bytes) {
        self.admitter.endpoint.set_ticket(ticket);
        self.members.announce_ticket().await;
    }

    async fn load_lifetime(&self) -> Option<Lifetime> {
        let file = self.admitter.state_dir.as_ref()?.lifetime_file();
        let bytes = self.admitter.on_disk(move |_| read_file(&file)).await.ok()??;
        let (end, seconds) = str::from_utf8(&bytes).ok()?.trim().split_once(' ')?;
        Some(Lifetime { end: end.parse().ok()?, seconds: seconds.parse().ok()? })
    }

    async fn save_lifetime(&self, Lifetime { end, seconds }: Lifetime) -> Result<(), StateError> {
        let Some(file) = self.admitter.state_dir.as_ref().map(StateDir::lifetime_file) else {
            return Ok(());
        };
        let text = format!("{end} {seconds}\n");
        self.admitter.on_disk(move |_| replace_file(&file, text.as_bytes())).await
    }
}

impl Admitter {
    /// Returns the lifetime in seconds of this node's ticket with this end, if an issuer has shown it.
    pub(super) fn lifetime_until(&self, end: u64) -> Option<u64> {
        self.learned_lifetime.lock().filter(|it| it.end == end).map(|it| it.seconds)
    }
}

impl Renewal {
    fn back_off(&mut self, now: u64, max_seconds: u64) {
        let base = Duration::from_secs(MIN_RETRY_SECONDS);
        let retry = Retry { base, cap: Duration::from_secs(max_seconds), ..Retry::default() };
        self.pause = now..now + retry.wait(2 * self.failures + 1, &mut self.rng).as_secs();
        self.failures = (self.failures + 1).min(MAX_FAILURES);
    }

    fn ask_now(&mut self) {
        self.pause = 0..0;
        self.failures = 0;
    }

    fn set_other_keys(&mut self, keys: BTreeMap<NodeId, Vec<NodeId>>) {
        if keys.keys().any(|key| !self.other_keys.contains_key(key)) {
            self.ask_now();
        }
        self.other_keys = keys;
    }

    /// Warns in the last third of the lifetime: daily, or more often as the end comes near.
    fn warn(&mut self, end: u64, now: u64, lifetime: Option<u64>) {
        let left = end.saturating_sub(now);
        if is_late(left, lifetime) && now.abs_diff(self.warned_at) >= (left / 2).clamp(1, DAY) {
            self.warned_at = now;
            warn!(
                "the ticket of this node expires at {}, and no member has renewed it; start the node \
                 that has the issuer's key, or have a new ticket issued",
                Timestamp(end)
            );
        }
    }
}

impl Lifetime {
    /// Corrects what was known by the reply of an issuer, whose ticket has at least half of its time left.
    fn at_most_half_over(known: Option<u64>, end: u64, now: u64) -> Self {
        let left = end.saturating_sub(now);
        Self { end, seconds: known.map_or(left, |known| known.clamp(left, left.saturating_mul(2))) }
    }
}

fn is_late(left: u64, lifetime: Option<u64>) -> bool {
    left < lifetime.map_or(DEFAULT_WARN_SECONDS, |lifetime| lifetime / 3)
}

/// Whether `new` is the ticket `old` with a later end, by the same key or by another.
fn is_successor(new: &[u8], old: &[u8]) -> bool {
    let (Ok((new, _)), Ok((old, _))) = (Ticket::unverified(new), Ticket::unverified(old)) else {
        return false;
    };
    new.not_after > old.not_after && Ticket { not_after: old.not_after, ..new } == old
}

/// How often the date is checked. The system clock may be set at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long an attempt waits for a first member.
const JOIN_TIMEOUT: Duration = Duration::from_secs(3);
/// The members of each kind that are asked in one attempt.
const MAX_ASKED: usize = 8;
/// A node asks its issuer again after this part of the time that is left.
const POLLS: u64 = 64;
/// The back-off, which grows fourfold with each failure. The maximum applies once the ticket is due.
const MIN_RETRY_SECONDS: u64 = 30;
const MAX_RETRY_SECONDS: u64 = 3600;
const MAX_FAILURES: u32 = 10;
/// How long before its end a node warns of a ticket that no issuer has replied about.
const DEFAULT_WARN_SECONDS: u64 = 30 * DAY;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_begin_in_the_last_third_of_the_lifetime() {
        for lifetime in [3600, DAY, 365 * DAY] {
            let first = Lifetime::at_most_half_over(None, lifetime, 0);
            let later = Lifetime::at_most_half_over(Some(first.seconds), lifetime, lifetime / 3);
            let left = [lifetime / 3, lifetime / 3 - 1];
            assert_eq!(left.map(|left| is_late(left, Some(later.seconds))), [false, true]);
        }
    }
}
