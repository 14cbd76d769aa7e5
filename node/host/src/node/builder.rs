//! The builder of a node.

use std::{
    env,
    fmt::{self, Display},
    path::{Path, PathBuf},
    sync::Arc,
};

use rumormill_discovery::{AnySource, Source};
use rumormill_endpoint::{Clock, Inbox};
use rumormill_identity::{PkiFiles, SecretKey};
use rumormill_node::{Admission, Client, StartOptions};
use rumormill_protocol::{Interceptor, Propagator, Protocol, nest};
use rumormill_registry::Registry;
use rumormill_state::Readiness;

use crate::{
    config::{Identity, Loaded, Preset, ProgramValues, Settings, Sources},
    node::{Node, Reloads, StartError},
    tickets::StateDir,
};

/// Configures and starts a [`Node`]. [`Node::builder`] returns one.
///
/// No step fails: [`start`](Self::start) reports all problems at once, each with its key. The steps
/// override the [environment](Self::environment), which overrides the [file](Self::file).
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, Preset};
///
/// let node = Node::builder("orders", Admission::Open)
///     .name("first")
///     .preset(Preset::Local)
///     .listen("tcp://127.0.0.1:0")
///     .listen("udp://127.0.0.1:0")
///     .set("gossip.probe_interval", "2s")
///     .start()
///     .await?;
/// assert_eq!(node.addresses().len(), 2);
/// # Ok(())
/// # }
/// ```
#[must_use = "a builder starts no node until `start` is awaited"]
pub struct NodeBuilder {
    sources: Sources,
    values: ProgramValues,
    registry: Option<Registry>,
    options: StartOptions,
}

impl NodeBuilder {
    pub(super) fn new(cluster: String, admission: &Admission) -> Self {
        let mut builder = Self::empty().set_text("node.cluster", cluster);
        admission.write(&mut builder.values);
        builder
    }

    /// Returns a builder that takes the cluster and its admission from a configuration file, too.
    pub fn from_file(path: impl Into<PathBuf>) -> Self {
        Self::empty().file(path)
    }

    /// Returns a builder of the node whose state directory [`StateDir::init`] or [`StateDir::join`] has
    /// filled.
    pub fn from_state_dir(dir: &StateDir) -> Self {
        Self::from_file(dir.config_file()).state_dir(dir.path())
    }

    /// Adds an address at which the node listens, as in `tcp://0.0.0.0:7946`. A node without one only
    /// dials.
    pub fn listen(mut self, addr: impl Display) -> Self {
        self.values.extend("listen", [addr.to_string()]);
        self
    }

    /// Adds an address at which others reach the node. The default is those at which it listens.
    pub fn advertise(mut self, addr: impl Display) -> Self {
        self.values.extend("advertise", [addr.to_string()]);
        self
    }

    /// Adds the address of a member that the node joins, as in `tcp://10.0.0.1:7946`. The node retries
    /// until one of them answers; [`Node::ready`] waits for that.
    pub fn join(self, addr: impl Display) -> Self {
        self.join_all([addr])
    }

    /// Calls [`join`](Self::join) for each address.
    pub fn join_all(mut self, addrs: impl IntoIterator<Item: Display>) -> Self {
        for addr in addrs {
            self.values.extend("join", [addr.to_string()]);
        }
        self
    }

    /// Adds a source of addresses to join, by its name. [`Operator::sources`](super::Operator::sources) reports what it finds.
    ///
    /// ```
    /// # use rumormill::{Admission, Node};
    /// let builder = Node::builder("orders", Admission::Open)
    ///     .listen("tls://0.0.0.0:7946")
    ///     .discover("kubernetes://app=orders")
    ///     .discover("file:///etc/orders/peers");
    /// assert_eq!(builder.load()?.to_settings().discover.len(), 2);
    /// # Ok::<(), rumormill::StartError>(())
    /// ```
    pub fn discover(mut self, source: impl Display) -> Self {
        self.values.extend("discover", [source.to_string()]);
        self
    }

    /// Adds a source that the program has built, such as one that needs its database. Logs and
    /// [`Operator::sources`](super::Operator::sources) call it `name`. A reload keeps it.
    pub fn discover_with(mut self, name: impl Into<String>, source: impl Source) -> Self {
        self.options.sources.push((name.into().into(), AnySource::new(source)));
        self
    }

    /// Sets the name of the node for humans. The default is none.
    pub fn name(self, name: impl Into<String>) -> Self {
        self.set_text("node.name", name)
    }

    /// Adds a tag, by which [`Node::select`] finds the node on all members.
    pub fn tag(mut self, name: &str, value: impl Display) -> Self {
        self.values.extend("node.tags", [format!("{name}={value}")]);
        self
    }

