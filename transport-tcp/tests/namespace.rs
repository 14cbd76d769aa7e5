//! Tests in a network namespace of their own, which is not allowed everywhere: link-local addresses,
//! and a machine with few ports.

#![cfg(target_os = "linux")]

use std::{fs, time::Duration};

use rumormill_testkit::in_namespaces;
use rumormill_transport_api::{Addr, Error, Listener, Reader, Target, Transport, with_causes};
use rumormill_transport_tcp::{Tcp, TcpConn, TcpListener};
use tokio::{runtime::Runtime, time::timeout};

#[test]
fn dials_in_a_namespace() {
    in_namespaces(SET_UP, || {
        Runtime::new().expect("a runtime").block_on(async {
            link_local_addresses_have_an_interface().await;
            missing_interfaces_are_named().await;
            dials_leave_their_ports_free().await;
        });
    });
}

async fn link_local_addresses_have_an_interface() {
    for interface in ["lo", "25lo", "1", "251"] {
        let mut listener = listen(&addr(&format!("tcp://[fe80::1%{interface}]:0"))).await;
        let printed = listener.addr().clone();
        let port = printed.rest().rsplit(':').next().expect("a port");
        for to in [&printed, &addr(&format!("tcp://[fe80::1%lo]:{port}"))] {
            let (dialled, accepted) = connect(to, &mut listener).await;
            assert_eq!(dialled.info.local, accepted.info.remote, "{to}");
        }
    }
}

async fn missing_interfaces_are_named() {
    for (host, dialling, listening) in [
        ("fe80::1%eth9", "no network interface 'eth9'", "no network interface 'eth9'"),
        ("fe80::1%99", "network interface 99 does not exist", "no network interface 99"),
        ("fe80::1", "needs its network interface", "needs its network interface"),
    ] {
        let addr = addr(&format!("tcp://[{host}]:1"));
        let error = Tcp::default().dial(&Target::new(addr.clone())).await.expect_err(host);
        assert!(with_causes(&error).contains(dialling), "{}", with_causes(&error));
        let error = Tcp::default().listen(&addr).await.expect_err(host);
        assert!(with_causes(&error).contains(listening), "{}", with_causes(&error));
    }
}

/// There are four ports to dial from, so that some dials of a closed one connect to themselves.
async fn dials_leave_their_ports_free() {
    fs::write("/proc/sys/net/ipv4/ip_local_port_range", "40000 40003").expect("fewer ports");
    let closed = addr("tcp://127.0.0.1:40002");
    for _ in 0..20 {
        let dialled = Tcp::default().dial(&Target::new(closed.clone())).await;
        assert!(matches!(dialled, Err(Error::NoListener { .. })), "{dialled:?}");
    }
    listen(&closed).await;

    let mut listener = listen(&addr("tcp://127.0.0.1:50000")).await;
    let to = listener.addr().clone();
    let (open, _accepted) = connect(&to, &mut listener).await;
    listen(&open.info.local).await;

    let (dialled, mut accepted) = connect(&to, &mut listener).await;
    let local = dialled.info.local.clone();
    // The side that closes first keeps its port for a minute.
    drop(dialled);
    let mut arrived = Vec::new();
    let end = timeout(TIMEOUT, accepted.reader.recv(&mut arrived)).await;
    assert!(matches!(end, Ok(Err(Error::Closed))), "{end:?}");
    drop(accepted);
    listen(&local).await;
}

async fn listen(at: &Addr) -> TcpListener {
    Tcp::default().listen(at).await.expect("a free port")
}

/// Returns both ends of a conn.
async fn connect(to: &Addr, listener: &mut TcpListener) -> (TcpConn, TcpConn) {
    let dialled = Tcp::default().dial(&Target::new(to.clone())).await.expect("a conn");
    (dialled, listener.accept().await.expect("a conn"))
}

fn addr(text: &str) -> Addr {
    text.parse().expect("an address")
}

const TIMEOUT: Duration = Duration::from_secs(20);
const SET_UP: &str = r#"
ip link set lo up
ip addr add fe80::1/64 dev lo nodad
"#;
