//! Keeps the ledgers of nodes with the same issuer's key alike, so that they give each name only once.
//!
//! An issuer asks each member once whether it has the key, and reads the ledgers of those that have. It also
//! notes the tickets that members present. Before it gives a name, it reserves that at all live issuers in
//! the order of their ids, so of two that want the same name one gets it. An issuer that does not reply is
//! passed over, since a second issuer is there for the time when the first is away.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::Ticket;
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_protocol::{CallError, Caller, ErrorKind, Protocol};
use rumormill_transport_api::{NodeId, with_causes};
use tokio::{
    sync::broadcast::error::RecvError,
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};
use tracing::{debug, warn};

use super::{Admitter, task::Context};
use crate::{
    member_lookup::{find, member_ids},
    tickets::{
        Entry, IssuerKey, StateError,
        ledger_request::{
            GRANTED, LEDGER_PROTOCOL, LedgerRequest, decode_entries, encode_entries, proven,
            with_proof,
        },
    },
};

/// What an issuer knows of the others.
#[derive(Debug, Default)]
pub(super) struct OtherIssuers {
    /// The nodes that have shown that they have the key, at most [`MAX_ISSUERS`].
    nodes: BTreeSet<NodeId>,
    /// The listed members that have said whether they have it, each with the epoch of that run.
    asked: BTreeMap<NodeId, u64>,
    /// The ticket that each issuer is about to sign, and until when its name is reserved.
    reserved: BTreeMap<NodeId, (Ticket, Instant)>,
}

/// Why a call has no reply of an issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NoReply {
    Failed,
    NoIssuer,
}

impl OtherIssuers {
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.nodes.contains(&node)
    }

    fn add(&mut self, node: NodeId) {
        if self.nodes.len() < MAX_ISSUERS {
            self.nodes.insert(node);
        }
    }

    /// Returns the next members to ask whether they have the key.
    fn unasked(&mut self, members: &[MemberInfo]) -> Vec<(NodeId, u64)> {
        let is_live = |node: &NodeId| find(members, *node).is_some_and(|it| it.status().is_live());
        self.asked.retain(|node, _| is_live(node));
        if self.nodes.len() == MAX_ISSUERS {
            self.nodes.retain(is_live);
        }
        let alive = members.iter().filter(|member| member.status() == MemberStatus::Alive);
        let runs = alive.map(|member| (member.node, member.version.epoch));
        let unasked = runs.filter(|(node, epoch)| self.asked.get(node) != Some(epoch));
        unasked.take(if self.nodes.len() < MAX_ISSUERS { MAX_ASKED } else { 0 }).collect()
    }
}

impl Context {
    pub(super) fn ledger_protocol(&self) -> Protocol {
        let handler = async |admitter: Arc<Admitter>, caller: Caller, request: Bytes| {
            let caller = caller.node();
            let key = admitter.policy().issuing.issuer.clone();
            let message = key.as_ref().and_then(|key| proven(key.id(), caller, &request));
            let (Some(key), Some(message)) = (key, message) else { return Ok(Bytes::new()) };
            admitter.other_issuers.lock().add(caller);
            let request = LedgerRequest::decode(message).ok_or_else(Bytes::new)?;
            let reply = admitter.on_disk(move |this| this.serve_issuer(caller, request)).await;
            let reply = reply.map_err(|error| Bytes::from(with_causes(&error)))?;
            Ok(with_proof(&key, admitter.endpoint.node(), &reply).into())
        };
        Protocol::bytes(LEDGER_PROTOCOL, self.admitter.clone(), handler).concurrency(2)
    }

    /// Updates the ledger when members or the configuration change, and now and then.
    pub(super) async fn keep_ledger_current(&self) {
        let mut policy = self.admitter.policy.subscribe();
        let mut key = None;
        let mut has_failed = false;
        while policy.wait_for(|policy| policy.issuer().is_some()).await.is_ok() {
            let mut events = self.gossip.events();
            let current = policy.borrow().issuing.issuer.as_ref().map(IssuerKey::id);
            if key.is_some() && key != current {
                *self.admitter.other_issuers.lock() = OtherIssuers::default();
            }
            key = current;
            let has_more = self.find_issuers().await;
            let updated = self.update_ledger().await;
            if let (Err(error), false) = (&updated, has_failed) {
                warn!("{}; the ledger may lack tickets until that works", with_causes(error));
            }
            has_failed = updated.is_err();
            sleep_until(Instant::now() + MIN_PAUSE).await;
            tokio::select! {
                biased;
                _ = policy.changed() => (),
                event = events.recv() => if matches!(event, Err(RecvError::Closed)) { return },
                () = sleep_until(Instant::now() + if has_more { Duration::ZERO } else { MAX_PAUSE }) => (),
            }
        }
    }

