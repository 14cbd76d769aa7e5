//! What a node advertises of itself.

use std::{
    net::{IpAddr, SocketAddr},
    slice,
};

use bytes::Bytes;
use rumormill_config::{NatsListener, Settings};
use rumormill_endpoint::Features;
use rumormill_gossip::{
    Profile, ProfileError, pack, pack_broker, pack_features, unpack, unpack_broker,
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort};

use super::{
    advertise::{advertised, candidates, external, fitting, is_loopback, unspecified, usable},
    interfaces::InterfaceAddress,
};

/// The addresses at which a node and its broker listen, as bound.
#[derive(Clone, Copy)]
pub(crate) struct Bound<'a> {
    pub(crate) node: &'a [Addr],
    pub(crate) broker: &'a [Addr],
    pub(crate) registry: &'a Registry,
}

/// What a node advertises of itself, and the state of its machine from which that follows.
#[derive(Debug)]
pub(crate) struct OwnProfile {
    /// As gossip has it.
    pub(crate) profile: Profile,
    pub(crate) ips: MachineIps,
    has_logged_omitted: bool,
}

/// The IP addresses at which this machine is reached. Not known if the node listens at no unspecified address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MachineIps {
    /// All of them, the most promising first.
    pub(crate) usable: Vec<IpAddr>,
    /// Those of them that are not on internal interfaces.
    external: Vec<IpAddr>,
    /// Those that members use, which get room in the record before others.
    pub(crate) preferred: Vec<IpAddr>,
}

impl MachineIps {
    pub(crate) fn new(addresses: &[InterfaceAddress], preferred: Vec<IpAddr>) -> Self {
        Self { usable: usable(addresses), external: external(addresses), preferred }
    }

    /// Returns the addresses of these listeners in the order of a record, which does not depend on the members.
    fn in_order(&self, bound: &[Addr]) -> Vec<Addr> {
        let is_internal = |addr: &Addr| {
            let has_uplink = |socket: SocketAddr| {
                self.external.iter().any(|ip| ip.is_ipv4() == socket.is_ipv4())
            };
            unspecified(addr).is_some_and(|socket| !has_uplink(socket))
        };
        // Of a transport that listens in both IP versions, one that only containers reach comes last. Other
        // listeners keep their order, which is the operator's preference among transports.
        let mut sorted = bound.to_vec();
        sorted.sort_by_key(|addr| {
            is_internal(addr)
                && bound.iter().any(|twin| twin.scheme() == addr.scheme() && !is_internal(twin))
        });
        candidates(&sorted, &self.usable)
    }

    /// Returns them in the order in which they get room. That begins with the first address, which has to stay, and
    /// with one address of each listener.
    fn by_priority(&self, bound: &[Addr]) -> Vec<Addr> {
        debug_assert!(self.preferred.iter().all(|ip| self.usable.contains(ip)));
        let is_other = |addr: &Addr| match HostPort::parse(addr) {
            Ok(HostPort::Socket(socket)) => !self.preferred.contains(&socket.ip()),
            _ => true,
        };
        let best_of =
            |addr| candidates(slice::from_ref(addr), &self.usable).into_iter().min_by_key(is_other);
        let best: Vec<_> = bound.iter().filter_map(best_of).collect();
        let mut addrs = self.in_order(bound);
        if let [_, later @ ..] = &mut addrs[..] {
            later.sort_by_key(|addr| (!best.contains(addr), is_other(addr)));
        }
        addrs
    }
}

impl OwnProfile {
    /// Returns what a node with this configuration advertises if it listens at `bound`.
    pub(crate) fn new(
        settings: &Settings,
        bound: Bound<'_>,
        ips: MachineIps,
        metadata: Bytes,
    ) -> Result<Self, ProfileError> {
        let addresses = packed_addresses(settings, bound, &ips);
        let profile = Profile { name: settings.node.name.clone(), addresses, metadata };
        profile.check()?;
        Ok(Self { profile, ips, has_logged_omitted: false })
    }

