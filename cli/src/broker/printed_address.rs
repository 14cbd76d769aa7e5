//! The form in which the address of a broker's listener is printed.

use std::collections::BTreeMap;

use rumormill_host::config::Broker;
use rumormill_identity::SecretKey;
use rumormill_registry::{Registry, VerifiedDial};
use rumormill_transport_api::{Addr, Expect, NodeId, Options, Target};

/// Returns the address with the broker's id, if a client could not verify the broker without that.
pub(crate) fn for_clients(
    addr: &Addr,
    id: NodeId,
    broker: &Broker,
    transports: &BTreeMap<Box<str>, Options>,
) -> Option<Addr> {
    let listeners = broker.listen.iter().filter(|it| it.scheme() == addr.scheme());
    let mut options = listeners.map(Addr::options).chain(transports.get(addr.scheme()));
    // The certificate of an authority proves a name, and its clients know that authority.
    if broker.certificates.is_some() || options.any(|it| it.get("cert").is_some()) {
        return None;
    }
    // The registry of a client without options, which has a fresh key.
    let credentials = SecretKey::generate().credentials();
    let registry = Registry::linked().ok()?.with_credentials(credentials.into());
    let transport = registry.transport(addr.scheme()).ok()?;
    let dial = VerifiedDial::new(&transport, &Target::from(addr.clone())).ok()?;
    (dial.target().expect != Expect::Any).then(|| addr.expecting(id).ok())?
}
