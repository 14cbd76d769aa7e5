//! Keeps the service clients of a node supplied with the ready members that match their selectors.

use std::collections::VecDeque;

use rand::{Rng, SeedableRng, rngs::StdRng};
use rumormill_protocol::{Candidate, CandidateSender, ServiceClient};

use crate::{
    observer::{Observer, ZONE_TAG},
    selector::Selector,
    view::{Member, View},
};

/// The service clients that a node has made last, so that a program which asks for one with each call
/// still has one retry budget and one record of failures.
pub(crate) struct Services {
    /// The one that was asked for last is first.
    recent: VecDeque<(Selector, ServiceClient)>,
    rng: StdRng,
}

impl Services {
    pub(crate) fn new(seed: Option<u64>) -> Self {
        let rng = seed.map_or_else(rand::make_rng, |seed| StdRng::seed_from_u64(!seed));
        Self { recent: VecDeque::new(), rng }
    }

    /// Returns the client for a selector.
    pub(crate) fn get(&mut self, observer: &Observer, selector: Selector) -> ServiceClient {
        let index = self.recent.iter().position(|(known, _)| *known == selector);
        let client = match index.and_then(|index| self.recent.remove(index)) {
            Some((_, client)) => client,
            None => start(observer, selector.clone(), self.rng.next_u64()),
        };
        self.recent.push_front((selector, client.clone()));
        self.recent.truncate(MAX_RECENT);
        client
    }
}

impl View {
    /// Returns the ready members that match a selector. If none of them is free of suspicion, it also returns the
    /// degraded ones, which may fail calls but are better than no member.
    #[doc(hidden)]
    #[must_use]
    pub fn working(&self, selector: &Selector) -> Self {
        let has_healthy =
            self.iter().any(|it| it.is_ready() && !it.is_suspected() && it.matches(selector));
        self.filter(|it| {
            it.matches(selector) && (it.is_ready() || (it.is_degraded() && !has_healthy))
        })
    }
}

/// Gives a client the [working](View::working) members of a view, and a reserve.
pub(crate) fn send_candidates(
    observer: &Observer,
    sender: &CandidateSender,
    view: &View,
    selector: &Selector,
) {
    let working = view.working(selector);
    // Gossip keeps a member degraded for a while after its trouble, so it may well work when the others do not.
    let degraded = view.degraded.iter().filter_map(|node| view.get(*node));
    let reserve = degraded
        .filter(|it| it.is_degraded() && it.matches(selector) && working.get(it.id()).is_none());
    let regular = working.iter().map(|member| candidate(member, false));
    let candidates = regular.chain(reserve.map(|member| candidate(member, true)));
    sender.send(observer.zone(view), candidates.collect());
}

/// Returns a client, and starts the task that follows the members until the client is dropped.
fn start(observer: &Observer, selector: Selector, seed: u64) -> ServiceClient {
    let description = format!("matches '{selector}'");
    let (client, mut sender) = ServiceClient::new(observer.protocols().clone(), &description, seed);
    let mut views = observer.views();
    send_candidates(observer, &sender, &views.current(), &selector);
    let following = observer.clone();
    observer.spawn(async move {
        loop {
            let view = tokio::select! {
                biased;
                () = sender.closed() => None,
                view = views.changed() => view,
            };
            let Some(view) = view else { return };
            send_candidates(&following, &sender, &view, &selector);
        }
    });
    client
}

fn candidate(member: &Member, is_reserve: bool) -> Candidate {
    let mut candidate = Candidate::new(member.id(), member.tag(ZONE_TAG));
    candidate.epoch = member.epoch();
    // A degraded member may stay suspected until it recovers, and would never be tried beside one that fails calls.
    candidate.is_suspected = member.is_suspected() && !is_reserve;
    candidate.is_reserve = is_reserve;
    candidate
}

/// The clients that a node keeps. Beyond it, the oldest lives on only in the program's own clones.
const MAX_RECENT: usize = 64;
