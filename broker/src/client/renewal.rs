//! Moves a client to a new conn whenever the certificates of its conn are outdated.

use std::{convert::Infallible, future::pending};

use rumormill_transport_api::{Addr, NodeId, Renewal};
use tokio::time::{Instant, sleep_until};

use super::{
    error::ConnectAttemptError,
    handshake::{Established, connect},
    inner::ClientInner,
};
use crate::{
    ClientConfig,
    handover::Handover,
    wire::{Continue, RefusedWhy},
};

/// What a client needs in order to replace its conn.
#[derive(Debug)]
pub(super) struct Renewer {
    pub(super) renewal: Renewal,
    pub(super) id: Continue,
    pub(super) handover: Handover,
    pub(super) addr: Addr,
    pub(super) expect_broker: Option<NodeId>,
    pub(super) member: Option<NodeId>,
}

/// Runs beside the loops of a conn. If it gives up, the conn lasts as long as its certificates.
pub(super) async fn keep_renewed(inner: &ClientInner, renewer: Option<Renewer>) -> Infallible {
    if let Some(mut renewer) = renewer {
        while let Some(next) = renewer.renew(inner).await {
            renewer.renewal = next;
        }
    }
    pending().await
}

impl Renewer {
    async fn renew(&self, inner: &ClientInner) -> Option<Renewal> {
        self.renewal.due().await;
        let Established { reader, writer, renewal, .. } = self.connect(inner).await?;
        self.handover.lead(reader, writer).await?;
        tracing::debug!(addr = %self.addr, "the client has moved to a conn with current certificates");
        renewal
    }

    async fn connect(&self, inner: &ClientInner) -> Option<Established> {
        let config = ClientConfig { expect_broker: self.expect_broker, ..inner.config.clone() };
        let mut attempt = 0;
        loop {
            match connect(&inner.registry, &self.addr, &config, self.member, Some(self.id)).await {
                Ok(established) => return Some(established),
                Err(error @ ConnectAttemptError::Refused { why: RefusedWhy::Unexpected, .. }) => {
                    tracing::info!(addr = %self.addr, %error, "a conn to a broker is not renewed");
                    return None;
                }
                Err(error) => tracing::debug!(addr = %self.addr, %error, "a renewal has failed"),
            }
            attempt += 1;
            let wait = config.retry.wait(attempt, &mut rand::rng());
            sleep_until(Instant::now() + wait).await;
        }
    }
}
