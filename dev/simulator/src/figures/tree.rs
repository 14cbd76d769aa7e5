//! How soon a rumor reaches all members over the tree, and what topics cost when all members publish.

use std::time::Duration;

use rumormill_gossip::{Config, Counters};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{Net, SECOND},
};

/// The length of a rumor in bytes.
const LEN: usize = 256;
const RUMORS: usize = 20;
/// How long a rumor is waited for.
const DRAIN: Duration = Duration::from_secs(20);

pub(super) fn table(options: &Options) -> TableReport {
    let size = options.pick(1000, 100);
    let mut report = TableReport::new("tree", &format!("A rumor of 256 bytes among {size}"));
    let text = "A message takes 1 ms on average (lan). Each of 20 members broadcasts once. With loss, one message in ten is lost, those for streams too. After the crash all 20 broadcast at once, before any member has noticed it. Milliseconds until all running members have the rumor, and the copies that the tree has sent for each of them.";
    report.begin(text, "network | median, ms | worst, ms | allowed, ms | copies for a member |");
    let mut net = Net::settled(1, size, Config::lan());
    net.link.delay = Duration::from_millis(1);
    measure(&mut net, &mut report, "no faults", 20.0);
    (net.link.loss, net.stream_loss) = (0.1, 0.1);
    net.run(20 * SECOND);
    measure(&mut net, &mut report, "10 % loss", 1000.0);
    (net.link.loss, net.stream_loss) = (0.0, 0.0);
    net.run(40 * SECOND);
    (size - size / 10..size).for_each(|at| net.crash(at));
    measure(&mut net, &mut report, "10 % just crashed", 3000.0);
    let text = "All members publish 256 bytes on a topic in turn, for a second. Copies that are sent and signatures that are verified, for each delivery.";
    report.begin(text, "members | zones | messages a second | copies | signatures |");
    let size = options.pick(200, 60);
    for (size, zones, per_second) in [(32, 1, 200), (size, 1, 200), (size, 3, 200)] {
        measure_topics(&mut report, size, zones, per_second);
    }
    report
}

fn measure_topics(report: &mut TableReport, size: usize, zones: usize, per_second: u32) {
    let mut net = Net::settled(1, size, Config::lan());
    net.link.delay = Duration::from_millis(1);
    (0..size).for_each(|at| net.set_zone(at, &(at % zones).to_string()));
    net.run(20 * SECOND);
    for at in (0..size).cycle().take(per_second as usize) {
        net.publish(at, vec![7; LEN]);
        net.run(SECOND / per_second);
    }
    net.run(SECOND);
    let deliveries = u64::from(per_second) * (size as u64 - 1);
    let each = |count: fn(Counters) -> u64| {
        let all: u64 = net.hosts.iter().map(|host| count(host.swim.counters())).sum();
        all as f64 / deliveries as f64
    };
    let copies = each(|counters| counters.forwarded);
    let signatures = each(|counters| counters.batches_verified);
    let cells = format!("{size} | {zones} | {per_second} | {copies:.2} | {signatures:.2}");
    report.check(&cells, each(|counters| counters.received) == 1.0 && copies <= 1.0);
}

fn measure(net: &mut Net, report: &mut TableReport, name: &str, expected_ms: f64) {
    let forwarded =
        |net: &Net| -> u64 { net.hosts.iter().map(|host| host.swim.counters().forwarded).sum() };
    let (start, before) = (net.now, forwarded(net));
    let ids: Vec<_> = (0..RUMORS).filter_map(|at| net.broadcast(at, vec![7; LEN])).collect();
    net.run_until(DRAIN, |net| ids.iter().all(|id| net.reached_all(*id).is_some()));
    let mut times = Sample::default();
    for time in ids.iter().filter_map(|id| net.reached_all(*id)) {
        times.add(time.since(start).as_secs_f64() * 1000.0);
    }
    let receivers = net.hosts.iter().filter(|host| host.is_up).count() - 1;
    let copies = (forwarded(net) - before) as f64 / (RUMORS * receivers) as f64;
    let (median, worst) = (times.median(), times.max());
    let cells = format!("{name} | {median:.0} | {worst:.0} | {expected_ms} | {copies:.2}");
    report.check(&cells, times.len() == RUMORS && worst <= expected_ms);
}
