//! Measures how Bulk messages delay Control messages: round trips to an idle peer, and to one that
//! is flooded with Bulk messages.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_benches::{
    Outcome, meter::Meter, options::is_quick, process::Process, report::print_line, rounds::Rounds,
    statistics::quantile, temp_dir::TempDir,
};
use rumormill_endpoint::{Class, Endpoint, Inbox, Inboxes};
use rumormill_transport_api::NodeId;
use tokio::{task::JoinSet, time::timeout};

use crate::{
    case::{PING_LEN, Rival},
    rivals::{endpoint, listen_addr_on},
};

/// Prints the times of round trips without and with Bulk messages, for each route.
pub(crate) async fn compare(args: &[String]) -> Outcome {
    let (rounds, span) =
        if is_quick(args) { (1, Duration::from_millis(50)) } else { (ROUNDS, SPAN) };
    let temp_dir = TempDir::create()?;
    let mut samples = Rounds::default();
    for _ in 0..rounds {
        for route in ROUTES {
            samples.add(route, run_once(route, temp_dir.path(), span).await?);
        }
    }
    print_line(
        &"Control there and back     idle p50      p99   flooded p50      p99  ÷ p50  ÷ p99       Bulk",
    )?;
    ROUTES.into_iter().try_for_each(|route| print(route, &samples))
}

/// The results of one run. `bulk` is in bytes per second.
struct Sample {
    idle: Times,
    flooded: Times,
    bulk: f64,
}

/// Quantiles of round trips, in seconds.
struct Times {
    p50: f64,
    p99: f64,
}

async fn run_once(route: &str, dir: &Path, span: Duration) -> Outcome<Sample> {
    let dir = dir.to_str().ok_or("the directory for temporary files has a strange name")?;
    let mut peer = Process::start_apart(&["lanes-peer", route, dir])?;
    let node = peer.line()?.parse()?;
    let addrs: Result<_, _> = schemes(route)
        .map(|_| peer.line())
        .collect::<Outcome<Vec<_>>>()?
        .iter()
        .map(|line| line.parse())
        .collect();
    let (endpoint, inboxes) = endpoint::start(Rival::Endpoint)?;
    endpoint.set_peer_addrs(node, addrs?)?;
    let endpoint = Arc::new(endpoint);
    let mut control =
        ControlClient { endpoint: endpoint.clone(), node, inbox: inboxes.control, sent: 0 };
    let idle = control.measure(span).await?;
    // This opens the conn for Bulk messages, so that the measurement does not include it.
    endpoint.request(node, Bytes::new(), REQUEST_TIMEOUT).await?;
    let (mut flood, carried) = (JoinSet::new(), || endpoint.snapshot().class(Class::Bulk).carried);
    let (meter, before) = (Meter::start(), carried());
    flood.spawn(self::flood(endpoint.clone(), node));
    let flooded = control.measure(span).await?;
    let bulk = (carried() - before) as f64 * BULK as f64 / meter.elapsed().as_secs_f64();
    match flood.try_join_next() {
        Some(ended) => Err(ended?.err().unwrap_or_else(|| "there was no flood".into())),
        None => Ok(Sample { idle, flooded, bulk }),
    }
}

/// Sends as many messages as the queue accepts, until the task is aborted.
async fn flood(endpoint: Arc<Endpoint>, node: NodeId) -> Outcome {
    let message = Bytes::from(vec![0x5a; BULK]);
    loop {
        endpoint::fill(&endpoint, node, || message.clone()).await?;
    }
}

/// Makes round trips with messages of [`Class::Control`].
struct ControlClient {
    endpoint: Arc<Endpoint>,
    node: NodeId,
    inbox: Inbox,
    sent: u64,
}

impl ControlClient {
    /// Measures round trips for `span`, after a warm-up.
    async fn measure(&mut self, span: Duration) -> Outcome<Times> {
        self.round_trips(span / 4).await?;
        let mut times = self.round_trips(span).await?;
        Ok(Times { p50: quantile(&mut times, 0.5), p99: quantile(&mut times, 0.99) })
    }

    /// Returns the seconds that each round trip took.
    async fn round_trips(&mut self, span: Duration) -> Outcome<Vec<f64>> {
        let (meter, mut times) = (Meter::start(), Vec::new());
        while meter.elapsed() < span {
            self.sent += 1;
            let mut message = self.sent.to_be_bytes().to_vec();
            message.resize(PING_LEN, 0);
            let (before, message) = (meter.elapsed(), Bytes::from(message));
            self.endpoint.send(self.node, Class::Control, message.clone())?;
            // A lost message counts with the timeout.
            let _ = timeout(REQUEST_TIMEOUT, self.wait_for_reply(&message)).await;
            times.push((meter.elapsed() - before).as_secs_f64());
        }
        Ok(times)
    }

    async fn wait_for_reply(&mut self, sent: &Bytes) {
        while self.inbox.recv().await.is_some_and(|message| message.bytes != sent) {}
    }
}

/// Runs the process that replies. It prints its node id and its addresses.
pub(crate) async fn run_peer(args: &[String]) -> Outcome {
    let [route, dir] = args else { return Err("who answers takes two arguments".into()) };
    let (endpoint, Inboxes { mut control, mut bulk, .. }) = endpoint::start(Rival::Endpoint)?;
    print_line(&endpoint.node())?;
    for scheme in schemes(route) {
        print_line(&endpoint.listen(&listen_addr_on(scheme, Path::new(dir))?).await?)?;
    }
    let reply_loop = async {
        while let Some(message) = control.recv().await {
            endpoint.send(message.from, Class::Control, message.bytes)?;
        }
        Ok(())
    };
    let bulk_loop = async {
        let mut arrived = Vec::new();
        while bulk.recv_many(&mut arrived).await.is_some() {
            arrived.drain(..).try_for_each(|message| endpoint.reply(&message, Bytes::new()))?;
        }
        Ok(())
    };
    tokio::try_join!(reply_loop, bulk_loop).map(drop)
}

fn print(route: &'static str, samples: &Rounds<&'static str, Sample>) -> Outcome {
    let of = |figure: fn(&Sample) -> f64| samples.median(route, figure);
    print_line(&format!(
        "{route:<22} {:>9.1} µs {:>5.0} µs {:>10.1} µs {:>5.0} µs {:>6.2} {:>6.2} {:>5.0} MB/s",
        of(|sample| 1e6 * sample.idle.p50),
        of(|sample| 1e6 * sample.idle.p99),
        of(|sample| 1e6 * sample.flooded.p50),
        of(|sample| 1e6 * sample.flooded.p99),
        of(|sample| sample.flooded.p50 / sample.idle.p50),
        of(|sample| sample.flooded.p99 / sample.idle.p99),
        of(|sample| sample.bulk / 1e6),
    ))
}

/// Returns the transports of a route.
fn schemes(route: &str) -> impl Iterator<Item = &str> {
    route.split('+')
}

const ROUTES: [&str; 5] = ["unix", "tcp", "tls", "quic", "udp+tcp"];
const ROUNDS: usize = 7;
const SPAN: Duration = Duration::from_millis(400);
/// The length of a Bulk message.
const BULK: usize = 64 << 10;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
