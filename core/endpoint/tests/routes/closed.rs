//! Tests of calls after the endpoint was closed.

use rumormill_endpoint::{Class, Error, SendError};
use rumormill_transport_mem::Network;
use tokio::time::Duration;

use crate::routes::node::Node;

#[tokio::test(start_paused = true)]
async fn a_closed_endpoint_neither_listens_nor_connects() {
    let network = Network::new(7);
    let a = Node::start(&network, "a", 1, &["tcp"]).await;
    let b = Node::start(&network, "b", 2, &["tcp"]).await;
    a.endpoint.connect(&b.at[0]).await.expect("both are open");
    a.endpoint.close(Duration::from_secs(1)).await;
    let free = "tcp://a-tcp:2".parse().expect("an address");
    let listened = a.endpoint.listen(&free).await;
    assert!(matches!(listened, Err(Error::Closed)), "{listened:?}");
    let connected = a.endpoint.connect(&b.at[0]).await;
    assert!(matches!(connected, Err(Error::Closed)), "{connected:?}");
    let sent = a.endpoint.send(b.id(), Class::Bulk, "too late");
    assert_eq!(sent, Err(SendError::Closed));
}
