//! The transports of a program, by the schemes of their addresses.
//!
//! The same factory may be registered twice, since code that works everywhere calls both `linked()`
//! and `register(FACTORY)`. Factories are compared by scheme, provider, caps and options, because
//! function addresses differ between codegen units.

use std::{collections::BTreeMap, fmt, sync::Arc};

use rumormill_primitives::{
    nearest,
    sync::{Mutex, MutexGuard},
};
use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, AnyConn, AnyListener, AnyTransport, Context, Credentials, Factory,
    HostPort, Target, Transport, excerpt,
};

use crate::{Error, Result, catalog::Catalog};

/// The transports of a program, by the schemes of their addresses.
///
/// All transports are registered before the registry is shared; from then on, any thread can use it
/// by reference. It has one instance of each transport, so that all users of a scheme share its
/// sockets and tables. No transport is the default, and the order of linking or registration makes
/// no difference.
pub struct Registry {
    transports: BTreeMap<&'static str, LazyTransport>,
    /// Schemes that a program may lack, and the cargo features that add them.
    hints: BTreeMap<&'static str, &'static str>,
    /// Schemes that this system lacks, the system that has them, and the schemes to use instead.
    other_systems: BTreeMap<&'static str, (&'static str, &'static str)>,
    /// The credentials for every transport that was not configured with its own.
    credentials: Option<Arc<Credentials>>,
}

impl Registry {
    /// Creates a registry of the transports whose crates are linked into this program and register
    /// themselves.
    ///
    /// It may be empty: a crate that only Cargo.toml lists is not linked. A line such as
    /// `use my_transport as _;` in the code of the program links it.
    ///
    /// # Errors
    /// As for [`of`](Self::of).
    pub fn linked() -> Result<Self> {
        let Catalog { features, other_systems, .. } = Catalog::linked();
        Ok(Self::of(Factory::linked())?.with_hints(features).with_other_systems(other_systems))
    }

    /// Creates a registry of these transports and no others.
    ///
    /// # Errors
    /// [`Error::Duplicate`] if two have the same scheme, [`Error::Malformed`] if a scheme cannot be
    /// part of an address. Of several errors, the first by scheme is returned, whatever the order
    /// of `factories`.
    pub fn of(factories: impl IntoIterator<Item = Factory>) -> Result<Self> {
        Self::from_vec(factories.into_iter().collect())
    }

    fn from_vec(mut factories: Vec<Factory>) -> Result<Self> {
        factories.sort_by_key(|factory| (factory.scheme, factory.provider));
        let transports = factories.chunk_by(|a, b| a.scheme == b.scheme).map(sole_provider);
        let transports = transports.collect::<Result<_>>()?;
        let hints = BTreeMap::new();
        let other_systems = BTreeMap::new();
        Ok(Self { transports, hints, other_systems, credentials: None })
    }

    /// Adds a transport.
    ///
    /// Adding a transport again, with the same provider, capabilities and options, changes nothing.
    /// So a program can take the [`linked`](Self::linked) transports and add those that it needs,
    /// and behaves the same on every platform. A factory that wraps another one's `build` therefore
    /// needs a `provider` of its own.
    ///
    /// # Errors
    /// As for [`of`](Self::of). The registry is unchanged.
    pub fn register(&mut self, factory: Factory) -> Result<()> {
        let known = self.transports.get(factory.scheme).map(|transport| transport.factory);
        if known.is_some_and(|known| is_same(&known, &factory)) {
            return Ok(());
        }
        let all: Vec<_> = known.into_iter().chain([factory]).collect();
        let (scheme, transport) = sole_provider(&all)?;
        self.transports.insert(scheme, transport);
        Ok(())
    }

    /// Adds hints: a scheme that this program may lack, and the cargo feature of rumormill that
    /// adds it. Errors about that scheme name the feature.
    #[must_use]
    pub fn with_hints(mut self, hints: &[(&'static str, &'static str)]) -> Self {
        self.hints.extend(hints.iter().copied());
        self
    }

    /// Adds schemes of transports that exist on other systems only, each with the name of such a
    /// system and the scheme to use on this one. Errors about such a scheme say both, and no
    /// [hint](Self::with_hints) leads to it.
    #[must_use]
    pub fn with_other_systems(
        mut self,
        schemes: &[(&'static str, &'static str, &'static str)],
    ) -> Self {
        self.other_systems
            .extend(schemes.iter().map(|(scheme, system, instead)| (*scheme, (*system, *instead))));
        self
    }

    /// Sets the credentials of this node for all transports, and replaces earlier ones.
    ///
    /// All transports that are built from now on get them, including those that are registered
    /// later. Only a transport that is [configured](Self::configure) with credentials keeps its
    /// own. A transport that proves no identity ignores them, and one that was built before keeps
    /// those that it has.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Arc<Credentials>) -> Self {
        self.credentials = Some(credentials);
        self
    }

    /// The schemes, sorted.
    pub fn schemes(&self) -> impl Iterator<Item = &'static str> {
        self.transports.keys().copied()
    }

