//! A client calls the members of a release, and follows through a member of either version.

use rumormill::{Admission, Preset, protocol::ErrorKind};
use tempfile::tempdir;
use tokio::{runtime, time::timeout};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{Programs, Version},
};

pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("released");
    let released = Node::create(programs, Version::Released, &folder, "tcp://127.0.0.1:0", None)?;
    let builder = || {
        rumormill::Node::builder("mixed", Admission::Open)
            .preset(Preset::Local)
            .join(&released.addr)
    };
    let follow = async {
        let id = released.id.parse()?;
        let client = builder().start_client().await?;
        client.wait_for(|view| view.ready().get(id).is_some()).await;

        let current = builder().listen("tcp://127.0.0.1:0").start().await?;
        current.synced().await;
        let client = builder().join_all(current.addresses()).start_client().await?;
        client.wait_for(|view| view.ready().get(id).is_some()).await;
        let error = client.call_bytes(id, "none/1", "").await.err().and_then(|error| error.kind());
        assert_eq!(error, Some(ErrorKind::UnknownProtocol));
        Outcome::Ok(())
    };
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { timeout(DEADLINE, follow).await })??;
    check_nothing_is_malformed(&released, "rumormill_")
}
