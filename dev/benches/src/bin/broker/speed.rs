//! Measures the deliveries per second without loss.

use rumormill_benches::{
    Outcome,
    report::{decimal, json, print_head, print_line, print_row, two_digits},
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
}

pub(crate) fn measure(servers: &Servers, options: &Options) -> Outcome {
    let has_nats = options.rivals.contains(&Rival::Nats);
    let has_relay = options.rivals.iter().any(|rival| rival.bare() == *rival);
    if !options.is_json {
        let nats = if has_nats { " | ÷ nats-server" } else { "" };
        let relay = if has_relay { " | ÷ bare relay" } else { "" };
        print_head(&format!(
            "load | server | deliveries/s{nats}{relay} | server's CPU time for a delivery, ns"
        ))?;
    }
    let mut all = Vec::new();
    for &workload in &options.workloads {
        let cell = Cell::of(workload, servers, options)?;
        if options.is_json {
            print_line(&cell.json())?;
        } else {
            for rival in Rival::ALL.into_iter().filter(|rival| cell.has_run(*rival)) {
                print_row(&cell.row(rival, has_nats, has_relay))?;
            }
        }
        all.push(cell);
    }
    if !has_nats {
        return Ok(());
    }
    if !options.is_json {
        print_head("÷ nats-server, over all loads of plain messages | geometric mean | least")?;
    }
    [Rival::OursNats, Rival::Tcp].into_iter().try_for_each(|rival| print_mean(&all, rival, options))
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
    print_row(&format!("{} | {} | {}", rival.description(), decimal(mean), decimal(least)))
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
        Ok(Self { workload, rounds })
    }

    fn row(&self, rival: Rival, has_nats: bool, has_relay: bool) -> String {
        let mut cells = vec![
            self.workload.to_string(),
            rival.description().into(),
            two_digits(self.rate(rival)),
        ];
        if has_nats {
            cells.push(self.rounds.ratio_cell(rival, Rival::Nats, |throughput| throughput.rate));
        }
        if has_relay {
            cells.push(self.rounds.ratio_cell(rival, rival.bare(), |throughput| throughput.rate));
        }
        cells.push(two_digits(self.rounds.median(rival, |throughput| throughput.cpu)));
        cells.join(" | ")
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
