//! The stream on which a client gets the list of one member, and then its changes.

use std::{io, time::Duration};

use bytes::BytesMut;
use rumormill_protocol::Stream;
use rumormill_transport_api::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout, timeout_at},
};

use super::{
    list::{MAX_LIST_BYTES, TooLong, Update},
    wire::{Frame, MAX_FRAME, PING},
};

/// The client's end of the stream. Dropping it resets the stream.
pub(super) struct Feed {
    stream: Stream,
    buffer: BytesMut,
    update: Update,
    /// How long a ping may have no reply. Any bytes count as one, so a slow link may take long for a list.
    reply_timeout: Duration,
    next_ping: Instant,
    /// When the first ping was sent after which nothing has arrived.
    unanswered_since: Option<Instant>,
    /// When the member has to begin its first list; `None` once it has.
    list_deadline: Option<Instant>,
}

/// Why a feed has ended.
#[derive(Debug, thiserror::Error)]
pub(super) enum FeedError {
    #[error("{0}")]
    Broken(#[from] io::Error),
    #[error("it has no room for another client")]
    Full,
    #[error("it has sent an invalid list")]
    Invalid,
    #[error("it has not joined its cluster yet")]
    NotJoined,
    #[error("it does not reply")]
    Silent,
    #[error("its list is longer than {MAX_LIST_BYTES} bytes")]
    TooLong,
}

impl Feed {
    pub(super) fn new(stream: Stream, reply_timeout: Duration) -> Self {
        let now = Instant::now();
        Self {
            stream,
            buffer: BytesMut::new(),
            update: Update::default(),
            reply_timeout,
            next_ping: now + PING_INTERVAL,
            unanswered_since: None,
            list_deadline: Some(now + reply_timeout + FIRST_LIST_TIMEOUT),
        }
    }

    /// The member at the other end.
    pub(super) fn member(&self) -> NodeId {
        self.stream.peer()
    }

    /// Waits for the next update. The first one is the whole list. Cancel-safe.
    pub(super) async fn next(&mut self) -> Result<Update, FeedError> {
        loop {
            while let Some((frame, len)) = self.take_frame()? {
                match frame {
                    Frame::Member(entry) => {
                        self.list_deadline = None;
                        self.update.add(entry.info.node, Some(*entry), len)?;
                    }
                    Frame::Removed(node) => self.update.add(node, None, len)?,
                    Frame::Commit => return Ok(std::mem::take(&mut self.update)),
                    Frame::Full => return Err(FeedError::Full),
                    Frame::NotJoined => return Err(FeedError::NotJoined),
                    Frame::Pong | Frame::Unknown(_) => (),
                }
            }
            self.read().await?;
        }
    }

    /// Takes a frame out of the buffer, if all of it has arrived. Returns it with its length.
    fn take_frame(&mut self) -> Result<Option<(Frame, usize)>, FeedError> {
        match Frame::len_of_first(&self.buffer) {
            Some(len) if len > MAX_FRAME => Err(FeedError::Invalid),
            Some(len) if len <= self.buffer.len() => {
                let frame = Frame::decode(self.buffer.split_to(len).freeze());
                Ok(Some((frame.ok_or(FeedError::Invalid)?, len)))
            }
            _ => Ok(None),
        }
    }

    /// Waits for further bytes, and sends the pings that are due. Cancel-safe.
    async fn read(&mut self) -> Result<(), FeedError> {
        loop {
            let now = Instant::now();
            if self.list_deadline.is_some_and(|deadline| now >= deadline) {
                return Err(FeedError::Silent);
            }
            if now >= self.next_ping {
                self.next_ping = now + PING_INTERVAL;
                self.unanswered_since.get_or_insert(now);
                let sent = timeout(self.reply_timeout, self.stream.write_all(PING)).await;
                sent.map_err(|_| FeedError::Silent)??;
            }
            let silent_at = self.unanswered_since.map(|since| since + self.reply_timeout);
            let until = silent_at.map_or(self.next_ping, |at| at.min(self.next_ping));
            self.buffer.reserve(READ_BYTES);
            // Cancel-safe: bytes land in the buffer or nowhere.
            match timeout_at(until, self.stream.read_buf(&mut self.buffer)).await {
                Ok(Ok(0)) => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                Ok(read) => {
                    self.unanswered_since = None;
                    return Ok(read.map(drop)?);
                }
                Err(_) if silent_at == Some(until) => return Err(FeedError::Silent),
                Err(_) => (),
            }
        }
    }
}

impl From<TooLong> for FeedError {
    fn from(_: TooLong) -> Self {
        Self::TooLong
    }
}

/// How often a client shows that it lives, and finds out whether the member does.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a member may take to collect the tags of the others.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_secs(10);
const READ_BYTES: usize = 4096;
