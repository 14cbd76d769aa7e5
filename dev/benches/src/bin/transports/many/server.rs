//! The process that serves the conns.

use std::io;

use rumormill_benches::{Outcome, process::allow_descriptors, report::print_line};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Limits, serve};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use super::{BARE, ONE_LOOP, OURS, client::BUFFER};

/// Sends each message back until the process is killed. It prints its address. The arguments are what
/// serves, or the address at which rumormill does, and the number of conns.
pub(crate) async fn run_peer(args: &[String]) -> Outcome {
    let [kind, conns] = args else { return Err("the server takes two arguments".into()) };
    allow_descriptors()?;
    match kind.as_str() {
        BARE => serve_tokio().await,
        OURS => serve_ours("tcp://127.0.0.1:0", conns.parse()?).await,
        ONE_LOOP => serve_ours("tcp://127.0.0.1:0?loops=1", conns.parse()?).await,
        addr => serve_ours(addr, conns.parse()?).await,
    }
}

async fn serve_tokio() -> Outcome {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    print_line(&listener.local_addr()?)?;
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        tokio::spawn(echo(stream));
    }
}

async fn echo(mut stream: TcpStream) -> io::Result<()> {
    let mut buffer = [0; BUFFER];
    loop {
        match stream.read(&mut buffer).await? {
            0 => return Ok(()),
            len => stream.write_all(&buffer[..len]).await?,
        }
    }
}

async fn serve_ours(addr: &str, max_conns: usize) -> Outcome {
    let addr: Addr = addr.parse()?;
    let listener = Registry::linked()?.listen(&addr).await?;
    let limits = Limits { max_conns, ..Limits::default() };
    let server = serve(listener, limits, |_, message| async { Some(message) });
    print_line(&server.addr().rest())?;
    std::future::pending().await
}
