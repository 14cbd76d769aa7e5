//! The keys that only a node has.

use std::time::Duration;

use rumormill_endpoint::{Jitter, Signing};
use rumormill_gossip::MAX_RUMOR;

use super::{DAY, GIB, HOUR, MIB, MS, OFF, S, YEAR, duration, integer, list, set, size};
use crate::{
    Endpoint, Leave,
    draft::Draft,
    key::{Key, keys},
    preset::PRESETS,
    rule::{
        Boolean, DurationRange, FloatRange, IntegerRange, Letters, ListOf, NoDefault, OneOf,
        OrKeyword, Secrets, SizeRange, Text, UnlessEmpty, address, certified_name, directory, file,
        network, node, scheme, source,
    },
    tags::Tags,
};

pub(super) const TOP: &[Key<Draft>] = keys! {
    Draft:
    "listen", Restart list(address()), |c| c.listen,
        "The addresses at which the node accepts conns, over any transports. Empty: it only dials.";
    "advertise", Live ListOf { max: rumormill_gossip::MAX_ADDRESSES, ..list(address()) }, |c| c.advertise,
        "The addresses that the node advertises, best first. Empty: those of `listen`; 0.0.0.0 and [::] stand for up to 7 addresses of the machine, and change with them.";
    "join", Live list(address()), |c| c.join,
        "The addresses of members to join. One that replies is enough, and the node ignores its own. Empty: other nodes join this one.";
    "discover", Live list(source()), |c| c.discover,
        "Sources of further addresses to join: file://PATH, exec://PROGRAM, srv://NAME, kubernetes://LABEL=VALUE or mdns://. `rumormill discover` lists their options. What they find is dialled only if [reach] allows it.";
    "admission", Live UnlessEmpty(OneOf(&[("open", true)])), |c| c.admission.open,
        "Which nodes may be members; there is no default. \"open\": all that know the cluster's name, for tests and trusted networks. Otherwise set admission.secret_file, admission.nodes or admission.issuers.";
};

pub(super) const NODE: &[Key<Draft>] = keys! {
    Draft:
    "node.cluster", Restart CLUSTER, |c| c.node.cluster,
        "The cluster's name; there is no default. No other cluster may have it, or the two may merge when addresses are reused.";
    "node.name", Live NAME, |c| c.node.name,
        "The name of the node, for people. Empty: none.";
    "node.identity", Restart OrKeyword(OFF, file("the path of a key's file", "/etc/rumormill/node.key")), |c| c.node.identity,
        "The file of the node's key, which `rumormill keygen` makes; only its owner may read it. \"off\": a fresh key at each start, which makes it a new node each time.";
    "node.ticket", Restart OrKeyword(OFF, file("the path of a ticket's file", "/etc/rumormill/node.ticket")), |c| c.node.ticket,
        "The file of the node's ticket, signed by a key of the cluster for the key of node.identity; or the ticket itself, as text. A name in it is the node's name.";
    "node.state_dir", Restart OrKeyword(OFF, file("the path of a directory", "/var/lib/rumormill")), |c| c.node.state_dir,
        "The directory in which the node keeps what it needs for its next start. Its files node.key, node.ticket and issuer.key are the defaults of node.identity, node.ticket and admission.issuer_key. The first start creates the key.";
    "node.ticket_lifetime", Live duration(S.saturating_mul(10), YEAR.saturating_mul(10)), |c| c.node.ticket_lifetime,
        "For how long the tickets that this node issues are valid. It renews them when half of this time is left. Tickets of `rumormill ticket issue` keep their own lifetime.";
    "node.metadata", Live METADATA, |c| c.node.metadata,
        "Data for applications, which all members receive.";
    "node.tags", Live Tags, |c| c.node.tags,
        "What the node says about itself, so that selectors find it, as in `rumormill members --tag role=search`. The environment and flags add to the tags of the file.";
    "node.health_ttl", Restart OrKeyword(OFF, duration(MS, DAY)), |c| c.node.health_ttl,
        "For a service in another process: the node is ready only for so long after each `POST /health` to its admin API. With a state directory, a drain then outlasts a restart. \"off\": the node needs no reports.";
    "node.preset", Restart OneOf(PRESETS), |c| c.node.preset,
        "The kind of network, which sets defaults: \"lan\" for a data centre, \"wan\" for several continents, \"satellite\" for round trips of more than half a second, \"local\" for one machine.";
};

