//! Dials an advertised name at those of its addresses that the dial policy allows.
//!
//! The transport gets IP addresses that remember the name. So it still verifies that name, but makes no look-up of its
//! own, to which a name server could give another reply.

use std::io;

use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{
    AnyConn, AnyTransport, End, Error, HostPort, NameLookup, PathFault, Target, Transport,
    race::race,
};
use tracing::debug;

use super::policy::DialPolicy;

/// The transport for the dials of one address.
// Complete: only the crates of one release use it.
pub struct CheckedTransport<'a> {
    /// For all but dials.
    pub inner: AnyTransport,
    /// The name in the address, if that is not trusted, and the policy for its addresses.
    pub name: Option<(HostPort, &'a DialPolicy)>,
}

impl CheckedTransport<'_> {
    /// Returns the transport for an address that needs no further check.
    pub fn trusted(inner: AnyTransport) -> Self {
        Self { inner, name: None }
    }

    /// Dials `target`, and avoids a fault of its path if the transport can.
    pub async fn dial(&self, target: &Target, fault: Option<PathFault>) -> Result<AnyConn, Error> {
        match &self.name {
            Some((name, policy)) => self.dial_name(target, fault, name, policy).await,
            None => dial(&self.inner, target, fault).await,
        }
    }

    fn dial_name<'a>(
        &'a self,
        target: &'a Target,
        fault: Option<PathFault>,
        name: &'a HostPort,
        policy: &'a DialPolicy,
    ) -> BoxFuture<'a, Result<AnyConn, Error>> {
        Box::pin(async move {
            let addr = &target.addr;
            let unreachable = |problem: String| Error::Unreachable {
                addr: addr.clone(),
                source: io::Error::other(problem),
            };
            let found = name.resolve().await.map_err(|error| {
                let lookup = self.inner.describe_addr(addr).map(|info| info.name_lookup());
                let may_have_proxy = matches!(lookup, Ok(NameLookup::Optional));
                let remedy =
                    if may_have_proxy { "; if only a proxy knows it, set reach.names" } else { "" };
                unreachable(format!("the name cannot be resolved: {error}{remedy}"))
            })?;
            let mut sockets = policy.allowed_sockets(found).map_err(|denied| {
                unreachable(format!("reach allows no address of the name: {denied}"))
            })?;
            if let Some(Ok(HostPort::Socket(from))) = target.from.as_ref().map(HostPort::parse) {
                sockets.make_contiguous().sort_by_key(|socket| socket.is_ipv4() != from.is_ipv4());
            }
            // Without a connection, no dial shows which address is better. And the caller has to learn of a busy socket.
            if self.inner.caps().end == End::None {
                sockets.truncate(1);
            }
            debug!(%addr, ?sockets, "an advertised name is dialled at its allowed addresses");
            let attempt = |socket| {
                let transport = self.inner.clone();
                let mut target = target.clone();
                async move {
                    target.addr = target.addr.resolved_to(socket)?.pinned();
                    dial(&transport, &target, fault).await
                }
            };
            race(sockets, attempt).await
        })
    }
}

async fn dial(
    transport: &AnyTransport,
    target: &Target,
    fault: Option<PathFault>,
) -> Result<AnyConn, Error> {
    match fault {
        Some(fault) => transport.redial(target, fault).await,
        None => transport.dial(target).await,
    }
}