    /// Sets whether the node wants work from its start, which is the default. With
    /// [`Readiness::Starting`] it owns no keys until the program calls `node.state().set_readiness`.
    pub fn readiness(self, readiness: Readiness) -> Self {
        self.state(|edit| _ = edit.set_readiness(readiness))
    }

    /// Sets keys with which the node starts, so that no member sees its state without them. Configured tags
    /// override those that are set here. [`start`](Self::start) fails if the keys are invalid or too large.
    pub fn state(mut self, change: impl FnOnce(&mut rumormill_state::Edit)) -> Self {
        change(&mut self.options.state);
        self
    }

    /// Sets the kind of network, which decides the defaults of other keys. The default is
    /// [`Preset::Lan`]; [`Preset::Local`] is quicker on one machine, and also dials socket files.
    pub fn preset(self, preset: Preset) -> Self {
        self.set_text("node.preset", preset.name())
    }

    /// Sets the key of the node, or its key and its ticket. The default is a fresh key, and so a new
    /// node at each start.
    pub fn identity(mut self, identity: impl Into<Identity>) -> Self {
        self.values.identity = Some(identity.into());
        self
    }

    /// Reads the key of the node from a file that `rumormill keygen` has written.
    pub fn identity_file(self, path: impl AsRef<Path>) -> Self {
        self.set_text("node.identity", path.as_ref().display().to_string())
    }

    /// Sets the directory in which the node keeps its key and what it learns, so that it is the same node
    /// after a restart. The start creates it. By default the node writes no files.
    pub fn state_dir(self, path: impl AsRef<Path>) -> Self {
        self.set_text("node.state_dir", path.as_ref().display().to_string())
    }

    /// Turns on mutual TLS between nodes, with the certificates of an authority. The files are read again when they
    /// change. A peer's certificate needs one of `names`, as the key `tls.names` describes them.
    ///
    /// ```no_run
    /// use rumormill::{Admission, Node, identity::PkiFiles};
    ///
    /// let files = PkiFiles { ca: "ca.crt".into(), cert: "tls.crt".into(), key: "tls.key".into() };
    /// let builder = Node::builder("orders", Admission::Open)
    ///     .listen("tls://0.0.0.0:7946")
    ///     .mutual_tls(files, &["spiffe://example.com/orders/*"])
    ///     .set("tls.required", true); // refuses all other transports
    /// ```
    pub fn mutual_tls(mut self, files: PkiFiles, names: &[&str]) -> Self {
        self.values.extend("tls.names", names.iter().map(ToString::to_string));
        self.set_text("tls.ca", files.ca.display().to_string())
            .set_text("tls.cert", files.cert.display().to_string())
            .set_text("tls.key", files.key.display().to_string())
    }

    /// Sets the transports, none of which may have been built yet. The default is all that the program
    /// links.
    pub fn registry(mut self, registry: Registry) -> Self {
        self.registry = Some(registry);
        self
    }

    /// Reads a configuration file, as `rumormill node --config` does. A list that the builder sets
    /// replaces that of the file. Another kind of admission in the file is an error.
    pub fn file(mut self, path: impl Into<PathBuf>) -> Self {
        self.sources.file = Some(path.into());
        self
    }

    /// Reads the variables of this process that begin with `RUMORMILL__`: `RUMORMILL__GOSSIP__PACKET`
    /// sets `gossip.packet`, and `RUMORMILL_SECRET` sets `admission.secrets`. By default the environment is not read.
    pub fn environment(mut self) -> Self {
        self.sources.environment = env::vars_os().collect();
        self
    }

    /// Sets any key of the configuration, as `rumormill node --set KEY=VALUE` does. A later value
    /// replaces an earlier one. `rumormill config reference` lists the keys.
    pub fn set(mut self, key: &str, value: impl Display) -> Self {
        self.values.set(key, &value.to_string());
        self
    }

    /// Changes the typed settings. `edit` runs after all other steps, if they are valid, and its result
    /// is checked again. If it changes the preset or the state directory, the keys that are not set follow.
    ///
    /// A setting whose default depends on others is an `Option`, and counts as set once it is `Some`.
    ///
    /// ```
    /// # use rumormill::{Admission, Node};
    /// let builder = Node::builder("orders", Admission::Open).settings(|settings| {
    ///     settings.relay = false;
    ///     settings.endpoint.max_message = 1 << 20;
    /// });
    /// assert!(!builder.load()?.to_settings().relay);
    /// # Ok::<(), rumormill::StartError>(())
    /// ```
    pub fn settings(mut self, edit: impl Fn(&mut Settings) + Send + Sync + 'static) -> Self {
        self.values.edits.push(Arc::new(edit));
        self
    }

    /// Adds a protocol that the node serves from its start.
    pub fn serve(mut self, protocol: Protocol) -> Self {
        self.options.protocols.push(protocol);
        self
    }

