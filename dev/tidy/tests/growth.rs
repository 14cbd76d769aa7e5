//! Checks that each new public type can grow.

use std::collections::BTreeMap;

use rumormill_tidy::{Finding, assert_clean, growth, tree};

#[test]
fn new_public_types_can_grow() {
    let files = tree::files("rs");
    let mut closed: BTreeMap<_, Vec<Finding>> = BTreeMap::new();
    for file in &files {
        let Some(folder) = released_crate(&file.path) else { continue };
        for found in growth::closed_types(file) {
            closed.entry((folder, found.name)).or_default().push(found.finding);
        }
    }
    assert!(closed.contains_key(&("transport-api", "Caps")), "the rule finds nothing");
    closed.retain(|(folder, name), findings| findings.len() > released(folder, name));
    assert_clean(closed.into_values().flatten());
}

/// Returns the folder of the crate for users that has this source file.
fn released_crate(path: &str) -> Option<&str> {
    let (folder, _) = path.split_once("/src/")?;
    (!folder.starts_with("dev/") && !folder.starts_with("examples")).then_some(folder)
}

/// Returns how many closed types of this name the crate had in 0.2.
fn released(folder: &str, name: &str) -> usize {
    let rows = RELEASED.iter().filter(|row| row.0 == folder);
    rows.flat_map(|row| row.1.split(' ')).filter(|released| *released == name).count()
}

/// The types that were released before this rule, by the folder of their crate. The list never grows.
const RELEASED: &[(&str, &str)] = &[
    (
        "broker",
        "Access AckKind AckPolicy BrokerFrame Changes ClientConfig ClientEvent ClientFrame \
         ClientReport ClientStats Config ConnStats ConnectAttemptError ConnectError Deliver \
         DisconnectReason Dropped Ended Gap Hello Limits Malformed Matched Op OverflowPolicy \
         Principal Publish Publish PublishError Receipt Resume Routing Side Stats StopReport \
         Subscribe SubscribeError SubscribeOptions Subscribed SubscriptionEvent \
         SubscriptionName TopicConfig TopicStats Traffic Undelivered UndeliveredRange \
         UndeliveredState Welcome",
    ),
    (
        "endpoint",
        "Ack Admission Challenge Class ClassSnapshot CloseReport Cluster Config ConnFailure \
         CookieKey Denied DialFailure DialPolicy Dropped EncryptedHead Ended Event \
         HandshakeMessage Head Hello HelloReply Idempotency Inboxes Jitter Kind Lane Limits \
         LinksSnapshot Malformed Message Moment NodeSession OpenError Payload PeerClaims \
         PeerInfo QueueLimits Rejected RequestError Require Retry Revocations SendError Signing \
         Snapshot Snapshot StatelessReset SystemClock Ticket TransportSnapshot",
    ),
    (
        "gossip",
        "BroadcastError Config Counters Dissemination Event Gap Grant Input JoinError \
         LeaveReport Lifeguard Malformed MemberInfo MemberStatus MissedEvents Output Profile \
         ProfileError RecordState RumorEvent RumorId Start TestSigner Time Version Via",
    ),
    ("identity", "ClockDifference EcdsaCertificate PkiFiles Purpose Sessions Side Timestamp"),
    (
        "node",
        "Admin AdminAddr AdminAddrParseError Admission Broker Change Config Config Difference \
         Endpoint Error Error Files Files Format Leave Level Log Metrics NeedsRestart NoAdmin \
         Node NotListening Origin Preset Problem Reload Server Setting ShutdownReport Sources \
         Value",
    ),
    ("support/named-pipe", "Error"),
    ("support/socket-file", "Error"),
    ("support/tcp-socket", "Settings"),
    ("support/udp-socket", "Settings Verdict"),
    ("support/web-listener", "WebFiles"),
    (
        "transport-api",
        "Buffers Caps Conn Context Counters Credentials Delivery End Expect Factory Framing \
         HostPort Info Limits NodeId OptionSpec PeerIdentity ServerStats Target Timeouts",
    ),
    ("transport-conformance", "Applicable Check"),
    ("transport-dtls", "Settings Version"),
    ("transport-faulty", "Faults Tally Traffic"),
    ("transport-mem", "Event EventKind Link Settings"),
    ("transport-quic", "Settings"),
    ("transport-tcp", "Settings"),
    ("transport-unix", "Settings"),
];
