//! What an operator does with a running node, or a program that runs it for one.

use std::time::Duration;
#[cfg(feature = "admin")]
use std::{net::SocketAddr, path::PathBuf};

use rumormill_gossip::{JoinError, KeyConflict};
use rumormill_identity::Timestamp;
use rumormill_node::NodeCore;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Delivery, NodeId, Transport};
use tokio::time::timeout;

use super::{
    AdmissionRecords, CancelError, Inner, InviteError, JoinAttempt, LastReload, Metrics, Node,
    NotReady, OpenInvitation, ReloadError, Removal, RemoveError, SourceStatus,
};
#[cfg(feature = "admin")]
use crate::admin::Hooks;
use crate::{
    config::{Difference, Loaded, Settings, Token},
    tickets::{Invitation, StateError},
};

/// What an operator does with a running [`Node`], or a program that runs it for one. [`Node::operator`] returns it.
///
/// The commands of the program `rumormill` do the same through the admin API.
///
/// ```
/// # use std::time::Duration;
/// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
/// let operator = node.operator();
/// if operator.is_ready() {
///     println!("{}", operator.invite(Duration::from_secs(3600))?.reveal());
/// } else {
///     println!("{:#?}", operator.join_attempts());
/// }
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Operator<'a>(pub(super) &'a Node);

/// # Joining and readiness
impl<'a> Operator<'a> {
    /// The name of the node's cluster.
    pub fn cluster(self) -> &'a str {
        self.0.endpoint().cluster()
    }

    /// The addresses that the node advertises to the other members now, the best first: the
    /// configured ones, or else those at which it listens. There, the addresses of this machine
    /// stand for an unspecified one (`0.0.0.0`, `[::]`), and change with them.
    pub fn advertised(self) -> Vec<Addr> {
        self.core().advertised()
    }

    /// The addresses at which the hosted broker listens, as bound; empty if there is none.
    #[cfg(feature = "broker")]
    pub fn broker_addresses(self) -> Vec<Addr> {
        self.core().broker_addresses().to_vec()
    }

    /// Whether the node takes part in the cluster: it listens, has not left, has found or founded its
    /// cluster, and its [`Readiness`](rumormill_state::Readiness) is not starting, draining or degraded.
    pub fn is_ready(self) -> bool {
        self.why_not_ready().is_none()
    }

    /// Why the node is not [ready](Self::is_ready); `None` if it is. Of several reasons, this is the one that
    /// has to be fixed first.
    pub fn why_not_ready(self) -> Option<NotReady> {
        match self.core().why_not_ready() {
            #[cfg(feature = "admin")]
            Some(NotReady::Starting) if self.0.is_unhealthy() => Some(NotReady::Unhealthy),
            reason => reason,
        }
    }

    /// Joins the cluster of the node at `addr`, in addition to the configured addresses: see
    /// [`Gossip::join`](rumormill_gossip::Gossip::join). If that member fails or leaves, the node joins the
    /// next one at this address. That ends when the member is forgotten, or ten minutes after its leave, and holds
    /// for the last 16 addresses.
    ///
    /// # Errors
    /// [`JoinError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, a conn to the node at `addr` may stay open, and that node may
    /// still send the members that it knows.
    pub async fn join(self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.core().join(addr).await
    }

    /// The last attempt to join at each address of [`Settings::join`], the latest first.
    /// At most 256 are remembered.
    pub fn join_attempts(self) -> Vec<JoinAttempt> {
        self.core().join_status().last_attempts()
    }

    /// What each source of [`Settings::discover`] has found. Empty once the node has left.
    pub fn sources(self) -> Vec<SourceStatus> {
        self.core().sources()
    }
}

/// # Configuration
impl<'a> Operator<'a> {
    /// The settings that are in force.
    pub fn settings(self) -> Settings {
        self.core().read_settings(Settings::clone)
    }

