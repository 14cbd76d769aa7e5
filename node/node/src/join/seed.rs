//! The addresses to join and the sources, for a client. It asks them only when it looks for a member.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use rumormill_config::Settings;
use rumormill_discovery::AnySource;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NameLookup, NodeId};
use tokio::time::timeout;
use tracing::warn;

use super::{lookups::Resolver, screen::Screen};

/// An address to join, or a source of addresses.
#[derive(Clone)]
pub(crate) struct Seed {
    screen: Arc<Screen>,
    kind: Kind,
}

#[derive(Clone)]
enum Kind {
    Addr(Addr),
    Source(Arc<str>, AnySource),
}

impl Seed {
    /// Returns those of the settings, and the sources that the program has built.
    pub(crate) fn all(
        node: NodeId,
        registry: Arc<Registry>,
        settings: &Settings,
        of_program: Vec<(Box<str>, AnySource)>,
    ) -> Vec<Self> {
        let policy = settings.reach.policy();
        let screen = Arc::new(Screen { node, registry, policy, own_addrs: None });
        let mut kinds: Vec<_> = settings.join.iter().cloned().map(Kind::Addr).collect();
        kinds.extend(of_program.into_iter().map(|(name, it)| Kind::Source(name.into(), it)));
        for addr in &settings.discover {
            match settings.source_context(addr).build() {
                Ok(source) => kinds.push(Kind::Source(addr.to_string().into(), source)),
                // The check of the configuration has built it before.
                Err(error) => warn!(source = %addr, %error, "the source cannot be built"),
            }
        }
        kinds.into_iter().map(|kind| Self { screen: screen.clone(), kind }).collect()
    }

    /// Returns the addresses that it stands for now, or why there is none.
    pub(crate) async fn addrs(&self) -> Result<Vec<Addr>, String> {
        match &self.kind {
            Kind::Addr(addr) => self.resolve(addr).await,
            Kind::Source(_, source) => self.ask(source).await,
        }
    }

    async fn resolve(&self, addr: &Addr) -> Result<Vec<Addr>, String> {
        let Some(lookup) = self.screen.registry.look_up(addr) else {
            return Ok(vec![addr.clone()]);
        };
        match timeout(LOOKUP_TIMEOUT, lookup).await {
            Ok(Ok(addrs)) if !addrs.is_empty() => Ok(addrs),
            // The name may be known to a proxy.
            _ if self.screen.name_lookup(addr) == NameLookup::Optional => Ok(vec![addr.clone()]),
            Ok(Err(error)) => Err(format!("the name cannot be resolved: {error}")),
            Ok(Ok(_)) | Err(_) => Err("the name was not resolved in time".into()),
        }
    }

    async fn ask(&self, source: &AnySource) -> Result<Vec<Addr>, String> {
        let (listed, problem) = match source.candidates().await {
            Ok(found) => (found, None),
            Err(error) => (error.found().to_vec(), Some(error.to_string())),
        };
        let mut names = BTreeMap::new();
        let mut lookups = self.screen.look_up(&listed);
        timeout(source.timeout(), lookups.finish(&mut names)).await.unwrap_or_default();
        let screened = self.screen.apply(&listed, &names);
        let others = screened.allowed.into_iter().filter(|it| it.node != Some(self.screen.node));
        let addrs: Vec<_> = others.map(|candidate| candidate.addr).collect();
        if addrs.is_empty() {
            Err(problem.or(screened.reason).unwrap_or_else(|| "the list is empty".into()))
        } else {
            Ok(addrs)
        }
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.kind {
            Kind::Addr(addr) => addr.fmt(f),
            Kind::Source(name, _) => f.write_str(name),
        }
    }
}

/// How long a look-up may take. A resolver waits 5 s for a name server that is down.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
