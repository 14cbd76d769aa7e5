//! Counts the allocations of a small call, with both nodes on this thread.

use std::time::Duration;

use bytes::Bytes;
use rumormill::{Admission, Node, Protocol, Secret};
use rumormill_benches::{Outcome, echo::Echo};
use tokio::time::timeout;

use crate::counting_allocator::allocations;

/// Returns the median over all calls, which leaves out what gossip allocates meanwhile.
pub(crate) async fn measure() -> Outcome<u64> {
    let secret = Secret::generate();
    let builder = || Node::builder("allocations", Admission::secret(secret.clone()));
    let echo = Protocol::calls((), async |(), _, Echo(body)| Ok(body));
    let server = builder().listen("tcp://127.0.0.1:0").serve(echo).start().await?;
    let client = builder().join(server.addresses()[0].to_string().as_str()).start().await?;
    timeout(JOIN_TIMEOUT, client.wait_for_members(|members| !members.is_empty())).await?;

    let body = Bytes::from(vec![7; 64]);
    let mut counts = Vec::with_capacity(CALLS);
    for _ in 0..CALLS {
        let before = allocations();
        client.call(server.id(), Echo(body.clone())).await?;
        counts.push(allocations() - before);
    }
    counts.sort_unstable();
    Ok(counts[CALLS / 2])
}

const CALLS: usize = 10_001;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
