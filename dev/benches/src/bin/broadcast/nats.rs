//! Minimal clients of a NATS server, one for each node, without encryption.

use std::{net::SocketAddr, sync::Arc};

use rumormill_benches::Outcome;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{
        TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::{Mutex, mpsc},
};

use crate::run::{Publisher, Recorder};

/// Subscribes without an echo. The pong confirms that.
const HELLO: &[u8] =
    b"CONNECT {\"verbose\":false,\"echo\":false,\"protocol\":1}\r\nSUB broadcast 1\r\nPING\r\n";
/// Messages that wait for one write, at most.
const MAX_QUEUED: usize = 1024;

/// Connects a client for each recorder.
pub(crate) async fn start(server: SocketAddr, recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let mut publishers = Vec::new();
    for recorder in recorders {
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let (reader, mut writer) = stream.into_split();
        let mut reader = BufReader::with_capacity(64 << 10, reader);
        writer.write_all(HELLO).await?;
        let mut line = String::new();
        while line != "PONG\r\n" {
            line.clear();
            if reader.read_line(&mut line).await? == 0 {
                return Err("nats-server has closed the connection".into());
            }
        }
        let writer = Arc::new(Mutex::new(writer));
        let (sender, messages) = mpsc::channel(MAX_QUEUED);
        tokio::spawn(read(reader, Arc::clone(&writer), recorder.clone()));
        tokio::spawn(write(writer, messages));
        publishers.push(Publisher::Channel(sender));
    }
    Ok(publishers)
}

async fn read(
    mut reader: BufReader<OwnedReadHalf>,
    writer: Arc<Mutex<OwnedWriteHalf>>,
    recorder: Recorder,
) -> Outcome {
    let mut line = String::new();
    let mut payload = Vec::new();
    while reader.read_line(&mut line).await? > 0 {
        if let Some(len) = line.strip_prefix("MSG broadcast 1 ") {
            payload.resize(len.trim_end().parse::<usize>()? + 2, 0);
            reader.read_exact(&mut payload).await?;
            recorder.record(&payload);
        } else if line == "PING\r\n" {
            writer.lock().await.write_all(b"PONG\r\n").await?;
        }
        line.clear();
    }
    Ok(())
}

/// Publishes all messages that wait with one write, as the official clients do.
async fn write(writer: Arc<Mutex<OwnedWriteHalf>>, mut queue: mpsc::Receiver<Vec<u8>>) -> Outcome {
    let mut messages = Vec::new();
    let mut bytes = Vec::new();
    while queue.recv_many(&mut messages, MAX_QUEUED).await > 0 {
        bytes.clear();
        for message in messages.drain(..) {
            bytes.extend_from_slice(format!("PUB broadcast {}\r\n", message.len()).as_bytes());
            bytes.extend_from_slice(&message);
            bytes.extend_from_slice(b"\r\n");
        }
        writer.lock().await.write_all(&bytes).await?;
    }
    Ok(())
}
