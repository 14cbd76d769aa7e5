//! Command lines and network faults, shared by the examples.

use std::{error::Error, process::ExitCode, sync::Arc, time::Duration};

use rumormill::{
    Addr, Admission, Node, NodeBuilder, Preset, Registry,
    identity::SecretKey,
    transport::{
        AnyTransport, Context, Factory, OptionSpec, Options, Result as TransportResult, with_causes,
    },
};
use rumormill_transport_faulty::{Faults, Faulty};

/// The result of the examples. [`exit_code`] prints the error with its causes.
pub type Outcome<T> = Result<T, Box<dyn Error + Send + Sync>>;

/// Parses the addresses of a command line, and the faults of their conns, such as `--drop 15
/// --delay 20ms`. The options have the syntax of those in addresses.
///
/// # Errors
/// An option is unknown, or its value is missing or invalid.
pub fn parse_args(mut arguments: impl Iterator<Item = String>) -> Outcome<(Vec<String>, Faults)> {
    let (mut addrs, mut options) = (Vec::new(), Options::default());
    while let Some(argument) = arguments.next() {
        match argument.strip_prefix("--") {
            None => addrs.push(argument),
            Some(key) => {
                let value = arguments.next().ok_or_else(|| format!("{argument} lacks a value"))?;
                options.insert(key, value);
            }
        }
    }
    options.check(FAULTS)?;
    let percent = options.number("drop", 0..=100_u8)?.unwrap_or_default();
    let delay = options.duration("delay")?.unwrap_or(Duration::ZERO);
    Ok((addrs, Faults { drop: f64::from(percent) / 100.0, delay, ..Faults::default() }))
}

/// Returns the exit code of a program. An error is printed with its causes.
pub fn exit_code(result: Outcome<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{}", with_causes(&*error));
            ExitCode::FAILURE
        }
    }
}

/// Returns a registry of the linked transports for the node with `key`, with `faults` on its conns.
/// The key is also the seed of the faults.
///
/// # Errors
/// As for [`rumormill::registry`].
pub fn registry(faults: Faults, key: &SecretKey) -> Outcome<Registry> {
    let (linked, credentials) = (rumormill::registry()?, key.credentials().into());
    if faults == Faults::default() {
        return Ok(linked.with_credentials(credentials));
    }
    let seed =
        key.node().0.iter().fold(0, |seed: u64, byte| seed.rotate_left(8) ^ u64::from(*byte));
    let inner: Vec<Factory> = linked.factories().copied().collect();
    let registry =
        Registry::of(inner.iter().map(|inner| Factory { build: build_faulty, ..*inner }))?;
    for inner in inner {
        let mut context = Context::default();
        context.extensions.insert((inner, Faults { seed, ..faults }));
        registry.configure(inner.scheme, context)?;
    }
    Ok(registry.with_credentials(credentials))
}

/// Parses the address of a broker and the faults of its conns. A stream can only be delayed.
///
/// # Errors
/// As for [`parse_args`], or if messages were to be dropped.
pub fn parse_broker_args(arguments: impl Iterator<Item = String>) -> Outcome<(Addr, Faults)> {
    let (addrs, faults) = parse_args(arguments)?;
    if 0.0 < faults.drop {
        return Err("a broker's stream loses nothing; leave --drop out, or give a --delay".into());
    }
    let addr = addrs.first().map_or("tcp://127.0.0.1:0", String::as_str);
    Ok((addr.parse()?, faults))
}

/// Returns a registry of the linked transports for a broker or a client, with `faults` on its
/// conns.
///
/// # Errors
/// As for [`rumormill::registry`].
pub fn shared_registry(faults: Faults) -> Outcome<Arc<Registry>> {
    Ok(Arc::new(registry(faults, &SecretKey::generate())?))
}

/// The timeout of closing an example's client or broker.
pub const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the builder of a node on this machine, with `faults` on its conns. Any node may join.
///
/// # Errors
/// As for [`rumormill::registry`].
pub fn builder(cluster: &str, faults: Faults) -> Outcome<NodeBuilder> {
    let key = SecretKey::generate();
    let builder = Node::builder(cluster, Admission::Open).preset(Preset::Local);
    Ok(builder.registry(registry(faults, &key)?).identity(key))
}

/// Builds the transport in the context, with its faults.
fn build_faulty(context: &Context) -> TransportResult<AnyTransport> {
    let (inner, faults) = context
        .extensions
        .get::<(Factory, Faults)>()
        .expect("invariant: `registry` configures what it registers");
    Ok(AnyTransport::new(Faulty::new((inner.build)(context)?, *faults)))
}

const FAULTS: &[OptionSpec] = &[
    OptionSpec::new("delay", "0ms", "how much later each message arrives"),
    OptionSpec::new("drop", "0", "how many of a hundred messages are lost"),
];

/// Compiles and runs the code in README.md.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;

/// Compiles and runs the code in rumormill/README.md.
#[cfg(doctest)]
#[doc = include_str!("../../rumormill/README.md")]
struct PackageReadme;

/// Compiles the code in docs/guide/library.md.
#[cfg(all(doctest, unix))]
#[doc = include_str!("../../docs/guide/library.md")]
struct LibraryPage;

/// Compiles and runs the code in docs/guide/broadcast.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/broadcast.md")]
struct BroadcastPage;

/// Compiles and runs the code in docs/guide/broker.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/broker.md")]
struct BrokerPage;

/// Compiles and runs the code in docs/guide/recipes.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/recipes.md")]
struct RecipesPage;

/// Compiles the code in docs/guide/services.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/services.md")]
struct ServicesPage;

/// Compiles and runs the code in docs/guide/state.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/state.md")]
struct StatePage;

/// Compiles and runs the code in docs/guide/clients.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/clients.md")]
struct ClientsPage;

/// Compiles the code in docs/guide/inbox.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/inbox.md")]
struct InboxPage;

/// Compiles and runs the code in docs/guide/own-gossip.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/own-gossip.md")]
struct OwnGossipPage;

/// Compiles the code in docs/guide/pool.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/pool.md")]
struct PoolPage;

/// Compiles and runs the code in docs/guide/protocols.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/protocols.md")]
struct ProtocolsPage;

/// Compiles and runs the code in docs/guide/testing.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/testing.md")]
struct TestingPage;
