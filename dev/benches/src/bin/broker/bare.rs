//! What the broker's speed is compared with: a loop over tokio's sockets that passes messages on, in
//! a process of its own.
//!
//! It has no topics, no numbers, no acks and no limits. A conn begins with one byte, its role. A
//! message has its length before it, in four bytes.

use std::{
    io::{self, Read},
    sync::Arc,
};

use rumormill_benches::{Outcome, process::end_with_parent, report::print_line};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream, UnixListener, UnixStream},
    runtime::Builder,
    sync::Mutex,
};

use crate::{
    progress::{Consumer, put_head},
    workload::Workload,
};

/// An address of the relay.
#[derive(Clone, Debug)]
pub(crate) enum BareAddr {
    Tcp(String),
    Unix(String),
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// The subscribers that wait for a publisher.
type Waiting = Arc<Mutex<Vec<Box<dyn Stream>>>>;

/// Listens at a free TCP port, which it prints, and at a Unix socket. Relays until the input ends.
pub(crate) fn run(args: &[String]) -> Outcome {
    end_with_parent()?;
    let [path] = args else { return Err("one argument".into()) };
    let runtime = Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(async {
        let (tcp, unix) = (TcpListener::bind("127.0.0.1:0").await?, UnixListener::bind(path)?);
        print_line(&tcp.local_addr()?)?;
        let waiting = Waiting::default();
        tokio::spawn({
            let waiting = waiting.clone();
            async move {
                while let Ok((stream, _)) = tcp.accept().await {
                    if stream.set_nodelay(true).is_ok() {
                        tokio::spawn(serve(Box::new(stream), waiting.clone()));
                    }
                }
            }
        });
        tokio::spawn(async move {
            while let Ok((stream, _)) = unix.accept().await {
                tokio::spawn(serve(Box::new(stream), waiting.clone()));
            }
        });
        Outcome::Ok(())
    })?;
    io::stdin().lock().read_to_end(&mut Vec::new())?;
    Ok(())
}

/// Serves a conn. A publisher gets the subscribers that have come before it.
async fn serve(mut stream: Box<dyn Stream>, waiting: Waiting) -> io::Result<()> {
    if stream.read_u8().await? == PUBLISHER {
        let mut subscribers = std::mem::take(&mut *waiting.lock().await);
        relay(&mut stream, &mut subscribers).await?;
        stream.write_u8(DONE).await?;
        // They close their conns when they have read everything.
        for subscriber in &mut subscribers {
            subscriber.read_u8().await.ok();
        }
    } else {
        stream.write_u8(DONE).await?;
        waiting.lock().await.push(stream);
    }
    Ok(())
}

/// Writes all whole messages of each read to the subscribers, without a copy in between.
async fn relay(publisher: &mut dyn Stream, subscribers: &mut [Box<dyn Stream>]) -> io::Result<()> {
    let mut buffer = Buffer::new();
    while buffer.fill(publisher).await? {
        let mut whole = 0;
        while let Some(message) = buffer.message_at(whole) {
            whole += PREFIX + message.len();
        }
        for subscriber in &mut *subscribers {
            subscriber.write_all(&buffer.filled()[..whole]).await?;
        }
        buffer.consume(whole);
    }
    Ok(())
}

/// Publishes messages, a chunk with each write.
pub(crate) struct Publisher {
    stream: Box<dyn Stream>,
    message: Box<[u8]>,
    chunk: Vec<u8>,
}

impl Publisher {
    pub(crate) async fn connect(server: &BareAddr, workload: Workload) -> Outcome<Self> {
        let mut stream = connect(server).await?;
        stream.write_u8(PUBLISHER).await?;
        let message = vec![b'.'; workload.size].into();
        Ok(Self { stream, message, chunk: Vec::new() })
    }

    /// Publishes `count` messages from number `first` on.
    pub(crate) async fn publish(&mut self, first: u64, count: u64, due: u64) -> Outcome {
        self.chunk.clear();
        for seq in first..first + count {
            put_head(&mut self.message, seq, due);
            self.chunk.extend_from_slice(&(self.message.len() as u32).to_be_bytes());
            self.chunk.extend_from_slice(&self.message);
        }
        Ok(self.stream.write_all(&self.chunk).await?)
    }

    /// Waits until the relay has passed everything on.
    pub(crate) async fn finish(mut self) -> Outcome {
        self.stream.shutdown().await?;
        self.stream.read_u8().await?;
        Ok(())
    }
}

/// A subscriber; it ends on drop.
pub(crate) struct Subscriber {
    stream: Box<dyn Stream>,
    buffer: Buffer,
}

impl Subscriber {
    pub(crate) async fn connect(server: &BareAddr) -> Outcome<Self> {
        let mut stream = connect(server).await?;
        stream.write_u8(SUBSCRIBER).await?;
        stream.read_u8().await?;
        Ok(Self { stream, buffer: Buffer::new() })
    }

    /// Passes all messages to `consumer` until the conn ends.
    pub(crate) async fn run(mut self, consumer: &mut Consumer<'_>) -> Outcome {
        while self.buffer.fill(&mut self.stream).await? {
            let mut at = 0;
            while let Some(message) = self.buffer.message_at(at) {
                consumer.record(message);
                at += PREFIX + message.len();
            }
            self.buffer.consume(at);
        }
        Ok(())
    }
}

async fn connect(server: &BareAddr) -> io::Result<Box<dyn Stream>> {
    match server {
        BareAddr::Tcp(addr) => {
            let stream = TcpStream::connect(addr).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream))
        }
        BareAddr::Unix(path) => Ok(Box::new(UnixStream::connect(path).await?)),
    }
}

/// Bytes that were read, of which the last message may be incomplete.
struct Buffer {
    bytes: Box<[u8]>,
    len: usize,
}

impl Buffer {
    fn new() -> Self {
        Self { bytes: vec![0; BUFFER].into(), len: 0 }
    }

    /// Reads once; returns false at the end of the stream.
    async fn fill(&mut self, stream: &mut dyn Stream) -> io::Result<bool> {
        let read = stream.read(&mut self.bytes[self.len..]).await?;
        self.len += read;
        Ok(read != 0)
    }

    fn filled(&self) -> &[u8] {
        &self.bytes[..self.len]
    }

    /// Returns the message that begins at `at`, if all of it was read.
    fn message_at(&self, at: usize) -> Option<&[u8]> {
        let (prefix, rest) = self.filled()[at..].split_first_chunk::<PREFIX>()?;
        rest.get(..u32::from_be_bytes(*prefix) as usize)
    }

    /// Removes the first `count` bytes.
    fn consume(&mut self, count: usize) {
        self.bytes.copy_within(count..self.len, 0);
        self.len -= count;
    }
}

const PUBLISHER: u8 = 1;
const SUBSCRIBER: u8 = 2;
const DONE: u8 = 3;
/// The bytes of the length before a message.
const PREFIX: usize = 4;
/// The length of a buffer. The longest message is much shorter.
const BUFFER: usize = 256 << 10;
