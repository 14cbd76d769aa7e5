//! The metrics of tickets and certificates.

use rumormill_identity::Timestamp;

use super::{Family, MetricType::Gauge, page};

/// What these metrics report. There is no sample of what a process does not have.
#[derive(Debug, Default)]
pub(crate) struct AdmissionMetrics {
    pub(crate) ticket_expires: Option<Timestamp>,
    pub(crate) certificate_expires: Option<Timestamp>,
    pub(crate) revoked: Option<usize>,
}

impl AdmissionMetrics {
    pub(crate) fn page(&self) -> String {
        page(ADMISSION, self)
    }
}

pub(super) const ADMISSION: &[Family<AdmissionMetrics>] = &[
    Family {
        name: "rumormill_ticket_expiry_timestamp_seconds",
        kind: Gauge,
        labels: &[],
        help: "When the ticket of the node ends, in seconds since 1970; no sample if it has none.",
        fill: |it, series| it.ticket_expires.iter().for_each(|end| series.put(&[], end.0)),
    },
    Family {
        name: "rumormill_certificate_expiry_timestamp_seconds",
        kind: Gauge,
        labels: &[],
        help: "When the certificate of the broker ends, or an earlier one of its chain; no sample if it has none.",
        fill: |it, series| it.certificate_expires.iter().for_each(|end| series.put(&[], end.0)),
    },
    Family {
        name: "rumormill_revoked_tickets",
        kind: Gauge,
        labels: &[],
        help: "Revocations that the node knows. All members have the same number within seconds.",
        fill: |it, series| it.revoked.iter().for_each(|count| series.put(&[], count)),
    },
];
