//! Whole nodes over transports that are unlike ours.
#![cfg(all(feature = "default", feature = "testing"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod clusters;
mod limits;
mod options;
mod paths;
mod renamed;
mod settings;
mod slow_dials;
mod small_datagrams;
mod transport;
mod wrapper;
mod wrapper_options;

use rumormill::{
    Addr,
    transport::{AddrInfo, HostPort, IpProtocol, Result},
};

/// Describes a key with any number of hosts: `KEY@host:port@host:port`.
fn key_with_hosts(addr: &Addr) -> Result<AddrInfo> {
    let hosts = addr.rest().split('@').skip(1).map(|host| HostPort::parse(&addr.with_host(host)?));
    Ok(AddrInfo::new(hosts.collect::<Result<Vec<_>>>()?).with_ip_protocol(IpProtocol::Udp))
}

/// Describes a `host:port` that a proxy resolves.
fn host_behind_proxy(addr: &Addr) -> Result<AddrInfo> {
    Ok(AddrInfo::new([HostPort::parse(addr)?]))
}
