//! Names with several addresses. Each test has its own loopback and its own `/etc/hosts`.

mod foreign;

use std::{fs, time::Duration};

use rumormill_endpoint::{AddressedInbox, Endpoint};
use rumormill_testkit::{in_namespaces, soon};
use rumormill_transport_api::Addr;
use rumormill_transport_mem::Network;
use tokio::runtime::Builder;

use super::{addr, builder, recv, registry, send_until_received, start};

#[test]
fn a_message_for_one_host_of_a_name_reaches_no_other() {
    for_each_of(&["tcp", "udp", "quic", "foreign"], async |scheme| {
        set_name(&[1, 2]);
        let (first, mut first_inbox) = host(scheme, 1).await;
        let (_second, mut second_inbox) = host(scheme, 2).await;
        let (client, mut replies) = host(scheme, 9).await;
        client.send_to(&name(scheme), "hello").unwrap();
        first.send_to(&recv(&mut first_inbox).await.reply_to, "reply").unwrap();
        let only_first = recv(&mut replies).await.reply_to;
        assert_eq!(only_first, addr(&format!("{scheme}://127.0.0.1:7000")));

        let mut unreachable = client.unreachable_addrs();
        drop(first);
        // The window keeps most of them in the queue.
        (0..5000).for_each(|_| client.send_to(&only_first, vec![0; 1000]).unwrap());
        tokio::select! {
            event = soon(unreachable.recv()) => assert_eq!(event.unwrap().addr, only_first),
            _ = second_inbox.recv() => panic!("{scheme}: the wrong host has a message"),
        }
        client.send_to(&name(scheme), "for any").unwrap();
        assert_eq!(recv(&mut second_inbox).await.bytes, "for any");
    });
}

#[test]
fn hosts_that_have_met_find_lower_ones_that_start_later() {
    for_each_scheme(async |scheme| {
        set_name(&[4, 3, 2, 1]);
        let (third, _inbox) = host(scheme, 3).await;
        let (_fourth, mut inbox) = host(scheme, 4).await;
        send_until_received(&third, &name(scheme), &mut inbox).await;
        let _second = host(scheme, 2).await;
        let (_first, mut inbox) = host(scheme, 1).await;
        send_until_received(&third, &name(scheme), &mut inbox).await;
    });
}

#[test]
fn a_name_is_followed_after_a_connect_and_after_a_reply() {
    for_each_scheme(async |scheme| {
        set_name(&[1]);
        let mut hosts = [host(scheme, 1).await, host(scheme, 2).await, host(scheme, 3).await];
        let (client, mut replies) = host(scheme, 9).await;
        client.connect(&name(scheme)).await.unwrap();
        for ((server, inbox), number) in hosts.iter_mut().zip(1..) {
            set_name(&[number]);
            send_until_received(&client, &name(scheme), inbox).await;
            client.send_to(&name(scheme), "hello").unwrap();
            server.send_to(&recv(inbox).await.reply_to, "reply").unwrap();
            client.send_to(&recv(&mut replies).await.reply_to, "thanks").unwrap();
            while recv(inbox).await.bytes != "thanks" {}
        }
    });
}

#[test]
fn a_transport_gets_the_name_unless_it_prefers_addresses() {
    for_each_of(&["foreign"], async |scheme| {
        set_name(&[1]);
        let (_server, mut inbox) = host(scheme, 1).await;
        let (client, _replies) = host(scheme, 9).await;
        client.send_to(&name(scheme), "hello").unwrap();
        recv(&mut inbox).await;
        assert_eq!(foreign::DIALLED.take(), [name(scheme)]);
    });
}

fn for_each_scheme(test: impl AsyncFn(&str)) {
    for_each_of(&["tcp", "udp", "quic"], test);
}

fn for_each_of(schemes: &[&str], test: impl AsyncFn(&str)) {
    let set_up = "ip link set lo up; export RESOLV_MULTI=on
        hosts=$(mktemp); mount --bind $hosts /etc/hosts; rm $hosts";
    in_namespaces(set_up, || {
        for scheme in schemes {
            let runtime = Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime starts").block_on(test(scheme));
        }
    });
}

fn set_name(hosts: &[u8]) {
    let lines: Vec<_> = hosts.iter().map(|host| format!("127.0.0.{host} peers.test\n")).collect();
    fs::write("/etc/hosts", lines.concat()).expect("the file is that of the test");
}

fn name(scheme: &str) -> Addr {
    addr(&format!("{scheme}://peers.test:7000"))
}

async fn host(scheme: &str, number: u8) -> (Endpoint, AddressedInbox) {
    let network = Network::new(1);
    let mut registry = registry(&network);
    registry.register(foreign::FACTORY).expect("its scheme is new");
    let host =
        builder(&network).registry(registry).listen(format!("{scheme}://127.0.0.{number}:7000"));
    start(host.config(|config| config.timeouts.read = Duration::from_secs(1))).await
}
