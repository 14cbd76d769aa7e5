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
    assert!(files.iter().any(|file| released_crate(&file.path).is_some()), "no file is checked");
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
        "gossip",
        "BroadcastError Config Counters Dissemination Event Gap Grant Input JoinError \
         LeaveReport Lifeguard Malformed MemberInfo MemberStatus MissedEvents Output Profile \
         ProfileError RecordState RumorEvent RumorId Start TestSigner Time Version Via",
    ),
    (
        "node",
        "Admin AdminAddr AdminAddrParseError Admission Broker Change Config Config Difference \
         Endpoint Error Error Files Files Format Leave Level Log Metrics NeedsRestart NoAdmin \
         Node NotListening Origin Preset Problem Reload Server Setting ShutdownReport Sources \
         Value",
    ),
];
