//! What a node logs on a path that does not carry the packets of QUIC's handshake.

use rumormill_testkit::in_namespaces;

use super::{command, listening};

/// Waits until a node logs that it cannot join over this transport for this cause, and returns that line.
fn reason(scheme: &str, cause: &str) -> String {
    let listen = format!("{scheme}://127.0.0.1:0");
    let (_seed, addr) = listening("seed", &listen);
    let joiner = command().args(&["--listen", &listen, "--join", &addr]).start();
    joiner.wait_for_stderr(|line| line.contains("cannot join") && line.contains(cause))
}

#[test]
fn the_mtu_of_a_narrow_link_is_named() {
    in_namespaces("ip link set lo up mtu 1200", || {
        for scheme in ["quic", "wt"] {
            let known = "the MTU of the path is 1200, and QUIC needs 1228";
            let line = reason(scheme, known);
            assert!(!line.contains("timeouts.dial"), "{line}");
        }
    });
}

#[test]
fn a_wrong_mtu_of_a_route_fails_no_dial() {
    let network = "ip link set lo up
        ip route replace local 127.0.0.1 dev lo table local mtu lock 1200";
    in_namespaces(network, || {
        let (_seed, addr) = listening("seed", "quic://127.0.0.1:0");
        let joiner = command().args(&["--listen", "quic://127.0.0.1:0", "--join", &addr]).start();
        joiner.wait_for_stdout(|line| line.starts_with("joined node1"));
    });
}

#[test]
fn a_path_that_drops_full_packets_silently_is_a_named_cause() {
    let network = "PATH=$PATH:/usr/sbin
        ip link set lo up
        nft 'add table inet t; add chain inet t c { type filter hook prerouting priority -450; }'
        nft 'add rule inet t c meta length > 1200 drop'";
    in_namespaces(network, || drop(reason("quic", "the MTU of the path is at least")));
}
