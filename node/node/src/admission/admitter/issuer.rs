//! What a node does that has the issuer's key: it keeps the ledger, and serves requests for tickets.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use bytes::Bytes;
use rumormill_endpoint::{MAX_NAME, Ticket};
use rumormill_protocol::{Caller, Protocol, TICKETS_PROTOCOL};
use rumormill_transport_api::{NodeId, with_causes};
use tracing::warn;

use super::{Admitter, Issuer, task::Context, warn_of_damage};
use crate::tickets::{
    Entry, IssueRefusal, Issued, IssuerKey, Redeem, StateDir, StateError, TicketRequest, is_like_id,
};

/// What an invitation gets.
#[derive(PartialEq, Eq)]
enum Offer {
    /// The ticket that it got before. The reply may have been lost.
    Again(Ticket),
    New(Ticket),
}

impl Context {
    pub(super) fn tickets_protocol(&self) -> Protocol {
        let handler = async |context: Self, caller: Caller, request: Bytes| {
            context.issue(caller.node(), request).await.map_err(IssueRefusal::encode)
        };
        Protocol::bytes(TICKETS_PROTOCOL, self.clone(), handler).concurrency(1)
    }

    /// Returns a ticket for the caller, once the ledger has it.
    async fn issue(&self, caller: NodeId, request: Bytes) -> Result<Bytes, IssueRefusal> {
        let policy = self.admitter.policy();
        let issuer = policy.issuer().ok_or(IssueRefusal::NoIssuer)?;
        let ticket = match TicketRequest::decode(&request).ok_or(IssueRefusal::Invalid)? {
            TicketRequest::Renew(signed) => {
                self.admitter.on_disk(move |this| this.renew(caller, &signed)).await?
            }
            TicketRequest::Redeem(redeem)
                if self.admitter.endpoint.internals().is_invited(caller)
                    && redeem.is_proven(caller) =>
            {
                self.redeem(caller, &redeem)
                    .await
                    .inspect_err(|why| log_refusal(caller, &redeem, *why))?
            }
            TicketRequest::Redeem(_) => return Err(IssueRefusal::Invalid),
        };
        Ok(issuer.key.sign(&ticket))
    }

    /// Chooses a name that is free here and at the other live issuers, and notes the ticket.
    async fn redeem(&self, invitation: NodeId, redeem: &Redeem) -> Result<Ticket, IssueRefusal> {
        let admitter = &self.admitter;
        self.note_tickets_of_members().await.map_err(not_saved)?;
        let mut issuers = self.live_issuers().await;
        let members = self.gossip.live_members().into_iter().filter(|it| it.node != redeem.node);
        let mut taken: BTreeSet<_> = members.map(|member| member.name).collect();
        taken.insert(admitter.policy().name.clone());
        for _ in 0..MAX_NAME_ATTEMPTS {
            let offer = {
                let redeem = redeem.clone();
                let taken = taken.clone();
                move |this: &Admitter| this.offer(invitation, &redeem, taken)
            };
            let entry = match admitter.on_disk(offer.clone()).await? {
                Offer::Again(ticket) => return Ok(ticket),
                Offer::New(ticket) => Entry { invitation: Some(invitation), ..ticket.into() },
            };
            let Ticket { node, name, .. } = entry.ticket.clone();
            if !self.reserve_name(&entry, &mut issuers).await {
                taken.insert(name);
                continue;
            }
            let noted = entry.clone();
            if admitter.on_disk(move |this| this.accept(offer(this)?, noted)).await? {
                warn!(%node, ?name, %invitation, "issued a ticket for an invitation");
                self.report_entry(&entry, &issuers).await;
                return Ok(entry.ticket);
            }
        }
        Err(IssueRefusal::NameTaken)
    }
}

impl Admitter {
    pub(super) fn load_ledger(&self) -> Result<(), StateError> {
        let Some(ledger) = self.policy().ledger.clone() else { return Ok(()) };
        let lines = ledger.read()?;
        warn_of_damage(ledger.path(), lines.damaged);
        *self.issued.lock() = Arc::new(lines.whole.into_iter().collect());
        Ok(())
    }

    /// Reads the ledger, which other processes may have added to. It is empty without an issuer's key.
    pub(super) async fn issued(self: &Arc<Self>) -> Result<Arc<Issued>, StateError> {
        let has_ledger = self.policy().ledger.is_some();
        if has_ledger { self.on_disk(Self::read_ledger).await } else { Ok(Arc::default()) }
    }

    pub(super) fn read_ledger(&self) -> Result<Arc<Issued>, StateError> {
        let Some(ledger) = self.policy().ledger.clone() else { return Ok(Arc::default()) };
        let issued = Arc::new(Issued::from_iter(ledger.read()?.whole));
        *self.issued.lock() = issued.clone();
        Ok(issued)
    }

