//! The child processes: each is a node that prints its events.

use std::{
    io::{self, BufRead},
    sync::Arc,
    thread,
};

use rumormill_benches::{Outcome, process::end_with_parent, report::print_line};
use rumormill_endpoint::{
    Admission, Config as EndpointConfig, DialPolicy, Endpoint, Features, Inboxes,
};
use rumormill_gossip::{Config, Gossip, Profile, pack, pack_features};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use tokio::{
    runtime::Builder,
    sync::{broadcast::error::RecvError, mpsc},
    task::JoinSet,
};

use crate::child_event::{EventKind, now};

/// Runs a node that listens at some addresses, until its input ends. Each line of the input is the
/// address of a node to join.
pub(crate) fn run(args: &[String]) -> Outcome {
    end_with_parent()?;
    let [cluster, temp_dir, addrs @ ..] = args else { return Err("a member is told more".into()) };
    let dial_policy =
        DialPolicy { loopback: true, directories: vec![temp_dir.into()], ..DialPolicy::default() };
    let config =
        EndpointConfig { reach: dial_policy, ..EndpointConfig::new(cluster, Admission::Open) };
    Builder::new_current_thread().enable_all().build()?.block_on(run_node(config, addrs))
}

async fn run_node(config: EndpointConfig, addrs: &[String]) -> Outcome {
    let key = SecretKey::generate();
    let registry = Registry::linked()?.with_credentials(key.credentials().into());
    let (endpoint, inboxes) = Endpoint::start(Arc::new(registry), key, config)?;
    let mut bound = Vec::new();
    for addr in addrs {
        bound.push(endpoint.listen(&addr.parse()?).await?);
    }
    let endpoint = Arc::new(endpoint);
    let Inboxes { control, gossip, bulk: _bulk } = inboxes;
    let addresses = bound.iter().filter_map(pack).chain([pack_features(Features::SUPPORTED)]);
    let profile = Profile { addresses: addresses.collect(), ..Profile::default() };
    let inboxes = [control, gossip];
    let gossip = Gossip::start(endpoint.clone(), inboxes, Config::lan(), profile, None)?;
    let (mut events, gossip) = (gossip.events(), Arc::new(gossip));
    print_event(&EventKind::Listening(
        endpoint.node(),
        bound.iter().map(ToString::to_string).collect(),
    ))?;

    let (mut lines, mut tasks) = (lines(), JoinSet::new());
    loop {
        tokio::select! {
            event = events.recv() => match event {
                Ok(event) => EventKind::of(event).iter().try_for_each(print_event)?,
                Err(RecvError::Lagged(missed)) => {
                    return Err(format!("{missed} events were missed").into());
                }
                Err(RecvError::Closed) => return Ok(()),
            },
            line = lines.recv() => match line {
                Some(line) => _ = tasks.spawn(join(gossip.clone(), line)),
                None => return Ok(()),
            },
            Some(event) = tasks.join_next() => print_event(&event?)?,
        }
    }
}

async fn join(gossip: Arc<Gossip>, addr: String) -> EventKind {
    let addr = match addr.parse() {
        Ok(addr) => addr,
        Err(error) => return EventKind::Unmet(format!("{error}")),
    };
    match gossip.join(&addr).await {
        Ok(_) => EventKind::Met,
        Err(error) => EventKind::Unmet(error.to_string()),
    }
}

fn print_event(kind: &EventKind) -> Outcome {
    print_line(&format!("{} {kind}", now()))
}

/// Returns the lines of the input.
fn lines() -> mpsc::Receiver<String> {
    let (sender, receiver) = mpsc::channel(1);
    thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(Result::ok);
        // The receiver is gone when the node ends.
        let _ = lines.map(|line| sender.blocking_send(line)).find(Result::is_err);
    });
    receiver
}

pub(crate) const NAME: &str = "member";
