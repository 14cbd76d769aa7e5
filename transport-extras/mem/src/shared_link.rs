//! A link between two hosts, which all conns over it share.

use std::{
    fmt, mem,
    sync::{Arc, OnceLock, Weak},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

use crate::{
    Event, EventKind,
    event::Log,
    link_model::{Arrival, LinkModel},
    shaper::{Ports, Shaper},
};

/// A link model behind a lock, with the conns that wait for it.
///
/// Lock order: this lock comes after those of the network's tables and of the shaper, and before those
/// of pipes and of the log.
#[derive(Debug)]
pub(crate) struct SharedLink {
    pub(crate) from: Arc<str>,
    pub(crate) to: Arc<str>,
    log: Arc<Log>,
    /// Set for good once the uplink of `from` or the downlink of `to` has a limit.
    shaping: OnceLock<(Arc<Mutex<Shaper>>, Ports)>,
    state: Mutex<LinkState>,
    /// Wakes dialers when the link is open again.
    opened: Notify,
}

#[derive(Debug)]
pub(crate) struct LinkState {
    pub(crate) model: LinkModel,
    /// The streams that wait until the link is open again, in the order in which they stalled.
    stalled: Vec<Stalled>,
}

#[derive(Debug)]
pub(crate) enum Stalled {
    /// The messages and the end of a stream.
    Queue(Weak<dyn Stallable>),
    /// The notice that a reader was dropped.
    Notice(Weak<dyn Stallable>),
}

/// A stream that waits until its link is open again.
pub(crate) trait Stallable: fmt::Debug + Send + Sync {
    /// Sends the messages that were held.
    fn release_queue(&self, model: &mut LinkModel, now: Instant);
    /// Sends the notice that the reader is dropped.
    fn release_notice(&self, model: &mut LinkModel, now: Instant);
}

impl SharedLink {
    pub(crate) fn new(from: Arc<str>, to: Arc<str>, log: Arc<Log>, model: LinkModel) -> Self {
        let state = Mutex::new(LinkState { model, stalled: Vec::new() });
        Self { from, to, log, shaping: OnceLock::new(), state, opened: Notify::new() }
    }

    /// Leads the link through the shaper from now on, if one of its hosts has a limit.
    pub(crate) fn shape(&self, shaper: &Arc<Mutex<Shaper>>) {
        if let Some(ports) = shaper.lock().between(&self.from, &self.to) {
            self.shaping.get_or_init(|| (shaper.clone(), ports));
        }
    }

    pub(crate) fn is_shaped(&self) -> bool {
        self.shaping.get().is_some()
    }

    /// Locks the shaper and advances it to `now`, if the link leads through it.
    pub(crate) fn shaper(&self, now: Instant) -> Option<(MutexGuard<'_, Shaper>, Ports)> {
        let (shaper, ports) = self.shaping.get()?;
        let mut shaper = shaper.lock();
        shaper.advance(now);
        Some((shaper, *ports))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LinkState> {
        self.state.lock()
    }

    /// Changes the model, and releases stalled streams if the link is open.
    pub(crate) fn change(&self, now: Instant, change: impl FnOnce(&mut LinkModel)) {
        let shaper = self.shaper(now);
        self.change_model(now, change);
        if let Some((mut shaper, _)) = shaper {
            shaper.refresh();
        }
    }

    fn change_model(&self, now: Instant, change: impl FnOnce(&mut LinkModel)) {
        let mut state = self.lock();
        change(&mut state.model);
        if state.model.is_blocked() {
            return;
        }
        for stalled in mem::take(&mut state.stalled) {
            stalled.release(&mut state.model, now);
        }
        drop(state);
        self.opened.notify_waiters();
    }

    /// Waits while an empty message crosses the link.
    pub(crate) async fn transit(&self) {
        let since = Instant::now();
        loop {
            // Created before the check of the model, so that no change in between is missed.
            let opened = self.opened.notified();
            let arrival = self.lock().model.send_stream(Instant::now(), 0).arrival;
            match arrival {
                Arrival::At(at) if at <= Instant::now() => return,
                Arrival::At(at) => return sleep_until(at).await,
                Arrival::Held => opened.await,
            }
            let retry_at = self.lock().model.next_dial(since, Instant::now());
            if retry_at > Instant::now() {
                sleep_until(retry_at).await;
            }
        }
    }

    pub(crate) fn note(&self, conn: u64, now: Instant, kind: EventKind) {
        if self.log.is_on() {
            let from = self.from.clone();
            let to = self.to.clone();
            self.log.add(Event { at: self.log.since_start(now), conn, from, to, kind });
        }
    }
}

impl LinkState {
    /// Adds an entry. Before the list would grow, removes the entries of dropped conns.
    pub(crate) fn stall(&mut self, stalled: Stalled) {
        if self.stalled.len() == self.stalled.capacity() {
            self.stalled.retain(Stalled::is_alive);
        }
        self.stalled.push(stalled);
    }
}

impl Stalled {
    fn is_alive(&self) -> bool {
        let (Self::Queue(pipe) | Self::Notice(pipe)) = self;
        pipe.strong_count() > 0
    }

    fn release(self, model: &mut LinkModel, now: Instant) {
        match self {
            Self::Queue(pipe) => {
                pipe.upgrade().into_iter().for_each(|pipe| pipe.release_queue(model, now));
            }
            Self::Notice(pipe) => {
                pipe.upgrade().into_iter().for_each(|pipe| pipe.release_notice(model, now));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Link, pipe::Pipe, rng::LinkRng};

    #[test]
    fn stalled_entries_of_dropped_conns_are_pruned() {
        let (from, to): (Arc<str>, Arc<str>) = ("a".into(), "b".into());
        let model = LinkModel::new(Link::default(), LinkRng::new(1, &from, &to));
        let link = Arc::new(SharedLink::new(from, to, Arc::default(), model));
        let alive = Pipe::new(0, link.clone(), 0);
        for conn in 0..10_000 {
            let pipe = Pipe::new(conn, link.clone(), 0);
            let stalled: Weak<Pipe> = Arc::downgrade(&pipe);
            link.lock().stall(Stalled::Queue(stalled));
        }
        let stalled: Weak<Pipe> = Arc::downgrade(&alive);
        link.lock().stall(Stalled::Notice(stalled));
        let state = link.lock();
        assert!(state.stalled.len() <= 4, "{}", state.stalled.len());
        assert_eq!(state.stalled.iter().filter(|stalled| stalled.is_alive()).count(), 1);
    }
}
