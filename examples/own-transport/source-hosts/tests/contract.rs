//! The source keeps the contract.

use source_hosts as _;

#[tokio::test]
async fn the_lines_with_the_name_are_found() {
    let expected = ["tcp://10.0.0.1:7946", "tcp://[fd00::3]:7946"];
    rumormill_discovery::testing::check("hosts://orders?path=tests/hosts", &expected).await;
}
