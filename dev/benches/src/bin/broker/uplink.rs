//! Measures the deliveries from one leaf node to another through a hub, and what an idle uplink costs.

use std::{fs, path::Path, thread, time::Duration};

use rumormill_benches::{
    Outcome,
    nats_server::NatsServer,
    report::{grouped, print_line},
    statistics::median,
};
use tokio::net::TcpSocket;

use crate::{
    load,
    options::Options,
    process::RumormillServer,
    servers::ServerAddr,
    workload::{Subscribers, Workload},
};

/// The server of the publisher, and that of the subscribers.
type Route<'a> = [&'a ServerAddr; 2];

pub(crate) fn measure(temp_dir: &Path, options: &Options) -> Outcome {
    let folder = |name: &str| {
        let folder = temp_dir.join(name);
        fs::create_dir(&folder).map(|()| folder)
    };
    // nats-server reports no port for leaf nodes that it has chosen itself.
    // This socket keeps one for it, and does not listen.
    let reserved = TcpSocket::new_v4()?;
    reserved.set_reuseaddr(true)?;
    reserved.bind(([127, 0, 0, 1], 0).into())?;
    let port = reserved.local_addr()?;
    let Some(_hub) =
        NatsServer::with(&folder("hub")?, &format!("leafnodes {{ listen: \"{port}\" }}"))?
    else {
        return print_line(&"uplink: nats-server is not installed");
    };
    let hub = format!("nats://{port}");
    let leaf = format!("leafnodes {{ remotes: [{{ url: \"{hub}\" }}] }}");
    let nats = ["nats-a", "nats-b"].map(|name| -> Outcome<_> {
        Ok(NatsServer::with(&folder(name)?, &leaf)?.ok_or("no nats-server")?)
    });
    let nats = nats.into_iter().collect::<Outcome<Vec<_>>>()?;
    let ours = [("a", Some(&*hub)), ("b", Some(&*hub)), ("alone", None)];
    let ours = ours.map(|(name, hub)| RumormillServer::with(&folder(name)?, hub));
    let ours = ours.into_iter().collect::<Outcome<Vec<_>>>()?;
    let [nats_a, nats_b] =
        [0, 1].map(|at| ServerAddr::Nats { addr: nats[at].addr, process: nats[at].server.id() });
    let [a, b, alone] =
        [0, 1, 2].map(|at| ServerAddr::Nats { addr: ours[at].nats, process: ours[at].server.id() });
    thread::sleep(ATTACH_TIME);
    let workloads = options.workloads.iter().copied();
    let workloads =
        workloads.filter(|it| it.subscribers == Subscribers::Fanout(1) && it.size <= 1 << 10);
    for workload in workloads {
        let through_hub = [[&nats_a, &nats_b], [&a, &b]];
        compare(workload, ["hub", "nats leaves", "brokers"], through_hub, options)?;
        compare(workload, ["local", "no uplink", "idle uplink"], [[&alone; 2], [&a; 2]], options)?;
    }
    Ok(())
}

/// Prints the median rates of two routes, and the median of the ratios of the second to the first.
fn compare(
    workload: Workload,
    [case, baseline, other]: [&str; 3],
    routes: [Route<'_>; 2],
    options: &Options,
) -> Outcome {
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let rate =
            |[from, to]: Route<'_>| load::throughput_between(workload, from, to, options.span);
        rounds.push([rate(routes[0])?.rate, rate(routes[1])?.rate]);
    }
    let [first, second] = [0, 1].map(|at| median(rounds.iter().map(|it| it[at])));
    let ratio = median(rounds.iter().map(|[first, second]| second / first));
    print_line(&if options.is_json {
        format!(
            "{{\"part\":\"uplink\",\"case\":\"{case}\",\"cell\":\"{workload}\",\"baseline\":{first:.0},\
             \"per_second\":{second:.0},\"ratio\":{ratio:.3}}}"
        )
    } else {
        let (cell, first, second) = (workload.to_string(), grouped(first), grouped(second));
        format!(
            "{cell:<18}{case:<7}{baseline:<12}{first:>12}   {other:<12}{second:>12}{ratio:>7.2}"
        )
    })
}

/// How long the leaves of nats-server get to attach. A load fails if it misses a message.
const ATTACH_TIME: Duration = Duration::from_millis(500);
