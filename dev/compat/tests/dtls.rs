//! Whole nodes over `dtls`. It is no default feature, so the tests of the crate `rumormill` do not link it.

use rumormill::testing::{TransportCheckError, check_transport};
use rumormill_transport_dtls as _;

#[tokio::test]
async fn a_cluster_outlives_its_seed() -> Result<(), TransportCheckError> {
    check_transport(|node, _name| node.listen("dtls://127.0.0.1:0")).await
}
