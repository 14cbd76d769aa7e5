//! One table of scenarios for each transport and for pairs of them. The counters of the transports show which way
//! each message has taken.

use std::time::Duration;

use rumormill_endpoint::{AddressedInbox, Class, Endpoint, Signing};
use rumormill_identity::SecretKey;
use rumormill_testkit::{soon, until};
use rumormill_transport_api::Addr;
use rumormill_transport_mem::Network;
use tokio::time::{Instant, sleep_until};

use super::{Folder, addr, builder, recv, start};

macro_rules! table {
    ($($(#[$only:meta])* $name:ident: $schemes:expr,)*) => {$(
        $(#[$only])*
        mod $name {
            table!(@row $schemes;
                a_reply_takes_the_way_back,
                both_sides_begin_at_once,
                the_way_holds_after_a_connect,
                the_way_holds_after_a_pause,
                the_way_holds_after_a_restart,
                a_close_sends_long_messages
            );
        }
    )*};
    (@row $schemes:expr; $($scenario:ident),*) => {$(
        #[tokio::test]
        async fn $scenario() {
            super::$scenario(super::Hosts::of(&$schemes)).await;
        }
    )*};
}

table! {
    mem: ["mem"],
    quic: ["quic"],
    tcp: ["tcp"],
    tls: ["tls"],
    udp: ["udp"],
    #[cfg(unix)]
    unix: ["unix"],
    ws: ["ws"],
    wss: ["wss"],
    udp_and_tcp: ["udp", "tcp"],
    udp_and_tls: ["udp", "tls"],
    tcp_and_tls: ["tcp", "tls"],
}

async fn a_reply_takes_the_way_back(hosts: Hosts) {
    let (mut alice, mut bob) = hosts.pair().await;
    for _ in 0..3 {
        exchange(&mut alice, &mut bob).await;
    }
    assert_eq!(alice.0.snapshot().links.dialled, hosts.schemes.len() as u64);
    assert_eq!(bob.0.snapshot().links.dialled, 0);
    assert_eq!((alice.0.peers().len(), bob.0.peers().len()), (1, 1));
    bob.0.send(alice.0.node(), Class::Bulk, "to the id").expect("alice is a peer");
    assert_eq!(recv(&mut alice.1).await.bytes, "to the id");
}

async fn both_sides_begin_at_once(hosts: Hosts) {
    let (mut alice, mut bob) = hosts.pair().await;
    for (from, to) in [(&alice.0, &bob.0), (&bob.0, &alice.0)] {
        for addr in to.addresses() {
            from.send_to(&addr, vec![0; LEN]).expect("it is queued");
        }
    }
    for (endpoint, inbox) in [&mut alice, &mut bob] {
        for _ in hosts.schemes {
            recv(inbox).await;
        }
        assert!(hosts.schemes.iter().all(|scheme| bytes_in(endpoint, scheme) >= LEN));
    }
    exchange(&mut alice, &mut bob).await;
    exchange(&mut bob, &mut alice).await;
}

async fn the_way_holds_after_a_connect(hosts: Hosts) {
    let (mut alice, mut bob) = hosts.pair().await;
    for addr in bob.0.addresses() {
        alice.0.connect(&addr).await.expect("bob listens");
    }
    exchange(&mut alice, &mut bob).await;
    exchange(&mut bob, &mut alice).await;
}

async fn the_way_holds_after_a_pause(hosts: Hosts) {
    let hosts = Hosts { idle: Duration::from_secs(1), ..hosts };
    let (mut alice, mut bob) = hosts.pair().await;
    exchange(&mut alice, &mut bob).await;
    until(|| !alice.0.peers()[0].is_connected && !bob.0.peers()[0].is_connected).await;
    exchange(&mut bob, &mut alice).await;
    exchange(&mut alice, &mut bob).await;
}

async fn the_way_holds_after_a_restart(hosts: Hosts) {
    let key = SecretKey::generate();
    let mut alice = hosts.start(&SecretKey::generate(), &[]).await;
    let mut addrs = hosts.addrs("bob");
    for key in [key.clone(), key, SecretKey::generate()] {
        let mut bob = hosts.start(&key, &addrs).await;
        addrs = bob.0.addresses();
        exchange(&mut alice, &mut bob).await;
        bob.0.close(Duration::from_secs(30)).await;
        until(|| {
            let snapshot = alice.0.snapshot();
            // Datagrams have no close.
            let mut streams = hosts.schemes.iter().filter(|scheme| **scheme != "udp");
            streams.all(|scheme| snapshot.transport(scheme).is_some_and(|conns| conns.active == 0))
        })
        .await;
    }
}

async fn a_close_sends_long_messages(hosts: Hosts) {
    for is_connected in [false, true] {
        let (mut alice, mut bob) = hosts.pair().await;
        if is_connected {
            exchange(&mut alice, &mut bob).await;
        }
        let len = |scheme: &str| if scheme == "udp" { 60_000 } else { 300_000 };
        for addr in bob.0.addresses() {
            alice.0.send_to(&addr, vec![0; len(addr.scheme())]).expect("it is queued");
        }
        let report = alice.0.close(Duration::from_secs(30)).await;
        assert_eq!((report.unsent, report.snapshot.class(Class::Gossip).in_flight()), (0, 0));
        for _ in hosts.schemes {
            recv(&mut bob.1).await;
        }
        assert!(hosts.schemes.iter().all(|scheme| bytes_in(&bob.0, scheme) >= len(scheme)));
        bob.0.close(Duration::from_secs(30)).await;
    }
}

/// On Linux, all of 127.0.0.0/8 is this machine, which sends from 127.0.0.1.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn each_address_and_name_of_a_host_is_reached() {
    for scheme in ["tcp", "tls", "udp", "quic"] {
        let network = Network::new(1);
        let mut client = start(builder(&network)).await;
        let mut server = start(builder(&network).listen(format!("{scheme}://0.0.0.0:0"))).await;
        let bound = server.0.addresses()[0].to_string();
        for host in ["127.0.0.1", "127.0.0.2", "localhost"].repeat(2) {
            let to = addr(&bound.replace("0.0.0.0", host));
            let back = deliver(&client, &to, &mut server, scheme).await;
            deliver(&server, &back, &mut client, scheme).await;
        }
        assert_eq!(client.0.snapshot().links.dialled, 3, "{scheme}");
    }
}

/// A node that signs all frames has no channels, like one of version 0.5.
#[tokio::test]
async fn a_node_without_channels_is_reached_at_each_address() {
    let network = Network::new(1);
    let (client, mut replies) = start(builder(&network)).await;
    let signing = builder(&network).config(|config| config.signing = Signing::Always);
    let listening = ["udp", "tcp", "tls"]
        .iter()
        .fold(signing, |server, scheme| server.listen(format!("{scheme}://127.0.0.1:0")));
    let (server, mut requests) = start(listening).await;
    for addr in server.addresses().iter().cycle().take(30) {
        client.send_to(addr, "ping").unwrap();
        server.send_to(&recv(&mut requests).await.reply_to, "pong").unwrap();
        assert_eq!(recv(&mut replies).await.bytes, "pong");
    }
    assert!(client.snapshot().links.dialled <= 4);
}

type Host = (Endpoint, AddressedInbox);

struct Hosts {
    schemes: &'static [&'static str],
    idle: Duration,
    network: Network,
    folder: Folder,
}

