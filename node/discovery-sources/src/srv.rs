//! `srv://_rumormill._tcp.example.com`: the targets of SRV records (RFC 2782).
//!
//! All targets are candidates, whatever their priority and weight. A target has the addresses that the
//! reply carries for it; otherwise the node resolves its name, which is absolute.

mod config;
mod reply;
mod resolver;

use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, OptionSpec, SCHEME, Source, Template, excerpt,
    submit,
};
use rumormill_primitives::{BareIpv6, sync::Mutex};
use simple_dns::{Name, TYPE};
use tokio::{task::JoinSet, time::timeout};

pub use self::reply::Reply;
use self::{config::Config, resolver::Resolver};

/// The factory of the source `srv`.
pub const FACTORY: Factory = Factory::new("srv", crate::PROVIDER, build).with_options(&[
    OptionSpec::new(
        "nameserver",
        "those of the system",
        "The name servers, as IP or IP:PORT, joined by commas.",
    ),
    SCHEME,
]);
submit! { FACTORY }

struct Srv {
    name: String,
    /// Empty: those of the system.
    nameservers: Vec<SocketAddr>,
    template: Template,
    /// Half of the option `timeout`: a server has at least so long to reply.
    min_query_timeout: Duration,
    preferred: Arc<Mutex<Option<SocketAddr>>>,
}

fn build(context: &Context) -> Result<AnySource, Error> {
    let name = context.rest();
    let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if name.trim_matches('.').is_empty() || !name.chars().all(is_valid) || Name::new(name).is_err()
    {
        let problem = format!("'{}' is no DNS name", excerpt(name));
        return Err(Error::config(problem + "; write srv://_rumormill._tcp.example.com"));
    }
    let listed = context.options().get("nameserver").into_iter().flat_map(|list| list.split(','));
    let timeout = context.options().duration("timeout")?;
    Ok(AnySource::new(Srv {
        name: name.into(),
        nameservers: listed.map(parse_nameserver).collect::<Result<_, _>>()?,
        template: context.template()?,
        min_query_timeout: timeout.unwrap_or_default() / 2,
        preferred: Arc::new(Mutex::new(None)),
    }))
}

fn parse_nameserver(text: &str) -> Result<SocketAddr, Error> {
    match BareIpv6::parse(text, config::PORT) {
        Some(BareIpv6::WithPort(socket)) => return Ok(socket),
        Some(BareIpv6::Ambiguous(_)) => {
            return Err(Error::config(format!(
                "option 'nameserver' has '{text}', which may end with a port; write [IP]:PORT, with brackets"
            )));
        }
        Some(BareIpv6::Address(_)) | None => (),
    }
    let without_port = |_| text.parse::<IpAddr>().map(|ip| (ip, config::PORT).into());
    text.parse().or_else(without_port).map_err(|_| {
        Error::config(format!("option 'nameserver' has '{}'; write IP or IP:PORT", excerpt(text)))
    })
}

impl Source for Srv {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let mut config = if self.nameservers.is_empty() {
            Config::of_system().await?
        } else {
            Config::new(self.nameservers.clone())
        };
        config.timeout = config.timeout.max(self.min_query_timeout);
        let resolver = Arc::new(Resolver { config, preferred: self.preferred.clone() });
        let mut reply = resolver.search(&self.name).await?;
        // The system does not know the name servers of the option.
        if !self.nameservers.is_empty() {
            let grace = (self.min_query_timeout / 2).max(MIN_GRACE);
            resolve_targets(&resolver, &mut reply, grace).await;
        }
        reply.candidates(&self.template)
    }
}

/// Asks for the IPv4 and IPv6 addresses of the targets that have none. A target that fails keeps its name.
///
/// Some servers never reply for one family. So once a family has given addresses, the other one has `grace`.
async fn resolve_targets(resolver: &Arc<Resolver>, reply: &mut Reply, grace: Duration) {
    let resolve = |kind| resolve_family(resolver.clone(), reply.unresolved(), kind);
    let mut families = JoinSet::from_iter([TYPE::A, TYPE::AAAA].map(resolve));
    let mut found = BTreeSet::new();
    let mut limit = Duration::MAX;
    while let Ok(Some(Ok(addresses))) = timeout(limit, families.join_next()).await {
        if !addresses.is_empty() {
            limit = grace;
        }
        found.extend(addresses);
    }
    for (target, ip) in found {
        reply.ips.entry(target).or_default().push(ip);
    }
}

/// Returns the addresses in the records of one kind, each with its target.
async fn resolve_family(
    resolver: Arc<Resolver>,
    targets: Vec<String>,
    kind: TYPE,
) -> Vec<(String, IpAddr)> {
    let mut found = Vec::new();
    for targets in targets.chunks(MAX_CONCURRENT_QUERIES) {
        let mut queries = JoinSet::new();
        for target in targets.iter().cloned() {
            let resolver = resolver.clone();
            queries.spawn(async move {
                let ips = resolver.ask(&target, kind).await.ok()?.into_ips();
                Some((target, ips))
            });
        }
        let resolved: Vec<_> = queries.join_all().await.into_iter().flatten().collect();
        if resolved.is_empty() {
            // The servers do not answer for hosts.
            break;
        }
        for (target, ips) in resolved {
            found.extend(ips.into_iter().map(|ip| (target.clone(), ip)));
        }
    }
    found
}

/// The queries for each family.
const MAX_CONCURRENT_QUERIES: usize = 16;
/// The slower family has a quarter of the option `timeout`, and at least this time.
const MIN_GRACE: Duration = Duration::from_secs(1);
