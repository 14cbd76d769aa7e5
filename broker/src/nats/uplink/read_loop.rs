//! The read loop of the conn to a hub.

use std::{mem, sync::Arc, time::Duration};

use rumormill_transport_api::Batch;
use tokio::{
    task::yield_now,
    time::{Instant, timeout},
};

use super::{
    Uplink,
    demand::PEER_PREFIX,
    error::HubError,
    hub_info::HubInfo,
    importer::Importer,
    op::{Interest, Op, parse},
};
use crate::{
    nats::{Server, input::Input},
    server::ClientConn,
};

/// The read loop of the conn to a hub.
pub(super) struct ReadLoop<'a> {
    server: &'a Server,
    uplink: &'a Uplink,
    conn: &'a ClientConn,
    info: HubInfo,
    importer: Importer<'a>,
    /// Whether the hub has shown that it has the broker's subscriptions.
    is_attached: bool,
    /// The last error that the hub has reported, and when.
    reported: Option<(HubError, Instant)>,
}

impl<'a> ReadLoop<'a> {
    pub(super) fn new(
        server: &'a Server,
        uplink: &'a Uplink,
        conn: &'a Arc<ClientConn>,
        info: HubInfo,
    ) -> Self {
        let filters = [uplink.settings.import.clone(), info.import.clone()];
        let importer = Importer::new(server, conn, filters, info.payload_limit());
        Self { server, uplink, conn, info, importer, is_attached: false, reported: None }
    }

    /// Handles the hub's operations until the conn fails. Calls `on_attached` once, when the hub has the
    /// broker's subscriptions.
    pub(super) async fn run(
        &mut self,
        input: &mut Input,
        mut on_attached: impl FnMut(),
    ) -> HubError {
        let mut pings = 0;
        loop {
            if let Err(error) = self.handle_all(input, &mut on_attached).await {
                return error;
            }
            let progress = self.uplink.progress.get();
            // Cancel-safe: what has arrived is in `input`.
            match timeout(self.uplink.settings.ping_interval, input.read()).await {
                Ok(Ok(0)) => return HubError::Closed,
                Ok(Ok(_)) => {
                    pings = 0;
                    self.conn.set_received_at(Instant::now());
                }
                Ok(Err(error)) => return error.into(),
                Err(_) if self.uplink.progress.get() != progress => pings = 0,
                Err(_) if pings >= MAX_PINGS => return HubError::Stale,
                Err(_) => {
                    pings += 1;
                    input.shrink();
                    self.uplink.outbox.change(|pending| pending.needs_ping = true);
                }
            }
        }
    }

    /// Returns why a conn has ended with an error. A hub that ends it reports the reason just before.
    pub(super) fn explain(&mut self, error: HubError) -> HubError {
        let reported = self.reported.take().filter(|(_, at)| at.elapsed() < MAX_REASON_AGE);
        match (error, reported) {
            (HubError::Closed | HubError::Io(_), Some((reason, _))) => reason,
            (error, _) => error,
        }
    }

    /// Returns what the hub has reported last.
    pub(super) fn into_info(self) -> HubInfo {
        self.info
    }

    /// Handles all complete operations.
    async fn handle_all(
        &mut self,
        input: &mut Input,
        on_attached: &mut impl FnMut(),
    ) -> Result<(), HubError> {
        loop {
            let mut rest = input.bytes();
            let len = input.bytes().len();
            let has_more = self.handle_some(&mut rest, on_attached);
            let consumed = len - rest.len();
            input.consume(consumed);
            // What came before an error is published.
            self.importer.flush();
            self.count();
            // The replies of topics would pile up while the write loop waits.
            self.conn.outbox.take_control(&mut Batch::default());
            self.importer.wait().await;
            if consumed >= MIN_YIELD_LEN {
                yield_now().await;
            }
            if !has_more? {
                return Ok(());
            }
        }
    }

    /// Handles operations from the front of `rest`, and removes them. Returns whether it has stopped early,
    /// because subscribers need time.
    fn handle_some(
        &mut self,
        rest: &mut &[u8],
        on_attached: &mut impl FnMut(),
    ) -> Result<bool, HubError> {
        while let Some((op, len)) = parse(rest)? {
            if !self.is_attached && matches!(op, Op::Message(_) | Op::Pong) {
                self.is_attached = true;
                on_attached();
            }
            match op {
                Op::Message(message) if self.importer.try_append(&message) => (),
                Op::Message(message) => {
                    self.importer.flush();
                    if self.importer.must_wait() {
                        return Ok(true);
                    }
                    self.importer.publish(&message, &rest[len..]);
                }
                Op::Interest(interest) => self.on_interest(interest),
                Op::Ping => self.uplink.outbox.change(|pending| pending.needs_pong = true),
                Op::Info(json) => self.info.update(json)?,
                Op::Error(text) => self.on_error(HubError::reported(text)),
                Op::Pong => self.uplink.progress.add(1),
                Op::Ok => (),
            }
            *rest = &rest[len..];
        }
        Ok(false)
    }

    /// An error concerns one subscription or message, unless the hub ends the conn.
    fn on_error(&mut self, error: HubError) {
        self.server.warn(self.conn, "the hub reports an error", &error);
        self.reported = Some((error, Instant::now()));
    }

    fn on_interest(&self, interest: Interest<'_>) {
        self.uplink.demand.write().apply(interest, &self.server.inner.subscription_memory);
        if interest.subject.starts_with(PEER_PREFIX.as_bytes()) {
            self.uplink.report_peers(self.server);
        }
    }

    fn count(&mut self) {
        let mut status = self.uplink.status.lock();
        status.received += mem::take(&mut self.importer.received);
        status.dropped.refused += mem::take(&mut self.importer.refused);
    }
}

/// An error of the hub that is older is not the reason for the end of the conn.
const MAX_REASON_AGE: Duration = Duration::from_secs(5);
/// A hub that has made no progress during so many `PING`s is left.
const MAX_PINGS: u32 = 2;
/// After so many bytes at once, other tasks go first.
const MIN_YIELD_LEN: usize = 64 << 10;