    /// Whether an entry for the record is a loopback address that the record does not have yet.
    pub(crate) fn is_new_loopback(&self, entry: &Bytes) -> bool {
        let addr = unpack(entry).ok().or_else(|| unpack_broker(entry).ok());
        addr.is_some_and(|addr| is_loopback(&addr)) && !self.profile.addresses.contains(entry)
    }

    /// Logs once that the record has no room for all addresses of the listeners.
    pub(crate) fn log_omitted(&mut self, settings: &Settings, bound: &[Addr]) {
        if self.has_logged_omitted || !settings.advertise.is_empty() {
            return;
        }
        let mut omitted = candidates(bound, &self.ips.usable);
        omitted
            .retain(|addr| pack(addr).is_some_and(|addr| !self.profile.addresses.contains(&addr)));
        if let Some(first) = omitted.first() {
            self.has_logged_omitted = true;
            tracing::info!(
                omitted = omitted.len(),
                %first,
                "the addresses of this node do not all fit its record, so it prefers those that members use; to choose them, set advertise"
            );
        }
    }

    /// The addresses that the node advertises.
    pub(crate) fn addresses(&self) -> Vec<Addr> {
        self.profile.addresses.iter().filter_map(|address| unpack(address).ok()).collect()
    }

    /// The addresses that it announces for its broker.
    pub(crate) fn broker_addresses(&self) -> Vec<Addr> {
        self.profile.addresses.iter().filter_map(|address| unpack_broker(address).ok()).collect()
    }
}

impl Bound<'_> {
    /// Whether the addresses of the machine stand for one of them.
    pub(crate) fn has_unspecified(self) -> bool {
        self.node.iter().chain(self.broker).any(|addr| unspecified(addr).is_some())
    }
}

/// Returns the addresses for a node's record: the configured ones, or else where it listens, and then
/// those of its broker and the entry with its features, as far as there is room. Gossip adds the features
/// to a record whose places are all taken.
pub(crate) fn packed_addresses(
    settings: &Settings,
    bound: Bound<'_>,
    ips: &MachineIps,
) -> Vec<Bytes> {
    let (mut own, needed): (Vec<_>, _) = match &*settings.advertise {
        [] => {
            let addrs = fitting(ips.by_priority(bound.node));
            (addrs.iter().filter_map(pack).collect(), bound.node.len())
        }
        configured => (
            configured
                .iter()
                .filter_map(|addr| pack(&bound.registry.addr_for_peers(addr)))
                .collect(),
            configured.len(),
        ),
    };
    let announced = bound
        .broker
        .iter()
        .filter_map(|addr| announced(bound.registry, addr, &settings.advertise, &ips.usable));
    let mut entries: Vec<_> = announced.filter_map(|addr| pack_broker(&addr)).collect();
    // Last, since gossip finds room for them in any case.
    entries.push(pack_features(Features::SUPPORTED));
    let fits = |own: &[Bytes], entries: &[Bytes]| {
        Profile { addresses: [own, entries].concat(), ..Profile::default() }.check().is_ok()
    };
    // Further IPs of the machine make way for them.
    while needed.max(MIN_OWN_ADDRESSES) < own.len() && !fits(&own, &entries) {
        own.pop();
    }
    if settings.advertise.is_empty() {
        let order: Vec<_> = ips.in_order(bound.node).iter().filter_map(pack).collect();
        own.sort_by_key(|addr| order.iter().position(|other| other == addr));
    }
    for entry in entries {
        if fits(&own, slice::from_ref(&entry)) {
            own.push(entry);
        }
    }
    let mut profile = Profile { addresses: own, ..Profile::default() };
    profile.make_room_for_features();
    profile.addresses
}

