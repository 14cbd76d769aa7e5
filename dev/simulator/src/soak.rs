//! A soak of whole nodes with default limits: many come and go past five that stay.
//!
//! Each visitor has a fresh key. It joins, exchanges messages, and leaves or crashes. Meanwhile the
//! issuer of tickets is replaced, some links are slow, and the nodes that stay are cut off in turn.

pub mod host;
mod report;

use std::{num::NonZeroU64, time::Duration};

use rumormill::{
    Admission, NodeBuilder,
    config::Identity,
    endpoint::Ticket,
    gossip::MemberStatus,
    testing::{Cluster, Link, Transports},
};
use rumormill_endpoint::seal;
use tokio::time::{Instant, sleep_until};

use crate::{
    fault_log::MAX_OUTAGE,
    soak::host::{Host, key, pass},
};

pub use report::{Report, Stage};

/// The size of a soak.
#[derive(Clone, Copy, Debug)]
pub struct Soak {
    /// The number of visitors.
    pub visitors: u64,
    /// The least time from one visitor to the next.
    pub interval: Duration,
    /// The number of stages. Each has a rotation of the issuer and a pause, and is measured.
    pub stages: u64,
    /// The seed of all random numbers.
    pub seed: u64,
}

/// Returns admission by the tickets of the issuers with these numbers.
pub fn issuers(numbers: &[u64]) -> Admission {
    Admission::tickets(numbers.iter().map(|number| key(!number).node()))
}

/// Returns the [`key`] of `number`, with a ticket of this issuer that is valid until `not_after`.
pub fn identity(issuer: u64, number: u64, not_after: u64) -> Identity {
    let ticket = Ticket { node: key(number).node(), name: "".into(), not_after, serial: 1 };
    let ticket = ticket.sign(&seal::Cluster::named(Cluster::NAME), &key(!issuer));
    Identity::from(key(number)).with_ticket(ticket)
}

impl Soak {
    /// Runs the soak in virtual time, and calls `on_stage` after each stage.
    ///
    /// # Panics
    /// If no runtime can be built.
    pub fn run(self, on_stage: fn(&Stage)) -> Report {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().expect("a runtime");
        runtime.block_on(async {
            let mut run = Run::start(self).await;
            for stage in 0..self.stages {
                let stage = run.stage(stage).await;
                on_stage(&stage);
                run.report.stages.push(stage);
            }
            run.finish().await
        })
    }
}

/// The state of a soak.
struct Run {
    soak: Soak,
    cluster: Cluster,
    began: Instant,
    issuer: u64,
    stayers: Vec<Host>,
    report: Report,
}

impl Run {
    async fn start(soak: Soak) -> Self {
        let cluster = Cluster::new(soak.seed).with_transports(Transports::Both);
        cluster.network().set_retransmission_backoff(true);
        let (stayers, report, began) = (Vec::new(), Report::default(), Instant::now());
        let mut run = Self { soak, cluster, began, issuer: 0, stayers, report };
        for number in 0..STAYERS {
            let host = run.start_host(&format!("s{number}"), number).await;
            if let Some(seed) = run.stayers.first() {
                run.report.check("a node that stays has not joined", host.join(seed).await);
            }
            run.stayers.push(host);
        }
        pass(SETTLE_TIME).await;
        run
    }

    async fn start_host(&self, name: &str, number: u64) -> Host {
        Host::start(self.builder(name, number, &[self.issuer], self.issuer)).await
    }

    /// Returns the builder of a node that trusts these issuers, and has a ticket of that one.
    fn builder(&self, name: &str, number: u64, trusted: &[u64], issuer: u64) -> NodeBuilder {
        let builder = host::builder(&self.cluster, name, number, issuers(trusted));
        builder.identity(identity(issuer, number, NEVER))
    }

    async fn stage(&mut self, stage: u64) -> Stage {
        self.replace_issuer().await;
        self.pause(stage).await;
        let Soak { visitors, stages, interval, .. } = self.soak;
        let (first, end) = (visitors * stage / stages, visitors * (stage + 1) / stages);
        let mut join_bytes = 0;
        for number in first..end {
            let next = Instant::now() + interval;
            join_bytes += self.visit(number).await;
            self.send_between_stayers();
            sleep_until(next).await;
        }
        let most = |count: fn(&Host) -> usize| self.stayers.iter().map(count).max().unwrap_or(0);
        Stage {
            visitors: end,
            elapsed: self.began.elapsed(),
            join_bytes: join_bytes / (end - first).max(1),
            failed: most(|host| count_members(host, MemberStatus::Failed)),
            left: most(|host| count_members(host, MemberStatus::Left)),
            peers: most(|host| host.endpoint().peers().len()),
            conns: most(|host| {
                let links = host.endpoint().snapshot().links;
                (links.dialled + links.accepted).saturating_sub(links.ended) as usize
            }),
        }
    }

