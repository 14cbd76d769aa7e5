//! What a node does that has the issuer's key: it invites, and serves requests for tickets.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bytes::Bytes;
use rand::{RngExt, rand_core::UnwrapErr, rngs::SysRng};
use rumormill_endpoint::{MAX_NAME, Ticket};
use rumormill_gossip::Gossip;
use rumormill_identity::SecretKey;
use rumormill_protocol::{Caller, Protocol, TICKETS_PROTOCOL};
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tracing::{info, warn};
use zeroize::Zeroizing;

use super::{Admitter, DAY, task::Context};
use crate::{
    config::Preset,
    tickets::{
        Entry, Invitation, IssueRefusal, IssuerKey, Ledger, Redeem, StateError, TicketRequest,
    },
};

/// Why a node makes no invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InviteError {
    /// The node has no address at which a new one could reach it.
    #[error("this node advertises no address; set listen, or advertise")]
    NoAddress,
    /// The node does not have the key of an issuer.
    #[error(
        "this node has no issuer's key; invite at the node that `rumormill init` has made, or set \
         admission.issuer_key"
    )]
    NoIssuerKey,
    /// The cluster admits by a secret.
    #[error("this cluster needs no invitations: give the new node the cluster's secret")]
    Secret,
}

impl Admitter {
    /// Returns an invitation that leads to these addresses of this node.
    pub(crate) fn invite(
        &self,
        valid_for: Duration,
        preset: Preset,
        addresses: Vec<Addr>,
    ) -> Result<Invitation, InviteError> {
        let policy = self.policy();
        let has_secret = !policy.issuing.of_secrets.is_empty();
        let no_key = if has_secret { InviteError::Secret } else { InviteError::NoIssuerKey };
        let issuer = policy.issuing.issuer.as_ref().ok_or(no_key)?;
        let seed = Zeroizing::new(UnwrapErr(SysRng).random());
        let not_after = self.now() + valid_for.as_secs().min(MAX_INVITATION_SECONDS);
        let holder = SecretKey::from_bytes(&seed).node();
        let invitation = Invitation {
            seed,
            ticket: self.endpoint.sign_invitation(issuer.key(), holder, not_after),
            issuer: issuer.id(),
            other_issuers: Vec::new(),
            not_after,
            cluster: self.endpoint.cluster().into(),
            preset: preset.name().into(),
            addresses,
        };
        Some(invitation.with_issuers(self.accepted_issuers()))
            .filter(|it| !it.addresses.is_empty())
            .ok_or(InviteError::NoAddress)
    }
}

impl Context {
    pub(super) fn tickets_protocol(&self) -> Protocol {
        let handler = async |(admitter, gossip): (Arc<Admitter>, Arc<Gossip>),
                             caller: Caller,
                             request: Bytes| {
            let issued = admitter.on_disk(move |this| this.issue(&gossip, caller.node(), &request));
            issued.await.unwrap_or(Err(IssueRefusal::NotSaved)).map_err(IssueRefusal::encode)
        };
        let state = (self.admitter.clone(), self.gossip.clone());
        Protocol::bytes(TICKETS_PROTOCOL, state, handler).concurrency(1)
    }
}

impl Admitter {
    /// Returns a ticket for the caller, once the ledger has it.
    fn issue(
        &self,
        gossip: &Gossip,
        caller: NodeId,
        request: &Bytes,
    ) -> Result<Bytes, IssueRefusal> {
        let policy = self.policy();
        let (Some(issuer), Some(ledger)) = (&policy.issuing.issuer, &policy.ledger) else {
            return Err(IssueRefusal::NoIssuer);
        };
        let not_after = self.now() + policy.lifetime;
        let ticket = match TicketRequest::decode(request).ok_or(IssueRefusal::Invalid)? {
            TicketRequest::Renew(signed) => {
                let old = self.endpoint.admits(caller, &signed).ok().flatten();
                let old = old.ok_or(IssueRefusal::Invalid)?;
                if !Ticket::unverified(&signed).is_ok_and(|(_, id)| id == issuer.id()) {
                    return Err(IssueRefusal::NoIssuer);
                }
                self.renew(ledger, old, not_after).map_err(not_saved)?
            }
            TicketRequest::Redeem(redeem)
                if self.endpoint.is_invited(caller) && redeem.is_proven(caller) =>
            {
                let redeemed = self.redeem(issuer, ledger, gossip, caller, &redeem);
                redeemed
                    .inspect_err(|why| warn!(node = %redeem.node, "refused an invitation: {why}"))?
            }
            TicketRequest::Redeem(_) => return Err(IssueRefusal::Invalid),
        };
        Ok(issuer.sign(&ticket))
    }