/// Returns where clients reach a broker that listens at `bound`, unless that has no host and port. An
/// unspecified IP stands for the first host of `advertise`, or else for the first usable one.
fn announced(
    registry: &Registry,
    bound: &Addr,
    advertise: &[Addr],
    usable_ips: &[IpAddr],
) -> Option<Addr> {
    // No client finds the listeners for WebSocket and for monitoring through gossip.
    if NatsListener::of(registry, bound.scheme()) == Some(NatsListener::Http) {
        return None;
    }
    let port = HostPort::parse(bound).ok()?.port();
    let host_port = |host_port| match host_port {
        HostPort::Name { host, .. } if host.contains(':') => format!("[{host}]:{port}"),
        HostPort::Name { host, .. } => format!("{host}:{port}"),
        HostPort::Socket(socket) => SocketAddr::new(socket.ip(), port).to_string(),
    };
    match advertise.iter().find_map(|addr| registry.host_port(addr)).map(host_port) {
        Some(host_port) if unspecified(bound).is_some() => {
            bound.for_peers().with_host(&host_port).ok()
        }
        _ => advertised(slice::from_ref(bound), usable_ips).into_iter().next(),
    }
}

/// So many of its own addresses a node keeps, whatever its broker has.
const MIN_OWN_ADDRESSES: usize = 4;

#[cfg(test)]
mod tests {
    use rumormill_gossip::unpack_features;

    use super::*;
    use crate::addresses::advertise::tests::machine;
    use rumormill_config::Preset;

    /// Returns how many addresses the node advertises, and those of its broker.
    fn record(advertise: &str, node: &str, broker: &str) -> (usize, String) {
        let own = profile(advertise, node, broker);
        let of_broker: Vec<_> = own.broker_addresses().iter().map(Addr::to_string).collect();
        (own.addresses().len(), of_broker.join(" "))
    }

    fn profile(advertise: &str, node: &str, broker: &str) -> OwnProfile {
        let parse = |text: &str| -> Vec<Addr> {
            text.split_whitespace().map(|addr| addr.parse().unwrap()).collect()
        };
        let mut settings = Settings::open("c", Preset::Lan);
        settings.advertise = parse(advertise);
        let usable = (1..=9).map(|last| IpAddr::from([10, 0, 0, last])).collect();
        let bound = Bound {
            node: &parse(node),
            broker: &parse(broker),
            registry: &Registry::of([]).unwrap(),
        };
        OwnProfile::new(
            &settings,
            bound,
            MachineIps { usable, ..MachineIps::default() },
            Bytes::new(),
        )
        .unwrap()
    }

    #[test]
    fn a_preferred_address_gets_room_and_changes_no_order() {
        let settings = Settings::open("c", Preset::Lan);
        let node = ["tcp://0.0.0.0:1", "udp://0.0.0.0:1"].map(|addr| addr.parse().unwrap());
        let bound = Bound {
            node: &node,
            broker: &["tcp://0.0.0.0:2".parse().unwrap()],
            registry: &Registry::of([]).unwrap(),
        };
        let ip = |last: &u8| IpAddr::from([10, 0, 0, *last]);
        for (preferred, expected) in [
            (&[][..], [1, 1, 2, 2, 3, 3]),
            (&[3], [1, 1, 2, 2, 3, 3]),
            (&[5], [1, 1, 2, 2, 5, 5]),
            (&[3, 4, 5], [1, 3, 3, 4, 4, 5]),
        ] {
            let usable = [1, 2, 3, 4, 5].iter().map(ip).collect();
            let ips = MachineIps {
                usable,
                preferred: preferred.iter().map(ip).collect(),
                ..MachineIps::default()
            };
            let own = OwnProfile::new(&settings, bound, ips, Bytes::new()).unwrap();
            let found: Vec<_> = own.addresses().iter().map(|addr| addr.rest().to_owned()).collect();
            assert_eq!(found, expected.map(|last| format!("10.0.0.{last}:1")), "{preferred:?}");
            assert_eq!(own.broker_addresses()[0].rest(), "10.0.0.1:2");
        }
    }