    /// Appends those entries to the ledger that say anything new.
    pub(super) fn note(
        &self,
        issuer: Issuer<'_>,
        mut entries: Vec<Entry>,
    ) -> Result<(), StateError> {
        let before = self.read_ledger()?;
        let mut issued = Issued::clone(&before);
        entries.retain(|entry| issued.add(entry.clone()));
        if entries.is_empty() {
            return Ok(());
        }
        issuer.ledger.compact()?;
        issuer.ledger.append(&entries)?;
        *self.issued.lock() = Arc::new(issued);
        let first = entries.iter().map(|it| &it.ticket).filter(|it| before.latest(it).is_none());
        self.warn_of_conflicts(&before, first);
        Ok(())
    }

    /// Returns the tickets that are not revoked. One that has expired keeps its name, since the clock may
    /// be wrong.
    pub(super) fn unrevoked<'a>(
        &self,
        issued: &'a Issued,
    ) -> impl Iterator<Item = &'a Ticket> + use<'a> {
        let issuer = self.policy().issuing.issuer.as_ref().map(IssuerKey::id);
        let is_revoked = issuer.map(|issuer| self.revoked.lock().test_for(issuer));
        issued.tickets().filter(move |ticket| is_revoked.as_ref().is_some_and(|test| !test(ticket)))
    }

    /// Returns the node that has each name. Of several it is the one whose ticket ends last, since version 0.3
    /// has given the name of an expired ticket again.
    pub(super) fn holders<'a>(&self, issued: &'a Issued) -> BTreeMap<&'a str, NodeId> {
        let mut tickets: Vec<_> = self.unrevoked(issued).collect();
        tickets.sort_by_key(|ticket| ticket.not_after);
        let mut holders = BTreeMap::new();
        holders.extend(tickets.into_iter().map(|ticket| (&*ticket.name, ticket.node)));
        holders
    }

    /// Logs new tickets whose name another node has. Issuers that could not reach each other have given it.
    fn warn_of_conflicts<'a>(&self, known: &Issued, new: impl Iterator<Item = &'a Ticket>) {
        let new: Issued = new.filter(|it| !it.name.is_empty()).cloned().map(Entry::from).collect();
        let known: BTreeSet<_> = self.unrevoked(known).map(|it| (&it.name, it.node)).collect();
        for Ticket { node, name, .. } in self.unrevoked(&new) {
            let holders = known.range((name, NodeId([0; 32]))..=(name, NodeId([u8::MAX; 32])));
            for (_, other) in holders.filter(|(_, other)| other != node) {
                warn!(?name, %node, %other, "two nodes have tickets with one name; remove one by its id");
            }
        }
    }

    /// Returns the ticket with a later end if half of its lifetime is over, and otherwise as it is. A ticket
    /// of another key is replaced if the ledger has it: that key was this issuer's.
    fn renew(&self, caller: NodeId, signed: &[u8]) -> Result<Ticket, IssueRefusal> {
        let policy = self.policy();
        let issuer = policy.issuer().ok_or(IssueRefusal::NoIssuer)?;
        let old =
            self.endpoint.admits(caller, signed).ok().flatten().ok_or(IssueRefusal::Invalid)?;
        let is_own = Ticket::unverified(signed).is_ok_and(|(_, id)| id == issuer.key.id());
        let now = self.now();
        let is_due = |entry: &Entry| {
            entry.ticket.not_after <= now + entry.lifetime.unwrap_or(policy.lifetime) / 2
        };
        let mut entry = Entry::first_seen(old.clone(), now);
        if is_own && entry.lifetime.is_none() && !is_due(&entry) {
            return Ok(old);
        }
        let known = self.read_ledger().map_err(not_saved)?.latest(&old);
        entry.lifetime = known.as_ref().and_then(|known| known.lifetime).or(entry.lifetime);
        let known_end = known.map_or(0, |known| known.ticket.not_after);
        if !is_own && known_end < old.not_after {
            return Err(IssueRefusal::NoIssuer);
        }
        // The replacement ends later, so an issuer that still has the former key does not replace it again.
        entry.ticket.not_after = known_end.max(old.not_after.saturating_add(u64::from(!is_own)));
        if is_due(&entry) {
            entry.ticket.not_after = now.saturating_add(entry.lifetime.unwrap_or(policy.lifetime));
        }
        self.note(issuer, vec![entry.clone()]).map_err(not_saved)?;
        Ok(entry.ticket)
    }

    /// Decides by the files of this node what an invitation gets. `taken` are names that the ledger may lack.
    fn offer(
        &self,
        invitation: NodeId,
        redeem: &Redeem,
        mut taken: BTreeSet<Box<str>>,
    ) -> Result<Offer, IssueRefusal> {
        let policy = self.policy();
        let issuer = policy.issuer().ok_or(IssueRefusal::NoIssuer)?;
        let issued = self.read_ledger().map_err(not_saved)?;
        let node = redeem.node;
        let is_removed = self.revoked.lock().serials().contains(&Ticket::serial_of(node));
        match issued.use_of(invitation) {
            Some(used) if used.is_cancellation() => return Err(IssueRefusal::Cancelled),
            Some(used) if used.ticket.node == node && !is_removed => {
                return Ok(Offer::Again(used.ticket.clone()));
            }
            Some(_) => return Err(IssueRefusal::Used),
            None if !self.is_on_record(issuer, &issued, invitation).map_err(not_saved)? => {
                return Err(IssueRefusal::Cancelled);
            }
            None if is_removed => return Err(IssueRefusal::Removed),
            None => (),
        }
        let of_others = self.holders(&issued).into_iter().filter(|(_, holder)| *holder != node);
        taken.extend(of_others.map(|(name, _)| name.into()));
        let name = free_name(redeem, &taken)?;
        let own = self.unrevoked(&issued).filter(|it| it.node == node && !it.name.is_empty());
        let own: Vec<_> = own.map(|ticket| &ticket.name).collect();
        if !own.is_empty() && !own.contains(&&name) {
            // It is a clone, or it is renamed. All versions ask again with a new key after this refusal.
            return Err(IssueRefusal::Removed);
        }
        Ok(Offer::New(IssuerKey::ticket_for(node, &name, self.now() + policy.lifetime)))
    }

    /// Whether the journal has the invitation. One that it lacks may have been made after a backup that was
    /// restored, and this node cannot know whether it was used or cancelled.
    fn is_on_record(
        &self,
        issuer: Issuer<'_>,
        issued: &Issued,
        invitation: NodeId,
    ) -> Result<bool, StateError> {
        let invitations = issuer.journal.invitations()?;
        // Keys without a note may also be an operator's. Only 0.3 has redeemed invitations that no journal has.
        if !invitations.has_records
            && issued.entries().any(|entry| entry.invitation.is_some())
            && self.state_dir.as_ref().is_some_and(StateDir::is_issuer_of_0_3)
        {
            return Ok(true);
        }
        Ok(invitations.allows(invitation))
    }

    /// Notes an entry if its name is still the one that is offered, and returns whether it is.
    fn accept(&self, offer: Offer, entry: Entry) -> Result<bool, IssueRefusal> {
        let policy = self.policy();
        let issuer = policy.issuer().ok_or(IssueRefusal::NoIssuer)?;
        let is_offered = matches!(offer, Offer::New(ticket) if ticket.name == entry.ticket.name);
        if is_offered {
            self.note(issuer, vec![entry]).map_err(not_saved)?;
        }
        Ok(is_offered)
    }
}