pub(super) const ADMISSION: &[Key<Draft>] = keys! {
    Draft:
    "admission.secrets", Live Secrets, |c| c.admission.secrets,
        "Secrets from `rumormill secret`: a node that has one of them may be a member. This node uses the first. The variable RUMORMILL_SECRET sets this, too, unless --secret-file is given. Only a fingerprint is ever shown.";
    "admission.secret_file", Live NoDefault(file("the path of a file", "/etc/rumormill/secret")), |c| c.admission.secret_file,
        "A file with such secrets, one in each line. It is read again at every reload.";
    "admission.nodes", Live NoDefault(set(node())), |c| c.admission.nodes,
        "The ids of the nodes that may be members.";
    "admission.issuers", Live NoDefault(set(node())), |c| c.admission.issuers,
        "The ids of the keys that sign tickets. A node with a valid ticket may be a member. List two keys while one replaces the other.";
    "admission.revocations", Live UnlessEmpty(list(file("the path of a file", "/etc/rumormill/revoked"))), |c| c.admission.revocations,
        "Files with lists of revoked tickets, signed by an issuer. They are read again at every reload, and passed on to all members.";
    "admission.issuer_key", Live NoDefault(file("the path of a key's file", "/etc/rumormill/issuer.key")), |c| c.admission.issuer_key,
        "The file of an issuer's key. With it this node issues its own ticket, and invites, renews and removes members.";
    "admission.permissive", Live UnlessEmpty(Boolean), |c| c.admission.permissive,
        "With true, the node presents its ticket, but admits every node. Set it only while an open cluster moves to a secret.";
};

pub(super) const TLS: &[Key<Draft>] = keys! {
    Draft:
    "tls.ca", Restart OrKeyword(OFF, file("the path of a file of certificates", "/etc/rumormill/ca.pem")), |c| c.tls.ca,
        "Certificates of the authorities that certify nodes, in PEM. With these three files, nodes use mutual TLS over tls, quic, wss and wt: both sides of a conn need a certificate there. The files are read again when they change.";
    "tls.cert", Restart OrKeyword(OFF, file("the path of a certificate's file", "/etc/rumormill/node.pem")), |c| c.tls.cert,
        "The certificate of the node, and those between it and an authority, in PEM. It needs a DNS name or a URI, and no address.";
    "tls.key", Restart OrKeyword(OFF, file("the path of a certificate's secret key", "/etc/rumormill/node-key.pem")), |c| c.tls.key,
        "The secret key of that certificate, in PEM; only the owner of the file may read it.";
    "tls.names", Restart list(certified_name()), |c| c.tls.names,
        "The accepted names: a peer's certificate needs one of these DNS names or URIs. In \"*.example.com\" the * stands for one label, in \"spiffe://example.com/orders/*\" for the rest of the path, and alone for any name. Empty: the first name in tls.cert.";
    "tls.required", Restart Boolean, |c| c.tls.required,
        "Whether the node refuses all transports without mutual TLS, so that a peer without a certificate never reaches its handshake. Set it last, once all nodes and clients have certificates.";
};

pub(super) const STATE: &[Key<Draft>] = keys! {
    Draft:
    "state.max_size", Restart size(0, 64 * MIB), |c| c.state.max_size,
        "The keys and values that this node may publish beside its tags. A change beyond it is refused.";
    "state.max_total", Restart size(0, GIB), |c| c.state.max_total,
        "The states of all members that this node holds. Beyond it, it holds only the tags and the readiness of the largest.";
};

pub(super) const LEAVE: &[Key<Draft>] = keys! {
    Draft:
    "leave.deadline", Live duration(MS, DAY), |c| c.leave.deadline => |_| Leave::DEFAULT_DEADLINE,
        "How long a leave may take: handlers and streams finish, members confirm it, and queued messages are sent. Unless this key is set, a node that holds shards has 25s.";
};