    /// Notes the tickets of listed members that this key has signed elsewhere, or after a backup.
    pub(super) async fn note_tickets_of_members(&self) -> Result<(), StateError> {
        let members = member_ids(&self.gossip, |_| true);
        let noted = self.admitter.on_disk(move |this| {
            let policy = this.policy();
            let Some(issuer) = policy.issuer() else { return Ok(()) };
            let issued = this.read_ledger()?;
            let entry = |node: NodeId| {
                let signed = this.endpoint.peer_ticket(node)?;
                let (ticket, id) = Ticket::unverified(&signed).ok()?;
                let known = issued.latest(&ticket);
                let is_new = known.as_ref().is_none_or(|it| it.ticket.not_after < ticket.not_after);
                let is_wanted =
                    id == issuer.key.id() && is_new && !ticket.name.contains(char::is_control);
                is_wanted.then(|| this.endpoint.admits(node, &signed).ok())??;
                let entry = Entry::first_seen(ticket, this.now());
                Some(Entry {
                    lifetime: known.and_then(|it| it.lifetime).or(entry.lifetime),
                    ..entry
                })
            };
            let entries: Vec<_> = members.into_iter().filter_map(entry).collect();
            if entries.is_empty() { Ok(()) } else { this.note(issuer, entries) }
        });
        noted.await
    }

    /// Returns this node and the live members that have its key, after a short search for new ones.
    pub(super) async fn live_issuers(&self) -> BTreeSet<NodeId> {
        drop(timeout(CALL_TIMEOUT, self.find_issuers()).await);
        self.known_live_issuers().into_iter().chain([self.admitter.endpoint.node()]).collect()
    }

    /// Returns whether no issuer has the name of the entry for another node. Removes those that do not reply.
    pub(super) async fn reserve_name(&self, entry: &Entry, issuers: &mut BTreeSet<NodeId>) -> bool {
        let request = LedgerRequest::Reserve(entry.clone());
        for node in issuers.clone() {
            if node == self.admitter.endpoint.node() {
                if !self.admitter.reserve(node, &entry.ticket) {
                    return false;
                }
                continue;
            }
            match timeout(CALL_TIMEOUT, self.call_issuer(node, &request)).await {
                Ok(Ok(reply)) if reply == GRANTED => (),
                Ok(Ok(_)) => return false,
                Ok(Err(_)) | Err(_) => drop(issuers.remove(&node)),
            }
        }
        true
    }

    /// Gives a new entry to the other issuers. Those that miss it read it later.
    pub(super) async fn report_entry(&self, entry: &Entry, issuers: &BTreeSet<NodeId>) {
        let request = LedgerRequest::Note(entry.clone());
        let report = async {
            for node in issuers.iter().filter(|node| **node != self.admitter.endpoint.node()) {
                drop(self.call_issuer(*node, &request).await);
            }
        };
        drop(timeout(CALL_TIMEOUT, report).await);
    }

    fn known_live_issuers(&self) -> Vec<NodeId> {
        let known = self.admitter.other_issuers.lock().nodes.clone();
        member_ids(&self.gossip, |it| it.status().is_live() && known.contains(&it.node))
    }

    /// Asks some members whether they have the key. Returns whether there may be further ones to ask.
    async fn find_issuers(&self) -> bool {
        let members = self.gossip.members();
        let unasked = self.admitter.other_issuers.lock().unasked(&members);
        let mut asking = JoinSet::new();
        for (node, epoch) in unasked {
            let context = self.clone();
            asking.spawn(async move {
                let request = LedgerRequest::Read { digest: [0; 32], start: u32::MAX };
                if context.call_issuer(node, &request).await != Err(NoReply::Failed) {
                    context.admitter.other_issuers.lock().asked.insert(node, epoch);
                }
            });
        }
        asking.join_all().await.len() == MAX_ASKED
    }

    async fn update_ledger(&self) -> Result<(), StateError> {
        // First, since an issuer knows the lifetime of a ticket, and a member does not show it.
        for node in self.known_live_issuers() {
            let entries = self.read_ledger_of(node).await;
            let note = move |this: &Admitter| match this.policy().issuer() {
                Some(issuer) if !entries.is_empty() => this.note(issuer, entries),
                _ => Ok(()),
            };
            self.admitter.on_disk(note).await?;
        }
        self.note_tickets_of_members().await
    }

