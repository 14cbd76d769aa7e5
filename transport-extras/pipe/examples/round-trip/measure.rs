//! Measures round trips of both in turns, so that other load on the machine affects them alike.

use std::{error::Error, future::ready, process, time::Duration};

use rumormill_transport_api::{Batch, Limits, Reader, Transport, Writer, serve};
use rumormill_transport_pipe::{Pipe, PipeConn};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::windows::named_pipe::{ClientOptions, NamedPipeClient, NamedPipeServer, ServerOptions},
    time::Instant,
};

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Returns the medians of the bare pipe and of the transport.
pub(crate) async fn medians() -> Outcome<(Duration, Duration)> {
    let path = format!(r"\\.\pipe\rumormill-bare-{}", process::id());
    let server = ServerOptions::new().create(&path)?;
    let mut bare = ClientOptions::new().open(&path)?;
    tokio::spawn(echo(server));

    let (pipe, addr) = (Pipe::default(), format!("pipe://rumormill-own-{}", process::id()));
    let server = serve(pipe.listen(&addr.parse()?).await?, Limits::default(), |_, message| {
        ready(Some(message))
    });
    let mut ours = pipe.dial(&server.addr().clone().into()).await?;

    let (mut bare_times, mut own_times) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        bare_times.push(time_bare(&mut bare).await?);
        own_times.push(time_ours(&mut ours).await?);
    }
    Ok((median(bare_times), median(own_times)))
}

async fn echo(mut server: NamedPipeServer) -> Option<()> {
    server.connect().await.ok()?;
    let mut message = MESSAGE;
    loop {
        server.read_exact(&mut message).await.ok()?;
        server.write_all(&message).await.ok()?;
    }
}

async fn time_bare(conn: &mut NamedPipeClient) -> Outcome<Duration> {
    let (start, mut reply) = (Instant::now(), MESSAGE);
    for _ in 0..ROUND_TRIPS {
        conn.write_all(&MESSAGE).await?;
        conn.read_exact(&mut reply).await?;
    }
    Ok(start.elapsed() / ROUND_TRIPS)
}

async fn time_ours(conn: &mut PipeConn) -> Outcome<Duration> {
    let (start, mut batch, mut replies) = (Instant::now(), Batch::default(), Vec::new());
    for _ in 0..ROUND_TRIPS {
        batch.push_slice(&MESSAGE);
        conn.writer.send(&mut batch).await?;
        conn.reader.recv(&mut replies).await?;
        replies.clear();
    }
    Ok(start.elapsed() / ROUND_TRIPS)
}

fn median(mut times: Vec<Duration>) -> Duration {
    times.sort_unstable();
    times[times.len() / 2]
}

const MESSAGE: [u8; 64] = [7; 64];
const ROUND_TRIPS: u32 = 1000;
const ROUNDS: usize = 21;
