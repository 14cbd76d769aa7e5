//! One process of a node, from its start to its end.

use std::sync::Arc;

use rand::{RngExt, rngs::StdRng};
use rumormill::{Client, Node, NodeBuilder, Readiness, gossip::MemberStatus, state::Ownership};
use rumormill_kv::Store;
use tokio::task::JoinSet;

use crate::{
    nodes::NodeIndex,
    services::{
        history::{Ending, Keys, Snapshot, TOPICS, Traffic},
        random::fork,
        recorder::Recorder,
        workload::{Workload, calls, flood, items, service_calls, state, store, streams, topics},
    },
};

/// A node with its service.
pub(super) struct Process {
    pub(super) node: Arc<Node>,
    pub(super) workload: Workload,
    /// The tasks that wait for the join, which would keep the node running.
    joining: JoinSet<()>,
}

impl Process {
    /// Starts the node. The first two nodes also get a client at their host, once they have joined.
    pub(super) async fn start(
        builder: NodeBuilder,
        client: NodeBuilder,
        recorder: Recorder,
        mut rng: StdRng,
    ) -> Self {
        let builder = builder.readiness(Readiness::Starting).tag(state::SERVICE, "yes");
        let builder = calls::set_up(builder, &recorder).serve(items::protocol(&recorder));
        let builder = builder.serve(service_calls::protocol(&recorder)).serve(flood::protocol());
        let builder = streams::protocols(&recorder, rng.random()).fold(builder, NodeBuilder::serve);
        let node = Box::pin(builder.start()).await.expect("invariant: the addresses are free");
        let node = Arc::new(node);
        recorder.with(|lifetime| lifetime.started_at = recorder.run.now());
        let workload = Workload {
            recorder,
            client: Arc::default(),
            node: Arc::downgrade(&node),
            protocols: node.protocols().clone(),
            state: node.state().clone(),
            topics: TOPICS.map(|name| node.topic(name).expect("invariant: the name is valid")),
            shared: node.state().shared("items/1").expect("invariant: the name is valid"),
            store: Store::start(&node).expect("invariant: the node is new"),
            owners: node.owners(state::placement()),
        };
        topics::subscribe(&workload);
        state::watch_members(&workload, fork(&mut rng));
        state::watch_selected(&workload);
        state::watch_keys(&workload);
        state::watch_owners(&workload, workload.owners.clone());
        workload.start(&mut rng);
        let mut joining = JoinSet::new();
        joining.spawn(record_join(node.clone(), workload.clone()));
        if workload.recorder.process.node_index < NODES_WITH_CLIENTS {
            joining.spawn(start_client(client, node.clone(), workload.clone()));
        }
        Self { node, workload, joining }
    }

    pub(super) fn suspend(&self) {
        self.workload.recorder.with(|lifetime| lifetime.is_suspended = true);
        self.node.endpoint().pause_tasks();
    }

    pub(super) fn resume(&self) {
        self.workload.recorder.with(|lifetime| lifetime.is_suspended = false);
        self.node.endpoint().resume_tasks();
    }

    /// Begins no further operation.
    pub(super) fn stop(&mut self) {
        let recorder = &self.workload.recorder;
        recorder.with(|lifetime| lifetime.stopped_at = Some(recorder.run.now()));
        self.joining.abort_all();
        self.resume();
    }

    /// Ends the process. One that should drain leaves with its data if that fails.
    pub(super) async fn end(self, how: Ending) {
        let has_failed =
            how == Ending::Drained && self.workload.store.drain(&self.node).await.is_err();
        if how == Ending::Crashed {
            self.node.crash().await;
        } else {
            Box::pin(self.node.leave()).await;
        }
        if let Some(client) = self.workload.client.get().cloned() {
            tokio::spawn(async move { client.close().await });
        }
        let ending = if has_failed { Ending::Left } else { how };
        self.workload.recorder.with(|lifetime| _ = lifetime.ending.get_or_insert(ending));
    }

    pub(super) fn traffic(&self) -> Traffic {
        let transports = self.node.endpoint().snapshot().transports;
        Traffic {
            sent: transports.iter().map(|transport| transport.bytes_out).sum(),
            received: transports.iter().map(|transport| transport.bytes_in).sum(),
            delivered: self.workload.recorder.with(|lifetime| lifetime.received_padding),
        }
    }

    pub(super) fn snapshot(&self) -> Snapshot {
        let run = &self.workload.recorder.run;
        let members = self.node.gossip().live_members().into_iter();
        let live = members.map(|member| (member.node, member.status() != MemberStatus::Alive));
        let live = live.chain([(self.node.id(), false)]);
        let view = self.node.state().view();
        let members = || view.iter().map(|member| (run.index(member.id()), member));
        let mut keys = Keys::new();
        for (index, state) in members().filter_map(|(index, member)| Some((index, member.state()?)))
        {
            let own = state.with_prefix(state::PREFIX);
            keys.extend(own.map(|(key, value)| ((index, key.into()), state::digest(value))));
        }
        let owners = self.workload.owners.current();
        let served = self.node.protocols().stats().served.into_iter();
        let busy = served.filter(|(name, stats)| {
            !name.starts_with("rumormill/")
                && !name.starts_with("kv/")
                && stats.running + stats.queued > 0
        });
        let puts = run.history().puts.len();
        let of_client = |client: &Client| {
            client
                .view()
                .ready()
                .iter()
                .map(|member| (run.index(member.id()), member.epoch()))
                .collect()
        };
        Snapshot {
            ready_at_client: self.workload.client.get().map(of_client),
            live: live.map(|(node, is_suspect)| (run.index(node), is_suspect)).collect(),
            view: members().map(|(index, member)| (index, state::shown(index, member))).collect(),
            keys,
            shared: self.workload.shared.read(|items| items.0.clone()),
            owners: owners.fingerprint(),
            owners_of_view: Ownership::of(&view, &state::placement(), self.node.id()).fingerprint(),
            partitions: owners.my_partitions().collect(),
            owned: store::owned(&self.workload.store, puts),
            busy: busy.map(|(name, _)| name.to_string()).collect(),
        }
    }
}

async fn record_join(node: Arc<Node>, workload: Workload) {
    let recorder = &workload.recorder;
    node.ready().await;
    recorder.with(|lifetime| lifetime.ready_at = Some(recorder.run.now()));
    workload.shared.synced().await;
    recorder.with(|lifetime| lifetime.is_synced = true);
}

/// Starts a client with the address of its own node. That fails if the node is suspended just then.
async fn start_client(builder: NodeBuilder, node: Arc<Node>, workload: Workload) {
    node.ready().await;
    if let Ok(client) = builder.join_all(node.addresses()).start_client().await {
        workload.client.get_or_init(|| client);
    }
}

const NODES_WITH_CLIENTS: NodeIndex = 2;
