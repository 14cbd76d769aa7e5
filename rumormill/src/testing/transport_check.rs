//! Tests a transport under whole nodes.

use std::{error::Error, fmt, time::Duration};

use rumormill_endpoint::Secret;
use rumormill_gossip::{GapCause, MemberInfo, Subscription, Topic, TopicEvent};
use rumormill_host::{Node, NodeBuilder, StartError};
use rumormill_identity::SecretKey;
use rumormill_protocol::Protocol;
use rumormill_transport_api::{Addr, NodeId, with_causes};
use tokio::time::{Instant, sleep_until, timeout};

/// Checks that a transport carries a cluster that outlives its seed.
///
/// Three nodes with default settings join, and the seed is killed. The other two, which know each other only by
/// gossip, make a small call and one of 200 kB, and publish a burst, all in both directions. Then one of them restarts
/// with its key, and they do it again.
///
/// `configure` gets the builder and the name of each node: `seed`, `alice` or `bob`. It sets where the node listens,
/// and what else the transport needs. The check takes up to about 15 seconds of tokio's clock.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), rumormill::testing::TransportCheckError> {
/// # #[cfg(feature = "tcp")]
/// rumormill::testing::check_transport(|node, _name| node.listen("tcp://127.0.0.1:0")).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// [`TransportCheckError`] if a step fails, or has not succeeded after a minute.
pub async fn check_transport(
    configure: impl Fn(NodeBuilder, &str) -> NodeBuilder + Sync,
) -> Result<(), TransportCheckError> {
    Box::pin(run(Starter { configure: &configure, secret: Secret::generate() })).await
}

/// The step of [`check_transport`] that has failed, and the reason.
pub struct TransportCheckError {
    step: &'static str,
    problem: String,
}

impl fmt::Display for TransportCheckError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.step, self.problem)
    }
}

rumormill_primitives::readable_debug!(TransportCheckError);

impl Error for TransportCheckError {}

async fn run(starter: Starter<'_>) -> Result<(), TransportCheckError> {
    let failed = |step| move |problem| TransportCheckError { step, problem };
    let key_of_bob = SecretKey::generate();

    let at_start = failed("at the start");
    let seed = starter.start("seed", &SecretKey::generate(), None).await.map_err(at_start)?;
    let alice =
        starter.start("alice", &SecretKey::generate(), Some(&seed)).await.map_err(at_start)?;
    let bob = starter.start("bob", &key_of_bob, Some(&seed)).await.map_err(at_start)?;
    agree(&[&alice, &bob, &seed]).await.map_err(at_start)?;

    seed.crash().await;
    drop(seed);
    exchange(&alice, &bob).await.map_err(failed("after the seed was killed"))?;

    bob.crash().await;
    drop(bob);
    let after_restart = failed("after bob has restarted");
    let bob = starter.start("bob", &key_of_bob, Some(&alice)).await.map_err(after_restart)?;
    exchange(&bob, &alice).await.map_err(after_restart)?;

    bob.leave().await;
    alice.leave().await;
    Ok(())
}

struct Starter<'a> {
    configure: &'a (dyn Fn(NodeBuilder, &str) -> NodeBuilder + Sync),
    secret: Secret,
}

impl Starter<'_> {
    async fn start(
        &self,
        name: &str,
        key: &SecretKey,
        seed: Option<&Node>,
    ) -> Result<Node, String> {
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        loop {
            let echo = Protocol::bytes(ECHO, (), async |(), _caller, request| Ok(request));
            let builder = Node::builder("transport-check", self.secret.clone())
                .name(name)
                .identity(key.clone())
                .serve(echo)
                .join_all(seed.map(advertised).unwrap_or_default());
            let starting = (self.configure)(builder, name).start();
            match within_timeout(starting).await {
                Ok(Ok(node)) if advertised(&node).is_empty() => {
                    return Err(format!(
                        "{name} advertises no address; it needs a listener whose address is not too long"
                    ));
                }
                Ok(Ok(node)) => return Ok(node),
                // Unlike a killed process, the former node may hold its socket for a moment.
                Ok(Err(StartError::Listen { .. })) if Instant::now() < deadline => pause().await,
                Ok(Err(error)) => return Err(format!("{name}: {}", with_causes(&error))),
                Err(problem) => return Err(format!("{name} does not start: {problem}")),
            }
        }
    }
}

fn advertised(node: &Node) -> Vec<Addr> {
    node.operator().advertised()
}

/// Waits until the live members of each node are exactly the others.
async fn agree(nodes: &[&Node]) -> Result<(), String> {
    for node in nodes {
        let others = || nodes.iter().filter(|other| other.id() != node.id());
        let are_the_others = |members: &Vec<MemberInfo>| {
            let live = || members.iter().filter(|member| member.status().is_live());
            live().count() == others().count()
                && others().all(|other| live().any(|member| member.node == other.id()))
        };
        if within_timeout(node.wait_for_members(are_the_others)).await.is_err() {
            let causes = causes(node, nodes);
            return Err(format!("{} does not have the expected members{causes}", node.name()));
        }
    }
    Ok(())
}

