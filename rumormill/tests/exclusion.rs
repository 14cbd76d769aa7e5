//! A node that the cluster does not admit refuses to act for it, and one that is only alone goes on.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, Owners, Placement, Preset, Protocol, Readiness, Secret, Selector,
    config::Identity,
    endpoint::Ticket,
    gossip::{BroadcastError, Exclusion, TopicError},
    identity::SecretKey,
    node::NotReady,
    protocol::ErrorKind,
    state::{Merge, Shared, SharedError, StateError},
    testing::Cluster,
};
use rumormill_endpoint::seal;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

#[derive(Clone, Default, Serialize, Deserialize)]
struct Highest(u32);

impl Merge for Highest {
    fn merge(&mut self, other: Self) -> bool {
        let is_higher = other.0 > self.0;
        self.0 = self.0.max(other.0);
        is_higher
    }
}

/// A node with all that acts for its cluster.
struct Member {
    node: Node,
    owners: Owners,
    value: Shared<Highest>,
}

impl Member {
    async fn start(builder: NodeBuilder) -> Self {
        let echo = Protocol::bytes("echo/1", (), async |(), _, request| Ok(request));
        let node = builder.serve(echo).start().await.unwrap();
        let owners = node.owners(Placement::new("jobs").partitions(64));
        let value = node.state().shared("highest/1").unwrap();
        Self { node, owners, value }
    }

    async fn assert_works(&self) {
        let Self { node, owners, value } = self;
        assert_ne!(owners.current().my_partitions().count(), 0);
        node.topic("news").unwrap().publish("x").await.unwrap();
        node.broadcast("x").await.unwrap();
        value.merge(Highest(1)).unwrap();
        node.state().set("now", format!("{:?}", Instant::now())).unwrap();
        node.query_bytes([node.id()], "echo/1", "").first(1).await.unwrap();
        node.service(Selector::default()).call_bytes("echo/1", "").await.unwrap();
    }

    async fn assert_excluded(&self, why: Exclusion) {
        let Self { node, owners, value } = self;
        assert_eq!(owners.current().members().len(), 0);
        let late = node.owners(Placement::new("late"));
        let topic = node.topic("news").unwrap();
        assert_eq!(topic.publish("x").await, Err(TopicError::Excluded(why)));
        assert_eq!(topic.typed::<u32>().publish(&1).await, Err(TopicError::Excluded(why)));
        assert_eq!(node.broadcast("x").await, Err(BroadcastError::Over));
        assert_eq!(value.merge(Highest(2)), Err(SharedError::Excluded(why)));
        assert_eq!(node.state().set_tag("role", "web"), Err(StateError::Excluded(why)));
        let start = Instant::now();
        let query = node.query_bytes([node.id()], "echo/1", "").first(1).await;
        let service = node.service(Selector::default()).call_bytes("echo/1", "").await;
        for (error, kind) in [
            (query.unwrap_err().errors.remove(0).1, ErrorKind::Denied),
            (service.unwrap_err(), ErrorKind::NoMember),
            (owners.call_bytes("key", "echo/1", "").await.unwrap_err(), ErrorKind::NoMember),
        ] {
            assert_eq!(error.kind(), Some(kind));
            assert!(error.to_string().contains(&why.to_string()), "{error}");
        }
        assert_eq!(start.elapsed(), Duration::ZERO);
        node.state().set_readiness(Readiness::Draining).unwrap();
        node.state().set_readiness(Readiness::Ready).unwrap();
        pause(5).await;
        assert_eq!(late.current().members().len(), 0);
        assert!(!node.operator().is_ready());
    }
}

async fn pause(seconds: u64) {
    sleep_until(Instant::now() + Duration::from_secs(seconds)).await;
}

/// Returns the builder of a node with a fixed key. The node 0 has nothing to join, and the others join it.
fn builder(cluster: &Cluster, number: u8, admission: impl Into<Admission>) -> NodeBuilder {
    let builder = cluster.builder(&format!("n{number}"), admission).unwrap();
    builder.preset(Preset::Lan).identity(key(number)).join_all((number > 0).then_some("mem://n0:1"))
}

fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32])
}

async fn start(cluster: &Cluster, count: u8, admission: Admission) -> Vec<Member> {
    let mut members = Vec::new();
    for number in 0..count {
        members.push(Member::start(builder(cluster, number, admission.clone())).await);
    }
    pause(20).await;
    members
}