    /// The factories of all transports, sorted by scheme. No transport is built for this.
    pub fn factories(&self) -> impl Iterator<Item = &Factory> {
        self.transports.values().map(|transport| &transport.factory)
    }

    /// Whether there is a transport for `scheme`.
    pub fn contains(&self, scheme: &str) -> bool {
        self.transports.contains_key(scheme)
    }

    /// Sets the context that the transport is built from, and replaces an earlier one.
    ///
    /// A transport that is never configured is built from [`Context::default`]. In both cases, a
    /// context without credentials gets those of [`with_credentials`](Self::with_credentials). The
    /// settings are checked when the transport is built.
    ///
    /// # Errors
    /// [`Error::Unknown`], and [`Error::AlreadyBuilt`] once the transport was used.
    pub fn configure(&self, scheme: &str, context: Context) -> Result<()> {
        self.lazy_transport(scheme)?.configure(context)
    }

    /// Changes the context of each transport that encrypts, and keeps the rest of it. A program passes
    /// `LiveCredentials` this way: `registry.configure_secure(|context| credentials.add_to(context))`.
    ///
    /// # Errors
    /// [`Error::AlreadyBuilt`] once one of them was used. Others may have been changed.
    pub fn configure_secure(&self, mut change: impl FnMut(&mut Context)) -> Result<()> {
        for transport in self.transports.values().filter(|transport| transport.factory.caps.secure)
        {
            let mut context = transport.context();
            change(&mut context);
            transport.configure(context)?;
        }
        Ok(())
    }

    /// Returns the context that is set for the transport: [`Context::default`] if none is.
    ///
    /// With it, a caller can build a further instance by [`Factory::build`], for example to check
    /// other options.
    ///
    /// # Errors
    /// [`Error::Unknown`].
    pub fn context(&self, scheme: &str) -> Result<Context> {
        Ok(self.lazy_transport(scheme)?.context())
    }