    /// Sets the hook that fills the metadata of the node's calls and streams, and sees those that arrive. It
    /// replaces an earlier one.
    ///
    /// ```
    /// use rumormill::{Admission, Node, protocol::Metadata};
    ///
    /// let builder = Node::builder("shop", Admission::Open).propagator(|metadata: &mut Metadata| {
    ///     metadata.insert("region", "eu").expect("the pair is valid");
    /// });
    /// ```
    pub fn propagator(mut self, propagator: impl Propagator) -> Self {
        self.options.propagator = Some(Arc::new(propagator));
        self
    }

    /// Adds a hook around all handlers of the program, including those that the node serves later. Several hooks
    /// nest: the first one is the outermost, and each has to admit a request.
    ///
    /// ```
    /// use rumormill::{Admission, Node, protocol::{Denial, Incoming}};
    ///
    /// let builder = Node::builder("shop", Admission::Open).interceptor(|request: &Incoming<'_>| {
    ///     if request.protocol().starts_with("orders/") && request.metadata().get("tenant").is_none() {
    ///         return Err(Denial::new("the call names no tenant"));
    ///     }
    ///     Ok(())
    /// });
    /// ```
    pub fn interceptor(mut self, interceptor: impl Interceptor) -> Self {
        self.options.interceptor = Some(match self.options.interceptor.take() {
            Some(outer) => nest(outer, interceptor),
            None => Arc::new(interceptor),
        });
        self
    }

    /// Sets the seed of the node's random choices, and its clock. Such a node is not secure.
    #[doc(hidden)]
    pub fn simulated(mut self, seed: u64, clock: Clock) -> Self {
        self.options.simulation = Some((seed, clock));
        self
    }

    /// Sets the key that the node takes where it would generate one.
    #[doc(hidden)]
    pub fn default_key(self, key: SecretKey) -> Self {
        self.identity(Identity::by_default(key))
    }

    /// Starts a node that receives no direct messages: those that others send it are dropped and
    /// counted, and never make their sender wait. Protocols, membership and broadcasts need no inbox.
    ///
    /// Returns once the node listens; [`Node::ready`] waits until it has joined. Must be called inside
    /// a tokio runtime.
    ///
    /// # Errors
    /// [`StartError`]; nothing is left open. [`StartError::Config`] has all problems of the steps, the
    /// file and the environment.
    ///
    /// # Cancel safety
    /// Dropping the future leaves nothing open.
    pub async fn start(mut self) -> Result<Node, StartError> {
        self.options.has_no_inbox = true;
        self.start_with_inbox().await.map(|(node, _)| node)
    }

    /// Starts a node like [`start`](Self::start), with an inbox for the messages and requests of other
    /// nodes. While the inbox is full, their senders wait.
    ///
    /// # Errors
    /// As for [`start`](Self::start).
    ///
    /// # Cancel safety
    /// As for [`start`](Self::start).
    pub async fn start_with_inbox(mut self) -> Result<(Node, Inbox), StartError> {
        let registry = self.registry.take().map_or_else(Registry::linked, Ok)?;
        let loaded = self.load_for(&registry)?;
        Node::start_with_options(registry, &loaded, self.options, Reloads::Unknown).await
    }

    /// Starts a [`Client`], which calls the members and is none itself. Returns once it has their list.
    ///
    /// It needs the admission of a member, and the address of one from [`join`](Self::join) or
    /// [`discover`](Self::discover). It listens nowhere and has no admin API or broker, so it ignores those keys.
    /// Of its tags it uses `zone`. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`StartError::Client`] after each address was tried once, or another [`StartError`]; nothing is left open.
    ///
    /// # Cancel safety
    /// As for [`start`](Self::start).
    pub async fn start_client(mut self) -> Result<Client, StartError> {
        let registry = self.registry.take().map_or_else(Registry::linked, Ok)?;
        let loaded = self.load_for(&registry)?;
        super::start::start_client(registry, &loaded, self.options).await
    }

    /// Reads and checks the configuration and the files that it names, and starts nothing.
    /// [`Operator::reload`](super::Operator::reload) applies the result to a running node.
    ///
    /// # Errors
    /// [`StartError::Config`] with all problems, or [`StartError::Registry`].
    pub fn load(&self) -> Result<Loaded, StartError> {
        match &self.registry {
            Some(registry) => self.load_for(registry),
            None => self.load_for(&Registry::linked()?),
        }
    }

    fn load_for(&self, registry: &Registry) -> Result<Loaded, StartError> {
        Ok(Loaded::load(&self.sources, &self.values, registry)?)
    }

    fn set_text(mut self, key: &str, text: impl Into<String>) -> Self {
        self.values.set_text(key, text);
        self
    }

    fn empty() -> Self {
        Self {
            sources: Sources::default(),
            values: ProgramValues::default(),
            registry: None,
            options: StartOptions::default(),
        }
    }
}

// The environment and the values may hold secrets.
impl fmt::Debug for NodeBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder").field("file", &self.sources.file).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
