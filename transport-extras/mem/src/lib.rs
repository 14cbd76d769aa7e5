//! A transport within one process, over links with programmed faults: scheme `mem`.
//!
//! Transports that share a [`Network`] reach each other, each from a host of its own. The links
//! between hosts are perfect until they are set to delay, lose or duplicate messages, or are
//! partitioned. With tokio's clock paused, you can simulate a day of faults without waiting, and
//! runs are repeatable: see [`Network`].
//!
//! # Addresses
//! `mem://host`, `mem://host:name`, `mem://host/name`: the host ends at the first `:` or `/`, and a
//! dial must match the listener's whole address. An address without a host refers to the
//! transport's own host ([`Settings::host`]). The name `:0` stands for an unused port. One instance
//! may listen on any number of hosts, and an accepted connection sends from the host on which it
//! was accepted.
//!
//! # Two modes
//! [`Settings::delivery`] chooses the mode, and the option `delivery=datagram` in an address sets
//! it for one dial or listener. Streams and datagrams have separate names, as TCP and UDP have
//! separate ports.
//!
//! | | stream | datagram |
//! |---|---|---|
//! | a lost message | arrives later | is lost |
//! | order | kept | as they arrive |
//! | dial | takes a round trip; refused without a listener | at once, even without a listener |
//! | the listener learns of it | when the dial arrives | from the first message |
//! | a reader that stops | makes the writer wait ([`Settings::window`]) | loses messages that do not fit |
//! | the end | closed and dropped writers are distinguished | none |
//! | [`Target::from`] | refused | a listener's address, which receives the replies |
//!
//! The end of a stream crosses the link like a message, after the messages in flight. So a writer
//! whose peer crashed does not learn of it while the link back is partitioned. Acknowledgements are
//! not simulated: a partitioned link stalls one direction only.
//!
//! Nothing runs in the background and no task is spawned: calls of `recv` and `accept` wait until
//! the next message or connection arrives.
//!
//! ```
//! use std::time::Duration;
//!
//! use rumormill_transport_api::{Batch, Listener, Reader, Target, Transport, Writer};
//! use rumormill_transport_mem::{Link, Mem, Network, Settings};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> rumormill_transport_api::Result<()> {
//! let network = Network::new(7);
//! let on = |host: &str| Mem::new(network.clone(), Settings { host: host.into(), ..Settings::default() });
//! network.set_link("a", "b", Link { latency: Duration::from_millis(30), ..Link::default() });
//!
//! let mut listener = on("b").listen(&"mem://:7".parse()?).await?;
//! let mut dialed = on("a").dial(&Target::new("mem://b:7".parse()?)).await?;
//! let mut accepted = listener.accept().await?;
//!
//! let (sent, mut arrived) = (tokio::time::Instant::now(), Vec::new());
//! dialed.writer.send(&mut Batch::from_iter(["hello"])).await?;
//! accepted.reader.recv(&mut arrived).await?;
//! assert_eq!(arrived, ["hello"]);
//! assert_eq!(sent.elapsed(), Duration::from_millis(30));
//! # Ok(())
//! # }
//! ```

mod link;
mod network;
mod settings;

mod dial;
mod listen;

mod reader;
mod writer;

mod accept_queue;
mod bindings;
mod inbox;
mod mem_addr;

mod link_model;
mod pipe;
mod shaper;
mod shared_link;

mod event;
mod rng;
mod wait;

pub use event::{Event, EventKind};
pub use link::Link;
pub use listen::MemListener;
pub use network::Network;
pub use reader::MemReader;
pub use settings::Settings;
pub use writer::MemWriter;

use std::sync::Arc;

use mem_addr::MemAddr;
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Caps, Conn, Context, Counters, Delivery, Factory, Result, Target,
    Transport, inventory,
};

/// The factory of this transport, which has the scheme `mem`.
///
/// It takes the [`Network`] from [`Context::extensions`], or uses [`Network::shared`] if there is
/// none.
pub const FACTORY: Factory = Factory {
    scheme: "mem",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Settings::CAPS,
    options: Settings::OPTIONS,
    build: |context| Ok(AnyTransport::new(build(context)?)),
};

inventory::submit! { FACTORY }

/// The transport within the process. Clones share one instance.
#[derive(Clone, Debug)]
pub struct Mem {
    network: Network,
    settings: Settings,
    counters: Arc<Counters>,
    instance: u64,
}

impl Mem {
    /// Creates a transport on `network` with these settings, which options in addresses override.
    ///
    /// An option in an address cannot exceed the transport's [`caps`](Transport::caps): a longer
    /// message than the settings allow, or a stream if they specify datagrams, is an
    /// [`Option`](rumormill_transport_api::Error::Option) error.
    pub fn new(network: Network, settings: Settings) -> Self {
        let instance = network.next_instance();
        Self { network, settings, counters: Arc::default(), instance }
    }

    /// Returns the transport with these `counters` for dropped conns and messages.
    #[must_use]
    pub fn counting(self, counters: Arc<Counters>) -> Self {
        Self { counters, ..self }
    }

    /// Returns the counters for dropped conns and messages.
    pub fn counters(&self) -> &Arc<Counters> {
        &self.counters
    }

    /// Adds the option `delivery` to an address if a dial needs it, because the transport's own
    /// mode differs.
    fn with_delivery_option(&self, addr: MemAddr, delivery: Delivery) -> Result<MemAddr> {
        if delivery == self.settings.delivery { Ok(addr) } else { addr.with_delivery(delivery) }
    }
}

impl Default for Mem {
    /// Creates a transport on the network that the whole process shares.
    fn default() -> Self {
        Self::new(Network::shared(), Settings::default())
    }
}

impl Transport for Mem {
    type Reader = MemReader;
    type Writer = MemWriter;
    type Listener = MemListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<MemConn> {
        target.refuse_expectation()?;
        let settings = self.settings.for_addr(target.addr.options())?;
        match settings.delivery {
            Delivery::Datagram => dial::datagram(self, target, &settings),
            Delivery::Stream => dial::stream(self, target, &settings).await,
        }
    }

    async fn listen(&self, addr: &Addr) -> Result<MemListener> {
        listen::bind(self, addr, self.settings.for_addr(addr.options())?)
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let settings = self.settings.for_addr(addr.options())?;
        if purpose != AddrUse::Listen {
            MemAddr::parse_to_dial(addr, &settings.host)?;
        } else {
            MemAddr::parse(addr, &settings.host)?;
        }
        Ok(())
    }
}

/// One end of a conn of this transport.
type MemConn = Conn<MemReader, MemWriter>;

fn build(context: &Context) -> Result<Mem> {
    let network = context.extensions.get().cloned().unwrap_or_else(Network::shared);
    let settings = Settings::default().with(&context.options)?;
    Ok(Mem::new(network, settings).counting(context.counters.clone()))
}
