//! `mdns://`: the nodes on the local link, by multicast DNS (RFC 6762) and DNS-SD (RFC 6763).
//!
//! A node is an instance of the service `_rumormill._tcp`. Its TXT record has `cluster`, a hash of the
//! cluster's name; `node`, its id; and its addresses as `addr0` to `addr7`. Every host of the link can read
//! and forge them.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use mdns_sd::{
    DaemonStatus, IfKind, Receiver, ServiceDaemon, ServiceEvent, ServiceInfo, TxtProperties,
};
use rumormill_discovery::{
    Addr, Announcement, AnySource, Candidate, Context, Error, Factory, NodeId, OptionSpec, Source,
    submit,
};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::HostPort;
use tokio::{
    sync::{Notify, OnceCell, watch},
    task::JoinSet,
    time::{Instant, sleep_until, timeout_at},
};

/// The factory of the source `mdns`.
pub const FACTORY: Factory = Factory::new("mdns", crate::PROVIDER, build)
    .with_options(&[OptionSpec::new("interface", "all", "The name of the network interface.")]);
submit! { FACTORY }

struct Mdns {
    /// The mark of the cluster. Without one, the nodes of all clusters are found.
    mark: Option<String>,
    interface: Option<String>,
    /// Started by the first call.
    browser: OnceCell<Browser>,
    /// The name and the candidates of this node's instance.
    own: Mutex<Option<(String, Vec<Candidate>)>>,
    changes: Arc<Notify>,
}

/// The thread that speaks mDNS, and the task that collects what it finds.
struct Browser {
    daemon: ServiceDaemon,
    instances: watch::Receiver<Instances>,
    /// When the nodes that were there at the start have replied.
    settled_at: Instant,
    task: JoinSet<()>,
}

/// The candidates of each instance, by its name.
type Instances = BTreeMap<String, Vec<Candidate>>;

fn build(context: &Context) -> Result<AnySource, Error> {
    if !context.rest().is_empty() {
        return Err(Error::config("write mdns:// alone; it finds the nodes of node.cluster"));
    }
    Ok(AnySource::new(Mdns {
        mark: context.cluster.as_deref().map(mark),
        interface: context.options().get("interface").map(String::from),
        browser: OnceCell::new(),
        own: Mutex::new(None),
        changes: Arc::default(),
    }))
}

impl Source for Mdns {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        let browser = self.browser().await?;
        browser.check_interfaces().await?;
        let mut instances = browser.instances.clone();
        // One other node is enough to join. Without a node, the caller wants all.
        let has_other = |instances: &Instances| {
            let own = self.own.lock();
            own.as_ref().is_some_and(|(own, _)| instances.keys().any(|name| name != own))
        };
        drop(timeout_at(browser.settled_at, instances.wait_for(has_other)).await);
        let mut found: Vec<_> = instances.borrow().values().flatten().cloned().collect();
        found.extend(self.own.lock().iter().flat_map(|(_, own)| own).cloned());
        if found.is_empty() { Err(Error::failed(NO_NODE)) } else { Ok(found) }
    }

    async fn changed(&self) {
        self.changes.notified().await;
    }

    async fn announce(&self, node: &Announcement) -> Result<(), Error> {
        let daemon = &self.browser().await?.daemon;
        let Some(instance) = instance(self.mark.as_deref().unwrap_or_default(), node)? else {
            return Ok(());
        };
        let own = (instance.get_fullname().into(), candidates_of(instance.get_properties(), None));
        *self.own.lock() = Some(own);
        daemon.register(instance).map_err(failed)
    }
}

impl Mdns {
    async fn browser(&self) -> Result<&Browser, Error> {
        self.browser.get_or_try_init(async || self.start().map_err(failed)).await
    }

    fn start(&self) -> mdns_sd::Result<Browser> {
        let (sender, instances) = watch::channel(Instances::new());
        let daemon = ServiceDaemon::new()?;
        let settled_at = Instant::now() + SETTLE_TIME;
        // From here on, an error ends the thread.
        let mut browser = Browser { daemon, instances, settled_at, task: JoinSet::new() };
        if let Some(interface) = &self.interface {
            browser.daemon.disable_interface(IfKind::All)?;
            browser.daemon.enable_interface(interface)?;
        }
        let collector =
            Collector { mark: self.mark.clone(), sender, changes: self.changes.clone() };
        let events = browser.daemon.browse(SERVICE)?;
        browser.task.spawn(collector.run(browser.daemon.clone(), events));
        Ok(browser)
    }
}

impl Browser {
    async fn check_interfaces(&self) -> Result<(), Error> {
        match self.daemon.status().map_err(failed)?.recv_async().await {
            Ok(DaemonStatus::Running(state)) if state.enabled_intfs().is_empty() => {
                Err(Error::failed(
                    "there is no network interface; connect one, or fix the option interface",
                ))
            }
            Ok(DaemonStatus::Running(_)) => Ok(()),
            _ => Err(failed(mdns_sd::Error::DaemonShutdown)),
        }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // The thread withdraws the instance before it ends, and the process may exit next.
        drop(self.daemon.shutdown().map(|done| done.recv_timeout(SHUTDOWN_TIMEOUT)));
    }
}

/// Keeps the table of instances.
struct Collector {
    mark: Option<String>,
    sender: watch::Sender<Instances>,
    changes: Arc<Notify>,
}