/// All nodes of a cluster should have the same values for these keys and for [`RUMORS`].
pub(super) const GOSSIP: &[Key<Draft>] = keys! {
    Draft:
    "gossip.probe_interval", Restart PERIOD, |c| c.gossip.probe_interval,
        "How often the node probes a member.";
    "gossip.probe_timeout", Restart duration(MS, HOUR), |c| c.gossip.probe_timeout,
        "How long a member may take to reply before others are asked to probe it; less than the interval.";
    "gossip.indirect_probes", Restart integer(0, 64), |c| c.gossip.indirect_probes,
        "How many others are asked to probe it.";
    "gossip.stream_probe", Restart Boolean, |c| c.gossip.stream_probe,
        "Whether a probe without a reply is also sent over a stream, in case only packets are lost.";
    "gossip.suspicion_mult", Restart MULTIPLE, |c| c.gossip.suspicion_mult,
        "The shortest suspicion lasts this many times log10 of the number of members, in probe intervals.";
    "gossip.suspicion_max_mult", Restart MULTIPLE, |c| c.gossip.suspicion_max_mult,
        "The longest suspicion lasts this many times the shortest.";
    "gossip.retransmit_mult", Restart integer(1, 100), |c| c.gossip.retransmit_mult,
        "Each node sends an update this many times the number of digits of the number of members, at least two.";
    "gossip.gossip_interval", Restart OrKeyword(OFF, PERIOD), |c| c.gossip.gossip_interval,
        "How often updates are sent in packets of their own. Probes carry them, too.";
    "gossip.gossip_fanout", Restart integer(1, 64), |c| c.gossip.gossip_fanout,
        "To how many members these packets are sent each time.";
    "gossip.gossip_to_failed", Restart duration(Duration::ZERO, DAY), |c| c.gossip.gossip_to_failed,
        "How long failed members still get updates, so that a live one learns that it was reported failed.";
    "gossip.exchange_interval", Restart OrKeyword(OFF, SLOW), |c| c.gossip.exchange_interval,
        "How often state is exchanged with a random member. With more than 32 members it is less often.";
    "gossip.heal_interval", Restart OrKeyword(OFF, SLOW), |c| c.gossip.heal_interval,
        "How often state is exchanged with a random failed member, to heal a partition.";
    "gossip.second_opinion", Restart Boolean, |c| c.gossip.second_opinion,
        "Whether this node reports a member failed only after its own suspicion has timed out.";
    "gossip.crash_detection", Live Boolean, |c| c.crash_detection,
        "Whether a member whose machine refuses dials is reported failed after a short suspicion. If false, this node waits for the full suspicion of others, and they do so for this one.";
    "gossip.packet", Restart integer(960, 65_507), |c| c.gossip.packet,
        "The longest packet, signature included. 960 bytes hold a record of any length.";
    "gossip.members_max", Restart integer(1, 1 << 20), |c| c.gossip.members_max,
        "Members that are known at once; never more than endpoint.max_peers. Beyond that, failed and former members are forgotten first, and then new ones are refused.";
    "gossip.failed_kept", Restart duration(S, YEAR), |c| c.gossip.failed_kept,
        "How long members that have failed or left are remembered. Failed ones are looked for until then. Of each kind, the latest 64 are remembered, or as many as were ever alive at once.";
    "gossip.tombstones_kept", Restart duration(S, YEAR), |c| c.gossip.tombstones_kept,
        "How long the version of a forgotten member is remembered, so that no replay brings the member back; at least gossip.record_age_max.";
    "gossip.tombstones_max", Restart integer(1, 1 << 24), |c| c.gossip.tombstones_max,
        "Forgotten members whose version is remembered. Beyond that, the oldest are dropped.";
    "gossip.record_age_max", Restart duration(S, YEAR), |c| c.gossip.record_age_max,
        "The record of an unknown member is refused if it is older than this, or as far in the future.";
    "gossip.resign_interval", Restart duration(S, YEAR), |c| c.gossip.resign_interval,
        "How often the node signs its record again; less than gossip.record_age_max.";
    "gossip.relay", Live Boolean, |c| c.relay,
        "Whether the node relays conns between members that cannot dial each other.";
    "gossip.relay_bytes_per_second", Restart size(8 * MIB, GIB), |c| c.gossip.relay_bytes_per_second,
        "Bytes that the node relays in a second, over all conns. Near this limit, it slows each conn down to 6MiB per second, and beyond it, it drops messages, which are sent again.";
    "gossip.relay_conn_bytes_per_second", Restart size(8 * MIB, GIB), |c| c.gossip.relay_conn_bytes_per_second,
        "The same for each direction of one relayed conn.";
    "gossip.degradation", Live Boolean, |c| c.degradation,
        "Whether the node declares itself degraded, and takes no work, while it loses most of its traffic or stalls often, and other members do not.";
    "gossip.leave_asked", Restart integer(1, 1024), |c| c.gossip.leave_asked,
        "How many members a leaving node asks to confirm.";
};

