//! Three nodes, each in a network namespace from which it can reach only a relay.

mod namespace;
mod process;

use rumormill_testkit::skip;

use self::{namespace::Namespace, process::Process};

#[tokio::test]
async fn nodes_that_reach_only_a_relay_outlive_their_seed() {
    if !Namespace::is_available().await {
        return skip("network namespaces need root, ip, nsenter and unshare");
    }
    let hub = Namespace::new().await;
    hub.ip(&format!("address add {RELAY_IP} dev lo")).await;
    let mut hosts = Vec::new();
    for number in 0..HOST_IPS.len() {
        hosts.push(add_host(&hub, number).await);
    }

    let mut relay = hub.start_example("relay", &[&format!("{RELAY_IP}:0")]);
    let url = relay.read_line().await;
    let mut seed = hosts[0].start_example("node", &[&url]);
    let seed_addr = format!("iroh://{}", read_id(&mut seed).await);
    let mut alice = hosts[1].start_example("node", &[&url, &seed_addr]);
    let mut bob = hosts[2].start_example("node", &[&url, &seed_addr]);
    let call_alice = format!("call {}", read_id(&mut alice).await);
    let call_bob = format!("call {}", read_id(&mut bob).await);
    for node in [&mut seed, &mut alice, &mut bob] {
        assert_eq!(node.request("wait 2").await, "2 live");
    }

    seed.kill().await;
    for node in [&mut alice, &mut bob] {
        assert_eq!(node.request("wait 1").await, "1 live");
    }
    assert_eq!(alice.request(&call_bob).await, "pong");
    assert_eq!(bob.request(&call_alice).await, "pong");

    // Had iroh found a direct path, the call would not need the relay.
    relay.kill().await;
    let output = alice.request(&call_bob).await;
    assert!(output.starts_with("error: "), "without the relay, the call gave {output}");
}

/// Creates a namespace whose only route leads to the relay.
async fn add_host(hub: &Namespace, number: usize) -> Namespace {
    let host = Namespace::new().await;
    let ip = HOST_IPS[number];
    hub.ip(&format!("link add host{number} type veth peer name uplink netns {}", host.pid())).await;
    hub.ip(&format!("link set host{number} up")).await;
    hub.ip(&format!("route add {ip} dev host{number}")).await;
    host.ip(&format!("address add {ip} dev uplink")).await;
    host.ip("link set uplink up").await;
    host.ip(&format!("route add {RELAY_IP} dev uplink")).await;
    assert!(host.has_route_to(RELAY_IP).await);
    for other in HOST_IPS.into_iter().filter(|other| *other != ip) {
        assert!(!host.has_route_to(other).await, "{ip} can reach {other}");
    }
    host
}

/// Reads the address of a node, which has to be its id alone.
async fn read_id(node: &mut Process) -> rumormill::NodeId {
    node.read_line().await.trim_start_matches("iroh://").parse().unwrap()
}

const RELAY_IP: &str = "192.0.2.1";
const HOST_IPS: [&str; 3] = ["198.51.100.1", "198.51.100.2", "198.51.100.3"];
