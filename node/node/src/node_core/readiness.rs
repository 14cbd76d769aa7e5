//! Whether a node is ready, and the reasons for which it is not.

use std::fmt;

use rumormill_config::MutualTls;
use rumormill_gossip::Exclusion;
use rumormill_state::Readiness;

use super::NodeCore;

/// Why a node is not ready: see `Operator::why_not_ready`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum NotReady {
    /// It has found out that it half works.
    Degraded,
    /// Its program has set the readiness `Degraded`.
    DegradedByProgram,
    /// Its program or an operator has made it drain.
    Draining,
    /// It is still looking for its cluster: it has reached no member, or only nodes that are looking, too. A first node
    /// is in this state for some seconds, since a running cluster may find it, and while it waits for the members
    /// that it remembers.
    Joining,
    /// It leaves or has left, or another process has its key.
    Leaving,
    /// The cluster does not admit it, or no longer: it has another secret, ticket or cluster name. It goes on trying.
    /// `Operator::join_attempts` has the details.
    Refused,
    /// An operator has removed it from the cluster.
    Removed,
    /// Its program has not made it ready yet.
    Starting,
    /// Its own ticket does not admit it.
    TicketInvalid,
    /// Its service reports its health through the admin API, and no report says that it is healthy now.
    Unhealthy,
    /// It requires mutual TLS, and its certificate has expired.
    CertificateExpired,
}

impl NodeCore {
    /// Waits until the node has joined, and its topics are ready. Cancel-safe.
    pub async fn ready(&self) {
        self.join_status.wait_until_joined().await;
        self.gossip.topics_ready().await;
    }

    /// Returns the reason that has to be fixed first, or `None` if the node is ready. Only the caller knows of
    /// a service that is [`Unhealthy`](NotReady::Unhealthy), so this reports its node as starting.
    pub fn why_not_ready(&self) -> Option<NotReady> {
        let has_joined = self.join_status.has_joined();
        if self.is_leaving() || self.gossip.is_over() {
            return Some(NotReady::Leaving);
        }
        // Checked now, so that a publish right after this call agrees with its result.
        let exclusion = self.admission().check_exclusion();
        Some(match self.state.local().readiness() {
            _ if exclusion == Some(Exclusion::Removed) => NotReady::Removed,
            _ if self.admitter.own_denial().is_some() => NotReady::TicketInvalid,
            _ if self.has_expired_certificate() => NotReady::CertificateExpired,
            _ if exclusion.is_some() || self.join_status.is_cut_off() => NotReady::Refused,
            _ if !has_joined && self.join_status.was_refused() => NotReady::Refused,
            _ if !has_joined => NotReady::Joining,
            Readiness::Ready if !self.search.has_cluster() => NotReady::Joining,
            Readiness::Ready => return None,
            Readiness::Draining => NotReady::Draining,
            Readiness::Degraded if self.is_degraded() => NotReady::Degraded,
            Readiness::Degraded => NotReady::DegradedByProgram,
            _ => NotReady::Starting,
        })
    }

    fn has_expired_certificate(&self) -> bool {
        // All transports have the same certificate.
        let context = || self.registry.context(self.registry.schemes().next()?).ok();
        self.read_settings(|settings| settings.tls.required)
            && context().is_some_and(|it| it.extensions.get().is_some_and(MutualTls::has_expired))
    }

    /// Whether the node has found out that it half works.
    pub fn is_degraded(&self) -> bool {
        self.gossip.degraded_members().contains(&self.endpoint.node())
    }
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CertificateExpired => "its certificate has expired; renew tls.cert",
            Self::Degraded => {
                "it is degraded: it loses most of its traffic, or stalls again and again"
            }
            Self::DegradedByProgram => "its program has set its readiness to degraded",
            Self::Draining => "it is draining",
            Self::Joining => "it has not joined yet",
            Self::Leaving => "it leaves or has left",
            Self::Refused => {
                "the cluster refuses it; check its secret or ticket, and the cluster's name"
            }
            Self::Removed => "it was removed from the cluster",
            Self::Starting => "it is starting",
            Self::TicketInvalid => "its ticket has expired, was revoked, or is of another issuer",
            Self::Unhealthy => "its service is unhealthy, or has not reported its health in time",
        })
    }
}
