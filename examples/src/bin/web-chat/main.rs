//! A chat in the browser. The pages connect to a broker of this process over WebTransport or WebSocket.
//!
//! `npm ci --prefix clients/typescript && npm run build --prefix clients/typescript`
//! `cargo run -q -p rumormill-examples --bin web-chat`
//!
//! It prints the address of the page, which is in `examples/web-chat/`. Another one can be given:
//! `... --bin web-chat -- 127.0.0.1:8080`. At an address of the network, the chat is open to all who reach it.
#![expect(clippy::print_stdout, reason = "a program shows what it did")]

mod files;
mod http;

use std::{env, error::Error, sync::Arc, time::Duration};

use rumormill::broker::{Access, Broker, Config, TopicConfig};
use tokio::{net::TcpListener, signal::ctrl_c};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let page_addr = env::args().nth(1);
    let listener = TcpListener::bind(page_addr.as_deref().unwrap_or("127.0.0.1:0")).await?;
    let page = listener.local_addr()?;

    // A broker trusts no browser by default, since a proxy may stand between them.
    let chat = TopicConfig {
        publish: Access::Anybody,
        subscribe: Access::Anybody,
        ..TopicConfig::default()
    };
    let topics = [("chat".parse()?, chat)].into();
    let config = Config { topics, ..Config::default() };
    let broker = Broker::start(Arc::new(rumormill::registry()?), None, config)?;
    // Browsers let the pages of all sites connect to this machine. The broker admits only this one.
    let origins = format!("http://{page},http://localhost:{}", page.port());
    let listen = |scheme| format!("{scheme}://{}:0?origins={origins}", page.ip()).parse();
    broker.listen(&listen("wt")?).await?;
    let addr = broker.listen(&listen("ws")?).await?;

    let files = Arc::new(files::load()?);
    println!("open http://{page} in two windows");
    println!("or write from a terminal: rumormill pub chat 'bob: hello' --broker {addr}");
    tokio::select! {
        served = http::serve(&listener, &files, &broker) => served?,
        _ = ctrl_c() => (),
    }
    let _ = broker.stop(CLOSE_TIMEOUT).await;
    Ok(())
}

const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