    /// Returns the ticket with a later end. One that would gain little stays as it is, so that no member
    /// fills the ledger.
    fn renew(&self, ledger: &Ledger, old: Ticket, not_after: u64) -> Result<Ticket, StateError> {
        let min_end = not_after - self.policy().lifetime / 4;
        let is_recent =
            |it: &Ticket| it.not_after > min_end && it.serial == old.serial && it.node == old.node;
        if let Some(recent) = ledger.tickets()?.into_iter().chain([old.clone()]).rfind(is_recent) {
            return Ok(Ticket { not_after: recent.not_after, ..old });
        }
        let ticket = Ticket { not_after, ..old };
        ledger.compact(self.now().saturating_sub(MAX_INVITATION_SECONDS))?;
        ledger.add(&ticket).map(|()| ticket)
    }

    fn redeem(
        &self,
        issuer: &IssuerKey,
        ledger: &Ledger,
        gossip: &Gossip,
        invitation: NodeId,
        redeem: &Redeem,
    ) -> Result<Ticket, IssueRefusal> {
        let entries = ledger.entries().map_err(not_saved)?;
        let node = redeem.node;
        let policy = self.policy();
        let mut ticket = IssuerKey::ticket_for(node, "", self.now() + policy.lifetime);
        let is_removed = self.revoked.lock().serials_of(issuer.id()).contains(&ticket.serial);
        match entries.iter().find(|entry| entry.invitation == Some(invitation)) {
            // The reply may have been lost.
            Some(used) if used.ticket.node == node && !is_removed => {
                return Ok(used.ticket.clone());
            }
            Some(_) => return Err(IssueRefusal::Used),
            None if is_removed => return Err(IssueRefusal::Removed),
            None => (),
        }
        let issued = self.in_force(issuer, entries.into_iter().map(|entry| entry.ticket));
        let issued = issued.into_iter().map(|ticket| (ticket.node, ticket.name));
        let members = gossip.live_members().into_iter().map(|member| (member.node, member.name));
        let names = issued.chain(members).chain([(self.endpoint.node(), policy.name.clone())]);
        let taken = names.filter(|(holder, _)| *holder != node).map(|(_, name)| name).collect();
        ticket.name = free_name(redeem, &taken).ok_or(IssueRefusal::NameTaken)?;
        ledger
            .append(&Entry { ticket: ticket.clone(), invitation: Some(invitation) })
            .map_err(not_saved)?;
        info!(%node, name = ?ticket.name, "issued a ticket for an invitation");
        Ok(ticket)
    }

    /// Returns those of an issuer's tickets that are neither expired nor revoked.
    pub(super) fn in_force(
        &self,
        issuer: &IssuerKey,
        tickets: impl Iterator<Item = Ticket>,
    ) -> Vec<Ticket> {
        let now = self.now();
        let revoked = self.revoked.lock().serials_of(issuer.id());
        tickets.filter(|it| it.not_after >= now && !revoked.contains(&it.serial)).collect()
    }
}

/// Returns the name that was asked for if it is free, or else a default name with a number behind it.
fn free_name(
    Redeem { name, is_name_default, .. }: &Redeem,
    taken: &BTreeSet<Box<str>>,
) -> Option<Box<str>> {
    if name.is_empty() || !taken.contains(name) {
        return Some(name.clone());
    }
    let mut numbered =
        (2..).take(taken.len()).map(|number: usize| format!("{name}-{number}").into_boxed_str());
    numbered
        .find(|name| !taken.contains(name))
        .filter(|name| *is_name_default && name.len() <= MAX_NAME)
}

fn not_saved(error: StateError) -> IssueRefusal {
    warn!("{}; this node issues no tickets until that works", with_causes(&error));
    IssueRefusal::NotSaved
}

/// The ledger keeps each ticket this long after its end, so it knows all used invitations that are valid.
const MAX_INVITATION_SECONDS: u64 = 30 * DAY;
