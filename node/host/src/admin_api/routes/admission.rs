//! The routes that invite and remove nodes, cancel invitations, and list all that.

use std::time::Duration;

use hyper::StatusCode;
use rumormill_transport_api::{NodeId, excerpt, with_causes};
use tokio::task::spawn_blocking;

use super::{Reply, Request};
use crate::{
    admin::response::{HttpError, json_response},
    admin_api::resolve::{ResolveError, find_member},
    json,
    node::{AdmissionRecords, CancelError, KnownTicket, Node, OpenInvitation, RemovedNode},
    tickets::is_like_id,
};

pub(super) async fn list(request: Request<'_>) -> Reply {
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    let records = node.operator().admission_records().await.map_err(conflict)?;
    Ok(json_response(&json::AdmissionRecords::from(&records)))
}

pub(super) async fn invite(mut request: Request<'_>) -> Reply {
    let seconds = request.query.number("seconds", 3600)? as u64;
    if !(1..=2_592_000).contains(&seconds) {
        return Err(HttpError::bad_request("an invitation is valid for 1 second to 30 days"));
    }
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    let invited = spawn_blocking(move || node.operator().invite(Duration::from_secs(seconds)));
    let invitation = invited.await.map_err(|_| HttpError::node_ended())?.map_err(conflict)?;
    Ok(json_response(&json::Invited {
        invitation: invitation.reveal(),
        expires: invitation.expires().to_string(),
        id: invitation.id().to_string(),
    }))
}

pub(super) async fn cancel(mut request: Request<'_>) -> Reply {
    let text = request.query.required("invitation")?;
    let id = (text != "all").then(|| text.parse::<NodeId>()).transpose().map_err(|_| {
        HttpError::bad_request("invitation is `all`, or an id that `rumormill admission` lists")
    })?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    let cancelled = match id {
        Some(id) => node.operator().cancel_invitation(id).await.map(|it| vec![it]),
        None => node.operator().cancel_all_invitations().await,
    };
    match cancelled {
        Ok(all) => Ok(json_response(&Vec::from_iter(all.iter().map(json::OpenInvitation::from)))),
        Err(error @ CancelError::Unknown) => Err(HttpError::new(StatusCode::NOT_FOUND, error)),
        Err(error) => Err(conflict(error)),
    }
}

pub(super) async fn remove(mut request: Request<'_>) -> Reply {
    let text = request.query.required("node")?;
    let node = request.node()?;
    let _permit = request.acquire(|limits| &limits.actions).await?;
    request.conn.set_timeout(None);
    let id = find_to_remove(&node, &text).await?;
    let removal = node.operator().remove(id).await.map_err(conflict)?;
    Ok(json_response(&json::Removed {
        node: id.to_string(),
        name: removal.name.into(),
        has_secret: removal.has_secret,
        has_issuer_key: removal.has_issuer_key,
        live: Some(removal.live as u64),
        confirmed: Some(removal.confirmed as u64),
        saved: Some(removal.is_saved),
        ticket_known: Some(removal.is_ticket_known),
    }))
}

/// Finds a member; or a node that the ledger knows by this name, since it may have been away for long; or one
/// whose removal is repeated.
async fn find_to_remove(node: &Node, text: &str) -> Result<NodeId, HttpError> {
    let holders =
        Vec::from_iter(node.core().admitter().holders_in_ledger(text).await.map_err(conflict)?);
    match (find_member(node, text), &holders[..]) {
        (Ok(id), _) if is_like_id(text) => Ok(id),
        (_, [holder]) => Ok(*holder),
        (Err(error @ (ResolveError::NotFound { .. } | ResolveError::Short)), []) => {
            Ok(node.core().admitter().removed_by_name(text).ok_or(error)?)
        }
        // Even if only one of them runs, since a removal cannot be taken back.
        (_, several @ [_, _, ..]) => {
            let which = several.iter().map(NodeId::to_string).collect();
            Err(ResolveError::Ambiguous { text: excerpt(text), which }.into())
        }
        (found, []) => Ok(found?),
    }
}

fn conflict(error: impl std::error::Error) -> HttpError {
    HttpError::new(StatusCode::CONFLICT, with_causes(&error))
}

impl From<&AdmissionRecords> for json::AdmissionRecords {
    fn from(records: &AdmissionRecords) -> Self {
        Self {
            invitations: records.invitations.iter().map(Into::into).collect(),
            tickets: records.tickets.iter().map(Into::into).collect(),
            removals: records.removals.iter().map(Into::into).collect(),
        }
    }
}

impl From<&OpenInvitation> for json::OpenInvitation {
    fn from(OpenInvitation { id, made, expires, .. }: &OpenInvitation) -> Self {
        Self { id: id.to_string(), made: made.to_string(), expires: expires.to_string() }
    }
}

impl From<&KnownTicket> for json::KnownTicket {
    fn from(ticket: &KnownTicket) -> Self {
        Self {
            node: ticket.node.to_string(),
            name: ticket.name.to_string(),
            expires: ticket.expires.to_string(),
            issuer: ticket.issuer.map(|id| id.to_string()),
            invitation: ticket.invitation.map(|id| id.to_string()),
        }
    }
}

impl From<&RemovedNode> for json::RemovedNode {
    fn from(removed: &RemovedNode) -> Self {
        Self {
            serial: removed.serial.to_string(),
            node: removed.node.map(|id| id.to_string()),
            name: removed.name.to_string(),
            at: removed.at.map(|at| at.to_string()),
        }
    }
}
