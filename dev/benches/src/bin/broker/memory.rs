//! Measures the memory that the broker uses for each subscriber.

use rumormill_benches::{
    Outcome,
    process::allow_descriptors,
    report::{grouped, print_head, print_line, print_row},
    usage::Usage,
};
use tokio::runtime::Builder;

use crate::{options::Options, ours::connect, serve::FANOUT, servers::Servers};

/// Prints the memory for several numbers of subscribers, each with a conn of its own.
pub(crate) fn measure(servers: &Servers, options: &Options) -> Outcome {
    allow_descriptors()?;
    let process = servers.ours.server.id();
    let steps = if options.is_quick { [0, 100, 200] } else { [0, 1000, 4000] };
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let resident = runtime.block_on(async {
        let (mut clients, mut subscriptions, mut resident) = (Vec::new(), Vec::new(), Vec::new());
        for wanted in steps {
            while clients.len() < wanted {
                let client = connect(&servers.ours.tcp).await?;
                subscriptions.push(client.subscribe_to(FANOUT).await?);
                clients.push(client);
            }
            resident.push(Usage::of(process)?.resident);
        }
        Outcome::Ok(resident)
    })?;
    let each = |from: usize, to: usize| {
        (resident[to] as f64 - resident[from] as f64) / (steps[to] - steps[from]) as f64
    };
    if !options.is_json {
        print_head("subscribers | broker's resident MB | bytes for each added subscriber")?;
    }
    for (at, (&count, &bytes)) in steps.iter().zip(&resident).enumerate() {
        let each = if at == 0 { 0.0 } else { each(at - 1, at) };
        if options.is_json {
            print_line(&format!(
                "{{\"part\":\"memory\",\"subscribers\":{count},\"resident\":{bytes},\
                 \"each\":{each:.0}}}"
            ))?
        } else {
            let each = if at == 0 { "-".into() } else { grouped(each) };
            print_row(&format!("{count} | {:.1} | {each}", bytes as f64 / 1e6))?
        }
    }
    Ok(())
}
