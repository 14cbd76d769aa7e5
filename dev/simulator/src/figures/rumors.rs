//! Whether rumors reach all members, also while members join and crash.

use std::{collections::BTreeSet, time::Duration};

use rand::RngExt;
use rumormill_gossip::{Config, Event, RumorId, Time};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{Net, id},
};

/// The length of a rumor in bytes.
const LEN: usize = 1024;
const LOSS: f64 = 0.1;
/// The time between two rumors.
const INTERVAL: Duration = Duration::from_millis(100);
/// How long to wait after the last rumor.
const DRAIN: Duration = Duration::from_secs(20);
/// The time within which all members must know a rumor or a new member.
const EXPECTED: Duration = Duration::from_secs(10);

/// What happens at the same time.
#[derive(Clone, Copy)]
struct Load {
    name: &'static str,
    has_rumors: bool,
    has_churn: bool,
}

/// The results of a run.
#[derive(Default)]
struct Figures {
    sent: usize,
    /// The time until all other members had received a rumor, for each rumor.
    received: Sample,
    /// Rumors that some member had not received at the end.
    missed: usize,
    gaps: usize,
    joined: usize,
    /// The time until all members knew a new one, for each join.
    known: Sample,
    /// Failures reported of running members.
    false_failures: usize,
    /// Sealed bytes per member and second.
    bytes: f64,
}

pub(super) fn table(options: &Options) -> TableReport {
    let (size, seconds) = options.pick((1000, 20), (100, 5));
    let title = format!("1 KiB from a random member every 100 ms, among {size}");
    let mut report = TableReport::new("rumors", &title);
    let text = "One packet in ten is lost (lan). With churn, each second a member crashes and a new one joins. Seconds until all that stayed have heard a rumor, and until they know a new member: mean and worst; expected: each rumor heard by all, each new member known to all, within ten seconds, no gap, and no failure reported of a running member. Sealed bytes a member and second.";
    report.begin(text, " | said | mean | worst | gaps | joined | mean | worst | bytes/s |");
    let loads = [("rumors", true, false), ("churn", false, true), ("both", true, true)];
    for (name, has_rumors, has_churn) in loads {
        let load = Load { name, has_rumors, has_churn };
        let figures = measure(size, seconds, load);
        let holds = figures.holds();
        report.check(&figures.cells(load), holds);
    }
    report
}

impl Figures {
    fn holds(&self) -> bool {
        let is_soon = |sample: &Sample| sample.len() == 0 || sample.max() <= EXPECTED.as_secs_f64();
        let all_known = self.known.len() == self.joined && is_soon(&self.known);
        let all_heard = self.received.len() == self.sent && is_soon(&self.received);
        all_heard && all_known && (self.missed, self.gaps, self.false_failures) == (0, 0, 0)
    }

    fn cells(&self, load: Load) -> String {
        let times = |sample: &Sample| match sample.len() {
            0 => " | ".into(),
            _ => format!("{:.2} | {:.2}", sample.mean(), sample.max()),
        };
        let Self { sent, gaps, joined, bytes, .. } = self;
        let (received, known) = (times(&self.received), times(&self.known));
        format!("{} | {sent} | {received} | {gaps} | {joined} | {known} | {bytes:.0}", load.name)
    }
}

fn measure(size: usize, seconds: u64, load: Load) -> Figures {
    let mut net = Net::settled(1, size, Config::lan());
    net.link.loss = LOSS;
    net.log.clear();
    net.hosts.iter_mut().for_each(|host| host.rumors.clear());
    let (start, before) = (net.now, net.traffic);
    let (mut sent, mut joined, mut gone) = (Vec::new(), Vec::new(), BTreeSet::new());
    for turn in 0..seconds * 10 {
        if load.has_churn && turn % 10 == 0 {
            let victim = stable_member(&mut net, size, &gone);
            gone.insert(victim);
            net.crash(victim);
            let (at, by) = (net.add(), stable_member(&mut net, size, &gone));
            joined.push((net.now, at));
            net.join(at, by);
        }
        if load.has_rumors {
            let origin = stable_member(&mut net, size, &gone);
            sent.extend(net.broadcast(origin, vec![turn as u8; LEN]).map(|id| (net.now, id)));
        }
        net.run(INTERVAL);
    }
    let elapsed = net.now.since(start).as_secs_f64();
    let bytes = (net.traffic - before).bytes as f64 / elapsed / size as f64;
    net.run(DRAIN);
    let stayed: Vec<usize> = (0..size).filter(|at| !gone.contains(at)).collect();
    let mut figures =
        Figures { sent: sent.len(), joined: joined.len(), bytes, ..Figures::default() };
    sent.iter().for_each(|(time, id)| figures.rumor(&net, &stayed, *time, *id));
    joined.iter().for_each(|(time, at)| figures.member(&net, &stayed, *time, *at));
    figures.gaps = stayed.iter().map(|at| net.hosts[*at].gaps.len()).sum();
    let is_there = |node| stayed.iter().any(|at| id(*at) == node);
    figures.false_failures =
        net.count(|event| matches!(event, Event::Failed { node, .. } if is_there(*node)));
    figures
}

impl Figures {
    fn rumor(&mut self, net: &Net, stayed: &[usize], sent: Time, id: RumorId) {
        let receivers = stayed.iter().map(|at| &net.hosts[*at]);
        let others = receivers.filter(|host| host.swim.node() != id.origin);
        let received = others.map(|host| host.rumors.get(&id).copied());
        match received.collect::<Option<Vec<Time>>>() {
            Some(times) => {
                self.received.add_time(times.into_iter().max().unwrap_or(sent).since(sent))
            }
            None => self.missed += 1,
        }
    }

    fn member(&mut self, net: &Net, stayed: &[usize], joined: Time, at: usize) {
        let reports = net.log.iter().filter(|logged| logged.event == Event::Joined(id(at)));
        let (mut hosts, mut last) = (BTreeSet::new(), joined);
        for logged in reports.filter(|logged| stayed.contains(&logged.host)) {
            hosts.insert(logged.host);
            last = last.max(logged.time);
        }
        if hosts.len() == stayed.len() {
            self.known.add_time(last.since(joined));
        }
    }
}

/// Returns a random member that was there at the start and has not crashed.
fn stable_member(net: &mut Net, size: usize, gone: &BTreeSet<usize>) -> usize {
    loop {
        let at = net.rng.random_range(0..size);
        if !gone.contains(&at) {
            return at;
        }
    }
}
