//! Writes the state of a member and a shared value, and watches members, keys and owners.

use std::collections::BTreeSet;

use bytes::Buf;
use rand::{RngExt, rngs::StdRng};
use rumormill::{
    Codec, Member, MemberChange, Owners, Placement,
    state::{Edit, MemberState, Merge},
};
use serde::{Deserialize, Serialize};

use crate::{
    nodes::{NodeIndex, ProcessId},
    services::{
        history::{Change, Digest, Shown},
        random::{millis, pattern, pause},
        recorder::Run,
        workload::Workload,
    },
};

/// The shared value: a set that only grows.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Items(pub(crate) BTreeSet<u64>);

impl Merge for Items {
    const CODEC: Codec = Codec::MessagePack;

    fn merge(&mut self, other: Self) -> bool {
        let before = self.0.len();
        self.0.extend(other.0);
        self.0.len() > before
    }
}

/// The beginning of the keys that are set and removed at random.
pub(crate) const PREFIX: &str = "key/";

/// A tag that each process has from its start.
pub(crate) const SERVICE: &str = "service";

pub(crate) fn placement() -> Placement {
    Placement::new("workload").partitions(32).replicas(2).spread_by(ZONE)
}

/// Changes some keys. The state names the process and the number of this write.
pub(super) fn update(workload: &Workload, rng: &mut StdRng) {
    let recorder = &workload.recorder;
    let number = recorder.with(|lifetime| lifetime.states.len()) as u64;
    let version = [&recorder.process.start.to_be_bytes()[..], &number.to_be_bytes()].concat();
    let updated = workload.state.update(|edit| {
        edit.set(VERSION, version);
        for _ in 0..rng.random_range(1..=3) {
            let key = format!("{PREFIX}{}", rng.random_range(0..5));
            let max_len = if rng.random_bool(0.08) { 10_000 } else { 40 };
            if rng.random_bool(0.4) {
                edit.remove(&key);
            } else {
                edit.set(&key, pattern(rng.random(), rng.random_range(0..max_len)));
            }
        }
        change_bulk(edit, &workload.state.local(), rng);
        // This moves partitions, also those of the store.
        if rng.random_bool(0.04) {
            edit.set_tag(ZONE, &rng.random_range(0..3).to_string());
        }
    });
    if updated.is_ok() {
        let digest = state_digest(&workload.state.local());
        recorder.with(|lifetime| lifetime.states.push(digest));
    }
}

pub(super) fn merge(workload: &Workload) {
    let item = workload.recorder.run.next_number();
    if workload.shared.merge(Items([item].into())).is_ok() {
        workload.recorder.with(|lifetime| lifetime.merged.push(item));
    }
}

/// Records the changes of the members, in a task that ends with the node. Some readers are slow.
pub(crate) fn watch_members(workload: &Workload, mut rng: StdRng) {
    let recorder = workload.recorder.clone();
    let is_slow = !recorder.run.is_calm() && rng.random_bool(0.3);
    let (view, mut changes) = workload.state.watch_members();
    let record = move |change: &MemberChange| {
        let change = describe(&recorder.run, change);
        recorder.with(|lifetime| lifetime.changes.push(change));
    };
    view.iter().for_each(|member| record(&MemberChange::Added(member.clone())));
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            record(&change);
            if is_slow && rng.random_bool(0.2) {
                pause(millis(&mut rng, 1, 300)).await;
            }
        }
    });
}

/// Records the changes of the members with the tag [`SERVICE`], in a task that ends with the node.
pub(crate) fn watch_selected(workload: &Workload) {
    let recorder = workload.recorder.clone();
    let selector = SERVICE.parse().expect("invariant: the selector is valid");
    let (view, mut changes) = workload.state.watch_selected(&selector);
    let record = move |change: &MemberChange| {
        let change = describe(&recorder.run, change);
        recorder.with(|lifetime| lifetime.selected_changes.push(change));
    };
    view.iter().for_each(|member| record(&MemberChange::Added(member.clone())));
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            record(&change);
        }
    });
}

/// Adds up the changes of the keys, in a task that ends with the node.
pub(crate) fn watch_keys(workload: &Workload) {
    let recorder = workload.recorder.clone();
    let mut changes = workload.state.watch_keys(PREFIX);
    tokio::spawn(async move {
        while let Some(change) = changes.next().await {
            let key = (recorder.run.index(change.node), change.key);
            recorder.with(|lifetime| match change.value {
                Some(value) => lifetime.keys.insert(key, digest(&value)),
                None => lifetime.keys.remove(&key),
            });
        }
    });
}

/// Adds up the changes of the owners, in a task that ends with the node.
pub(crate) fn watch_owners(workload: &Workload, mut owners: Owners) {
    let recorder = workload.recorder.clone();
    tokio::spawn(async move {
        while let Some(change) = owners.changed().await {
            recorder.with(|lifetime| {
                change.lost().for_each(|partition| _ = lifetime.partitions.remove(&partition));
                lifetime.partitions.extend(change.gained());
            });
        }
    });
}

pub(crate) fn shown(node_index: NodeIndex, member: &Member) -> Shown {
    let version = member.state().and_then(|state| state.get(VERSION)).map(|mut version| {
        (ProcessId { node_index, start: version.get_u16() }, version.get_u64() as usize)
    });
    Shown { epoch: member.epoch(), digest: member.state().map(state_digest), version }
}

pub(crate) fn digest(bytes: &[u8]) -> Digest {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("invariant: a hash is longer")
}

/// Takes a state beyond the 56 KiB that are signed as they are, changes it there, and takes it back.
fn change_bulk(edit: &mut Edit, state: &MemberState, rng: &mut StdRng) {
    let key = |number| format!("{BULK}{number:02}");
    if state.with_prefix(BULK).next().is_none() {
        if rng.random_bool(0.02) {
            let value = pattern(rng.random(), 1600);
            for number in 0..48 {
                edit.set(&key(number), value);
            }
        }
        return;
    }
    match rng.random_range(0..100) {
        0..2 => edit.remove_prefix(BULK),
        2..12 => edit.remove(&key(rng.random_range(0..48))),
        12..22 => edit.set(&key(rng.random_range(0..48)), pattern(rng.random(), 1600)),
        _ => edit,
    };
}

fn describe(run: &Run, change: &MemberChange) -> Change {
    let (old, new) = match change {
        MemberChange::Added(new) => (None, Some(new)),
        MemberChange::Changed { old, new } | MemberChange::Restarted { old, new } => {
            (Some(old), Some(new))
        }
        _ => (Some(change.member()), None),
    };
    let node = run.index(change.member().id());
    Change {
        at: run.now(),
        node,
        old: old.map(|member| shown(node, member)),
        new: new.map(|member| shown(node, member)),
        is_restart: matches!(change, MemberChange::Restarted { .. }),
        removal: if let MemberChange::Removed { reason, .. } = change {
            Some(*reason)
        } else {
            None
        },
    }
}

/// Returns a hash of what [`update`] writes. The node writes further keys by itself.
fn state_digest(state: &MemberState) -> Digest {
    let mut bytes = state.tag(ZONE).unwrap_or_default().as_bytes().to_vec();
    bytes.extend_from_slice(state.get(VERSION).unwrap_or_default());
    for (key, value) in state.with_prefix(PREFIX).chain(state.with_prefix(BULK)) {
        bytes.extend_from_slice(key.as_bytes());
        bytes.extend_from_slice(value);
    }
    digest(&bytes)
}

const BULK: &str = "bulk/";
const VERSION: &str = "version";
const ZONE: &str = "zone";