async fn reload(member: &Member, builder: NodeBuilder) {
    member.node.operator().reload(&builder.load().unwrap()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_owns_nothing_and_refuses_work_for_the_cluster() {
    for (count, removed) in [(2, 0), (2, 1), (4, 0), (4, 3)] {
        let cluster = Cluster::new(shifted(1));
        let mut members = start(&cluster, count, Secret::generate().into()).await;
        let out = members.remove(removed);
        out.assert_works().await;
        members[0].node.operator().remove(out.node.id()).await.unwrap();
        pause(10).await;
        out.assert_excluded(Exclusion::Removed).await;
        assert_eq!(out.node.operator().why_not_ready(), Some(NotReady::Removed));
        members[0].assert_works().await;

        cluster.partition(&[&out.node.name()]);
        pause(300).await;
        out.assert_excluded(Exclusion::Removed).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_all_members_refuse_works_again_once_they_admit_it() {
    let cluster = Cluster::new(shifted(1));
    let members = start(&cluster, 3, Admission::Open).await;
    let listed = || Admission::nodes([key(0).node(), key(1).node()]);
    for number in [0, 1] {
        reload(&members[usize::from(number)], builder(&cluster, number, listed())).await;
    }
    pause(30).await;
    members[2].assert_excluded(Exclusion::Refused).await;
    reload(&members[2], builder(&cluster, 2, Admission::Open).tag("role", "db")).await;

    for number in [0, 1] {
        reload(&members[usize::from(number)], builder(&cluster, number, Admission::Open)).await;
    }
    pause(60).await;
    members[2].assert_works().await;
    assert_eq!(members[2].owners.current().members().len(), 3);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_holds_beside_earlier_crashes_and_when_the_members_are_forgotten() {
    let cluster = Cluster::new(shifted(1));
    let builder =
        |number, admission| builder(&cluster, number, admission).set("gossip.failed_kept", "5m");
    let mut members = Vec::new();
    for number in 0..5 {
        members.push(Member::start(builder(number, Admission::Open)).await);
    }
    pause(20).await;
    for crashed in &members[3..] {
        crashed.node.crash().await;
    }
    pause(180).await;
    for number in [0, 1] {
        let listed = Admission::nodes([key(0).node(), key(1).node()]);
        reload(&members[usize::from(number)], builder(number, listed)).await;
    }
    for seconds in [30, 400] {
        pause(seconds).await;
        members[2].assert_excluded(Exclusion::Refused).await;
    }
    assert_eq!(members[2].node.gossip().members(), []);

    for number in [0, 1] {
        reload(&members[usize::from(number)], builder(number, Admission::Open)).await;
    }
    pause(90).await;
    members[2].assert_works().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_ticket_has_expired_works_again_with_a_new_one() {
    let cluster = Cluster::new(shifted(1));
    let issuer = SecretKey::generate();
    let now = Cluster::new(1).start("clock").await.unwrap().clock().unix_seconds();
    let with_ticket = |number, seconds| {
        let node = key(number).node();
        let ticket = Ticket { node, name: "".into(), not_after: now + seconds, serial: 1 };
        let ticket = ticket.sign(&seal::Cluster::named(Cluster::NAME), &issuer);
        builder(&cluster, number, Admission::tickets([issuer.node()]))
            .identity(Identity::from(key(number)).with_ticket(ticket))
    };
    let _first = Member::start(with_ticket(0, 9000)).await;
    let member = Member::start(with_ticket(1, 60)).await;
    pause(20).await;
    member.assert_works().await;
    pause(60).await;
    member.assert_excluded(Exclusion::TicketExpired).await;
    reload(&member, with_ticket(1, 9000)).await;
    pause(60).await;
    member.assert_works().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_goes_on_if_it_is_alone_cut_off_or_refused_by_one_member() {
    for count in [1, 2, 3] {
        let cluster = Cluster::new(shifted(1));
        let members = start(&cluster, count, Admission::Open).await;
        let last = members.last().unwrap();
        reload(&members[0], builder(&cluster, 0, Admission::nodes([key(0).node()]))).await;
        pause(60).await;
        last.assert_works().await;
        cluster.partition(&[&last.node.name()]);
        pause(120).await;
        last.assert_works().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_left_owns_nothing() {
    let node = Cluster::new(shifted(1)).start("alone").await.unwrap();
    let mut owners = node.owners(Placement::new("jobs"));
    assert!(owners.changed().await.unwrap().new.is_mine("key"));
    node.leave().await;
    assert!(owners.changed().await.is_none());
    assert_eq!(owners.current().owner("key"), None);
}