/// Lets the only two nodes of the cluster call each other and publish.
async fn exchange(one: &Node, other: &Node) -> Result<(), String> {
    agree(&[one, other]).await?;
    for (from, to) in [(one, other), (other, one)] {
        let failed = |what, problem| {
            format!(
                "{what} of {} does not reach {}: {problem}{}",
                from.name(),
                to.name(),
                causes(from, &[to])
            )
        };
        call(from, to, MESSAGE.as_bytes()).await.map_err(|problem| failed("a call", problem))?;
        let len = LARGE_CALL_LEN
            .min(from.endpoint().max_message() / 2)
            .min(to.endpoint().max_message() / 2);
        let large: Vec<u8> = (0..=250).cycle().take(len).collect();
        call(from, to, &large).await.map_err(|problem| failed("a large call", problem))?;
        let published = within_timeout(publish(from, to)).await;
        published.and_then(|result| result).map_err(|problem| failed("a message", problem))?;
    }
    Ok(())
}

/// Repeats a call until it succeeds, since one may still take a conn of the node that was killed.
async fn call(from: &Node, to: &Node, request: &[u8]) -> Result<(), String> {
    let deadline = Instant::now() + STEP_TIMEOUT;
    loop {
        match from.call_bytes(to.id(), ECHO, request).await {
            Ok(reply) if reply == request => return Ok(()),
            Ok(_) => return Err("the reply was altered".into()),
            Err(_) if Instant::now() < deadline => pause().await,
            Err(error) => return Err(with_causes(&error)),
        }
    }
}

async fn publish(from: &Node, to: &Node) -> Result<(), String> {
    let topic = |node: &Node| node.topic(TOPIC).map_err(|error| with_causes(&error));
    let mut subscription = topic(to)?.subscribe();
    // A restarted node may also get the message of an earlier step.
    let text = format!("{MESSAGE} at {:?}", Instant::now());
    topic(from)?.publish(text.clone()).await.map_err(|error| with_causes(&error))?;
    while let Some(event) = subscription.recv().await {
        if let TopicEvent::Message(message) = event
            && message.origin == from.id()
            && message.value == text
        {
            return publish_burst(&topic(from)?, from.id(), subscription).await;
        }
    }
    Err(ENDED.into())
}

/// Publishes small messages so fast that they fill a whole batch. Pages of members are about as large.
async fn publish_burst(
    topic: &Topic,
    origin: NodeId,
    mut subscription: Subscription,
) -> Result<(), String> {
    for _ in 0..BURST_MESSAGES {
        topic.publish(vec![0; BURST_MESSAGE_LEN]).await.map_err(|error| with_causes(&error))?;
    }
    let mut arrived = 0;
    while arrived < BURST_MESSAGES {
        match subscription.recv().await.ok_or(ENDED)? {
            TopicEvent::Message(message) => arrived += usize::from(message.origin == origin),
            TopicEvent::Gap(gap) if gap.origin == Some(origin) && gap.cause == GapCause::Lost => {
                return Err(format!(
                    "a burst has a gap after {arrived} messages; check that the transport carries what its caps promise"
                ));
            }
            TopicEvent::Gap(_) => (),
        }
    }
    Ok(())
}

/// Returns the failed joins of a node and its failed dials of the others, as clauses to append.
fn causes(node: &Node, others: &[&Node]) -> String {
    let statuses = others.iter().filter_map(|other| node.endpoint().peer_status(other.id()));
    let dials = statuses.flat_map(|status| status.failures);
    let joins = node.operator().join_attempts().into_iter();
    let joins = joins.filter_map(|join| Some((join.address, join.outcome.err()?)));
    dials.chain(joins).map(|(addr, problem)| format!("; {addr}: {problem}")).collect()
}

async fn within_timeout<T>(step: impl Future<Output = T>) -> Result<T, String> {
    timeout(STEP_TIMEOUT, step).await.map_err(|_| format!("timed out after {STEP_TIMEOUT:?}"))
}

async fn pause() {
    sleep_until(Instant::now() + RETRY_INTERVAL).await;
}

const ECHO: &str = "transport-check/1";
const TOPIC: &str = "transport-check";
const MESSAGE: &str = "hello";
const ENDED: &str = "the subscription has ended";
const LARGE_CALL_LEN: usize = 200_000;
const BURST_MESSAGES: usize = 400;
const BURST_MESSAGE_LEN: usize = 200;
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a transport may take to release the address of a node that has ended.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
