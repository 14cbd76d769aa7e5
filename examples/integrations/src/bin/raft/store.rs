//! The log and the state machine of a replica, both in memory. A real service keeps them on disk.

use std::{
    collections::BTreeMap,
    fmt, io,
    ops::RangeBounds,
    sync::{Arc, Mutex, MutexGuard},
};

use futures_util::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, LogState, RaftLogReader, RaftSnapshotBuilder, StoredMembership,
    storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine},
    type_config::alias::{
        EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
    },
};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(pub TypeConfig: D = Set, R = (), Node = ());

pub type Snapshot = SnapshotOf<TypeConfig, Vec<u8>>;
pub type Vote = VoteOf<TypeConfig>;
type Entry = EntryOf<TypeConfig>;
pub type LogId = LogIdOf<TypeConfig>;
type Membership = StoredMembershipOf<TypeConfig>;

/// The one command of the state machine.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Set {
    pub key: String,
    pub value: String,
}

#[derive(Clone, Default)]
pub struct Store(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    vote: Option<Vote>,
    log: BTreeMap<u64, Entry>,
    purged: Option<LogId>,
    applied: Option<LogId>,
    membership: Membership,
    values: BTreeMap<String, String>,
    snapshot: Option<Snapshot>,
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.key, self.value)
    }
}

impl Store {
    pub fn values(&self) -> BTreeMap<String, String> {
        self.lock().values.clone()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("invariant: no holder of the lock panics")
    }
}

impl RaftLogReader<TypeConfig> for Store {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.lock().log.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for Store {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let state = self.lock();
        let last = state.log.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: state.purged, last_log_id: last.or(state.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.lock().vote = Some(*vote);
        Ok(())
    }

    async fn append<I: IntoIterator<Item = Entry>>(
        &mut self,
        entries: I,
        flushed: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        self.lock().log.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
        flushed.io_completed(Ok(()));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.lock().log.retain(|index, _| last.is_some_and(|last| *index <= last.index));
        Ok(())
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut state = self.lock();
        state.log.retain(|index, _| *index > last.index);
        state.purged = Some(last);
        Ok(())
    }
}

impl RaftStateMachine<TypeConfig> for Store {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let state = self.lock();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut state = self.lock();
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => (),
                EntryPayload::Membership(members) => {
                    state.membership = StoredMembership::new(Some(entry.log_id), members);
                }
                EntryPayload::Normal(Set { key, value }) => drop(state.values.insert(key, value)),
            }
            if let Some(responder) = responder {
                responder.send(());
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<TypeConfig>,
        data: Vec<u8>,
    ) -> io::Result<()> {
        let mut state = self.lock();
        state.values = postcard::from_bytes(&data).map_err(io::Error::other)?;
        state.applied = meta.last_log_id;
        state.membership = meta.last_membership.clone();
        state.snapshot = Some(Snapshot { meta: meta.clone(), snapshot: data });
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.lock().snapshot.clone())
    }
}

impl RaftSnapshotBuilder<TypeConfig> for Store {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let mut state = self.lock();
        let data = postcard::to_vec(&state.values).map_err(io::Error::other)?;
        let last_membership = state.membership.clone();
        let meta = SnapshotMetaOf::<TypeConfig> { last_log_id: state.applied, last_membership };
        Ok(state.snapshot.insert(Snapshot { meta, snapshot: data }).clone())
    }
}