impl Collector {
    async fn run(self, daemon: ServiceDaemon, mut events: Receiver<ServiceEvent>) {
        loop {
            while let Ok(event) = events.recv_async().await {
                if self.sender.send_if_modified(|instances| self.apply(event, instances)) {
                    self.changes.notify_one();
                }
            }
            // The thread ends a subscription that has fallen behind, and repeats all in a new one.
            sleep_until(Instant::now() + SETTLE_TIME).await;
            self.sender.send_replace(Instances::new());
            events = daemon.browse(SERVICE).unwrap_or(events);
        }
    }

    /// Returns whether the event has changed the table.
    fn apply(&self, event: ServiceEvent, instances: &mut Instances) -> bool {
        match event {
            ServiceEvent::ServiceResolved(service) => {
                let found = candidates_of(service.get_properties(), self.mark.as_deref());
                let name = service.get_fullname();
                let has_room = instances.len() < MAX_INSTANCES || instances.contains_key(name);
                !found.is_empty()
                    && has_room
                    && instances.insert(name.into(), found.clone()) != Some(found)
            }
            ServiceEvent::ServiceRemoved(_, name) => instances.remove(&name).is_some(),
            _ => false,
        }
    }
}

/// Returns the instance of a node; `None` if it has no address on a network.
fn instance(mark: &str, node: &Announcement) -> Result<Option<ServiceInfo>, Error> {
    let addrs = node.addrs.iter().filter_map(|addr| Some((addr, HostPort::parse(addr).ok()?)));
    let addrs = addrs.map(|(addr, host)| (addr.for_peers().to_string(), host.port()));
    let addrs: Vec<_> = addrs.filter(|(addr, _)| addr.len() <= MAX_ADDR_BYTES).collect();
    let Some((_, port)) = addrs.first() else { return Ok(None) };
    let id = node.node.to_string();
    let mut record = vec![("cluster".to_owned(), mark), ("node".to_owned(), &*id)];
    let numbered = (0..MAX_ADDRS).zip(&addrs);
    record.extend(numbered.map(|(index, (addr, _))| (format!("addr{index}"), &**addr)));
    let name = &id[..NAME_CHARS];
    let host = format!("{}.local.", &id[..NAME_CHARS]);
    let instance =
        ServiceInfo::new(SERVICE, name, &host, (), *port, &record[..]).map_err(failed)?;
    let mut instance = instance.enable_addr_auto();
    // The name is unique, and probing for a conflict would take a second.
    instance.set_requires_probe(false);
    Ok(Some(instance))
}

/// Returns the candidates in a TXT record, unless it has another mark than this one.
fn candidates_of(record: &TxtProperties, mark: Option<&str>) -> Vec<Candidate> {
    let node = record.get_property_val_str("node").and_then(|id| id.parse::<NodeId>().ok());
    let is_ours = mark.is_none() || record.get_property_val_str("cluster") == mark;
    let Some(node) = node.filter(|_| is_ours) else { return Vec::new() };
    let addrs =
        (0..MAX_ADDRS).filter_map(|index| record.get_property_val_str(&format!("addr{index}")));
    let addrs = addrs.filter_map(|addr| addr.parse::<Addr>().ok());
    addrs.map(|addr| Candidate::new(addr).with_node(node)).collect()
}

fn mark(cluster: &str) -> String {
    let hash = blake3::Hash::from(blake3::derive_key("rumormill 1 mdns", cluster.as_bytes()));
    hash.to_hex()[..16].into()
}

fn failed(error: mdns_sd::Error) -> Error {
    Error::failed(format!("multicast DNS fails: {error}; allow UDP port 5353"))
}

const SERVICE: &str = "_rumormill._tcp.local.";
const NO_NODE: &str = "no node answers on the link; start one with --discover mdns and --listen, and allow UDP port 5353";
/// How long the first answer waits for replies. It covers the second query, which follows after a second.
const SETTLE_TIME: Duration = Duration::from_millis(1500);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(100);
/// The instances that are known. Further ones are ignored until others have gone.
const MAX_INSTANCES: usize = 1024;
const MAX_ADDRS: usize = 8;
/// An entry of a TXT record has 255 bytes. A longer address is not announced.
const MAX_ADDR_BYTES: usize = 240;
/// The start of the node id, which names the instance and its host.
const NAME_CHARS: usize = 24;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_has_the_addresses_on_networks_for_its_cluster_alone() {
        let addrs = ["unix:///run/a.sock", "tls://192.0.2.1:7946?nodelay=true", "udp://[::1]:1"];
        let node =
            Announcement::new(NodeId([1; 32]), addrs.map(|addr| addr.parse().unwrap()).into());
        let announced = instance(&mark("orders"), &node).unwrap().unwrap();
        let found = |mark: Option<&str>| candidates_of(announced.get_properties(), mark);
        let expected = ["tls://192.0.2.1:7946", "udp://[::1]:1"];
        let expected =
            expected.map(|addr| Candidate::new(addr.parse().unwrap()).with_node(node.node));
        assert_eq!(found(Some(&mark("orders"))), expected);
        assert_eq!(found(None), expected);
        assert_eq!(found(Some(&mark("order"))), []);
        assert!(instance("", &Announcement::new(node.node, Vec::new())).unwrap().is_none());
    }
}
