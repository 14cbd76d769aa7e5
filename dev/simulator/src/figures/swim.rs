//! Load, time to the first suspicion and dissemination at every size, for SWIM without extensions.

use std::time::Duration;

use rand::RngExt;
use rumormill_gossip::{Config, Event, Input, Lifeguard, Profile};

use crate::{
    figures::{
        Options, TableReport,
        sample::{Sample, slope},
    },
    network::{Net, SECOND, id},
};

/// The results of one cluster size.
struct Figures {
    rate: f64,
    counted: Sample,
    elapsed: Sample,
    /// Periods until half of the members know an update.
    half: Sample,
    /// Periods until the last member knows it that learns of it by dissemination alone.
    last: Sample,
    /// The share of members that never learn of it in this way.
    missed: f64,
}

/// Plain SWIM, except that the next probe tells a member that it is suspected. Otherwise some
/// members would never refute the suspicion, and the cluster would be in another state at the next
/// failure.
fn config() -> Config {
    Config {
        lifeguard: Lifeguard { buddy: true, ..Lifeguard::OFF },
        gossip_interval: None,
        exchange_interval: None,
        heal_interval: None,
        stream_probe: false,
        suspicion_mult: 40.0,
        ..Config::lan()
    }
}

pub(super) fn table(options: &Options) -> TableReport {
    let title = "plain SWIM at every size (a period is 1 s; piggybacked news only)";
    let mut report = TableReport::new("swim", title);
    let sizes: &[usize] = options.pick(&[8, 16, 32, 64, 128, 256, 512], &[8, 32, 128]);
    let of_size = |size: &usize| {
        let failures = options.seeds(failures(*size), failures(*size) / 3);
        (*size, figures(*size, failures, options.pick(40, 20)))
    };
    let all: Vec<(usize, Figures)> = sizes.iter().map(of_size).collect();
    let text = "Pings and acks a member and period; expected: 1.95 to 2.05. Periods from a failure to the first suspicion, as the paper counts them (1.4 to 1.7) and as they pass (1.8 to 2.1): mean.";
    report.begin(text, "N | messages | | counted | | elapsed | | failures");
    for (size, figures) in &all {
        load(&mut report, *size, figures);
    }
    let text = "Periods until an update is known to half and to the last of those that hear of it by piggyback alone (mean), the part that does not, and how much later the last one is than at half the size. Expected: O(log N), so at most 1.5 periods more with each doubling.";
    report.begin(text, "N | half | last | missed | per doubling |");
    let last = |figures: &Figures| figures.last.mean();
    for (index, (size, figures)) in all.iter().enumerate() {
        let before = index.checked_sub(1).map(|index| &all[index]);
        let growth = before.map(|(smaller, before)| {
            (last(figures) - last(before)) / (*size as f64 / *smaller as f64).log2()
        });
        dissemination(&mut report, *size, figures, growth);
    }
    let points: Vec<(f64, f64)> =
        all.iter().map(|(size, figures)| ((*size as f64).log2(), last(figures))).collect();
    let fit = slope(&points);
    report.begin("", "fit | periods per doubling |");
    report.check(&format!("the last one | {fit:.2}"), fit <= 1.5);
    report
}

/// Returns the number of failures for a stable mean. Larger clusters need fewer.
fn failures(size: usize) -> u64 {
    (64_000 / size as u64).clamp(200, 1000)
}

fn load(report: &mut TableReport, size: usize, figures: &Figures) {
    let (counted, elapsed) = (figures.counted.mean(), figures.elapsed.mean());
    let rate = report.verdict((1.95..=2.05).contains(&figures.rate));
    let is_counted = report.verdict((1.4..=1.7).contains(&counted));
    let is_elapsed = report.verdict((1.8..=2.1).contains(&elapsed));
    report.row(&format!(
        "{size} | {:.3} | {rate} | {counted:.2} | {is_counted} | {elapsed:.2} | {is_elapsed} | {}",
        figures.rate,
        figures.counted.len()
    ));
}

fn dissemination(report: &mut TableReport, size: usize, figures: &Figures, growth: Option<f64>) {
    let (half, last, missed) = (figures.half.mean(), figures.last.mean(), 100.0 * figures.missed);
    let cells = format!("{size} | {half:.2} | {last:.2} | {missed:.2} %");
    match growth {
        None => report.row(&cells),
        Some(growth) => report.check(&format!("{cells} | {growth:+.2}"), growth <= 1.5),
    }
}

fn figures(size: usize, failures: u64, updates: u64) -> Figures {
    let mut net = Net::settled(size as u64, size, config());
    let (before, periods) = (net.traffic, 50);
    net.run(periods * SECOND);
    let sent = (net.traffic - before).messages();
    let mut figures = Figures {
        rate: sent as f64 / size as f64 / f64::from(periods),
        counted: Sample::default(),
        elapsed: Sample::default(),
        half: Sample::default(),
        last: Sample::default(),
        missed: 0.0,
    };
    (0..failures).for_each(|_| fail(&mut net, &mut figures));
    // Until the news of the failures has been spread.
    net.run(Duration::from_secs(size as u64 * 2));
    let missed: f64 = (0..updates).map(|_| update(&mut net, &mut figures)).sum();
    figures.missed = missed / updates as f64;
    figures
}

/// Crashes a member, measures the time to the first suspicion, and lets it join again.
fn fail(net: &mut Net, figures: &mut Figures) {
    let offset = net.rng.random_range(1000..2000);
    net.run(Duration::from_millis(offset));
    let victim = net.rng.random_range(1..net.hosts.len());
    net.crash(victim);
    let is_match =
        |event: &Event| matches!(event, Event::Suspected { node, .. } if *node == id(victim));
    let elapsed = net.run_until_event(60 * SECOND, 1, |logged| is_match(&logged.event));
    let elapsed = elapsed.expect("invariant: a round of probes finds all members").as_secs_f64();
    // A period passes between the probe and the suspicion.
    figures.counted.add((elapsed - 1.0).ceil().max(1.0));
    figures.elapsed.add(elapsed);
    net.restart(victim);
    net.join(victim, 0);
    let is_refuted = |net: &Net| net.hosts.iter().all(|host| host.trusts(victim));
    net.run_until(600 * SECOND, is_refuted).expect("invariant: who is suspected learns of it");
    net.log.clear();
}

/// Updates a member's profile; returns the share of the others that never learn of it.
fn update(net: &mut Net, figures: &mut Figures) -> f64 {
    let at = net.rng.random_range(0..net.hosts.len());
    let name = format!("node-{at}.{}", net.rng.random::<u32>()).into();
    net.log.clear();
    let start = net.now;
    net.input(at, Input::Changed(Profile { name, ..Profile::default() }));
    net.run_until_event(60 * SECOND, net.hosts.len() - 1, |logged| {
        logged.event == Event::Updated(id(at))
    });
    let events = net.log.iter().filter(|logged| logged.event == Event::Updated(id(at)));
    let times: Vec<f64> = events.map(|logged| logged.time.since(start).as_secs_f64()).collect();
    let others = net.hosts.len() - 1;
    figures.half.add(times.get(others / 2).copied().unwrap_or(f64::INFINITY));
    figures.last.add(times.last().copied().unwrap_or(f64::INFINITY));
    1.0 - times.len() as f64 / others as f64
}