/// Returns the name that was asked for if it is free, or else a default name with a number behind it. A node
/// without a name gets one, since a ticket without a name would let it claim any.
fn free_name(redeem: &Redeem, taken: &BTreeSet<Box<str>>) -> Result<Box<str>, IssueRefusal> {
    let is_default = redeem.is_name_default || redeem.name.is_empty();
    let name = if redeem.name.is_empty() {
        format!("node-{}", &redeem.node.to_string()["node1".len()..][..8]).into()
    } else {
        redeem.name.clone()
    };
    let refusal = if is_like_id(&name) {
        IssueRefusal::NameIsId
    } else if taken.contains(&name) {
        IssueRefusal::NameTaken
    } else {
        return Ok(name);
    };
    let mut numbered =
        (2..taken.len() + 3).map(|number| format!("{name}-{number}").into_boxed_str());
    let free = numbered.find(|name| !taken.contains(name));
    free.filter(|name| is_default && name.len() <= MAX_NAME).ok_or(refusal)
}

fn log_refusal(invitation: NodeId, Redeem { node, name, .. }: &Redeem, why: IssueRefusal) {
    if why == IssueRefusal::Removed {
        warn!(%node, ?name, %invitation, "asked for a new key: this one is removed, or has another name");
    } else {
        warn!(%node, ?name, %invitation, "refused an invitation: {why}");
    }
}

fn not_saved(error: StateError) -> IssueRefusal {
    warn!("{}; this node issues no tickets until that works", with_causes(&error));
    IssueRefusal::NotSaved
}

/// The names that are tried for one invitation while other issuers have them.
const MAX_NAME_ATTEMPTS: usize = 16;
