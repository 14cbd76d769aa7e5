//! The write loop of the conn to a hub.

use std::{
    collections::{HashMap, VecDeque},
    io::{self, Write},
    mem,
    sync::Arc,
    time::Duration,
};

use rumormill_transport_api::Batch;
use tokio::{io::AsyncWriteExt, task::yield_now, time::timeout};

use super::{
    Uplink, demand::PEER_PREFIX, error::HubError, filter::Filter, hub_info::HubInfo,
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

/// Turns the subscriptions of a broker into the lines that announce them to the hub. It knows what
/// one conn has announced.
struct Announcer {
    /// What the broker imports, and what the hub permits.
    filters: [Filter; 2],
    /// The weight of each local subscription, by its name.
    local: HashMap<Arc<str>, usize>,
    /// The sum of those weights by what the hub was sent. The filters can narrow several to the same.
    announced: HashMap<String, usize>,
}

impl Announcer {
    fn new(filters: [Filter; 2]) -> Self {
        Self { filters, local: HashMap::new(), announced: HashMap::new() }
    }

    /// Returns the names of the local subscriptions.
    fn names(&self) -> impl Iterator<Item = Arc<str>> {
        self.local.keys().cloned()
    }

    /// Sets the weight of a subscription, which is 0 if it has ended, and appends the lines that follow.
    fn set(&mut self, name: &SubscriptionName<'_>, weight: usize, into: &mut Vec<u8>) {
        let before = match weight {
            0 => self.local.remove(name.text),
            _ => self.local.insert(name.shared_text(), weight),
        };
        let before = before.unwrap_or(0);
        if before == weight {
            return;
        }
        let [ours, theirs] = &self.filters;
        let mut parts: Vec<_> =
            ours.narrow(&name.pattern).iter().flat_map(|part| theirs.narrow(part)).collect();
        parts.sort_unstable();
        parts.dedup();
        for part in parts {
            let key = name.group.map_or_else(|| part.to_string(), |it| format!("{part} {it}"));
            let old_sum = self.announced.remove(&key).unwrap_or(0);
            let sum = old_sum + weight - before;
            // Writing to a vector cannot fail.
            let _ = match (old_sum, sum, name.group) {
                (_, 0, _) => write!(into, "LS- {key}\r\n"),
                (_, _, Some(_)) => write!(into, "LS+ {key} {sum}\r\n"),
                (0, _, None) => write!(into, "LS+ {key}\r\n"),
                _ => Ok(()),
            };
            if sum > 0 {
                self.announced.insert(key, sum);
            }
        }
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_narrowed_subject_is_announced_until_its_last_subscription_ends() {
        let ours = Filter { allow: Some(vec!["a.*".parse().unwrap()]), deny: Vec::new() };
        let theirs = Filter { allow: None, deny: vec!["a.secret".parse().unwrap()] };
        let mut announcer = Announcer::new([ours, theirs]);
        for (text, weight, wanted) in [
            (">", 1, "LS+ a.*\r\n"),
            ("a.>", 1, ""),
            ("*.secret", 1, ""),
            ("b.*", 1, ""),
            (">", 0, ""),
            ("a.>", 0, "LS- a.*\r\n"),
            ("a.b g", 2, "LS+ a.b g 2\r\n"),
            ("a.b g", 2, ""),
            ("*.b g", 1, "LS+ a.b g 3\r\n"),
            ("a.b g", 0, "LS+ a.b g 1\r\n"),
            ("*.b g", 0, "LS- a.b g\r\n"),
        ] {
            let mut lines = Vec::new();
            announcer.set(&SubscriptionName::parse(text).unwrap(), weight, &mut lines);
            assert_eq!(String::from_utf8_lossy(&lines), wanted, "{text} {weight}");
        }
    }
}