    /// Returns the entries of another issuer, unless they are the same as here.
    async fn read_ledger_of(&self, node: NodeId) -> Vec<Entry> {
        let digest = self.admitter.issued.lock().clone().digest();
        let mut entries = Vec::new();
        while entries.len() < MAX_ENTRIES {
            let request = LedgerRequest::Read { digest, start: entries.len() as u32 };
            let before = entries.len();
            entries.extend(decode_entries(
                &self.call_issuer(node, &request).await.unwrap_or_default(),
            ));
            if entries.len() == before {
                break;
            }
        }
        entries
    }

    async fn call_issuer(&self, node: NodeId, request: &LedgerRequest) -> Result<Vec<u8>, NoReply> {
        let key = self.admitter.policy().issuing.issuer.clone().ok_or(NoReply::Failed)?;
        let request = with_proof(&key, self.admitter.endpoint.node(), &request.encode());
        let is_older = |error: &CallError| {
            matches!(error.kind(), Some(ErrorKind::UnknownProtocol | ErrorKind::Unsupported))
        };
        let reply = match self.protocols.call_bytes(node, LEDGER_PROTOCOL, request).await {
            Ok(reply) => reply,
            Err(error) if is_older(&error) => return Err(NoReply::NoIssuer),
            Err(error) => {
                debug!(%node, %error, "a call about the ledger has failed");
                return Err(NoReply::Failed);
            }
        };
        let message = proven(key.id(), node, &reply).ok_or(NoReply::NoIssuer)?;
        self.admitter.other_issuers.lock().add(node);
        Ok(message.into())
    }
}

impl Admitter {
    fn serve_issuer(&self, caller: NodeId, request: LedgerRequest) -> Result<Vec<u8>, StateError> {
        match request {
            LedgerRequest::Read { digest, start } => {
                let issued = self.issued.lock().clone();
                if start == 0 && issued.digest() == digest {
                    return Ok(Vec::new());
                }
                let max =
                    self.endpoint.internals().named_sender(caller).map_or(0, |it| it.max_message());
                let max = max.saturating_sub(OVERHEAD).min(MAX_REPLY_BYTES);
                Ok(encode_entries(issued.entries().skip(start as usize), max))
            }
            LedgerRequest::Reserve(entry) => {
                Ok(if self.reserve(caller, &entry.ticket) { GRANTED.into() } else { Vec::new() })
            }
            LedgerRequest::Note(entry) => {
                self.policy().issuer().map_or(Ok(()), |issuer| self.note(issuer, vec![entry]))?;
                Ok(Vec::new())
            }
        }
    }

    /// Reserves the name of a ticket that `issuer` is about to sign, unless another node has it or is to get
    /// it. An issuer signs one ticket at a time, so this ends its last reservation.
    fn reserve(&self, issuer: NodeId, ticket: &Ticket) -> bool {
        let now = Instant::now();
        let removed = self.revoked.lock().serials();
        let is_rival = |other: &Ticket| {
            other.name == ticket.name
                && other.node != ticket.node
                && !removed.contains(&other.serial)
        };
        let mut others = self.other_issuers.lock();
        others.reserved.retain(|node, (_, until)| *node != issuer && *until > now);
        let issued = self.issued.lock().clone();
        let is_free = ticket.name != self.policy().name
            && !others.reserved.values().any(|(other, _)| is_rival(other))
            && self.holders(&issued).get(&*ticket.name).is_none_or(|holder| *holder == ticket.node);
        if is_free {
            others.reserved.insert(issuer, (ticket.clone(), now + RESERVATION_TIMEOUT));
        }
        is_free
    }
}

/// The other issuers that one keeps in step with. It learns the tickets of further ones from these, and from
/// members.
const MAX_ISSUERS: usize = 8;
/// The members that are asked at a time whether they have the key.
const MAX_ASKED: usize = 64;
/// The entries that are read from another issuer. Further ones are ignored.
const MAX_ENTRIES: usize = 1 << 20;
const MAX_REPLY_BYTES: usize = 32 << 10;
/// The proof, and the head of a reply.
const OVERHEAD: usize = 192;
/// How long a new node waits for another issuer, in each step.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A new node has given up by then.
const RESERVATION_TIMEOUT: Duration = Duration::from_secs(10);
/// The bounds of the time between two updates of the ledger.
const MIN_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
