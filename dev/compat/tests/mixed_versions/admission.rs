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
    let issuer = start_issuer(programs, version, folder.path())?;
    let invite = |name| {
        start(programs, version.other(), folder.path(), name, &["--join", &invitation(&issuer)?])
    };
    let invited = invite("invited")?;
    check_removal(&issuer, &invited, &invite("removed")?, "removed")?;
    check_replacement(&issuer, invited)
}

/// The release keeps to what this version has written into the state directory of an issuer, and this
/// version reads it again afterwards.
pub(crate) fn check_rollback(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let issuer = start_issuer(programs, Current, folder.path())?;
    let admin = issuer.admin.clone();
    let run = |arguments: &[&str]| {
        Process::start(programs.path(Current), &[arguments, &["--admin", &admin]].concat())?
            .finish()
    };
    let [used, cancelled] = [invitation(&issuer)?, invitation(&issuer)?];
    let removed = start(programs, Current, folder.path(), "removed", &["--join", &used])?;
    run(&["remove", "removed"])?;
    run(&["cancel", &cancelled])?;
    // This ticket has a lifetime of its own in the ledger.
    let key = folder.path().join("issuer/issuer.key");
    let guest = folder.path().join("guest");
    let id = Process::start(programs.path(Current), &["keygen", path_text(&guest)?])?.finish()?;
    let id = id.into_iter().find(|line| line.starts_with("node1")).ok_or("no id")?;
    let issue =
        ["ticket", "issue", "--cluster", "mixed", "--name", "guest", "--text", "--node", &id];
    Process::start(programs.path(Current), &[&issue[..], &["--key", path_text(&key)?]].concat())?
        .finish()?;

    // The invitations have its address.
    let issuer = issuer.with_same_port().replace()?;
    assert!(removed.ask(&["join", &issuer.addr]).is_err(), "a removed node has joined");
    for (invitation, reason) in [(&used, "was used before"), (&cancelled, "was cancelled")] {
        let late = start(programs, Released, folder.path(), "late", &["--join", invitation]);
        let error = late.err().ok_or("the invitation has worked")?.to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert!(issuer.ask(&["remove", "guest"])?.contains(&id));

    let _issuer = issuer.replace()?;
    let listed = run(&["admission"])?.join("\n");
    let (_, removals) = listed.split_once("REMOVED").ok_or("no removals")?;
    assert!(removals.contains(&removed.id) && removals.contains(&id), "{listed}");
    Ok(())
}

fn start_issuer(programs: &Programs, version: Version, folder: &Path) -> Outcome<Node> {
    let dir = folder.join("issuer");
    let init = ["init", "mixed", "--preset", "local", "--listen", LISTEN, "--state-dir"];
    Process::start(programs.path(version), &[&init[..], &[path_text(&dir)?]].concat())?.finish()?;
    start(programs, version, folder, "issuer", &[])
}

fn invitation(issuer: &Node) -> Outcome<String> {
    let is_invitation = |line: &str| line.starts_with("rm1").then(|| line.to_owned());
    issuer.command(&["invite"])?.wait_for_line("invitation", is_invitation)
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
