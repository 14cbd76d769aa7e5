//! The servers and the callers of a service, without gossip.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    future::pending,
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{
    Call, CallStats, Caller, Candidate, CandidateSender, Protocol, ServiceClient,
};
use rumormill_transport_mem::{Link, Network};
use serde::{Deserialize, Serialize};

use crate::peer::{MS, Peer, pause};

/// A request with the time that its handler takes. The reply is the number of the server.
#[derive(Serialize, Deserialize)]
pub(super) enum Job<const SLOW: bool, const IDEMPOTENT: bool> {
    /// The handler returns an error, as for a key that does not exist.
    Missing,
    Work(Duration),
}

/// A job as a server of the last version knows it.
#[derive(Serialize, Deserialize)]
enum OldJob<const SLOW: bool> {
    Missing,
}

pub(super) type Quick = Job<false, false>;

/// What is wrong with a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Fails,
    FailsHalf,
    /// It cannot decode the requests.
    Old,
    Panics,
    Slow,
    Stuck,
    Unavailable,
}

pub(super) struct Fleet {
    pub(super) network: Network,
    pub(super) servers: Vec<Server>,
    pub(super) callers: Vec<Client>,
}

pub(super) struct Server {
    pub(super) peer: Peer,
    zone: Option<&'static str>,
    state: Arc<State>,
}

pub(super) struct Client {
    pub(super) peer: Peer,
    pub(super) service: ServiceClient,
    _sender: CandidateSender,
}

struct State {
    number: usize,
    fault: Mutex<Option<Fault>>,
    runs: AtomicU32,
}

impl<const SLOW: bool, const IDEMPOTENT: bool> Call for Job<SLOW, IDEMPOTENT> {
    const NAME: &str = if SLOW { "slow/1" } else { "quick/1" };
    const IDEMPOTENT: bool = IDEMPOTENT;
    type Reply = usize;
    type Error = String;
}

impl<const SLOW: bool> Call for OldJob<SLOW> {
    const NAME: &str = Job::<SLOW, false>::NAME;
    type Reply = usize;
    type Error = String;
}

impl Fleet {
    /// Starts servers and callers in these zones. `concurrency` is that of the quick and of the slow protocol.
    pub(super) async fn start(
        seed: u64,
        servers: &[Option<&'static str>],
        callers: &[Option<&'static str>],
        concurrency: [usize; 2],
    ) -> Self {
        let network = Network::new(seed);
        network.set_default_link(Link { latency: MS, ..Link::default() });
        let mut fleet = Self { network, servers: Vec::new(), callers: Vec::new() };
        for (number, &zone) in servers.iter().enumerate() {
            let peer = fleet.start_peer().await;
            let state = Arc::new(State { number, fault: Mutex::new(None), runs: 0.into() });
            peer.serve(Protocol::calls(state.clone(), handle::<false>).concurrency(concurrency[0]));
            peer.serve(Protocol::calls(state.clone(), handle::<true>).concurrency(concurrency[1]));
            fleet.servers.push(Server { peer, zone, state });
        }
        for (number, &zone) in (0..).zip(callers) {
            let peer = fleet.start_peer().await;
            for server in &fleet.servers {
                peer.add(&server.peer);
                server.peer.add(&peer);
            }
            let (service, sender) =
                ServiceClient::new(peer.protocols.clone(), "serves jobs", seed * 1000 + number);
            let candidate = |server: &Server| Candidate::new(server.peer.id, server.zone);
            sender.send(zone, fleet.servers.iter().map(candidate).collect());
            fleet.callers.push(Client { peer, service, _sender: sender });
        }
        fleet
    }

    /// Returns the handlers that have begun at each server since the last look, except the unavailable ones.
    pub(super) fn take_runs(&self) -> Vec<u32> {
        self.servers.iter().map(|server| server.state.runs.swap(0, Relaxed)).collect()
    }

    async fn start_peer(&self) -> Peer {
        let number = u8::try_from(self.servers.len() + self.callers.len() + 1).unwrap();
        Peer::start(&self.network, number, "stream").await
    }
}

impl Server {
    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        *self.state.fault.lock() = fault;
        if fault == Some(Fault::Old) {
            self.downgrade::<false>();
            self.downgrade::<true>();
        }
    }

    fn downgrade<const SLOW: bool>(&self) {
        self.peer.protocols.stop_serving(OldJob::<SLOW>::NAME);
        self.peer.serve(Protocol::calls((), async |(), _, _: OldJob<SLOW>| Err("missing".into())));
    }
}

impl Client {
    pub(super) fn stats(&self, protocol: &str) -> CallStats {
        self.peer.protocols.stats().called[protocol].clone()
    }
}

async fn handle<const SLOW: bool>(
    state: Arc<State>,
    caller: Caller,
    job: Job<SLOW, false>,
) -> Result<usize, String> {
    assert!(caller.metadata().is_empty(), "{:?}", caller.metadata());
    let fault = *state.fault.lock();
    if fault == Some(Fault::Unavailable) {
        return Err(caller.unavailable("the database is down".into()));
    }
    let run = state.runs.fetch_add(1, Relaxed);
    let Job::Work(time) = job else { return Err("missing".into()) };
    match fault {
        Some(Fault::Fails) => return Err("broken".into()),
        Some(Fault::FailsHalf) if run.is_multiple_of(2) => return Err("broken".into()),
        Some(Fault::Panics) => resume_unwind(Box::new(())),
        Some(Fault::Slow) => pause(time * 10).await,
        Some(Fault::Stuck) => pending().await,
        _ => pause(time).await,
    }
    Ok(state.number)
}
