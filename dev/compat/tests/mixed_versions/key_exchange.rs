//! A node counts members of the release, whose key exchange is classical, and can refuse them.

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
    assert!(status(&[])?.contains("1 peer without the post-quantum key exchange"));
    assert!(status(&["--metrics"])?.contains("\nrumormill_classical_peers 1\n"));

    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        let strict = builder.listen(TCP).set("endpoint.require_post_quantum", true).start().await?;
        let error =
            strict.endpoint().connect(&old.addr.parse()?).await.expect_err("it is classical");
        assert!(error.to_string().contains("upgrade it to 0.14"), "{error}");
        strict.endpoint().connect(&new.addr.parse()?).await?;
        Ok(())
    })
}