    /// Checks, without I/O, that the transport that `addr` names can use it for `purpose`.
    ///
    /// # Errors
    /// As for [`transport`](Self::transport), and what the transport's
    /// [`check_addr`](Transport::check_addr) returns, in [`Error::Transport`].
    pub fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        Ok(self.transport(addr.scheme())?.check_addr(addr, purpose)?)
    }

    /// Returns what `addr` means to the transport that it names.
    ///
    /// # Errors
    /// As for [`transport`](Self::transport), and what the transport's
    /// [`describe_addr`](Transport::describe_addr) returns, in [`Error::Transport`].
    pub fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(self.transport(addr.scheme())?.describe_addr(addr)?)
    }

    /// Like [`Addr::for_peers`], but asks the transport whether the option `path` is a part of the address.
    #[doc(hidden)]
    pub fn addr_for_peers(&self, addr: &Addr) -> Addr {
        let transport = self.transport(addr.scheme()).ok();
        let with_path = transport.and_then(|transport| transport.with_path_behind_host(addr));
        with_path.as_ref().unwrap_or(addr).for_peers()
    }

    /// Returns the host of an address that has an [`AddrSyntax`](rumormill_transport_api::AddrSyntax), or looks
    /// like `host:port`.
    #[doc(hidden)]
    pub fn host_port(&self, addr: &Addr) -> Option<HostPort> {
        // Only the transport knows its default port.
        let described = || {
            let info = self.describe_addr(addr).ok().filter(|info| info.syntax().is_some())?;
            info.hosts().first().cloned()
        };
        HostPort::parse(addr).ok().or_else(described)
    }

    /// Returns the one instance of the transport for `scheme`, and builds it at the first call.
    ///
    /// Concurrent callers get the same instance. A build that fails has no effect: the next call
    /// builds again, with the context that is set then.
    ///
    /// # Errors
    /// [`Error::Unknown`], and [`Error::Transport`] if the transport refuses its settings.
    pub fn transport(&self, scheme: &str) -> Result<AnyTransport> {
        self.lazy_transport(scheme)?.transport(self.credentials.as_ref())
    }

    /// Opens a conn with the transport that `target`'s address names.
    ///
    /// # Errors
    /// As for [`transport`](Self::transport), and what the transport's
    /// [`dial`](Transport::dial) returns, in [`Error::Transport`].
    ///
    /// # Cancel safety
    /// Dropping the future closes what it had opened. The transport stays built.
    pub async fn dial(&self, target: &Target) -> Result<AnyConn> {
        Ok(self.transport(target.addr.scheme())?.dial(target).await?)
    }

    /// Binds `addr` with the transport that it names, and begins to accept.
    ///
    /// # Errors
    /// As for [`transport`](Self::transport), and what the transport's
    /// [`listen`](Transport::listen) returns, in [`Error::Transport`].
    ///
    /// # Cancel safety
    /// Dropping the future binds nothing. The transport stays built.
    pub async fn listen(&self, addr: &Addr) -> Result<AnyListener> {
        Ok(self.transport(addr.scheme())?.listen(addr).await?)
    }

    fn lazy_transport(&self, scheme: &str) -> Result<&LazyTransport> {
        self.transports.get(scheme).ok_or_else(|| self.unknown(scheme))
    }

    fn unknown(&self, scheme: &str) -> Error {
        if let Some((&scheme, &(system, instead))) = self.other_systems.get_key_value(scheme) {
            return Error::OtherSystem { scheme, system, instead };
        }
        let hinted = self.hints.get(scheme).copied();
        let nearest = match hinted {
            Some(_) => None,
            None => nearest(&scheme.to_ascii_lowercase(), &self.names()),
        };
        Error::Unknown {
            scheme: excerpt(scheme).into(),
            linked: self.schemes().collect(),
            nearest,
            feature: hinted.or_else(|| self.feature(nearest?)),
        }
    }

    /// All schemes that a user can have meant.
    fn names(&self) -> Vec<&'static str> {
        let hinted = self.hints.keys().copied();
        let is_possible = |scheme: &&str| !self.other_systems.contains_key(scheme);
        self.schemes().chain(hinted.filter(is_possible)).collect()
    }

    /// The cargo feature that adds `scheme`, if this program lacks it.
    fn feature(&self, scheme: &str) -> Option<&'static str> {
        if self.contains(scheme) { None } else { self.hints.get(scheme).copied() }
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Registry").field(&self.transports.keys()).finish()
    }
}

/// Returns the transport of `factories`, which all have the same scheme, if there is only one.
fn sole_provider(factories: &[Factory]) -> Result<(&'static str, LazyTransport)> {
    let [factory] = factories else { return Err(Error::duplicate(factories)) };
    // The transport API decides what a valid scheme is.
    Addr::new(factory.scheme, "").map_err(|source| Error::malformed(factory, source))?;
    Ok((factory.scheme, LazyTransport::new(*factory)))
}

/// Whether two factories of a scheme are the same. Their `build` functions are not compared: each
/// crate that uses a constant may have its own copy of them, at another address.
fn is_same(a: &Factory, b: &Factory) -> bool {
    (a.provider, a.caps, a.options) == (b.provider, b.caps, b.options)
}

/// A transport that is built at its first use.
///
/// It is built under the lock of its scheme, so two simultaneous first users get the same instance.
/// A build neither waits nor opens anything, and a failed one is not remembered.
struct LazyTransport {
    factory: Factory,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    context: Context,
    built: Option<AnyTransport>,
}

impl LazyTransport {
    fn new(factory: Factory) -> Self {
        Self { factory, state: Mutex::default() }
    }

    fn configure(&self, context: Context) -> Result<()> {
        let mut state = self.state();
        if state.built.is_some() {
            return Err(Error::AlreadyBuilt { scheme: self.factory.scheme });
        }
        state.context = context;
        Ok(())
    }

    fn context(&self) -> Context {
        self.state().context.clone()
    }

    /// Returns the one instance of the transport. It is built with `credentials`, unless its
    /// context has some.
    fn transport(&self, credentials: Option<&Arc<Credentials>>) -> Result<AnyTransport> {
        let mut state = self.state();
        if let Some(transport) = &state.built {
            return Ok(transport.clone());
        }
        let mut context = state.context.clone();
        context.credentials = context.credentials.or_else(|| credentials.cloned());
        // The lock is held meanwhile, so that concurrent first users share one instance. A build
        // opens nothing and does not block.
        let transport = self.factory.build_layers(context).0?;
        Ok(state.built.insert(transport).clone())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // A build that panicked has changed nothing here.
        self.state.lock()
    }
}
