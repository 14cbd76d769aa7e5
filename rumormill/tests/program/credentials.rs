//! Secrets and passwords reach no child process, no other user and no log.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use crate::program::{node::daemon::DaemonCommand, process::run};

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).expect("a mode");
}

#[test]
fn no_program_of_a_node_inherits_its_secret() {
    let folder = tempfile::tempdir().unwrap();
    let script = folder.path().join("script");
    let text = "echo \"$1 has $(env | grep -ci rmsecret1) secrets and $OTHER\" >&2; exit 1";
    fs::write(&script, text).unwrap();
    let secret = run(&["secret"]).stdout.concat();
    for (option, scheme) in [("--join", "stdio"), ("--discover", "exec")] {
        let addr = format!("{scheme}:///bin/sh?args={}%20{scheme}", script.display());
        let node = DaemonCommand::new().args(&["--cluster", "c", "--admin", "off", option, &addr]);
        let node = node.env("RUMORMILL_SECRET", &secret).env("COPY", &format!("a={secret}"));
        let node = node.env("OTHER", "others").start();
        let line = node.wait_for_stderr(|line| line.contains(&format!("{scheme} has ")));
        assert!(line.contains("has 0 secrets and others"), "{line}");
    }
}
