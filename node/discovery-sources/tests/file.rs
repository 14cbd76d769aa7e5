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

#[cfg(target_os = "linux")]
#[test]
fn a_file_system_that_hangs_holds_one_reader_and_not_the_runtime() {
    // No server ever answers for this file system.
    const SET_UP: &str = "mount -t tmpfs none /run
        mkdir /run/hung
        exec 3<>/dev/fuse
        mount -i -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 none /run/hung";
    rumormill_testkit::in_namespaces(SET_UP, || {
        let (ended, has_ended) = std::sync::mpsc::sync_channel(1);
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.unwrap().block_on(async {
                let source = Context::new("file:///run/hung/peers").unwrap().build().unwrap();
                for _ in 0..10 {
                    timeout(Duration::from_millis(10), source.candidates()).await.unwrap_err();
                    timeout(Duration::from_millis(10), source.changed()).await.unwrap_err();
                }
            });
            ended.send(()).unwrap();
        });
        has_ended.recv_timeout(Duration::from_secs(30)).expect("the runtime ends");
        let threads = fs::read_dir("/proc/self/task").unwrap().flatten();
        let names = threads.filter_map(|thread| fs::read(thread.path().join("comm")).ok());
        assert!(names.filter(|name| name == b"peers-file\n").count() <= 1);
    });
}
