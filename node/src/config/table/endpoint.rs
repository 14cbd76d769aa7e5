//! The keys of `[endpoint]`: messages to other nodes.

use std::time::Duration;

use rumormill_endpoint::{Jitter, Signing};

use super::{DAY, GIB, HOUR, MIB, MS, duration, integer, size};
use crate::config::{
    draft::Draft,
    key::{Key, keys},
    rule::{Boolean, DurationRange, IntegerRange, OneOf, SizeRange},
};

pub(in crate::config) const ENDPOINT: &[Key<Draft>] = keys! {
    Draft:
    "endpoint.signing", Restart OneOf(SIGNING), |c| c.endpoint.signing,
        "Which frames are signed: \"always\" all, and none is encrypted; \"unless-secure\" only those to peers that cannot agree on a session key, which encrypts them.";
    "endpoint.confidential", Restart Boolean, |c| c.endpoint.confidential,
        "Whether to refuse peers whose messages others could read: those that can only sign, over transports that neither encrypt nor stay on this machine.";
    "endpoint.max_message", Restart size(64 << 10, GIB), |c| c.endpoint.max_message,
        "The length of the longest message that is sent or received. Raising it needs no other key.";
    "endpoint.max_peers", Restart COUNT, |c| c.endpoint.max_peers,
        "Peers that are known at once. Members that have failed or left make room; then a further one is refused. Peers that have only dialled this node get at most half of the places. The default grows with gossip.members_max.";
    "endpoint.max_conns", Restart COUNT, |c| c.endpoint.max_conns,
        "Open conns, those of the pool included. Idle ones are closed for new ones; then dials wait. Up to 16 more are open while their peers are authenticated.";
    "endpoint.max_accepted", Restart COUNT, |c| c.endpoint.max_accepted,
        "Accepted conns that are open at once. Idle ones are closed for new ones; then further ones wait. One source address gets at most half of them.";
    "endpoint.idle", Restart duration(Duration::from_millis(100), DAY), |c| c.endpoint.idle,
        "How long a conn without messages is kept.";
    "endpoint.outbox.messages", Restart COUNT, |c| c.endpoint.outbox.messages,
        "Messages of each class that may wait to be sent to one peer.";
    "endpoint.outbox.bytes", Restart BYTES, |c| c.endpoint.outbox.bytes,
        "The bytes of these messages, plus 64 for each. There has to be room for the longest one.";
    "endpoint.inbox.messages", Restart COUNT, |c| c.endpoint.inbox.messages,
        "Received messages of each class that may wait for the application, for all peers together.";
    "endpoint.inbox.bytes", Restart BYTES, |c| c.endpoint.inbox.bytes,
        "The bytes of these messages, plus 64 for each.";
    "endpoint.timeouts.dial", Restart WAIT, |c| c.endpoint.timeouts.dial,
        "How long a dial and a handshake may take.";
    "endpoint.timeouts.read", Restart WAIT, |c| c.endpoint.timeouts.read,
        "How long a due ack may take before the conn is closed.";
    "endpoint.timeouts.write", Restart WAIT, |c| c.endpoint.timeouts.write,
        "How long a transport may take to accept a batch.";
    "endpoint.retry.attempts", Restart integer(1, 100), |c| c.endpoint.retry.attempts,
        "How often an operation is tried, the first time included.";
    "endpoint.retry.base", Restart duration(MS, HOUR), |c| c.endpoint.retry.base,
        "The wait before the second attempt, without jitter. It doubles with each further attempt.";
    "endpoint.retry.cap", Restart duration(MS, DAY), |c| c.endpoint.retry.cap,
        "The longest wait, jitter included; at least endpoint.retry.base.";
    "endpoint.retry.jitter", Restart OneOf(JITTER), |c| c.endpoint.retry.jitter,
        "How random a wait w is: \"half\" from w to 1.5 w, \"full\" from 0 to w, \"none\" exactly w.";
};

const SIGNING: &[(&str, Signing)] =
    &[("always", Signing::Always), ("unless-secure", Signing::UnlessSecure)];
const JITTER: &[(&str, Jitter)] =
    &[("half", Jitter::Half), ("full", Jitter::Full), ("none", Jitter::None)];
const COUNT: IntegerRange<usize> = integer(1, 1 << 20);
const BYTES: SizeRange = size(MIB, 3 * GIB);
const WAIT: DurationRange = duration(MS, DAY);
