//! Measures the effect of one stopped subscriber on 99 others, and on the broker's memory.

use std::time::Duration;

use rumormill_benches::{
    Outcome,
    report::{grouped, json, print_line},
    statistics::median,
    usage::Usage,
};
use rumormill_broker::wire::{ClientFrame, Hello, Subscribe};
use rumormill_registry::Registry;
use rumormill_transport_api::{AnyConn, Batch, Target, Writer};
use tokio::runtime::Builder;

use crate::{
    load,
    options::Options,
    serve::{FULL, POLICIES},
    servers::{Calls, ServerAddr, Servers},
    workload::{Subscribers, Workload},
};

pub(crate) fn measure(servers: &mut Servers, options: &Options) -> Outcome {
    if !options.is_json {
        print_line(&format!(
            "{:<26}{:>10}{:>10}{:>8}{:>14}{:>14}",
            "1 of 100 has stopped", "p99 µs", "without", "ratio", "messages held", "RSS grew"
        ))?;
    }
    let rounds = if options.is_quick { 1 } else { ROUNDS };
    for (topic, _) in POLICIES {
        let of_topic: Outcome<Vec<Round>> =
            (0..rounds).map(|_| Round::run(topic, servers, options)).collect();
        report(topic, &of_topic?, options)?;
    }
    Ok(())
}

fn report(topic: &str, rounds: &[Round], options: &Options) -> Outcome {
    let of = |figure: fn(&Round) -> f64| median(rounds.iter().map(figure));
    let (with, without) = (of(|it| it.with), of(|it| it.without));
    let ratio = of(|it| it.with / it.without);
    let held = rounds.iter().map(|it| it.held).fold(0.0, f64::max);
    let grew = rounds.iter().map(|it| it.grew).fold(0.0, f64::max);
    if options.is_json {
        return print_line(&format!(
            "{{\"part\":\"stopped\",\"policy\":\"{topic}\",\"p99_us\":{},\"p99_without_us\":{},\
             \"ratio\":{},\"held\":{held:.0},\"rss_grew\":{grew:.0}}}",
            json(with),
            json(without),
            json(ratio)
        ));
    }
    print_line(&format!(
        "{topic:<26}{with:>10.0}{without:>10.0}{ratio:>8.2}{:>14}{:>14}",
        grouped(held),
        grouped(grew)
    ))
}

/// The results with and without a stopped subscriber.
struct Round {
    /// The 99th percentile of the others' latencies, in microseconds.
    with: f64,
    without: f64,
    /// The bytes of messages that the broker holds while a subscriber is stopped, and the growth of
    /// its memory.
    held: f64,
    grew: f64,
}

impl Round {
    fn run(topic: &str, servers: &mut Servers, options: &Options) -> Outcome<Self> {
        let server = servers.ours.addr_for(&servers.ours.tcp, topic, Calls::Single);
        let (warm_up, span) =
            if options.is_quick { (options.span, options.span) } else { (WARM_UP, options.span) };
        let p99 =
            || Outcome::Ok(load::latencies(WORKLOAD, &server, span, RATE, warm_up)?.permille(990));
        let without = p99()?;
        let before = resident(servers)?;
        let stopped = Stopped::subscribe(&server)?;
        let with = p99()?;
        let held = servers.ours.memory_used()?.parse()?;
        let grew = resident(servers)? - before;
        drop(stopped);
        if options.is_quick || held <= MAX_HELD_BYTES {
            return Ok(Self { with, without, held, grew });
        }
        Err(format!("{topic}: the broker holds {held} bytes of messages").into())
    }
}

fn resident(servers: &Servers) -> Outcome<f64> {
    Ok(Usage::of(servers.ours.server.id())?.resident as f64)
}

/// A conn that has subscribed and is not read any more.
struct Stopped {
    _conn: AnyConn,
    _runtime: tokio::runtime::Runtime,
}

impl Stopped {
    fn subscribe(server: &ServerAddr) -> Outcome<Self> {
        let ServerAddr::Ours { addr, topic, .. } = server else { return Err("not ours".into()) };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let conn = runtime.block_on(async {
            let mut conn = Registry::linked()?.dial(&Target::new(addr.clone())).await?;
            let subscribe = Subscribe { topic: topic.as_str(), window: WINDOW, resume: None };
            let requests = [
                ClientFrame::Hello(Hello { nonce: [0; 32], node: None }),
                ClientFrame::Subscribe(subscribe),
            ];
            conn.writer.send(&mut Batch::from_iter(requests.map(|it| it.encode()))).await?;
            Outcome::Ok(conn)
        })?;
        Ok(Self { _conn: conn, _runtime: runtime })
    }
}

/// The other subscribers.
const WORKLOAD: Workload = Workload::plain(1 << 10, Subscribers::Fanout(99));
/// Messages per second.
const RATE: u32 = 400;
/// The bytes that may be in flight to the stopped subscriber before messages wait at the broker.
const WINDOW: u32 = 64 << 10;
/// After this time, as many messages wait as the topic allows.
const WARM_UP: Duration = Duration::from_millis(1200);
/// The messages that wait for the stopped subscriber, and those in flight to the others.
const MAX_HELD_BYTES: f64 = 2.0 * (FULL + WINDOW as usize) as f64;
const ROUNDS: usize = 9;