    /// Returns the keys that [`reload`](Self::reload) would change.
    ///
    /// # Errors
    /// As for [`reload`](Self::reload), as far as they can be known beforehand.
    pub fn check_reload(self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        self.0.check_key(loaded)?;
        let change = self.core().changes_of_reload::<ReloadError>(loaded)?;
        #[cfg(feature = "broker")]
        if let Some(hosted) = &self.inner().broker {
            hosted.check(&loaded.into())?;
        }
        Ok(change)
    }

    /// Applies another configuration, and the contents of the files that it names, to the running
    /// node: all of it or nothing. Returns the keys that have changed.
    ///
    /// Two keys have no effect here: the program applies `log.level`, and `leave.deadline` is read
    /// when the node leaves.
    ///
    /// # Errors
    /// [`ReloadError`]; no key has changed. Revocations, and new tokens in the files of the admin API, take effect
    /// even then.
    ///
    /// # Cancel safety
    /// If the future is dropped while it waits for another change of the profile, nothing has
    /// changed. If it is dropped later, some of the configuration may be in force.
    pub async fn reload(self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        let reloaded = self.0.apply(loaded).await;
        if !matches!(reloaded, Ok(_) | Err(ReloadError::Over)) {
            self.0.take_revocations_and_tokens(loaded);
        }
        *self.inner().last_reload.lock() = Some(LastReload::record(reloaded.is_ok()));
        reloaded
    }

    /// The last call of [`reload`](Self::reload) or [`reload_failed`](Self::reload_failed), if
    /// there was any.
    pub fn last_reload(self) -> Option<LastReload> {
        *self.inner().last_reload.lock()
    }

    /// Records a reload that has failed before [`reload`](Self::reload) could be called, because
    /// the configuration could not be read or was invalid.
    pub fn reload_failed(self) {
        *self.inner().last_reload.lock() = Some(LastReload::record(false));
    }

    /// The transports of the node.
    pub fn registry(self) -> &'a Registry {
        self.core().registry()
    }
}

/// # Admission
impl Operator<'_> {
    /// Returns an invitation with which one machine can join, within `valid_for` and at most 30 days. This
    /// node has to run when it is used. The call blocks until the invitation is noted on the disk.
    ///
    /// # Errors
    /// [`InviteError`].
    pub fn invite(self, valid_for: Duration) -> Result<Invitation, InviteError> {
        let preset = self.core().read_settings(|settings| settings.node.preset);
        self.core().admitter().invite(valid_for, preset, self.addresses_to_invite())
    }

    /// Cancels an invitation of this node by its [`id`](Invitation::id), and returns once that is on the disk.
    ///
    /// # Errors
    /// [`CancelError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not prevent it.
    pub async fn cancel_invitation(self, id: NodeId) -> Result<OpenInvitation, CancelError> {
        self.core().admitter().cancel(id).await
    }

    /// Cancels all invitations of this node, even those that it has no record of, and returns those that
    /// were listed as open. Invitations that it makes later work.
    ///
    /// # Errors
    /// [`CancelError::NoIssuerKey`], [`CancelError::State`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not prevent it.
    pub async fn cancel_all_invitations(self) -> Result<Vec<OpenInvitation>, CancelError> {
        self.core().admitter().cancel_all().await
    }

    /// Lists the open invitations of this node, and the tickets and removals that it knows.
    ///
    /// # Errors
    /// [`StateError::Io`] if the ledger or the journal cannot be read.
    pub async fn admission_records(self) -> Result<AdmissionRecords, StateError> {
        self.core().admission().records().await
    }

    /// Removes a member from the cluster for good, whether it runs or not: no ticket admits its key any
    /// more. This node needs the issuer's key or the cluster's secret.
    ///
    /// Returns once the removal is on the disk, and the live members have confirmed it or two seconds have
    /// passed. The others learn of it when they return. A removal can be repeated.
    ///
    /// # Errors
    /// [`RemoveError`].
    ///
    /// # Cancel safety
    /// Dropping the future may or may not prevent it.
    pub async fn remove(self, member: NodeId) -> Result<Removal, RemoveError> {
        let removal = self.core().admission().remove(member).await?;
        self.0.gossip().internals().recheck_tickets().await;
        let unlisted =
            self.0.wait_for_members(|members| members.iter().all(|it| it.node != member));
        drop(timeout(Duration::from_secs(1), unlisted).await);
        // After a restart, the member may be remembered without being listed.
        self.0.gossip().internals().removals().send(member).ok();
        Ok(removal)
    }

    /// When the ticket of this node ends, unless it is renewed; `None` if the cluster has no tickets.
    pub fn ticket_expires(self) -> Option<Timestamp> {
        self.core().admitter().own_ticket().map(|ticket| Timestamp(ticket.not_after))
    }

    /// When the next certificate of this node or its broker ends; `None` if none was read from a file. One
    /// whose renewal is overdue takes precedence.
    pub fn certificate_expires(self) -> Option<Timestamp> {
        self.core().certificates().check().map(|dates| dates.end)
    }

    /// Returns the result of the latest change of the broker's certificate files, once.
    #[doc(hidden)] // For the program, which reports it as a reload.
    pub fn take_renewal(self) -> Option<rumormill_transport_api::Result<()>> {
        #[cfg(feature = "broker")]
        if let Some(broker) = &self.inner().broker {
            return broker.take_renewal();
        }
        None
    }
}

