//! The write loop of the conn to a hub.

use std::{collections::VecDeque, future::poll_fn, io, mem, pin::pin, task::Poll, time::Duration};

use rumormill_transport_api::{Batch, excerpt};
use tokio::{io::AsyncWriteExt, task::yield_now, time::timeout};

use super::{
    Uplink, announcer::Announcer, demand::PEER_PREFIX, error::HubError, hub_info::HubInfo,
    outbox::Pending,
};
use crate::{
    nats::{Server, stream::WriteHalf, subscriptions::subject},
    server::{ClientConn, WriteAction},
    wire::SubscriptionName,
};

/// The write loop of the conn to a hub.
pub(super) struct WriteLoop<'a> {
    server: &'a Server,
    uplink: &'a Uplink,
    conn: &'a ClientConn,
    writer: WriteHalf,
    announcer: Announcer,
    /// Control lines that are not written yet.
    lines: Vec<u8>,
}

impl<'a> WriteLoop<'a> {
    pub(super) fn new(
        server: &'a Server,
        uplink: &'a Uplink,
        conn: &'a ClientConn,
        info: &HubInfo,
        writer: WriteHalf,
    ) -> Self {
        let filters = [uplink.settings.import.clone(), info.import.clone()];
        let announcer = Announcer::new(filters, &info.domain);
        let shares_all =
            uplink.settings.shares_all() && info.import.is_open() && info.export.is_open();
        let key = server.inner.key.as_ref().filter(|_| shares_all);
        let lines = key.map(|key| format!("LS+ {PEER_PREFIX}{}\r\n", key.node()).into_bytes());
        Self { server, uplink, conn, writer, announcer, lines: lines.unwrap_or_default() }
    }

    /// Writes what waits for the hub. Returns `Ok` once all is written after the broker has closed the conn.
    pub(super) async fn run(mut self) -> Result<(), HubError> {
        let mut pending = Pending::default();
        let mut is_closing = false;
        loop {
            // Topics grant credit, which the hub does not need.
            self.conn.outbox.take(&mut Batch::default(), &mut VecDeque::new());
            self.uplink.outbox.take(&mut pending);
            if !pending.is_empty() {
                self.write_pending(&mut pending).await?;
                continue;
            }
            if is_closing {
                return while_hub_reads(self.uplink, self.writer.shutdown()).await;
            }
            match self.conn.outbox.next() {
                WriteAction::Gather => (),
                WriteAction::Close(_) => is_closing = true,
                WriteAction::Wait => {
                    if timeout(IDLE_TIME, self.conn.outbox.woken()).await.is_err() {
                        // The two buffers take turns, so an idle conn soon holds neither.
                        pending = Pending::default();
                    }
                }
            }
        }
    }

    /// Writes all that was taken from the outbox, and leaves it empty.
    async fn write_pending(&mut self, pending: &mut Pending) -> Result<(), HubError> {
        self.announce(pending).await;
        if pending.needs_ping {
            self.lines.extend(b"PING\r\n");
        }
        if pending.needs_pong {
            self.lines.extend(b"PONG\r\n");
        }
        for part in mem::take(&mut self.lines).chunks(MAX_WRITE_LEN) {
            self.write_all(part).await?;
        }
        let mut start = 0;
        for &end in pending.pings.iter().chain([&pending.bytes.len()]) {
            for part in pending.bytes[start..end].chunks(MAX_WRITE_LEN) {
                self.write_all(part).await?;
                self.conn.backlog.remove(part.len());
            }
            start = end;
            // The hub leaves a leaf whose `PONG` waits behind too many messages.
            if end < pending.bytes.len() && self.uplink.outbox.take_pong() {
                self.write_all(b"PONG\r\n").await?;
            }
        }
        while_hub_reads(self.uplink, self.writer.flush()).await?;
        pending.bytes.clear();
        pending.bytes.shrink_to(MAX_KEPT_LEN);
        *pending = Pending { bytes: mem::take(&mut pending.bytes), ..Pending::default() };
        Ok(())
    }

    /// Appends the lines for the subscriptions that have changed.
    async fn announce(&mut self, pending: &mut Pending) {
        let mut names = mem::take(&mut pending.changed);
        if pending.has_all_changed {
            names.extend(self.announcer.names().chain(self.server.inner.subscribed_names()));
        }
        for (done, text) in names.iter().enumerate() {
            let (pattern, group) = text
                .split_once(' ')
                .map_or((&**text, None), |(pattern, group)| (pattern, Some(group)));
            // Names with empty levels are no subjects.
            let Some(pattern) = subject(pattern.as_bytes()) else { continue };
            let name = SubscriptionName { text, pattern, group };
            let weight = self.server.inner.interest(&name, &self.uplink.identity);
            if self.announcer.set(&name, weight, &mut self.lines).is_err() {
                self.server.warn(
                    self.conn,
                    "a group gets no messages from the hub",
                    format_args!("'{}': there are too many groups", excerpt(text)),
                );
            }
            if (done + 1) % MAX_NAMES_PER_TURN == 0 {
                yield_now().await;
            }
        }
    }

    /// Writes bytes, for as long as the hub reads.
    async fn write_all(&mut self, mut bytes: &[u8]) -> Result<(), HubError> {
        while !bytes.is_empty() {
            match while_hub_reads(self.uplink, self.writer.write(bytes)).await? {
                0 => return Err(HubError::Closed),
                len => bytes = &bytes[len..],
            }
        }
        Ok(())
    }
}

/// Waits for a write as long as the hub makes progress. A write that had to wait is progress, too. One that
/// had not shows nothing: the system takes bytes for a dead hub until its buffer is full.
async fn while_hub_reads<T>(
    uplink: &Uplink,
    write: impl Future<Output = io::Result<T>>,
) -> Result<T, HubError> {
    let mut write = pin!(write);
    if let Poll::Ready(written) = poll_fn(|cx| Poll::Ready(write.as_mut().poll(cx))).await {
        return Ok(written?);
    }
    loop {
        let progress = uplink.progress.get();
        if let Ok(written) = timeout(WRITE_TIMEOUT, &mut write).await {
            uplink.progress.add(1);
            return Ok(written?);
        }
        if uplink.progress.get() == progress {
            return Err(HubError::Stuck(WRITE_TIMEOUT));
        }
    }
}

/// A hub that makes no progress for so long is left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// After so long without a write, a buffer is released.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// Publishers learn of progress after so many bytes.
const MAX_WRITE_LEN: usize = 256 << 10;
/// The room that a buffer keeps for the next messages, in bytes.
const MAX_KEPT_LEN: usize = 4 << 20;
/// After so many subscriptions, other tasks go first.
const MAX_NAMES_PER_TURN: usize = 1_024;
