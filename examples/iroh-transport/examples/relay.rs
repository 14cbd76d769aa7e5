//! An iroh relay for experiments, without TLS and open to all: `relay 127.0.0.1:3340`.
//!
//! It prints its URL, and runs until its standard input ends.

use std::{env, error::Error, net::SocketAddr};

use iroh_relay::server::{RelayConfig, Server, ServerConfig};
use tokio::io::{copy, sink, stdin};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let listen: SocketAddr = env::args().nth(1).ok_or("usage: relay IP:PORT")?.parse()?;
    let mut config = ServerConfig::default();
    config.relay = Some(RelayConfig::new(listen));
    let server = Server::spawn(config).await?;
    println!("http://{}", server.http_addr().ok_or("the relay does not listen")?);
    copy(&mut stdin(), &mut sink()).await?;
    Ok(server.shutdown().await?)
}