/// # The end of the node
impl Operator<'_> {
    /// Waits until the node has left. Cancel-safe.
    pub async fn left(self) {
        let mut has_left = self.inner().has_left.subscribe();
        if has_left.wait_for(|has_left| *has_left).await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until another process continues with this node's key, and this one has ended because
    /// of it: see [`Gossip::key_conflict`](rumormill_gossip::Gossip::key_conflict).
    pub async fn key_conflict(self) -> KeyConflict {
        self.0.gossip().key_conflict().await
    }
}

/// # Metrics and the admin API
impl Operator<'_> {
    /// The metrics of the node at this moment. [`Node::prometheus`] returns them as text, and further ones.
    pub fn metrics(self) -> Metrics {
        let mut members = self.0.gossip().members();
        let replaced = super::replaced::successors(self.0, &members);
        members.retain(|member| !replaced.contains_key(&member.node));
        Metrics::of(self.0.endpoint(), self.0.gossip(), &members)
    }

    /// The path of the Unix socket that the node's admin API has made; `None` if there is none, or
    /// a service manager has opened it.
    #[cfg(feature = "admin")]
    pub fn admin_socket(self) -> Option<PathBuf> {
        self.inner().admin.socket()
    }

    /// The TCP address of the node's admin API, as bound, if it has one.
    #[cfg(feature = "admin")]
    pub fn admin_tcp(self) -> Option<SocketAddr> {
        self.inner().admin.tcp()
    }

    /// The token of `admin.token`, as last read. It allows all requests to the admin API over TCP.
    pub fn token(self) -> Option<Token> {
        self.inner().tokens.borrow().full.clone()
    }

    /// Connects the program to the admin API of the node; `None` if the API is off.
    #[cfg(feature = "admin")]
    pub fn hooks(self) -> Option<Hooks> {
        self.inner().admin.hooks()
    }
}

impl<'a> Operator<'a> {
    fn inner(self) -> &'a Inner {
        &self.0.0
    }

    fn core(self) -> &'a NodeCore {
        self.0.core()
    }

    /// Returns the addresses of streams, if there are any, since a closed port shows at once there.
    fn addresses_to_invite(self) -> Vec<Addr> {
        let is_stream = |addr: &Addr| {
            let transport = self.registry().transport(addr.scheme());
            transport.is_ok_and(|transport| transport.caps().delivery != Delivery::Datagram)
        };
        let (streams, others): (Vec<_>, _) =
            self.core().addresses_for_joiners().into_iter().partition(is_stream);
        if streams.is_empty() { others } else { streams }
    }
}
