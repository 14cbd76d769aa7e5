//! Tests of the sockets that redials take.

use std::{collections::HashSet, time::Duration};

use rumormill_transport_api::{Batch, Listener, PathFault, Reader, Target, Transport, Writer};
use rumormill_transport_webtransport::WebTransport;
use tokio::time::timeout;

use crate::support::{WAIT, listen};

#[tokio::test]
async fn peers_that_stall_in_turn_get_new_flows_from_one_further_socket() {
    let dialer = WebTransport::default();
    let mut listeners = Vec::new();
    let mut conns = Vec::new();
    let mut all_sources = HashSet::new();
    for _ in 0..3 {
        let mut listener = listen("").await;
        let target = Target::new(listener.addr().clone());
        let mut old = WAIT.soon(dialer.dial(&target)).await.unwrap();
        // An endpoint waits about so long for an ack.
        assert!(
            timeout(Duration::from_millis(1750), old.reader.recv(&mut Vec::new())).await.is_err()
        );
        let new = WAIT.soon(dialer.redial(&target, PathFault::Stalled)).await.unwrap();
        let mut sources = HashSet::new();
        for mut conn in [old, new] {
            conn.writer.send(&mut Batch::from_iter(["hello"])).await.unwrap();
            let accepted = WAIT.soon(listener.accept()).await.unwrap();
            sources.insert(accepted.info.remote.to_string());
            conns.push((conn, accepted));
        }
        assert_eq!(sources.len(), 2, "the redial has no new flow");
        all_sources.extend(sources);
        listeners.push(listener);
    }
    assert_eq!(all_sources.len(), 2, "{all_sources:?}");
}
