//! Measures the deliveries per second without loss.

use rumormill_benches::{
    Outcome,
    report::{grouped, json, or_none, print_line},
    rounds::Rounds,
    statistics::geometric_mean,
};

use crate::{
    load::{self, Throughput},
    options::Options,
    servers::Servers,
    workload::{Rival, Workload},
};

/// The rounds of one workload.
struct Cell {
    workload: Workload,
    rounds: Rounds<Rival, Throughput>,
    has_nats: bool,
}

pub(crate) fn measure(servers: &Servers, options: &Options) -> Outcome {
    if !options.is_json {
        print_line(&Cell::head())?;
    }
    let mut all = Vec::new();
    for &workload in &options.workloads {
        let cell = Cell::of(workload, servers, options)?;
        if options.is_json {
            print_line(&cell.json())?
        } else if workload.is_plain() {
            print_line(&cell.line())?
        }
        all.push(cell);
    }
    summarise(&all, options)
}

/// Prints the tables that compare the broker with a bare relay, and its listener for NATS clients with
/// nats-server.
fn summarise(all: &[Cell], options: &Options) -> Outcome {
    print_mean(all, Rival::Tcp, options)?;
    if !options.is_json {
        print_table(&Cell::bare_head(), all.iter().filter_map(Cell::bare_line))?;
        print_table(&Cell::nats_head(), all.iter().filter_map(Cell::nats_line))?;
    }
    print_mean(all, Rival::OursNats, options)
}

fn print_table(head: &str, lines: impl Iterator<Item = String>) -> Outcome {
    let mut lines = lines.peekable();
    if lines.peek().is_some() {
        print_line(&head)?;
    }
    lines.try_for_each(|line| print_line(&line))
}

/// Prints the mean and the minimum of the ratios of a rival to nats-server, for plain messages.
fn print_mean(all: &[Cell], rival: Rival, options: &Options) -> Outcome {
    let plain = all.iter().filter(|cell| cell.workload.is_plain());
    let ratios: Vec<f64> =
        plain.map(|cell| cell.ratio(rival, Rival::Nats)).filter(|ratio| !ratio.is_nan()).collect();
    let (name, mean) = (rival.name(), geometric_mean(&ratios));
    let least = ratios.iter().copied().fold(f64::NAN, f64::min);
    if options.is_json {
        return print_line(&format!(
            "{{\"part\":\"speed\",\"rival\":\"{name}\",\"geometric_mean\":{},\"least\":{}}}",
            json(mean),
            json(least)
        ));
    }
    let shown = |figure| or_none(figure, |it| format!("{it:.2}"));
    print_line(&format!("{name} ÷ nats: geometric mean {}, least {}", shown(mean), shown(least)))
}

impl Cell {
    /// Measures all rivals in each round, so that other load on the machine affects them alike.
    fn of(workload: Workload, servers: &Servers, options: &Options) -> Outcome<Self> {
        let mut rounds = Rounds::default();
        for _ in 0..options.rounds {
            for &rival in &options.rivals {
                if let Some(server) = servers.addr(rival, workload) {
                    let throughput = load::throughput(workload, &server, options.span)
                        .map_err(|error| format!("{workload} through {}: {error}", rival.name()))?;
                    rounds.add(rival, throughput);
                }
            }
        }
        Ok(Self { workload, rounds, has_nats: servers.nats.is_some() })
    }

    fn head() -> String {
        format!(
            "{:<18}{:>13}{:>13}{:>7}{:>13}{:>7}   {:>8}{:>8}{:>8}",
            "deliveries/s", "nats", "tcp", "ratio", "unix", "ratio", "nats ns", "tcp ns", "unix ns"
        )
    }

