//! A client calls the members of a release, and follows through one that serves clients.

use rumormill::{Admission, FollowError, Preset, StartError, protocol::ErrorKind};
use tempfile::tempdir;
use tokio::{runtime, time::timeout};

use super::{
    DEADLINE, Outcome,
    long_messages::check_nothing_is_malformed,
    node::Node,
    programs::{Programs, Version, is_older},
};

pub(crate) fn check(programs: &Programs, release: &str) -> Outcome {
    let folder = tempdir()?;
    let folder = folder.path().join("released");
    let released = Node::create(programs, Version::Released, &folder, "tcp://127.0.0.1:0", None)?;
    let has_protocols = !is_older(release, "0.3");
    let serves_clients = !is_older(release, "0.4");
    let builder = || {
        rumormill::Node::builder("mixed", Admission::Open)
            .preset(Preset::Local)
            .join(&released.addr)
    };
    let follow = async {
        let id = released.id.parse()?;
        if serves_clients {
            let client = builder().start_client().await?;
            client.wait_for(|view| view.ready().get(id).is_some()).await;
        } else {
            let error = builder().start_client().await.err().ok_or("the release serves clients")?;
            assert!(
                matches!(error, StartError::Client(FollowError::Unsupported { .. })),
                "{error}"
            );
        }

        let current = builder().listen("tcp://127.0.0.1:0").start().await?;
        current.synced().await;
        let client = builder().join_all(current.addresses()).start_client().await?;
        client.wait_for(|view| view.ready().get(id).is_some()).await;
        let error = client.call_bytes(id, "none/1", "").await.err().and_then(|error| error.kind());
        let kind = if has_protocols { ErrorKind::UnknownProtocol } else { ErrorKind::Unsupported };
        assert_eq!(error, Some(kind));
        Outcome::Ok(())
    };
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { timeout(DEADLINE, follow).await })??;
    if has_protocols { check_nothing_is_malformed(&released, "rumormill_") } else { Ok(()) }
}
