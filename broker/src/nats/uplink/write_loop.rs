//! The write loop of the conn to a hub.

use std::{collections::VecDeque, io, mem, time::Duration};

use rumormill_transport_api::Batch;
use tokio::{io::AsyncWriteExt, task::yield_now, time::timeout};

use super::{
    Uplink, announcer::Announcer, demand::PEER_PREFIX, error::HubError, hub_info::HubInfo,
    outbox::Pending,
};
use crate::{
    nats::{Server, stream::WriteHalf, subscriptions::subject},
    server::{BrokerInner, ClientConn, WriteAction},
    wire::SubscriptionName,
};

/// The write loop of the conn to a hub.
pub(super) struct WriteLoop<'a> {
    inner: &'a BrokerInner,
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
        let announcer = Announcer::new([uplink.settings.import.clone(), info.import.clone()]);
        let shares_all =
            uplink.settings.shares_all() && info.import.is_open() && info.export.is_open();
        let key = server.inner.key.as_ref().filter(|_| shares_all);
        let lines = key.map(|key| format!("LS+ {PEER_PREFIX}{}\r\n", key.node()).into_bytes());
        Self {
            inner: &server.inner,
            uplink,
            conn,
            writer,
            announcer,
            lines: lines.unwrap_or_default(),
        }
    }

    /// Writes what waits for the hub. Returns `Ok` once all is written after the broker has closed the conn.
    pub(super) async fn run(mut self) -> Result<(), HubError> {
        let (mut pending, mut is_closing) = (Pending::default(), false);
        loop {
            // Topics grant credit, which the hub does not need.
            self.conn.outbox.take(&mut Batch::default(), &mut VecDeque::new());
            self.uplink.outbox.take(&mut pending);
            if !pending.is_empty() {
                self.write_pending(&mut pending).await?;
                continue;
            }
            if is_closing {
                return within_timeout(self.writer.shutdown()).await;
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
            write_all(&mut self.writer, part).await?;
        }
        for part in pending.bytes.chunks(MAX_WRITE_LEN) {
            write_all(&mut self.writer, part).await?;
            self.conn.backlog.remove(part.len());
        }
        within_timeout(self.writer.flush()).await?;
        pending.bytes.clear();
        pending.bytes.shrink_to(MAX_KEPT_LEN);
        *pending = Pending { bytes: mem::take(&mut pending.bytes), ..Pending::default() };
        Ok(())
    }

    /// Appends the lines for the subscriptions that have changed.
    async fn announce(&mut self, pending: &mut Pending) {
        let mut names = mem::take(&mut pending.changed);
        if pending.has_all_changed {
            names.extend(self.announcer.names().chain(self.inner.subscribed_names()));
        }
        for (done, text) in names.iter().enumerate() {
            let (pattern, group) = text
                .split_once(' ')
                .map_or((&**text, None), |(pattern, group)| (pattern, Some(group)));
            // Names with empty levels are no subjects.
            let Some(pattern) = subject(pattern.as_bytes()) else { continue };
            let name = SubscriptionName { text, pattern, group };
            let weight = self.inner.interest(&name, &self.uplink.identities);
            self.announcer.set(&name, weight, &mut self.lines);
            if (done + 1) % MAX_NAMES_PER_TURN == 0 {
                yield_now().await;
            }
        }
    }
}

/// Writes bytes, for as long as the hub takes any.
async fn write_all(writer: &mut WriteHalf, mut bytes: &[u8]) -> Result<(), HubError> {
    while !bytes.is_empty() {
        match within_timeout(writer.write(bytes)).await? {
            0 => return Err(HubError::Closed),
            len => bytes = &bytes[len..],
        }
    }
    Ok(())
}

async fn within_timeout<T>(write: impl Future<Output = io::Result<T>>) -> Result<T, HubError> {
    Ok(timeout(WRITE_TIMEOUT, write).await.map_err(|_| HubError::Stuck(WRITE_TIMEOUT))??)
}

/// A hub that takes no byte for so long is left.
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// After so long without a write, a buffer is released.
const IDLE_TIME: Duration = Duration::from_secs(1);
/// Publishers learn of progress after so many bytes.
const MAX_WRITE_LEN: usize = 256 << 10;
/// The room that a buffer keeps for the next messages, in bytes.
const MAX_KEPT_LEN: usize = 4 << 20;
/// After so many subscriptions, other tasks go first.
const MAX_NAMES_PER_TURN: usize = 1_024;