pub(super) const RUMORS: &[Key<Draft>] = keys! {
    Draft:
    "gossip.rumors.longest", Restart size(0, MAX_RUMOR), |c| c.gossip.rumors.longest,
        "The longest rumor that this node broadcasts.";
    "gossip.rumors.per_second", Restart integer(1, 1 << 20), |c| c.gossip.rumors.per_second => |c| c.gossip.rumors.quota().per_second,
        "Topic messages that a node may publish in a second, and as many rumors. Members accept twice as many from one origin. Unless this key is set, it counts as 5000 for rumors, and for topics while a member has lowered its quota.";
    "gossip.rumors.burst", Restart integer(1, 1 << 20), |c| c.gossip.rumors.burst => |c| c.gossip.rumors.quota().burst,
        "Topic messages that a node may publish in one burst. Rumors have a separate limit of the same size. Unless this key is set, lower limits apply in two cases. Rumors are limited to 5000. While a member has lowered its quota, topic messages are limited to 5000, too.";
    "gossip.rumors.bytes_per_second", Restart size(1, GIB), |c| c.gossip.rumors.bytes_per_second => |c| c.gossip.rumors.quota().bytes_per_second,
        "Bytes of topic messages that a node may publish in a second, and in one burst. Rumors have a separate limit of the same size. Unless this key is set, lower limits apply in two cases. Rumors are limited to 4MiB. While a member has lowered its quota, topic messages are limited to 4MiB, too.";
    "gossip.rumors.kept", Restart duration(S, DAY), |c| c.gossip.rumors.kept,
        "How long a rumor is kept for members that have not received it.";
    "gossip.rumors.kept_bytes", Restart size(MIB, GIB), |c| c.gossip.rumors.kept_bytes,
        "Bytes of rumors and topic messages that are kept. Beyond that, the oldest are dropped. Unless it or the quota is below its default, topics may take 96MiB for a few seconds: for a node's own messages, behind missing ones, and for a burst to its subscribers.";
    "gossip.rumors.repair_interval", Restart OrKeyword(OFF, PERIOD), |c| c.gossip.rumors.repair_interval,
        "How often a node tells a random member which rumors it has, while it keeps any.";
    "gossip.rumors.pull_timeout", Restart PERIOD, |c| c.gossip.rumors.pull_timeout,
        "How long a member may take to send a requested rumor before another one is asked.";
};

