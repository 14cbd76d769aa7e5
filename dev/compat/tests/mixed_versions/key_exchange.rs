//! The key exchange with the release is post-quantum.

use rumormill::{Admission, Preset};
use tempfile::tempdir;
use tokio::runtime;

use super::{
    Outcome, TCP,
    node::Node,
    programs::{Programs, Version},
};

pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let old = Node::create(programs, Version::Released, &folder.path().join("old"), TCP, None)?;
    let new =
        Node::create(programs, Version::Current, &folder.path().join("new"), TCP, Some(&old))?;
    new.wait_for("joined", &old.id)?;
    let admin = folder.path().join("new/admin");
    let status = |arguments: &[&str]| -> Outcome<String> {
        let command = [&["status", "--admin", super::node::path_text(&admin)?], arguments].concat();
        Ok(new.own_command(&command)?.finish()?.join("\n"))
    };
    assert!(status(&["--metrics"])?.contains("\nrumormill_classical_peers 0\n"));

    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        let strict = builder.listen(TCP).set("endpoint.require_post_quantum", true).start().await?;
        strict.endpoint().connect(&old.addr.parse()?).await?;
        strict.endpoint().connect(&new.addr.parse()?).await?;
        Ok(())
    })
}
