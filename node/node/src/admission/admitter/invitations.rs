//! Makes and cancels invitations. Each is in the journal before an operator gets it.

use std::{sync::Arc, time::Duration};

use rand::{RngExt, rand_core::UnwrapErr, rngs::SysRng};
use rumormill_config::Preset;
use rumormill_identity::{SecretKey, Timestamp};
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tracing::warn;
use zeroize::Zeroizing;

use super::{Admitter, DAY, OpenInvitation};
use crate::tickets::{
    Entry, Invitation, StateError,
    journal::{Kind, Record},
};

/// Why a node makes no invitation.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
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
    /// The invitation could not be noted in the journal. The log has the file and the cause.
    #[error("this node cannot note the invitation on its disk; see its log, and try again")]
    NotSaved = 3,
    /// The cluster admits by a secret.
    #[error("this cluster needs no invitations: give the new node the cluster's secret")]
    Secret = 2,
}

rumormill_primitives::readable_debug!(InviteError);

/// Why an invitation was not cancelled.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum CancelError {
    /// The node does not have the key of an issuer, so none of its invitations works.
    #[error("this node has no issuer's key; cancel an invitation at the node that has made it")]
    NoIssuerKey,
    /// A file could not be read or written. The invitation may still work.
    #[error(transparent)]
    State(#[from] StateError),
    /// The node has no record of the invitation.
    #[error(
        "this node has no record of that invitation; cancel it at the node that has made it, or use \
         `rumormill cancel --all` if version 0.3 has made it here"
    )]
    Unknown,
    /// A node has its ticket from the invitation.
    #[error("{name:?} has used the invitation already; run `rumormill remove {node}`")]
    Used {
        /// That node.
        node: NodeId,
        /// The name in its ticket.
        name: Box<str>,
    },
}

rumormill_primitives::readable_debug!(CancelError);

impl Admitter {
    /// Returns an invitation that leads to these addresses of this node.
    pub fn invite(
        &self,
        valid_for: Duration,
        preset: Preset,
        addresses: Vec<Addr>,
    ) -> Result<Invitation, InviteError> {
        let policy = self.policy();
        let has_secret = !policy.issuing.of_secrets.is_empty();
        let no_key = if has_secret { InviteError::Secret } else { InviteError::NoIssuerKey };
        let issuer = policy.issuer().ok_or(no_key)?;
        let seed = Zeroizing::new(UnwrapErr(SysRng).random());
        let now = self.now();
        let not_after = now + valid_for.as_secs().min(MAX_INVITATION_SECONDS);
        let id = SecretKey::from_bytes(&seed).node();
        let invitation = Invitation {
            seed,
            ticket: self.endpoint.internals().sign_invitation(issuer.key.key(), id, not_after),
            issuer: issuer.key.id(),
            other_issuers: Vec::new(),
            not_after,
            cluster: self.endpoint.cluster().into(),
            preset: preset.name().into(),
            addresses,
        };
        let invitation = invitation.with_issuers(self.accepted_issuers());
        if invitation.addresses.is_empty() {
            return Err(InviteError::NoAddress);
        }
        let record = Record { until: not_after, ..Record::new(Kind::Invited, now, id) };
        let _disk = self.disk.lock();
        if let Err(error) = issuer.journal.append(&record) {
            warn!("{}; this node makes no invitations until that works", with_causes(&error));
            return Err(InviteError::NotSaved);
        }
        warn!(invitation = %id, until = %Timestamp(not_after), "made an invitation");
        Ok(invitation)
    }

    /// Cancels an invitation, and returns once that is on the disk.
    pub async fn cancel(self: &Arc<Self>, id: NodeId) -> Result<OpenInvitation, CancelError> {
        let cancelled = self.on_disk(move |this| {
            let policy = this.policy();
            let issuer = policy.issuer().ok_or(CancelError::NoIssuerKey)?;
            let issued = this.read_ledger()?;
            if let Some(Entry { ticket, .. }) = issued.use_of(id).filter(|it| !it.is_cancellation())
            {
                return Err(CancelError::Used { node: ticket.node, name: ticket.name.clone() });
            }
            let records = issuer.journal.read()?.whole;
            let record = records.iter().find(|it| it.kind == Kind::Invited && it.id == id);
            let invitation = OpenInvitation::of(record.ok_or(CancelError::Unknown)?);
            this.note(issuer, vec![Entry::cancellation(id)])?;
            warn!(invitation = %id, "cancelled an invitation");
            Ok(invitation)
        });
        cancelled.await
    }

    /// Cancels all invitations, and returns those that were listed as open.
    pub async fn cancel_all(self: &Arc<Self>) -> Result<Vec<OpenInvitation>, CancelError> {
        let open = self.on_disk(|this| this.cancel_all_as(this.endpoint.node())).await?;
        warn!(open = open.len(), "cancelled all invitations");
        Ok(open)
    }

    /// Cancels all invitations, unless that was done in this copy of the state directory. A backup does not know
    /// which of them were used or cancelled after it.
    pub(super) fn cancel_once_in(&self, copy: NodeId) -> Result<Vec<OpenInvitation>, CancelError> {
        let policy = self.policy();
        let records = policy.issuer().ok_or(CancelError::NoIssuerKey)?.journal.read()?.whole;
        let is_done = records.iter().any(|it| it.kind == Kind::CancelledAll && it.id == copy);
        if is_done { Ok(Vec::new()) } else { self.cancel_all_as(copy) }
    }

    fn cancel_all_as(&self, id: NodeId) -> Result<Vec<OpenInvitation>, CancelError> {
        let policy = self.policy();
        let issuer = policy.issuer().ok_or(CancelError::NoIssuerKey)?;
        let open = self.open_invitations()?;
        // The ledger is beside the key, so it keeps them cancelled even if the state directory is lost.
        self.note(issuer, open.iter().map(|it| Entry::cancellation(it.id)).collect())?;
        issuer.journal.append(&Record::new(Kind::CancelledAll, self.now(), id))?;
        Ok(open)
    }
}

/// The longest time for which an invitation is valid.
const MAX_INVITATION_SECONDS: u64 = 30 * DAY;