    /// Returns what a node with a broker advertises that has these transports in both IP versions.
    fn of_dual_stack(schemes: &[&str], ips: MachineIps) -> Vec<String> {
        let settings = Settings::open("c", Preset::Lan);
        let of_host = |host| schemes.iter().map(move |scheme| Addr::new(scheme, host).unwrap());
        let node: Vec<_> = ["0.0.0.0:1", "[::]:1"].into_iter().flat_map(of_host).collect();
        let bound = Bound {
            node: &node,
            broker: &["tcp://0.0.0.0:2".parse().unwrap()],
            registry: &Registry::of([]).unwrap(),
        };
        let own = OwnProfile::new(&settings, bound, ips, Bytes::new()).unwrap();
        own.addresses().iter().map(Addr::to_string).collect()
    }

    #[test]
    fn each_transport_gets_the_address_in_use_although_the_listeners_fill_the_record() {
        let machine = machine("2 192.168.1.2 default, 2 fd00::2 default, 3 10.0.0.2");
        let schemes = ["tcp", "udp", "quic"];
        let found = of_dual_stack(&schemes, MachineIps::new(&machine, vec![[10, 0, 0, 2].into()]));
        assert_eq!(found[0], "tcp://192.168.1.2:1");
        assert!(
            schemes.iter().all(|it| found.contains(&format!("{it}://10.0.0.2:1"))),
            "{found:?}"
        );
    }

    #[test]
    fn an_ip_version_that_only_containers_reach_comes_last() {
        let machine = machine("2 fd00::2 default, 3 172.17.0.1 internal");
        let found = of_dual_stack(&["tcp", "udp"], MachineIps::new(&machine, Vec::new()));
        assert_eq!(found[..2], ["tcp://[fd00::2]:1", "udp://[fd00::2]:1"]);
    }

    #[test]
    fn features_have_a_place_beside_up_to_seven_addresses() {
        let features = |count, broker| {
            let advertise: String = (0..count).map(|at| format!("tcp://10.0.0.{at}:1 ")).collect();
            unpack_features(&profile(&advertise, "tcp://0.0.0.0:1", broker).profile.addresses)
        };
        assert_eq!(features(0, ""), Features::SUPPORTED);
        assert_eq!(features(0, "tcp://0.0.0.0:2"), Features::SUPPORTED);
        assert_eq!(features(7, ""), Features::SUPPORTED);
    }

    #[test]
    fn a_broker_is_announced_at_the_best_address_of_its_node() {
        let broker = "tcp://0.0.0.0:2 unix:///b.sock nats://10.0.0.9:3 nats+ws://10.0.0.9:4";
        assert_eq!(record("", "tcp://0.0.0.0:1", ""), (7, String::new()));
        let wanted = "tcp://10.0.0.1:2 nats://10.0.0.9:3";
        assert_eq!(record("", "tcp://0.0.0.0:1", broker), (5, wanted.into()));
        let wanted = "tcp://a.example:2 nats://10.0.0.9:3";
        assert_eq!(record("wss://a.example/x:y", "ws://0.0.0.0:1", broker), (1, wanted.into()));
        assert_eq!(record("tcp://a.example:7", "tcp://0.0.0.0:1", broker), (1, wanted.into()));
    }

    #[test]
    fn configured_addresses_do_not_make_way_for_a_broker() {
        let advertise: String = (1..=8).map(|port| format!("tcp://10.0.0.1:{port} ")).collect();
        assert_eq!(record(&advertise, "tcp://0.0.0.0:1", "tcp://0.0.0.0:2"), (8, String::new()));
    }

    #[test]
    fn a_path_of_the_transport_is_advertised() {
        let mut settings = Settings::open("c", Preset::Lan);
        settings.transports.entry("ws".into()).or_default().insert("path", "/gossip");
        let node = ["ws://10.0.0.1:1?path=/gossip".parse().unwrap()];
        let own = OwnProfile::new(
            &settings,
            Bound { node: &node, broker: &[], registry: &Registry::of([]).unwrap() },
            MachineIps::default(),
            Bytes::new(),
        );
        let texts: Vec<_> = own.unwrap().addresses().iter().map(Addr::to_string).collect();
        assert_eq!(texts, ["ws://10.0.0.1:1/gossip"]);
    }
}
