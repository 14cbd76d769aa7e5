//! The effect of packet loss, with the default configuration and with that of the SWIM paper.

use std::time::Duration;

use rumormill_gossip::{Config, Event, Lifeguard};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{Net, host_index},
};

const SIZE: usize = 17;
const PERIODS: u32 = 500;

/// A configuration that uses only packets after all members have joined.
fn packets_only() -> Config {
    Config { stream_probe: false, exchange_interval: None, heal_interval: None, ..Config::lan() }
}

/// The paper's configuration: one indirect probe and a period of 2 s. An update is piggybacked
/// 3⌈log(N + 1)⌉ times, and a suspicion lasts for as many periods.
fn paper_config(suspicion: f64, sent: u32) -> Config {
    Config {
        probe_interval: Duration::from_secs(2),
        indirect_probes: 1,
        suspicion_mult: suspicion / (SIZE as f64).log10(),
        // The core multiplies this with the decimal logarithm, rounded up to 2.
        retransmit_mult: sent / 2,
        gossip_interval: None,
        second_opinion: false,
        lifeguard: Lifeguard::OFF,
        ..packets_only()
    }
}

pub(super) fn table(options: &Options) -> TableReport {
    let title = "17 members, 10 % of packets lost, 500 periods";
    let mut report = TableReport::new("loss", title);
    let seeds = options.seeds(100, 10);
    let text = "Three helpers, and no probe over streams. Failures that were reported at any time, members that are listed as failed at the end, and suspicions that each member reports in a period: over all seeds. With all else that is on by default, and with Lifeguard as published, no member may fail. Without exchanges, which are what reaches a member that a refutation has missed, and with plain SWIM: to compare.";
    report.begin(text, " | failures | held failed | suspicions |");
    let paper = Lifeguard { pause: false, haste: false, ..Lifeguard::ON };
    let all = Config { stream_probe: false, ..Config::lan() };
    let published = Config { lifeguard: paper, second_opinion: false, ..all.clone() };
    let plain = Config { lifeguard: Lifeguard::OFF, second_opinion: false, ..packets_only() };
    for (name, config, is_promised) in [
        ("as by default", all, true),
        ("Lifeguard as published", published, true),
        ("as by default, no exchanges", packets_only(), false),
        ("plain SWIM, no exchanges", plain, false),
    ] {
        let (failures, failed_members, suspicions) = removals(&config, seeds);
        let cells = format!("{name} | {failures} | {failed_members} | {suspicions:.4}");
        if is_promised {
            report.check(&cells, failures == 0 && failed_members == 0)
        } else {
            report.row(&cells)
        }
    }
    let text = "One helper, a period of 2 s, and a suspicion of 3*ceil(log(N+1)) periods, as in SWIM's paper (section 5), and updates sent as often (6, 10 or 16 times); which logarithm is meant was not found. A member that any other reports as failed is stopped and stays out. Members left: mean, least and most; expected: as many as in the paper with suspicion by the natural logarithm, as few without.";
    report.begin(text, " | left | least | most | paper |");
    let cases = [
        ("suspicion, log10: 6", 6.0, 6),
        ("suspicion, ln: 9", 9.0, 10),
        ("suspicion, log2: 15", 15.0, 16),
    ];
    for (index, (name, periods, sent)) in cases.into_iter().enumerate() {
        let with = members_left(&paper_config(periods, sent), seeds);
        if index == 1 {
            report.check(&row(name, &with, 12), 12.0 <= with.mean())
        } else {
            report.row(&row(name, &with, 12))
        }
    }
    let without = members_left(&paper_config(0.0, 6), seeds);
    report.check(&row("no suspicion, piggybacked", &without, 4), without.mean() <= 4.0);
    report.add_text("The paper's third row (2 left: failures multicast instead of piggybacked) differs in how news spread only, which makes no difference where a member that is reported as failed stops at once.");
    report
}

fn row(name: &str, sample: &Sample, paper: u32) -> String {
    let [mean, least, most] = [sample.mean(), sample.min(), sample.max()];
    format!("{name} | {mean:.1} | {least} | {most} | {paper}")
}

/// Returns the number of failures, of members that are failed at the end, and of suspicions per
/// member and period.
fn removals(config: &Config, seeds: u64) -> (usize, usize, f64) {
    let (mut failures, mut failed_members, mut suspicions) = (0, 0, 0);
    for seed in 0..seeds {
        let mut net = joined(seed, config);
        net.run(config.probe_interval * PERIODS);
        failures += net.count(|event| matches!(event, Event::Failed { .. }));
        suspicions += net.count(|event| matches!(event, Event::Suspected { .. }));
        let all = net.hosts.iter().flat_map(|host| host.swim.members());
        failed_members += all.filter(|member| !member.status().is_live()).count();
    }
    let periods = seeds * u64::from(PERIODS) * SIZE as u64;
    (failures, failed_members, suspicions as f64 / periods as f64)
}

/// Returns a network of 17 members that joined with packet loss.
fn joined(seed: u64, config: &Config) -> Net {
    let mut net = Net::new(seed, SIZE, config.clone());
    net.link.loss = 0.1;
    for at in (1..SIZE).chain(1..SIZE) {
        net.join(at, 0);
        net.run(Duration::from_millis(10));
    }
    net
}

fn members_left(config: &Config, seeds: u64) -> Sample {
    let mut sample = Sample::default();
    for seed in 0..seeds {
        let mut net = joined(seed, config);
        let end = net.now + config.probe_interval * PERIODS;
        while net.now < end {
            net.run_until_event(end.since(net.now), 1, |logged| {
                matches!(logged.event, Event::Failed { .. })
            });
            stop_failed(&mut net);
        }
        sample.add(net.hosts.iter().filter(|host| host.is_up).count() as f64);
    }
    sample
}

/// Stops the members that a running member reported as failed.
fn stop_failed(net: &mut Net) {
    for logged in std::mem::take(&mut net.log) {
        let Event::Failed { node, .. } = logged.event else { continue };
        let Some(at) = host_index(node) else { continue };
        if net.hosts[logged.host].is_up && net.hosts[at].is_up {
            net.crash(at);
        }
    }
}