    fn line(&self) -> String {
        let rate = |rival| match rival {
            Rival::Nats if !self.has_nats => "not installed".into(),
            _ => or_none(self.rate(rival), grouped),
        };
        let ratio = |rival| or_none(self.ratio(rival, Rival::Nats), |it| format!("{it:.2}"));
        let cpu = |rival| or_none(self.rounds.median(rival, |it| it.cpu), |it| format!("{it:.0}"));
        format!(
            "{:<18}{:>13}{:>13}{:>7}{:>13}{:>7}   {:>8}{:>8}{:>8}",
            self.workload.to_string(),
            rate(Rival::Nats),
            rate(Rival::Tcp),
            ratio(Rival::Tcp),
            rate(Rival::Unix),
            ratio(Rival::Unix),
            cpu(Rival::Nats),
            cpu(Rival::Tcp),
            cpu(Rival::Unix)
        )
    }

    fn nats_head() -> String {
        format!(
            "{:<18}{:>13}{:>13}{:>7}   {:>8}{:>8}",
            "NATS clients", "nats", "ours", "ratio", "nats ns", "ours ns"
        )
    }

    /// Returns the line of the table for NATS clients. `None` if they were not measured with our broker.
    fn nats_line(&self) -> Option<String> {
        if !self.has_run(Rival::OursNats) {
            return None;
        }
        let cpu = |rival| or_none(self.rounds.median(rival, |it| it.cpu), |it| format!("{it:.0}"));
        Some(format!(
            "{:<18}{:>13}{:>13}{:>7}   {:>8}{:>8}",
            self.workload.to_string(),
            or_none(self.rate(Rival::Nats), grouped),
            grouped(self.rate(Rival::OursNats)),
            or_none(self.ratio(Rival::OursNats, Rival::Nats), |it| format!("{it:.2}")),
            cpu(Rival::Nats),
            cpu(Rival::OursNats)
        ))
    }

    fn bare_head() -> String {
        format!(
            "{:<14}{:>12}{:>12}{:>7}{:>12}{:>7}   {:>12}{:>12}{:>7}{:>12}{:>7}",
            "deliveries/s",
            "bare tcp",
            "broker",
            "ratio",
            "batches",
            "ratio",
            "bare unix",
            "broker",
            "ratio",
            "batches",
            "ratio"
        )
    }

    /// Returns the line of the table that compares the broker with a bare relay. `None` if neither
    /// relay was measured.
    fn bare_line(&self) -> Option<String> {
        let half = |[bare, single, batches]: [Rival; 3]| {
            let rate = |rival| or_none(self.rate(rival), grouped);
            let ratio = |rival| or_none(self.ratio(rival, bare), |it| format!("{it:.2}"));
            format!(
                "{:>12}{:>12}{:>7}{:>12}{:>7}",
                rate(bare),
                rate(single),
                ratio(single),
                rate(batches),
                ratio(batches)
            )
        };
        if !self.has_run(Rival::BareTcp) && !self.has_run(Rival::BareUnix) {
            return None;
        }
        let tcp = half([Rival::BareTcp, Rival::Tcp, Rival::TcpBatch]);
        let unix = half([Rival::BareUnix, Rival::Unix, Rival::UnixBatch]);
        Some(format!("{:<14}{tcp}   {unix}", self.workload.to_string()))
    }

    fn json(&self) -> String {
        let rivals: Vec<String> = Rival::ALL
            .iter()
            .map(|&rival| {
                format!(
                    "\"{}\":{{\"per_second\":{},\"vs_nats\":{},\"vs_bare\":{},\"cpu_ns\":{}}}",
                    rival.name(),
                    json(self.rate(rival)),
                    json(self.ratio(rival, Rival::Nats)),
                    json(self.ratio(rival, rival.bare())),
                    json(self.rounds.median(rival, |it| it.cpu))
                )
            })
            .collect();
        format!("{{\"part\":\"speed\",\"cell\":\"{}\",{}}}", self.workload, rivals.join(","))
    }

    fn rate(&self, rival: Rival) -> f64 {
        self.rounds.median(rival, |it| it.rate)
    }

    fn ratio(&self, rival: Rival, baseline: Rival) -> f64 {
        self.rounds.ratio(rival, baseline, |it| it.rate)
    }

    fn has_run(&self, rival: Rival) -> bool {
        self.rounds.samples(rival).next().is_some()
    }
}
