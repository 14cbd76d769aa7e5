//! Nodes of one machine that are reached by sockets in files alone.
#![cfg(all(feature = "node", feature = "unix", unix))]

use std::time::Duration;

use rumormill::{Admission, Node, Preset, endpoint::Inbox};
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test]
async fn nodes_with_the_preset_local_reach_each_other_over_unix_sockets() {
    let folder = tempfile::tempdir().unwrap();
    let (mut nodes, mut inboxes) = (Vec::<Node>::new(), Vec::<Inbox>::new());
    for name in ["alice", "bob", "carol"] {
        let builder = Node::builder("test", Admission::Open)
            .preset(Preset::Local)
            .listen(format!("unix://{}/{name}.sock", folder.path().display()))
            // Each knows only the one before, and learns of the others by gossip.
            .join_all(nodes.last().map(Node::addresses).unwrap_or_default());
        let (node, inbox) = builder.start_with_inbox().await.unwrap();
        nodes.push(node);
        inboxes.push(inbox);
    }
    for node in &nodes {
        let is_enough = |members: &Vec<_>| members.len() == 2;
        timeout(TEST_TIMEOUT, node.wait_for_members(is_enough)).await.unwrap();
    }
    for (receiver, inbox) in nodes.iter().zip(&mut inboxes) {
        for sender in nodes.iter().filter(|sender| sender.id() != receiver.id()) {
            let reply = async {
                let request = inbox.recv().await.unwrap();
                receiver.reply(&request, request.bytes.clone()).unwrap();
            };
            let request = sender.request(receiver.id(), "hello", TEST_TIMEOUT);
            let (_, reply) = tokio::join!(reply, request);
            assert_eq!(reply.unwrap(), "hello");
        }
    }
}
