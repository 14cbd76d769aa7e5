//! The source `file`.

use std::{fs, time::Duration};

use rumormill_discovery::{Context, testing::check};
use tokio::time::timeout;

use crate::assert_fails;

#[tokio::test]
async fn a_file_keeps_the_contract_and_reports_its_change() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("my peers");
    let text = format!("file://{}?scheme=tls", path.display());
    assert_fails(&text, "my peers cannot be read").await;
    fs::write(&path, "10.0.0.1\r\nudp://10.0.0.2:2\r\n").unwrap();
    check(&text, &["tls://10.0.0.1:7946", "udp://10.0.0.2:2"]).await;

    let source = Context::new(&text).unwrap().build().unwrap();
    source.candidates().await.unwrap();
    fs::write(&path, "10.0.0.3").unwrap();
    timeout(Duration::from_secs(30), source.changed()).await.unwrap();
    assert_eq!(source.candidates().await.unwrap()[0].to_string(), "tls://10.0.0.3:7946");
    assert_fails(&format!("file://{}", folder.path().display()), "no regular file").await;
}
