//! Tests of endpoints that are short of processor time.

use rumormill_endpoint::Class;
use rumormill_transport_mem::{Link, Network};

use crate::routes::{
    node::{Node, millis, pause},
    transports::host,
};

#[tokio::test(start_paused = true)]
async fn a_slow_handshake_succeeds_only_if_both_sides_allow_for_starvation() {
    for starved in [[true, true], [true, false], [false, true]] {
        let network = Network::new(7);
        network.set_default_link(Link { latency: millis(50), ..Link::default() });
        let dialer = Node::start(&network, "a", 1, &["tcp"]).await;
        let listener = Node::start(&network, "b", 2, &["tcp"]).await;
        dialer.endpoint.internals().set_starved(starved[0]);
        listener.endpoint.internals().set_starved(starved[1]);
        dialer.add_peer(&listener);
        dialer.send(&listener, Class::Gossip, "hello");
        pause(millis(125)).await;
        dialer.endpoint.pause_tasks();
        pause(millis(8000)).await;
        dialer.endpoint.resume_tasks();
        pause(millis(1000)).await;
        let failed_dials = dialer.endpoint.snapshot().links.failed_dials;
        assert_eq!(failed_dials == 0, starved == [true, true], "{starved:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_dial_for_gossip_causes_no_search_for_a_relay_while_the_node_is_starved() {
    for (is_starved, class, searches) in
        [(false, Class::Gossip, true), (true, Class::Gossip, false), (true, Class::Bulk, true)]
    {
        let network = Network::new(7);
        let dialer = Node::start(&network, "a", 1, &["tcp"]).await;
        let listener = Node::start(&network, "b", 2, &["tcp"]).await;
        network.partition_both(&host("a", "tcp"), &host("b", "tcp"));
        let mut stuck = dialer.endpoint.internals().stuck_peers().unwrap();
        dialer.endpoint.internals().set_starved(is_starved);
        dialer.add_peer(&listener);
        dialer.send(&listener, class, "hello");
        pause(millis(1000)).await;
        assert_eq!(stuck.try_recv().is_ok(), searches, "{is_starved} {class:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_starved_node_waits_longer_for_a_dial_before_it_uses_another_conn() {
    for is_starved in [false, true] {
        let network = Network::new(7);
        let dialer = Node::start(&network, "a", 1, &["tcp", "udp"]).await;
        let listener = Node::start(&network, "b", 2, &["tcp", "udp"]).await;
        network.partition_both(&host("a", "udp"), &host("b", "udp"));
        dialer.endpoint.internals().set_starved(is_starved);
        dialer.add_peer(&listener);
        dialer.request(&listener, "over tcp").await;
        pause(millis(1000)).await;
        dialer.send(&listener, Class::Control, "probe");
        pause(millis(300)).await;
        assert_eq!(listener.find_message(&dialer, "probe").is_none(), is_starved);
        assert_eq!(listener.expect_message(&dialer, "probe").await.scheme, "tcp");
    }
}

#[tokio::test(start_paused = true)]
async fn late_acks_cause_no_further_dial_of_a_starved_node_unless_a_call_waits() {
    for (is_starved, class, dials) in
        [(false, Class::Gossip, 2), (true, Class::Gossip, 1), (true, Class::Bulk, 2)]
    {
        let network = Network::new(7);
        let dialer = Node::start(&network, "a", 1, &["tcp"]).await;
        let listener = Node::start(&network, "b", 2, &["tcp"]).await;
        dialer.endpoint.internals().set_starved(is_starved);
        dialer.add_peer(&listener);
        dialer.send(&listener, class, "first");
        pause(millis(2000)).await;
        listener.endpoint.pause_tasks();
        dialer.send(&listener, class, "second");
        pause(millis(500)).await;
        if class == Class::Bulk {
            let call = dialer.endpoint.request(listener.endpoint.node(), "call", millis(3000));
            call.await.expect_err("the listener is paused");
        } else {
            pause(millis(3000)).await;
        }
        listener.endpoint.resume_tasks();
        pause(millis(1000)).await;
        assert_eq!(dialer.endpoint.snapshot().links.dialled, dials, "{is_starved} {class:?}");
    }
}
