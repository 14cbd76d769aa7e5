//! The remedies for stolen credentials and for a lost issuer, step by step as the docs have them.

use std::{fs, process::Command};

use serde_json::Value;

use super::{LOCAL, Machine};
use crate::program::node::daemon::Daemon;

impl Machine {
    fn start_first(&self) -> Daemon {
        self.run(&format!("init orders --name first {LOCAL}"));
        self.start("node")
    }

    fn start_invited(&self, invitation: &str, name: &str) -> Daemon {
        self.start(&format!("node --join {invitation} --name {name} --listen tcp://127.0.0.1:0"))
    }

    fn state(&self, file: &str) -> String {
        self.path(&format!("rumormill/{file}"))
    }

    /// Returns a field of each row of a list of `rumormill admission`.
    fn listed(&self, list: &str, field: &str) -> Vec<String> {
        let records: Value = serde_json::from_str(&self.run("admission --json")).expect("JSON");
        let rows = records[list].as_array().expect("a list").iter();
        rows.map(|row| row[field].as_str().unwrap_or_default().into()).collect()
    }

    fn edit_config(&self, from: &str, to: &str) {
        let text = fs::read_to_string(self.state("node.toml")).expect("a configuration");
        fs::write(self.state("node.toml"), text.replace(from, to)).expect("a writable file");
        self.run("reload");
    }

    fn copy_dir(&self, from: &str, to: &str) {
        let copied = Command::new("cp").args(["-Rp", &self.path(from), &self.path(to)]).status();
        assert!(copied.is_ok_and(|status| status.success()));
    }
}

#[test]
fn what_a_thief_has_done_with_invitations_is_found_and_undone() {
    let [first, thief, late] = [(); 3].map(|()| Machine::new());
    let node = first.start_first();
    let [used, stolen, unknown] = [(); 3].map(|()| first.run("invite"));
    let _thief = thief.start_invited(&used, "thief");
    let open = first.listed("invitations", "id");
    assert_eq!(open.len(), 2);
    node.wait_for_stderr(|line| line.contains("made an invitation") && line.contains(&open[1]));
    node.wait_for_stderr(|line| line.contains("issued a ticket") && line.contains("thief"));

    assert_eq!(first.run(&format!("cancel {stolen}")), format!("cancelled {}", open[0]));
    let refused = first.output(&format!("cancel {used}"));
    assert!(refused.code == Some(1) && refused.stderr.contains("rumormill remove"), "{refused:?}");
    assert_eq!(first.run("cancel --all"), format!("cancelled {}", open[1]));
    for invitation in [stolen, unknown] {
        let refused = late.output(&format!("node --join {invitation} --listen tcp://127.0.0.1:0"));
        assert!(refused.stderr.contains("was cancelled"), "{refused:?}");
    }

    assert_eq!(first.listed("tickets", "name"), ["first", "thief"]);
    for _ in 0..2 {
        let removed = first.output("remove thief");
        let says = ["only this node knows", "a copy of the issuer's key"];
        assert!(
            removed.code == Some(0) && says.iter().all(|it| removed.stderr.contains(it)),
            "{removed:?}"
        );
    }
    node.wait_for_stderr(|line| line.contains("removed a node") && line.contains("thief"));
    let table = first.run("admission");
    let (tickets, removals) = table.split_once("REMOVED").unwrap();
    assert!(tickets.starts_with("no open invitations") && !tickets.contains("thief"), "{table}");
    assert!(removals.contains(" thief "), "{table}");
}

#[test]
fn the_key_of_the_issuer_is_replaced_while_the_cluster_runs() {
    let [first, second] = [(); 2].map(|()| Machine::new());
    let _first = first.start_first();
    let member = second.start_invited(&first.run("invite"), "second");
    let old = first.run("id rumormill/issuer.key");

    let new = first.run("keygen new.key");
    for machine in [&first, &second] {
        machine.edit_config("issuers = [", &format!("issuers = [\"{new}\", "));
    }
    fs::rename(first.path("new.key"), first.state("issuer.key")).unwrap();
    first.run("reload");
    first.run("cancel --all");
    first.wait_until("admission", |table| table.matches(&new[..13]).count() == 2);
    for machine in [&first, &second] {
        machine.edit_config(&format!(", \"{old}\""), "");
    }

    member.kill();
    let _member = second.start("node");
    assert_eq!(second.listed("tickets", "issuer"), [new.clone(), new]);
}

