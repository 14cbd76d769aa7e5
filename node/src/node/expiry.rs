//! When the ticket of a node ends, and the certificate of a broker.

use rumormill_identity::Timestamp;

use super::Node;
use crate::metrics::AdmissionMetrics;

impl Node {
    /// When the ticket of this node ends, unless it is renewed; `None` if the cluster has no tickets.
    pub fn ticket_expires(&self) -> Option<Timestamp> {
        self.0.admitter.own_ticket().map(|ticket| Timestamp(ticket.not_after))
    }

    /// When the certificate of the hosted broker ends; `None` if there is none.
    pub fn certificate_expires(&self) -> Option<Timestamp> {
        #[cfg(feature = "broker")]
        return self.0.broker.as_ref()?.certificate_expires();
        #[cfg(not(feature = "broker"))]
        None
    }

    pub(super) fn admission_metrics(&self) -> AdmissionMetrics {
        let (ticket_expires, certificate_expires) =
            (self.ticket_expires(), self.certificate_expires());
        let revoked = Some(self.0.admitter.revoked_count());
        AdmissionMetrics { ticket_expires, certificate_expires, revoked }
    }

    #[cfg(feature = "broker")]
    pub(super) fn watch_certificate(&self) {
        if let Some(task) = self.0.broker.as_ref().and_then(|hosted| hosted.expiry_task()) {
            self.0.address_tasks.lock().spawn(task);
        }
    }
}