pub(super) const ENDPOINT: &[Key<Draft>] = keys! {
    Draft:
    "endpoint.signing", Restart OneOf(SIGNING), |c| c.endpoint.signing,
        "Which frames are signed: \"always\" all, and none is encrypted; \"unless-secure\" only those to peers that cannot agree on a session key, which encrypts them.";
    "endpoint.confidential", Restart Boolean, |c| c.endpoint.confidential,
        "Whether to refuse peers whose messages others could read: those that can only sign, over transports that neither encrypt nor stay on this machine.";
    "endpoint.require_post_quantum", Restart Boolean, |c| c.endpoint.require_post_quantum,
        "Whether to refuse peers without the post-quantum key exchange, such as those that only sign.";
    "endpoint.max_message", Restart size(64 << 10, GIB), |c| c.endpoint.max_message,
        "The length of the longest message that is sent or received. Raising it needs no other key.";
    "endpoint.max_peers", Restart COUNT, |c| c.endpoint.max_peers => |_| Endpoint::defaults().max_peers,
        "Peers that are known at once. Members that have failed or left make room; then a further one is refused. Peers that have only dialled this node get at most half of the places. The default grows with gossip.members_max.";
    "endpoint.max_conns", Restart COUNT, |c| c.endpoint.max_conns,
        "Open conns, those of the pool included. Idle ones are closed for new ones; then dials wait. Up to 16 more are open while their peers are authenticated.";
    "endpoint.max_accepted", Restart COUNT, |c| c.endpoint.max_accepted,
        "Accepted conns that are open at once. Idle ones are closed for new ones; then further ones wait. One source address gets at most half of them.";
    "endpoint.idle", Restart duration(Duration::from_millis(100), DAY), |c| c.endpoint.idle,
        "How long a conn without messages is kept.";
    "endpoint.outbox.messages", Restart COUNT, |c| c.endpoint.outbox.messages,
        "Messages of each class that may wait to be sent to one peer.";
    "endpoint.outbox.bytes", Restart BYTES, |c| c.endpoint.outbox.bytes => |_| Endpoint::defaults().outbox.bytes,
        "The bytes of these messages, plus 64 for each. There has to be room for the longest one.";
    "endpoint.inbox.messages", Restart COUNT, |c| c.endpoint.inbox.messages,
        "Received messages of each class that may wait for the application, for all peers together.";
    "endpoint.inbox.bytes", Restart BYTES, |c| c.endpoint.inbox.bytes => |_| Endpoint::defaults().inbox.bytes,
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

pub(super) const REACH: &[Key<Draft>] = keys! {
    Draft:
    "reach.schemes", Restart OrKeyword("all", set(scheme())), |c| c.reach.schemes,
        "The transports over which advertised addresses are dialled. \"all\": all of this build.";
    "reach.networks", Restart list(network()), |c| c.reach.networks,
        "The networks in which advertised addresses are dialled. Empty: all.";
    "reach.denied", Restart list(network()), |c| c.reach.denied,
        "The networks in which they are never dialled. A list of your own replaces the default one, but the metadata services of clouds stay denied unless reach.networks has that single address.";
    "reach.loopback", Restart Boolean, |c| c.reach.loopback => |c| c.reach.policy().loopback,
        "Whether loopback addresses are dialled. Unless it is set, it is also true for a node that starts with only loopback addresses in listen and advertise. For a node without listen and discover, the addresses in join decide.";
    "reach.names", Restart Boolean, |c| c.reach.names,
        "Whether names are dialled without a check of their addresses, which those need that only a proxy knows. A name may then lead to any address.";
    "reach.directories", Restart list(directory()), |c| c.reach.directories => |c| c.reach.policy().directories,
        "The directories whose sockets are dialled, with those below them. Only trusted users may write there. Unless it is set, a node that starts with only addresses of this machine in listen, advertise and join dials the directories of its own sockets, if only their owner and group have access.";
    "reach.local", Restart Boolean, |c| c.reach.local,
        "Whether other names within this machine are dialled, such as those of nodes in the same process.";
};

pub(super) const POOL: &[Key<Draft>] = keys! {
    Draft:
    "pool.per_target", Restart integer(1, 1 << 20), |c| c.pool.per_target,
        "Conns that may be checked out for one target at once, and at most three times as many as are still free. Further checkouts wait.";
    "pool.idle", Restart integer(0, 1 << 20), |c| c.pool.idle,
        "Idle conns that are kept. If there are more, those that were unused longest are closed.";
    "pool.warm", Restart duration(Duration::ZERO, HOUR), |c| c.pool.warm,
        "How long a returned conn does not count as idle.";
    "pool.idle_for", Restart duration(MS, DAY), |c| c.pool.idle_for,
        "How long an idle conn is kept.";
    "pool.queue", Restart integer(0, 1 << 20), |c| c.pool.queue,
        "Checkouts that may wait at once. A further one fails at once.";
    "pool.wait", Restart duration(MS, DAY), |c| c.pool.wait,
        "How long a checkout may take, its dial included.";
    "pool.dial", Restart duration(MS, DAY), |c| c.pool.dial,
        "How long that dial may take.";
};

const CLUSTER: Text = Text { min: 1, max: 255, letters: Letters::Printable };
const NAME: Text = Text { min: 0, max: rumormill_gossip::MAX_NAME, letters: Letters::Printable };
const METADATA: Text = Text { min: 0, max: rumormill_gossip::MAX_METADATA, letters: Letters::Any };
const PERIOD: DurationRange = duration(Duration::from_millis(10), HOUR);
const SLOW: DurationRange = duration(Duration::from_millis(100), DAY);
const MULTIPLE: FloatRange = FloatRange { min: 1.0, max: 100.0 };
const SIGNING: &[(&str, Signing)] =
    &[("always", Signing::Always), ("unless-secure", Signing::UnlessSecure)];
const JITTER: &[(&str, Jitter)] =
    &[("half", Jitter::Half), ("full", Jitter::Full), ("none", Jitter::None)];
const COUNT: IntegerRange<usize> = integer(1, 1 << 20);
const BYTES: SizeRange = size(MIB, 3 * GIB);
const WAIT: DurationRange = duration(MS, DAY);