#[test]
fn an_offline_issuer_is_replaced_while_the_cluster_runs() {
    let machine = Machine::new();
    let [old, new] = ["old", "new"].map(|key| machine.run(&format!("keygen {key}.key")));
    let list = |issuers: &[&str]| {
        fs::write(machine.path("c.toml"), format!("admission.issuers = {issuers:?}")).unwrap();
    };
    let issue = |key: &str, name: &str| {
        let node = machine.run(&format!("id {name}.key"));
        let ticket = format!("--node {node} --name {name} --out {name}.ticket");
        machine.run(&format!("ticket issue --cluster c --key {key}.key {ticket}"));
    };
    let start = |name: &str, join: &str| {
        machine.run(&format!("keygen {name}.key"));
        issue("old", name);
        let files = format!("--identity {name}.key --ticket {name}.ticket --admin {name}.sock");
        machine.start(&format!("node --config c.toml --cluster c {files} {LOCAL}{join}"))
    };
    let reload = || ["a", "b"].map(|name| machine.run(&format!("reload --admin {name}.sock")));
    list(&[&old]);
    let a = start("a", "");
    let _b = start("b", &format!(" --join {}", a.address()));

    list(&[&old, &new]);
    reload();
    for name in ["a", "b"] {
        issue("new", name);
    }
    for name in ["a", "b"] {
        let command = format!("admission --admin {name}.sock");
        machine.wait_until(&command, |table| table.matches(&new[..13]).count() == 2);
    }
    list(&[&new]);
    reload();
    machine.run("send --admin a.sock b hello");
}

#[test]
fn a_name_with_two_keys_is_reported_and_removes_neither() {
    let [first, second] = [(); 2].map(|()| Machine::new());
    let _first = first.start_first();
    let _second = second.start_invited(&first.run("invite"), "db");
    let holder = second.run("id rumormill/node.key");
    let other = first.run("keygen other.key");
    let issue = "ticket issue --cluster orders --key rumormill/issuer.key --name db --out ticket";
    let issued = first.output(&format!("{issue} --node {other}"));
    assert!(issued.code == Some(0) && issued.stderr.contains(&holder), "{issued:?}");
    let refused = first.output("remove db");
    assert!(refused.code != Some(0) && refused.stderr.contains(&other), "{refused:?}");
    first.run(&format!("remove {other}"));
    assert!(first.run("remove db").contains(&holder));
}

#[test]
fn an_issuer_is_restored_from_its_backup() {
    let [first, second, third] = [(); 3].map(|()| Machine::new());
    let node = first.start_first();
    let member = second.start_invited(&first.run("invite"), "second");
    let _third = third.start_invited(&first.run("invite"), "third");
    let remembered = || fs::read_to_string(first.state("members")).unwrap_or_default();
    first.wait_until("members", |_| remembered().matches("node1").count() == 2);
    first.copy_dir("rumormill", "backup");
    let removed = first.output("remove third");
    assert!(removed.stderr.contains(" of 1 other live members"), "{removed:?}");
    second.wait_until("admission", |table| table.contains("REMOVED"));

    node.kill();
    fs::remove_dir_all(first.state("")).unwrap();
    first.copy_dir("backup", "rumormill");
    fs::write(first.state("revocations"), "damaged").unwrap();
    let node = first.start(&format!("node --join {}", member.address()));
    node.wait_for_stderr(|line| line.contains("revocations is damaged"));
    assert_eq!(first.listed("removals", "name"), ["third"]);
    node.wait_for_stdout(|line| line.starts_with("joined ") && line.ends_with("\"second\""));
    first.run("leave");
    assert!(!node.finish().stdout.concat().contains("third"));
}

#[test]
fn a_restored_issuer_cancels_the_open_invitations_once_for_each_copy() {
    let first = Machine::new();
    let restart = |node: Daemon, is_restored| {
        first.run("leave");
        node.finish();
        if is_restored {
            first.copy_dir("rumormill", "backup");
            fs::remove_dir_all(first.state("")).unwrap();
            fs::rename(first.path("backup"), first.path("rumormill")).unwrap();
        }
        first.start("node")
    };
    let mut node = first.start_first();
    for _ in 0..2 {
        first.run("invite");
        node = restart(node, false);
        assert_eq!(first.listed("invitations", "id").len(), 1);
        node = restart(node, true);
        node.wait_for_stderr(|line| line.contains("has cancelled its open invitations"));
        assert_eq!(first.listed("invitations", "id"), [""; 0]);
    }
}

#[test]
fn a_restored_issuer_warns_if_no_member_replies() {
    let first = Machine::new();
    first.run(&format!("init orders {LOCAL}"));
    first.copy_dir("rumormill", "backup");
    for (dir, warns) in [("rumormill", false), ("backup", true)] {
        let node = first.start(&format!("node --state-dir {dir} --admin node.sock"));
        first.run("leave --admin node.sock");
        assert_eq!(node.finish().stderr.contains("lacks later removals"), warns, "{dir}");
    }
}
