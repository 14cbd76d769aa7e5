//! Whole nodes over the transport.

use rumormill::testing::{TransportCheckError, check_transport};
use transport_line as _;

#[tokio::test]
async fn a_cluster_outlives_its_seed() -> Result<(), TransportCheckError> {
    check_transport(|node, _name| node.listen("line://127.0.0.1:0")).await
}
