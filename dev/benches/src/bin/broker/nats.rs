//! A minimal NATS client, as fast as possible.

use std::{io, net::SocketAddr, ops::Range};

use rumormill_benches::Outcome;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::{
    progress::{Consumer, put_head},
    serve::FANOUT,
    workload::{Envelope, Subscribers, Workload},
};

/// Publishes prepared chunks of messages, in which only numbers change.
pub(crate) struct Publisher {
    stream: TcpStream,
    chunk: Box<[u8]>,
    /// The length before a payload, and the length of a whole message.
    before: usize,
    whole: usize,
    size: usize,
    /// Where a subject has the last digits of the message's number.
    digits: Range<usize>,
}

impl Publisher {
    pub(crate) async fn connect(server: SocketAddr, workload: Workload) -> Outcome<Self> {
        let stream = connect(server).await?;
        let size = workload.size;
        let before = match workload.envelope {
            Envelope::Plain => format!("PUB {FANOUT} {size}\r\n"),
            Envelope::Headers => {
                format!("HPUB {FANOUT} {} {}\r\n{HEADERS}", HEADERS.len(), HEADERS.len() + size)
            }
            Envelope::Request => format!("PUB {FANOUT} {INBOX}.######## {size}\r\n"),
            Envelope::Reply => format!("PUB {INBOX}.######## {size}\r\n"),
            Envelope::Subjects => format!("PUB orders.eu.### {size}\r\n"),
        };
        let digits = before.find('#').unwrap_or(0)..before.rfind('#').map_or(0, |last| last + 1);
        let message = [before.as_bytes(), &vec![b'.'; workload.size], b"\r\n"].concat();
        Ok(Self {
            stream,
            chunk: message.repeat(workload.chunk() as usize).into(),
            before: before.len(),
            whole: message.len(),
            size,
            digits,
        })
    }

    /// Publishes `count` messages from number `first` on, at most a chunk.
    pub(crate) async fn publish(&mut self, first: u64, count: u64, due: u64) -> Outcome {
        let messages = &mut self.chunk[..count as usize * self.whole];
        for (message, seq) in messages.chunks_exact_mut(self.whole).zip(first..) {
            let mut number = seq;
            for digit in message[self.digits.clone()].iter_mut().rev() {
                (*digit, number) = (b'0' + (number % 10) as u8, number / 10);
            }
            put_head(&mut message[self.before..][..self.size], seq, due);
        }
        Ok(self.stream.write_all(messages).await?)
    }

    /// Waits until the server has read everything, and returns its error if there is one.
    pub(crate) async fn finish(mut self) -> Outcome {
        await_pong(&mut self.stream).await
    }
}

/// A subscriber; it ends on drop.
pub(crate) struct Subscriber {
    stream: TcpStream,
    /// Bytes that were read. Those from `begin` to `end` are not processed yet.
    buffer: Box<[u8]>,
    begin: usize,
    end: usize,
}

impl Subscriber {
    pub(crate) async fn connect(server: SocketAddr, workload: Workload) -> Outcome<Self> {
        let mut stream = connect(server).await?;
        let subject = match workload.envelope {
            Envelope::Plain | Envelope::Headers | Envelope::Request => FANOUT.into(),
            Envelope::Reply => format!("{INBOX}.*"),
            Envelope::Subjects => "orders.>".into(),
        };
        let group = match workload.subscribers {
            Subscribers::Fanout(_) => "",
            Subscribers::Queue(_) => " takers",
        };
        stream.write_all(format!("SUB {subject}{group} 1\r\n").as_bytes()).await?;
        await_pong(&mut stream).await?;
        Ok(Self { stream, buffer: vec![0; BUFFER].into(), begin: 0, end: 0 })
    }

    /// Passes all messages to `consumer` until the conn ends.
    pub(crate) async fn run(mut self, consumer: &mut Consumer<'_>) -> Outcome {
        loop {
            while let Some(len) = self.next(consumer).await? {
                self.begin += len;
            }
            self.buffer.copy_within(self.begin..self.end, 0);
            (self.begin, self.end) = (0, self.end - self.begin);
            match self.stream.read(&mut self.buffer[self.end..]).await? {
                0 => return Ok(()),
                read => self.end += read,
            }
        }
    }

    /// Processes the first line in the buffer, with its payload; returns the length if it is
    /// complete.
    async fn next(&mut self, consumer: &mut Consumer<'_>) -> Outcome<Option<usize>> {
        let rest = &self.buffer[self.begin..self.end];
        let Some(line) = rest.iter().position(|&byte| byte == b'\n') else { return Ok(None) };
        let (head, payload) = (&rest[..line - 1], &rest[line + 1..]);
        if head.starts_with(b"PING") {
            self.stream.write_all(b"PONG\r\n").await?;
            return Ok(Some(line + 1));
        }
        let headers_len = match head {
            [b'M', b'S', b'G', b' ', ..] => 0,
            [b'H', b'M', b'S', b'G', b' ', ..] => HEADERS.len(),
            _ => return Err(format!("the server said {}", head.escape_ascii()).into()),
        };
        let size = trailing_number(head);
        let Some(payload) = payload.get(..size + 2) else { return Ok(None) };
        consumer.record(payload.get(headers_len..size).unwrap_or_default());
        Ok(Some(line + 1 + size + 2))
    }
}

/// Opens a conn, and waits until the server has accepted the options.
async fn connect(server: SocketAddr) -> Outcome<TcpStream> {
    let mut stream = TcpStream::connect(server).await?;
    stream.set_nodelay(true)?;
    let options = r#"CONNECT {"verbose":false,"pedantic":false,"headers":true,"name":"benches","lang":"rust","version":"0","protocol":1}"#;
    stream.write_all(format!("{options}\r\n").as_bytes()).await?;
    await_pong(&mut stream).await?;
    Ok(stream)
}

/// Sends a ping and waits for the pong. Only that and the server's greeting may arrive.
async fn await_pong(stream: &mut TcpStream) -> Outcome {
    stream.write_all(b"PING\r\n").await?;
    let mut said = Vec::new();
    loop {
        if stream.read_buf(&mut said).await? == 0 {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        let lines: Vec<_> = said.split_inclusive(|&byte| byte == b'\n').collect();
        if lines.iter().any(|line| line.starts_with(b"-ERR")) {
            return Err(format!("the server said {}", said.escape_ascii()).into());
        }
        if lines.contains(&&b"PONG\r\n"[..]) {
            return Ok(());
        }
    }
}

fn trailing_number(head: &[u8]) -> usize {
    let digits = head.rsplit(|&byte| byte == b' ').next().unwrap_or_default();
    digits.iter().fold(0, |number, digit| 10 * number + usize::from(digit.wrapping_sub(b'0')))
}

const HEADERS: &str = "NATS/1.0\r\nTrace-Id: 4bf92f3577b34da6\r\n\r\n";
/// As clients name the subjects for the replies to their requests.
const INBOX: &str = "_INBOX.Xk3vQ9rT1mWz7LcYp0aBdE";
/// The length of a subscriber's buffer.
const BUFFER: usize = 256 << 10;
