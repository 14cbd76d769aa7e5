//! Two ends of a connection over the transport of an address, without a node or an endpoint.
//!
//! `cargo run -p rumormill-examples --bin connection -- tcp://127.0.0.1:0`
//!
//! `stdio://` needs two processes, of which one starts the other:
//! `... --bin connection -- "stdio://$PWD/target/debug/connection?args=stdio://"`
//!
//! Each run has a new key, which only transports that encrypt use.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

use std::{env, error::Error, process::ExitCode};

use rumormill::{
    Addr,
    identity::SecretKey,
    transport::{AddrUse, Batch, Listener, Reader, Writer, with_causes},
};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    if let Err(error) = run().await {
        eprintln!("{}", with_causes(&*error));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run() -> Result<(), Box<dyn Error>> {
    let addr: Addr = env::args().nth(1).as_deref().unwrap_or("tcp://127.0.0.1:0").parse()?;
    let key = SecretKey::generate();
    let registry = rumormill::registry()?.with_credentials(key.credentials().into());
    let dial = async |target| {
        let mut conn = registry.dial(&target).await?;
        let mut batch: Batch = ["hello", "world"].into_iter().collect();
        conn.writer.send(&mut batch).await?;
        Ok::<_, Box<dyn Error>>(Some(conn))
    };
    if registry.check_addr(&addr, AddrUse::Listen).is_err() {
        // Another process listens there.
        return dial(addr.into()).await.map(drop);
    }
    let mut listener = registry.listen(&addr).await?;
    let target = listener.addr().clone();

    let dialer = async {
        match registry.check_addr(&target, AddrUse::Dial) {
            Ok(()) => dial(target.into()).await,
            // Another process has dialled.
            Err(_) => Ok(None),
        }
    };
    let acceptor = async {
        let mut conn = listener.accept().await?;
        let mut messages = Vec::new();
        while messages.len() < 2 {
            conn.reader.recv(&mut messages).await?;
        }
        Ok((conn, messages))
    };
    // Concurrently, because both sides take part in a handshake.
    let (_dialed, (accepted, messages)) = tokio::try_join!(dialer, acceptor)?;
    println!("{} received {messages:?} from {}", accepted.info.local, accepted.info.remote);
    Ok(())
}
