//! Confirmations and reports of leaves.

use rumormill_gossip::{Config, Event, Input};

use crate::{
    figures::{Options, TableReport, sample::Sample},
    network::{Net, SECOND, id},
};

const SIZE: usize = 100;
const LEAVERS: usize = 10;

#[derive(Default)]
struct Figures {
    /// Seconds until all remaining members have reported all leaves.
    times: Sample,
    late: u64,
    /// Failures reported of members that left.
    failed: usize,
    confirmed: Sample,
    /// Leave reports with success.
    successes: usize,
    /// Reports with success and fewer than three confirmations, or without success and with three.
    wrong: usize,
}

pub(super) fn table(options: &Options) -> TableReport {
    let title = "10 of 100 members leave at once (lan)";
    let mut report = TableReport::new("leave", title);
    let seeds = options.seeds(100, 5);
    let text = format!(
        "{seeds} networks each. Seconds until all that stay have reported all that left; failures reported of those; confirmations of those asked (16), and reports of success. Expected: all within 10 s, no failure, success where three have confirmed. That a leaver counts no more confirmations than members that knew is checked at every report."
    );
    report.begin(&text, "loss | mean | worst | failed | confirmed | least | success |");
    for loss in [0.0, 0.2] {
        let figures = figures(loss, seeds);
        let worst = figures.times.max();
        let holds = figures.late == 0 && worst <= 10.0 && figures.failed + figures.wrong == 0;
        let Figures { times, failed, confirmed, successes, .. } = &figures;
        let (mean, reports) = (times.mean(), confirmed.len());
        let (confirmed, least) = (confirmed.mean(), confirmed.min());
        let cells = format!(
            "{:.0} % | {mean:.2} | {worst:.2} | {failed} | {confirmed:.1} | {least:.0} | \
             {successes} of {reports}",
            100.0 * loss
        );
        report.check(&cells, holds);
    }
    report
}

fn figures(loss: f64, seeds: u64) -> Figures {
    let mut figures = Figures::default();
    for seed in 0..seeds {
        let mut net = Net::settled(seed, SIZE, Config::lan());
        net.link.loss = loss;
        (0..LEAVERS).for_each(|at| net.input(at, Input::Leave(10 * SECOND)));
        let is_leaver = |event: &Event| matches!(event, Event::Left(node) if leavers().any(|at| id(at) == *node));
        let is_match = |host: usize, event: &Event| LEAVERS <= host && is_leaver(event);
        let count = LEAVERS * (SIZE - LEAVERS);
        match net.run_until_event(60 * SECOND, count, |logged| is_match(logged.host, &logged.event))
        {
            Some(time) => figures.times.add_time(time),
            None => figures.late += 1,
        }
        net.run(30 * SECOND);
        figures.failed += net.count(|event| {
            matches!(event, Event::Failed { node, .. } if leavers().any(|at| id(at) == *node))
        });
        leavers().for_each(|at| add_report(&net, at, &mut figures));
    }
    figures
}

fn leavers() -> impl Iterator<Item = usize> {
    0..LEAVERS
}

fn add_report(net: &Net, at: usize, figures: &mut Figures) {
    let Some(report) = net.hosts[at].left else {
        figures.late += 1;
        return;
    };
    figures.confirmed.add(report.confirmed as f64);
    figures.successes += usize::from(report.is_success());
    figures.wrong += usize::from(report.is_success() != (3 <= report.confirmed));
}