    /// Replaces the issuer as the manual says, and checks that all nodes still reach each other.
    async fn replace_issuer(&mut self) {
        let (old, new) = (self.issuer, self.issuer + 1);
        for (trusted, issuer) in [(&[old, new][..], old), (&[old, new], new), (&[new], new)] {
            pass(SETTLE_TIME).await;
            for (number, host) in (0..).zip(&self.stayers) {
                let loaded = self.builder(&host.name, number, trusted, issuer).load();
                let reloaded =
                    host.node.operator().reload(&loaded.expect("invariant: it is valid")).await;
                self.report.check("a reload", reloaded);
            }
        }
        self.issuer = new;
        self.check_requests("after a rotation").await;
    }

    /// Cuts a node off, for a time that is too short to be noticed or long enough to be reported failed.
    async fn pause(&mut self, stage: u64) {
        let names: Vec<String> = self.stayers.iter().map(|host| host.name.clone()).collect();
        let paused = &names[(stage % STAYERS) as usize];
        let others = || names.iter().filter(|name| *name != paused);
        others().for_each(|other| self.cluster.network().partition_both(paused, other));
        let missing_before = self.missing_messages();
        let seconds = if stage.is_multiple_of(2) { 30 } else { MAX_OUTAGE.as_secs() };
        for _ in 0..seconds {
            self.send_between_stayers();
            pass(Duration::from_secs(1)).await;
        }
        others().for_each(|other| self.cluster.network().heal_both(paused, other));
        pass(4 * SETTLE_TIME).await;
        self.check_requests("after a pause").await;
        if seconds > MAX_OUTAGE.as_secs() {
            let lost = self.missing_messages().saturating_sub(missing_before);
            // In each second, one message is from that node, and one is for it.
            self.report.allowed_losses += lost.min(2 * seconds);
        }
    }

    fn missing_messages(&self) -> u64 {
        self.report.sent.saturating_sub(self.stayers.iter().map(Host::received).sum())
    }

    /// Has a node join, exchange messages, and leave or crash. Returns the bytes that it has received
    /// until its first request had a reply.
    async fn visit(&mut self, number: u64) -> u64 {
        // Addresses are used again, as those of pods are.
        let host = self.start_host(&format!("v{}", number % HOSTS), STAYERS + number).await;
        let link = if (number % HOSTS).is_multiple_of(7) { SLOW } else { FAST };
        for stayer in &self.stayers {
            self.cluster.network().set_link(&host.name, &stayer.name, link);
            self.cluster.network().set_link(&stayer.name, &host.name, link);
        }
        let (seed, report) = (&self.stayers[(number % STAYERS) as usize], &mut self.report);
        report.check(&format!("visitor {number} has not joined"), host.join(seed).await);
        report.sent += u64::from(host.node.send(seed.id(), "hello").is_ok());
        report.check(&format!("a request of visitor {number}"), host.request(seed.id(), "?").await);
        let join_bytes = bytes_received(&host);
        report.check(&format!("a request to visitor {number}"), seed.request(host.id(), "?").await);
        if !number.is_multiple_of(CRASH_EVERY) {
            host.node.leave().await;
        }
        report.count_losses(&host.endpoint().snapshot());
        join_bytes
    }

    fn send_between_stayers(&mut self) {
        for (from, to) in self.stayers.iter().zip(self.stayers.iter().cycle().skip(1)) {
            self.report.sent += u64::from(from.node.send(to.id(), "tick").is_ok());
        }
    }

    async fn check_requests(&mut self, when: &str) {
        for from in &self.stayers {
            for to in self.stayers.iter().filter(|to| to.id() != from.id()) {
                let what = format!("a request of {} to {} {when}", from.name, to.name);
                self.report.check(&what, from.request(to.id(), "?").await);
            }
        }
    }

    async fn finish(mut self) -> Report {
        pass(12 * SETTLE_TIME).await;
        self.check_requests("at the end").await;
        for host in &self.stayers {
            let live = host.node.gossip().live_members().len();
            let is_right = live + 1 == self.stayers.len();
            self.report.check("live members at the end", is_right.then_some(()).ok_or(live));
            self.report.received += host.received();
            self.report.count_losses(&host.endpoint().snapshot());
        }
        self.report
    }
}

fn count_members(host: &Host, status: MemberStatus) -> usize {
    host.node.gossip().members().iter().filter(|member| member.status() == status).count()
}

fn bytes_received(host: &Host) -> u64 {
    let (snapshot, addrs) = (host.endpoint().snapshot(), host.node.addresses());
    let transports = addrs.iter().filter_map(|addr| snapshot.transport(addr.scheme()));
    transports.map(|transport| transport.bytes_in).sum()
}

/// The end of tickets that do not expire: the year 5138.
pub const NEVER: u64 = 100_000_000_000;
const STAYERS: u64 = 5;
/// One in so many visitors crashes, and the others leave.
const CRASH_EVERY: u64 = 8;
/// The number of hosts on which visitors run.
const HOSTS: u64 = 256;
/// How long an update may take to reach all nodes.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const FAST: Link = Link {
    latency: Duration::from_millis(1),
    jitter: Duration::ZERO,
    loss: 0.0,
    duplicate: 0.0,
    reorder: 0.0,
    bandwidth: None,
};
/// 1 Mbit/s, with a round trip of 120 ms.
const SLOW: Link =
    Link { latency: Duration::from_millis(60), bandwidth: NonZeroU64::new(125_000), ..FAST };
