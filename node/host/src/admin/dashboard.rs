//! Serves the live page to a browser on this machine, for nodes and brokers that only a socket leads
//! to.

mod gate;
mod proxy;

use std::{io, sync::Arc};

use rumormill_primitives::task::boxed;
use tokio::{net::TcpListener, sync::watch};

use self::{gate::Gate, proxy::Proxy};
use super::{client::Client, conns::serve};

/// The live page of a node or a broker, at a port of the loopback. Dropping it closes the port.
///
/// Its [`url`](Self::url) has a token that opens the page once. The browser then gets a cookie, without
/// which the page answers no request. Requests of other sites, and of other names for this machine, are
/// refused.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::admin::{AdminAddr, Client, Dashboard, default_socket};
///
/// let client = Client::new(AdminAddr::Socket(default_socket()));
/// let dashboard = Dashboard::start(client, Vec::new(), 0).await?;
/// println!("open {}", dashboard.url());
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Dashboard {
    url: String,
    shutdown: watch::Sender<bool>,
}

impl Dashboard {
    /// Serves the page of the node or broker that `client` leads to, at this port of the loopback, or
    /// at a free one if it is 0. The page also shows which members the nodes of `others` reach. Must
    /// be called inside a tokio runtime.
    ///
    /// # Errors
    /// Those of the system, if it cannot listen there.
    ///
    /// # Cancel safety
    /// Dropping the future leaves nothing open.
    pub async fn start(client: Client, others: Vec<Client>, port: u16) -> io::Result<Self> {
        let listener = TcpListener::bind(("127.0.0.1", port)).await?;
        let gate = Gate::new(listener.local_addr()?.port());
        let url = gate.url();
        let shutdown = watch::Sender::new(false);
        let proxy = Arc::new(Proxy::new(gate, client, others));
        // The task ends with `shutdown`.
        drop(tokio::spawn(boxed(serve(listener, proxy, shutdown.subscribe()))));
        Ok(Self { url, shutdown })
    }

    /// The address that opens the page, once.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for Dashboard {
    fn drop(&mut self) {
        self.shutdown.send_replace(true);
    }
}
