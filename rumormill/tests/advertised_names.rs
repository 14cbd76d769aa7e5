//! Members that advertise DNS names. Each test has its own network and its own `/etc/hosts`.
#![cfg(all(feature = "default", target_os = "linux"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{fs, io::ErrorKind, net::TcpListener, time::Duration};

use rumormill::{Addr, Admission, Node, NodeBuilder, Protocol};
use rumormill_testkit::{Warnings, in_namespaces, soon, until};
use tokio::runtime::Builder;

#[test]
fn members_dial_each_other_by_name_over_each_transport() {
    run(async {
        // The first address of `n3.test` is denied.
        set_hosts("127.0.1.1 n3.test\n10.77.0.1 n1.test\n10.77.0.2 n2.test\n10.77.0.3 n3.test");
        let registry = rumormill::registry().unwrap();
        let factories = registry.factories().filter(|factory| !factory.caps.local_only);
        for (factory, port) in factories.zip(7000..) {
            let start = |number| named(factory.scheme, number, port).set("gossip.relay", false);
            let _seed = start(1).start().await.unwrap();
            let seed = format!("{}://n1.test:{port}", factory.scheme);
            let second = start(2).join(&seed).start().await.unwrap();
            let third = start(3).join(&seed).serve(echo()).start().await.unwrap();
            until(|| second.gossip().live_members().iter().any(|member| member.node == third.id()))
                .await;
            let reply = second.call_bytes(third.id(), "echo/1", "hello").timeout(TIMEOUT).await;
            assert_eq!(reply.expect(factory.scheme), "hello");
        }
    });
}

#[test]
fn a_name_is_dialled_only_at_addresses_that_are_allowed_at_that_time() {
    run(async {
        let node = named("tcp", 1, 7000).set("reach.denied", "10.77.0.3/32").start().await.unwrap();
        let peer = builder().listen("tcp://10.77.0.2:7001").serve(echo()).start().await.unwrap();
        let name: Addr = "tcp://peer.test:7001".parse().unwrap();
        let endpoint = node.endpoint();
        assert!(
            endpoint
                .internals()
                .set_advertised_addrs(peer.id(), vec![name.clone()])
                .unwrap()
                .is_empty()
        );
        let call = |timeout| node.call_bytes(peer.id(), "echo/1", "hello").timeout(timeout);
        for ip in ["127.0.0.1", "10.77.0.3"] {
            set_hosts(&format!("{ip} peer.test"));
            let service = TcpListener::bind((ip, 7001)).unwrap();
            let report = endpoint.internals().test_route(&name, Some(peer.id())).await;
            assert!(report.problem.unwrap().contains("reach allows no address"));
            call(Duration::from_millis(500)).await.unwrap_err();
            assert!(
                !endpoint.internals().any_accepts(&[peer.id()], Duration::from_millis(100)).await
            );
            service.set_nonblocking(true).unwrap();
            assert_eq!(service.accept().unwrap_err().kind(), ErrorKind::WouldBlock, "{ip}");
        }
        set_hosts("10.77.0.3 peer.test\n10.77.0.2 peer.test");
        soon(async { while call(TIMEOUT).await.is_err() {} }).await;
    });
}

#[test]
fn a_name_that_the_program_has_set_is_not_checked() {
    run(async {
        set_hosts("127.0.0.1 peer.test");
        let node = named("tcp", 1, 7000).start().await.unwrap();
        let peer = builder().listen("tcp://127.0.0.1:7001").serve(echo()).start().await.unwrap();
        let name = "tcp://peer.test:7001".parse().unwrap();
        node.endpoint().set_peer_addrs(peer.id(), vec![name]).unwrap();
        node.call_bytes(peer.id(), "echo/1", "hello").timeout(TIMEOUT).await.unwrap();
    });
}

#[test]
fn a_member_connects_to_a_broker_that_has_a_name() {
    run(async {
        set_hosts("10.77.0.1 n1.test\n10.77.0.2 n2.test");
        let host = named("tcp", 1, 7000).set("broker.listen", "tcp://0.0.0.0:4000");
        let _host = host.set("topics", "events").start().await.unwrap();
        let node = named("tcp", 2, 7000).join("tcp://n1.test:7000").start().await.unwrap();
        soon(node.ready()).await;
        soon(node.connect_broker()).await.unwrap();
    });
}

#[test]
fn a_node_warns_if_its_own_rules_deny_what_it_advertises() {
    run(async {
        set_hosts("10.77.0.1 n1.test");
        let warnings = Warnings::capture();
        for (builder, key) in [
            (named("tcp", 1, 7000), "reach.denied"),
            (builder().listen("tcp://10.77.0.1:7001"), "reach.denied"),
            (named("tcp", 1, 7002).set("reach.schemes", "udp"), "reach.schemes"),
        ] {
            let _node = builder.set("reach.denied", "10.77.0.0/24").start().await.unwrap();
            until(|| warnings.take().iter().any(|line| line.contains(key))).await;
        }
    });
}

fn run(test: impl Future<Output = ()>) {
    in_namespaces(SET_UP, || {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(test)
    });
}

fn set_hosts(lines: &str) {
    fs::write("/run/hosts", format!("{lines}\n")).unwrap();
}

fn builder() -> NodeBuilder {
    Node::builder("c", Admission::Open)
}

fn named(scheme: &str, number: u8, port: u16) -> NodeBuilder {
    let builder = builder().listen(format!("{scheme}://10.77.0.{number}:{port}"));
    builder.advertise(format!("{scheme}://n{number}.test:{port}"))
}

fn echo() -> Protocol {
    Protocol::bytes("echo/1", (), async |(), _, request| Ok(request))
}

const TIMEOUT: Duration = Duration::from_secs(30);
const SET_UP: &str = "
mount -t tmpfs none /run
echo multi on >/run/host.conf
export RESOLV_HOST_CONF=/run/host.conf
touch /run/hosts
mount --bind /run/hosts /etc/hosts
ip link set lo up
for host in 1 2 3; do ip addr add 10.77.0.$host/32 dev lo; done
";