impl Hosts {
    fn of(schemes: &'static [&'static str]) -> Self {
        Self {
            schemes,
            idle: Duration::from_secs(90),
            network: Network::new(1),
            folder: Folder::new(),
        }
    }

    fn addrs(&self, name: &str) -> Vec<Addr> {
        let listen = |scheme: &&str| match *scheme {
            "mem" => addr(&format!("mem://{name}")),
            "unix" => addr(&format!("unix://{}/{name}", self.folder.0.path().display())),
            _ => addr(&format!("{scheme}://127.0.0.1:0")),
        };
        self.schemes.iter().map(listen).collect()
    }

    async fn pair(&self) -> (Host, Host) {
        let alice = self.start(&SecretKey::generate(), &self.addrs("alice")).await;
        (alice, self.start(&SecretKey::generate(), &self.addrs("bob")).await)
    }

    /// Waits until the addresses are free.
    async fn start(&self, key: &SecretKey, addrs: &[Addr]) -> Host {
        let host =
            start(builder(&self.network).key(key.clone()).config(|config| config.idle = self.idle))
                .await;
        for addr in addrs {
            soon(async {
                while host.0.listen(addr).await.is_err() {
                    sleep_until(Instant::now() + Duration::from_millis(10)).await;
                }
            })
            .await;
        }
        host
    }
}

/// Sends a message to each address of `to`, and a reply to it.
async fn exchange(from: &mut Host, to: &mut Host) {
    for addr in to.0.addresses() {
        let back = deliver(from, &addr, to, addr.scheme()).await;
        deliver(to, &back, from, addr.scheme()).await;
    }
}

/// Checks that a message to `addr` arrives over `scheme`, and returns its reply address.
async fn deliver(from: &Host, addr: &Addr, to: &mut Host, scheme: &str) -> Addr {
    let before = bytes_in(&to.0, scheme);
    from.0.send_to(addr, vec![0; LEN]).expect("it is queued");
    let message = recv(&mut to.1).await;
    assert_eq!((message.from, message.bytes.len()), (from.0.node(), LEN));
    assert!(bytes_in(&to.0, scheme) >= before + LEN, "{addr} was not reached over {scheme}");
    message.reply_to
}

fn bytes_in(endpoint: &Endpoint, scheme: &str) -> usize {
    endpoint.snapshot().transport(scheme).map_or(0, |counters| counters.bytes_in as usize)
}

/// Fits a packet, and is longer than all acks together.
const LEN: usize = 1000;
