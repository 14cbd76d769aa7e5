//! Nodes start from the state directories that releases have written, as after an upgrade.
//!
//! `state_dirs/fixtures/README.md` says what the directories hold.
#![cfg(unix)]

mod network;

use std::{
    error::Error,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    time::Duration,
};

use rumormill::{
    Admission, Node, NodeBuilder, NodeId, Preset, Readiness, Setup, SetupError,
    tickets::{IssueRefusal, StateDir},
};
use rumormill_host::tickets::Ledger;
use rumormill_transport_mem::Network;
use tempfile::{TempDir, tempdir};
use tokio::time::timeout;

#[tokio::test(start_paused = true)]
async fn an_issuer_and_its_invited_node_form_their_cluster_again() -> Outcome {
    for release in RELEASES {
        let machines = Machines::new(release)?;
        let invited = machines.start("invited").await?;
        let issuer = machines.start("issuer").await?;
        check_cluster(&issuer, &invited).await?;

        let ledger = Ledger::of_key(&machines.path("issuer/issuer.key")).tickets()?;
        let holders: Vec<_> = ledger.iter().map(|ticket| (&*ticket.name, ticket.node)).collect();
        assert_eq!(
            holders,
            [("invited", machines.id("invited")?), ("removed", machines.id("removed")?)]
        );
        assert_eq!(invited.endpoint().ticket(), fs::read(fixture(release, "invited/node.ticket"))?);
        assert_eq!(invited.operator().ticket_expires().map(|end| end.0), Some(ledger[0].not_after));
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn nodes_with_a_secret_find_each_other_by_the_members_that_they_remember() -> Outcome {
    for release in RELEASES {
        let machines = Machines::new(release)?;
        let first = machines.start("first").await?;
        let second = machines.start("second").await?;
        check_cluster(&first, &second).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn each_node_remembers_its_members() -> Outcome {
    for release in RELEASES {
        for name in ["issuer", "invited", "first", "second"] {
            let machines = Machines::new(release)?;
            let node = machines.start(name).await?;
            let lines = fs::read_to_string(fixture(release, name).join("members"))?;
            let expected = lines.lines().filter(|line| !line.starts_with('#')).count();
            let mut ticks = tokio::time::interval(Duration::from_millis(10));
            let remembered = async {
                loop {
                    ticks.tick().await;
                    let mut sources = node.operator().sources().into_iter();
                    if let Some(it) = sources.find(|it| &*it.source == "remembered" && it.found > 0)
                    {
                        return it;
                    }
                }
            };
            let source = timeout(DEADLINE, remembered).await?;
            assert_eq!(
                (source.found, source.skipped, source.problem),
                (expected, 0, None),
                "{name}"
            );
        }
    }
    Ok(())
}

/// No other member runs, so the node knows of the removal only from its file.
#[tokio::test(start_paused = true)]
async fn a_removed_node_stays_out_because_of_the_saved_revocations() -> Outcome {
    for release in RELEASES {
        let pairs = [
            ("issuer", "removed"),
            ("invited", "removed"),
            ("first", "third"),
            ("second", "third"),
        ];
        for (member, removed) in pairs {
            for has_file in [true, false] {
                let machines = Machines::new(release)?;
                // Since 0.4, a node also restores its own removals from its journal.
                if release != "v0_3" {
                    fs::remove_file(machines.path(member).join("journal"))?;
                }
                if !has_file {
                    fs::remove_file(machines.path(member).join("revocations"))?;
                }
                let node = machines.start(member).await?;
                let removed = machines.start(removed).await?;
                let joined =
                    timeout(DEADLINE, removed.operator().join(&node.addresses()[0])).await?;
                assert_eq!(joined.is_err(), has_file, "{member}: {joined:?}");
                assert!(
                    !has_file || node.gossip().members().iter().all(|it| it.node != removed.id())
                );
            }
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn an_open_invitation_still_works_and_a_used_one_does_not() -> Outcome {
    for release in RELEASES {
        let machines = Machines::new(release)?;
        // The note would show that the fixture is a copy, whose invitations the issuer cancels.
        fs::remove_file(machines.path("issuer/node.key.origin")).ok();
        let issuer = machines.start("issuer").await?;
        let refused = machines.redeem("used.invitation").await?;
        assert!(matches!(refused, Err(SetupError::Refused(IssueRefusal::Used))), "{refused:?}");
        let dir = machines.redeem("open.invitation").await??;
        let new = machines.launch(NodeBuilder::from_state_dir(&dir)).await?;
        check_cluster(&issuer, &new).await?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_starts_draining_because_of_its_file() -> Outcome {
    for release in ["v0_6", "v0_12"] {
        for (has_file, readiness) in [(true, Readiness::Draining), (false, Readiness::Starting)] {
            let machines = Machines::new(release)?;
            if !has_file {
                fs::remove_file(machines.path("drained/drained"))?;
            }
            let node = machines.start("drained").await?;
            assert_eq!(node.state().local().readiness(), readiness);
        }
    }
    Ok(())
}

/// A copy of the fixture, and a network for its nodes.
struct Machines {
    folder: TempDir,
    network: Network,
}

impl Machines {
    fn new(release: &str) -> Outcome<Self> {
        let folder = tempdir()?;
        copy(&fixture(release, ""), folder.path())?;
        Ok(Self { folder, network: Network::new(1) })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Returns the id that the release has printed for a node.
    fn id(&self, name: &str) -> Outcome<NodeId> {
        let ids = fs::read_to_string(self.path("ids.txt"))?;
        let id = ids.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        Ok(id.ok_or("no such node")?.parse()?)
    }

    /// Starts a node of the fixture, and checks that it is the same node as before.
    async fn start(&self, name: &str) -> Outcome<Node> {
        let dir = StateDir::new(self.path(name));
        let with_secret = [("first", 7004), ("second", 7005), ("third", 7006), ("drained", 7007)];
        let builder = if let Some((_, port)) = with_secret.iter().find(|(it, _)| *it == name) {
            let secret = fs::read_to_string(self.path("cluster.secret"))?.trim().parse()?;
            Node::builder("pods", Admission::secret(secret))
                .name(name)
                .preset(Preset::Local)
                .listen(format!("tcp://127.0.0.1:{port}"))
                .state_dir(dir.path())
        } else {
            NodeBuilder::from_state_dir(&dir)
        };
        let builder =
            if name == "drained" { builder.set("node.health_ttl", "1h") } else { builder };
        let node = self.launch(builder).await?;
        assert_eq!((&*node.name(), node.id()), (name, self.id(name)?));
        Ok(node)
    }

    async fn launch(&self, builder: NodeBuilder) -> Outcome<Node> {
        Ok(builder.registry(network::registry(&self.network)?).start().await?)
    }

    /// Fills a new state directory by the invitation in a file.
    async fn redeem(&self, file: &str) -> Outcome<Result<StateDir, SetupError>> {
        let invitation = fs::read_to_string(self.path(file))?.trim().parse()?;
        let dir = StateDir::new(self.path(file).with_extension("node"));
        let mut setup = Setup::default();
        setup.listen.push("tcp://127.0.0.1:0".parse()?);
        let joined = dir.join(&invitation, &setup, network::registry(&self.network)?).await;
        Ok(joined.map(|_| dir))
    }
}

/// Waits until each of two nodes has the other as a live member, under its name.
async fn check_cluster(one: &Node, other: &Node) -> Outcome {
    for (node, member) in [(one, other), (other, one)] {
        let listed = node.state().wait_for(|view| view.get(member.id()).is_some());
        let view = timeout(DEADLINE, listed).await?.ok_or("the node has stopped")?;
        assert_eq!(view.get(member.id()).map(|it| it.name()), Some(&*member.name()));
        assert_eq!(view.len(), 2);
    }
    Ok(())
}

fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/state_dirs/fixtures").join(release).join(name)
}

/// Copies a folder for its owner alone, since git keeps no modes and a key must not be readable by others.
fn copy(from: &Path, to: &Path) -> Outcome {
    if !from.is_dir() {
        fs::copy(from, to)?;
        return Ok(fs::set_permissions(to, Permissions::from_mode(0o600))?);
    }
    fs::create_dir_all(to)?;
    fs::set_permissions(to, Permissions::from_mode(0o700))?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

const RELEASES: [&str; 4] = ["v0_3", "v0_4", "v0_6", "v0_12"];
/// The deadline of everything that is waited for, in virtual time.
const DEADLINE: Duration = Duration::from_secs(60);
