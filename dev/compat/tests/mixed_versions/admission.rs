//! Secrets, invitations and removals work between the versions, and each starts from the state directory
//! of the other one.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::Path,
};

use tempfile::tempdir;

use super::{
    Outcome,
    node::{Node, path_text},
    process::Process,
    programs::{
        Programs,
        Version::{self, Current, Released},
    },
};

/// Nodes of both versions have one secret. A node of each version removes one of the other.
pub(crate) fn check_secret(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let file = folder.path().join("secret");
    fs::write(&file, Process::start(programs.path(Released), &["secret"])?.finish()?.concat())?;
    fs::set_permissions(&file, Permissions::from_mode(0o600))?;
    let secret = ["--cluster", "mixed", "--preset", "local", "--secret-file", path_text(&file)?];
    let released = start(programs, Released, folder.path(), "released", &secret)?;
    let joining = [&secret[..], &["--join", &released.addr]].concat();
    let current = start(programs, Current, folder.path(), "current", &joining)?;
    for (remover, other, name) in [(&released, &current, "a"), (&current, &released, "b")] {
        let removed = start(programs, other.version, folder.path(), name, &joining)?;
        check_removal(remover, other, &removed, name)?;
    }
    check_replacement(&released, current)
}

/// An issuer of this version invites two nodes of the other one, and removes one of them.
pub(crate) fn check_invitations(programs: &Programs, version: Version) -> Outcome {
    let folder = tempdir()?;
    let dir = folder.path().join("issuer");
    let init = ["init", "mixed", "--preset", "local", "--listen", LISTEN, "--state-dir"];
    Process::start(programs.path(version), &[&init[..], &[path_text(&dir)?]].concat())?.finish()?;
    let issuer = start(programs, version, folder.path(), "issuer", &[])?;
    let invite = |name| {
        let is_invitation = |line: &str| line.starts_with("rm1").then(|| line.to_owned());
        let invitation = issuer.command(&["invite"])?.wait_for_line("invitation", is_invitation)?;
        start(programs, version.other(), folder.path(), name, &["--join", &invitation])
    };
    let invited = invite("invited")?;
    check_removal(&issuer, &invited, &invite("removed")?, "removed")?;
    check_replacement(&issuer, invited)
}

/// Starts a node whose state directory and admin socket are in `folder`.
fn start(
    programs: &Programs,
    version: Version,
    folder: &Path,
    name: &str,
    further: &[&str],
) -> Outcome<Node> {
    let dir = folder.join(name);
    let admin = dir.with_extension("admin");
    let paths = ["--state-dir", path_text(&dir)?, "--admin", path_text(&admin)?];
    let arguments = [&paths, &["--name", name, "--listen", LISTEN], further].concat();
    Node::start(programs, version, &admin, &arguments)
}

/// One node removes a member by its name, and the revocation reaches the other node.
fn check_removal(remover: &Node, other: &Node, removed: &Node, name: &str) -> Outcome {
    [remover, other].iter().try_for_each(|node| node.wait_for("joined", &removed.id))?;
    remover.ask(&["remove", name])?;
    other.wait_for("left", &removed.id)?;
    assert!(removed.ask(&["join", &other.addr]).is_err(), "a removed node has joined");
    Ok(())
}

/// The other version starts from the state directory of a node, and is the same member.
fn check_replacement(observer: &Node, node: Node) -> Outcome {
    let id = node.id.clone();
    let replaced = node.replace()?;
    assert_eq!(replaced.id, id);
    observer.wait_for("returned", &id)
}

const LISTEN: &str = "tcp://127.0.0.1:0";
