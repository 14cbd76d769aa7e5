//! The network of openraft over a node: votes and entries are calls, and a snapshot is a stream.

use std::sync::Arc;

use openraft::{
    RaftNetworkFactory, RaftNetworkV2,
    errors::{RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable},
    network::RPCOption,
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, VoteRequest,
        VoteResponse,
    },
};
use rumormill::{Call, Node, NodeId, Protocol, Stream, protocol::Protocols};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    Error,
    store::{LogId, Snapshot, Store, TypeConfig, Vote},
};

pub type Raft = openraft::Raft<TypeConfig, Store>;
type Reply<T> = Result<T, RPCError<TypeConfig>>;

/// Finds the node of a replica, whose id in Raft is its index.
pub struct Network(Protocols, Arc<[NodeId]>);

/// The way to one replica.
pub struct Replica(Protocols, NodeId);

#[derive(Serialize, Deserialize)]
struct Append(AppendEntriesRequest<TypeConfig>);

impl Call for Append {
    const NAME: &str = "raft/append/1";
    type Reply = Result<Option<LogId>, Rejection>;
    type Error = RaftError<TypeConfig>;
}

/// An `AppendError` on the wire. openraft leaves that format to its network.
#[derive(Serialize, Deserialize)]
enum Rejection {
    Conflict(LogId),
    HigherVote(Vote),
}

#[derive(Serialize, Deserialize)]
struct RequestVote(VoteRequest<TypeConfig>);

impl Call for RequestVote {
    const NAME: &str = "raft/vote/1";
    type Reply = VoteResponse<TypeConfig>;
    type Error = RaftError<TypeConfig>;
}

/// Serves the requests of the other replicas.
pub fn serve(node: &Node, raft: &Raft) -> Result<(), Error> {
    let append = async |raft: Raft, _, Append(request)| {
        let appended = raft.append_entries(request).await?;
        Ok(appended.map_err(|error| match error {
            AppendError::Conflict { log_id, .. } => Rejection::Conflict(log_id),
            AppendError::HigherVote(vote) => Rejection::HigherVote(vote),
        }))
    };
    let vote = async |raft: Raft, _, RequestVote(request)| raft.vote(request).await;
    node.serve(Protocol::calls(raft.clone(), append))?;
    node.serve(Protocol::calls(raft.clone(), vote))?;
    // After an error the stream is reset, and the leader tries again.
    let install = async |raft, stream| receive_snapshot(raft, stream).await.unwrap_or_default();
    Ok(node.serve(Protocol::streams(SNAPSHOT, raft.clone(), install))?)
}

impl Network {
    pub fn new(node: &Node, replicas: Arc<[NodeId]>) -> Self {
        Self(node.protocols().clone(), replicas)
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Replica;

    async fn new_client(&mut self, target: u64, (): &()) -> Replica {
        Replica(self.0.clone(), self.1[target as usize])
    }
}

impl RaftNetworkV2<TypeConfig> for Replica {
    type SnapshotData = Vec<u8>;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Reply<AppendResult<TypeConfig>> {
        let reply = self.0.call(self.1, Append(request)).timeout(option.hard_ttl()).await;
        let appended = reply.map_err(|error| Unreachable::new(&error))?;
        Ok(appended.map_err(|rejection| match rejection {
            Rejection::Conflict(log_id) => AppendError::Conflict { log_id, hint: None },
            Rejection::HigherVote(vote) => AppendError::HigherVote(vote),
        }))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Reply<VoteResponse<TypeConfig>> {
        let reply = self.0.call(self.1, RequestVote(request)).timeout(option.hard_ttl()).await;
        Ok(reply.map_err(|error| Unreachable::new(&error))?)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = self.send_snapshot(vote, snapshot) => {
                Ok(sent.map_err(Unreachable::from_string)?)
            }
        }
    }
}

impl Replica {
    async fn send_snapshot(
        &self,
        vote: Vote,
        Snapshot { meta, snapshot }: Snapshot,
    ) -> Result<SnapshotResponse<TypeConfig>, Error> {
        let (mut stream, mut reply) = (self.0.open(self.1, SNAPSHOT).await?, Vec::new());
        stream.write_all(&postcard::to_vec(&(vote, meta))?).await?;
        stream.write_all(&snapshot).await?;
        stream.shutdown().await?;
        stream.take(MAX_REPLY).read_to_end(&mut reply).await?;
        Ok(postcard::from_bytes(&reply)?)
    }
}

/// A stream that was cut ends with an error, so half a snapshot is never installed.
async fn receive_snapshot(raft: Raft, mut stream: Stream) -> Result<(), Error> {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    let ((vote, meta), data) = postcard::take_from_bytes(&bytes)?;
    let snapshot = Snapshot { meta, snapshot: data.to_vec() };
    let reply = raft.install_full_snapshot(vote, snapshot).await?;
    stream.write_all(&postcard::to_vec(&reply)?).await?;
    Ok(stream.shutdown().await?)
}

const SNAPSHOT: &str = "raft/snapshot/1";
const MAX_REPLY: u64 = 1024;
