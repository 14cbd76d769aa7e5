//! `rumormill leave` at a node that a program embeds.

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use rumormill::{Admission, Node, Preset, Protocol};
use rumormill_testkit::soon;
use tokio::task::spawn_blocking;

use super::process::run;

#[tokio::test]
async fn leave_runs_a_hook_once_and_exits_with_1_if_it_hangs() {
    for (hangs, deadline, code) in [(false, "20s", 0), (true, "2s", 1)] {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("admin.sock").display().to_string();
        let node = Node::builder("hooks", Admission::Open).preset(Preset::Local);
        let node = node.listen("tcp://127.0.0.1:0").set("admin.socket", &socket);
        let node = node.set("leave.deadline", deadline).start().await.unwrap();
        node.serve(Protocol::streams("stuck/1", (), async |(), _stream| pending().await)).unwrap();
        let runs = Arc::new(AtomicUsize::new(0));
        let counter = runs.clone();
        let hook = node.before_leave("documents", async move |node, _| {
            counter.fetch_add(1, Relaxed);
            if hangs {
                node.open(node.id(), "stuck/1").await?.closed().await;
                pending::<()>().await;
            }
            Ok(())
        });
        hook.unwrap();

        let ended = spawn_blocking(move || run(&["leave", "--admin", &socket])).await.unwrap();
        assert_eq!(ended.code, Some(code), "{ended:?}");
        for text in ["the hook 'documents' has not done its work: it was cut off", "of stuck/1"] {
            assert_eq!(ended.stderr.contains(text), hangs, "{ended:?}");
        }
        soon(node.operator().left()).await;
        node.leave().await;
        assert_eq!(runs.load(Relaxed), 1);
    }
}
