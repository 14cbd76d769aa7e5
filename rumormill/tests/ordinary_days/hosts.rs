//! The nodes of a day, with their handlers and their troubles.

use std::{num::NonZeroU64, sync::Arc, time::Duration};

use rumormill::{
    Admission, Caller, Node, NodeBuilder, Owners, Placement, Preset, Protocol, Stream,
    endpoint::Inbox,
    testing::{Cluster, Link},
};
use rumormill_transport_api::bytes::Bytes;
use tokio::{
    io::{AsyncWriteExt, copy, split},
    sync::{Mutex, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use super::{
    MS, SECOND,
    day::{Day, Trouble},
    pause,
    work::Kind,
};

pub(super) struct Hosts {
    cluster: Cluster,
    services: Arc<[Service]>,
    third: Option<Node>,
    /// Each of these tasks ends with the first violation that it sees.
    observers: JoinSet<String>,
}

/// A program that embeds a node.
pub(super) struct Service {
    pub(super) node: Node,
    pub(super) inbox: Mutex<Inbox>,
    pub(super) owners: Owners,
    /// Until when its database hangs.
    database: watch::Sender<Instant>,
}

pub(super) const OWNERS: &str = "role=db";

impl Hosts {
    pub(super) async fn start(day: &Day) -> Self {
        let cluster = Cluster::new(day.seed).with_transports(day.transports);
        cluster.network().set_default_link(Link { latency: day.round_trip / 2, ..Link::default() });
        let mut services = Vec::<Service>::new();
        for index in 0..day.size {
            let name = format!("n{index}");
            cluster.set_bandwidth(&name, NonZeroU64::new(day.mbit * 125_000));
            let database = watch::Sender::new(Instant::now());
            let builder = configure(cluster.builder(&name, Admission::Open).unwrap(), &database)
                .tag("role", if index < day.owners { "db" } else { "web" })
                .join_all(services.iter().take(1).flat_map(|first| first.node.addresses()));
            let (node, inbox) = builder.start_with_inbox().await.unwrap();
            let placement = Placement::new("rows").among(OWNERS.parse().unwrap());
            let owners = node.owners(placement.min_members(day.owners).replicas(day.replicas));
            node.serve(Protocol::bytes(Kind::Nested.name(), owners.clone(), forward)).unwrap();
            services.push(Service { node, inbox: Mutex::new(inbox), owners, database });
        }
        let mut hosts =
            Self { cluster, services: services.into(), third: None, observers: JoinSet::new() };
        hosts.start_third().await;
        for Service { node, .. } in hosts.services.iter() {
            let members = node.wait_for_members(|members| members.len() == day.size);
            timeout(10 * SECOND, async { tokio::join!(node.ready(), members) }).await.unwrap();
        }
        for index in 0..day.size {
            hosts.observers.spawn(find_dropped_member(hosts.services(), index));
        }
        if let Some(interval) = day.steady_interval {
            hosts.observers.spawn(call_steadily(hosts.services(), interval));
        }
        hosts
    }

    pub(super) fn services(&self) -> Arc<[Service]> {
        self.services.clone()
    }

    /// Returns the builder of a further node, which has a fresh key and no seeds.
    pub(super) fn builder(&self, host: &str) -> NodeBuilder {
        let database = watch::Sender::new(Instant::now());
        configure(self.cluster.builder(host, Admission::Open).unwrap(), &database)
    }

    /// Returns when the trouble is over. A dead host stays dead.
    pub(super) async fn cause(&mut self, trouble: Trouble) {
        match trouble {
            Trouble::Pauses { node, count, each } => {
                // `Cluster::pause` does the same, but knows no node with an inbox.
                let endpoint = self.services[node].node.endpoint();
                for _ in 0..count {
                    endpoint.pause_tasks();
                    pause(each).await;
                    endpoint.resume_tasks();
                    pause(25 * MS).await;
                }
            }
            Trouble::SlowDatabase { node, time } => {
                self.services[node].database.send_replace(Instant::now() + time);
                pause(time).await;
            }
            Trouble::ThirdHost => {
                let Some(third) = self.third.take() else { return self.start_third().await };
                let caller = &self.services[1].node;
                let call = || caller.call_bytes(third.id(), Kind::Requests.name(), [0; 3000]);
                call().await.unwrap();
                self.cluster.power_off("third").await;
                tokio::spawn(call().into_future());
            }
        }
    }

    pub(super) fn take_violations(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.observers.try_join_next()).map(Result::unwrap).collect()
    }

    async fn start_third(&mut self) {
        let database = watch::Sender::new(Instant::now());
        let steps = |node| configure(node, &database).join_all(self.services[0].node.addresses());
        self.third = Some(self.cluster.start_with("third", steps).await.unwrap());
    }
}

/// Returns a request whose handler takes some time, and replies with `reply_len` bytes.
pub(super) fn request(len: usize, reply_len: usize, handling: Duration) -> Vec<u8> {
    let mut request = vec![0; len];
    request[..4].copy_from_slice(&(reply_len as u32).to_be_bytes());
    request[4] = handling.as_millis().try_into().unwrap();
    request
}

fn configure(builder: NodeBuilder, database: &watch::Sender<Instant>) -> NodeBuilder {
    let calls = [Kind::Requests, Kind::Replies, Kind::Owners, Kind::Service].map(|kind| {
        Protocol::bytes(kind.name(), database.subscribe(), async |database, _, request| {
            let hangs_until = *database.borrow();
            sleep_until(hangs_until).await;
            pause(MS * request[4].into()).await;
            Ok(vec![0; u32::from_be_bytes(*request.first_chunk().unwrap()) as usize].into())
        })
    });
    let echo = Protocol::streams(Kind::Streams.name(), (), async |(), stream: Stream| {
        let (mut reader, mut writer) = split(stream);
        // The caller reports a failure.
        _ = copy(&mut reader, &mut writer).await;
        _ = writer.shutdown().await;
    });
    // The preset is the default one, and a simulated conn holds as much as a socket of Linux.
    let builder = builder.preset(Preset::Lan).set("transports.mem.window", 4 << 20).serve(echo);
    calls.into_iter().fold(builder, NodeBuilder::serve)
}

async fn forward(owners: Owners, caller: Caller, request: Bytes) -> Result<Bytes, Bytes> {
    let call = owners.call_bytes(request.len().to_be_bytes(), Kind::Owners.name(), request);
    call.inherit(caller).await.map_err(|error| error.to_string().into())
}

async fn find_dropped_member(services: Arc<[Service]>, index: usize) -> String {
    let observer = &services[index].node;
    let others = || services.iter().map(|other| other.node.id()).filter(|id| *id != observer.id());
    observer
        .wait_for_members(|live| others().any(|id| live.iter().all(|member| member.node != id)))
        .await;
    format!("n{index} has dropped a live member")
}

async fn call_steadily(services: Arc<[Service]>, interval: Duration) -> String {
    let to = services[0].node.id();
    let mut calls = JoinSet::new();
    loop {
        calls.spawn(services[1].node.call_bytes(to, Kind::Requests.name(), [0; 500]).into_future());
        pause(interval).await;
        while let Some(outcome) = calls.try_join_next() {
            if let Err(error) = outcome.unwrap() {
                return format!("one of the steady calls has failed: {error}");
            }
        }
    }
}
