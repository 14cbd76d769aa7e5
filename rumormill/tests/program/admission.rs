//! Admission as operators see it: the four commands, tickets and lists in files, and defaults.

mod joining;
mod mutual_tls;
mod remedies;

use std::{fs, process::Command, thread, time::Duration};

use tempfile::TempDir;

use crate::program::{
    node::daemon::{Daemon, DaemonCommand},
    process::{DEADLINE, ProcessOutput, run},
};

/// A machine: a home directory, and the commands that its user runs there.
struct Machine(TempDir);

impl Machine {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a folder"))
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn command(&self, line: &str) -> DaemonCommand {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args(line.split(' ')).current_dir(self.0.path());
        DaemonCommand::of(command)
            .env("XDG_STATE_HOME", &self.path(""))
            .env("XDG_RUNTIME_DIR", &self.path(""))
    }

    fn output(&self, line: &str) -> ProcessOutput {
        self.command(line).start().finish()
    }

    /// Runs a command that has to succeed, and returns what it prints.
    fn run(&self, line: &str) -> String {
        let output = self.output(line);
        assert_eq!(output.code, Some(0), "{line}: {output:?}");
        output.stdout.join("\n")
    }

    fn start(&self, line: &str) -> Daemon {
        let node = self.command(line).start();
        node.wait_for_line("ready");
        node
    }

    fn wait_until(&self, line: &str, holds: impl Fn(&str) -> bool) {
        let pause = Duration::from_millis(200);
        let is_so = |_| {
            holds(&self.run(line)) || {
                thread::sleep(pause);
                false
            }
        };
        assert!(
            (0..DEADLINE.as_millis() / pause.as_millis()).any(is_so),
            "{line}: {}",
            self.run(line)
        );
    }

    /// Starts the node `id` with a ticket that `issuer.key` signs. `issue` and `more` are further options.
    fn start_with_ticket(&self, id: &str, issue: &str, more: &str) -> Daemon {
        let (node, issuer) = (self.run(&format!("keygen {id}.key")), self.run("id issuer.key"));
        self.run(&format!(
            "ticket issue --cluster c --key issuer.key --node {node} --out {id}.ticket {issue}"
        ));
        let files = format!("--identity {id}.key --ticket {id}.ticket --admin {id}.sock");
        self.start(&format!("node --cluster c --issuer {issuer} {files} {LOCAL} {more}"))
    }
}

#[test]
fn four_commands_make_a_cluster_and_remove_a_member() {
    let (first, second, third) = (Machine::new(), Machine::new(), Machine::new());
    first.run("init orders --name first --preset local --listen quic://127.0.0.1:0");
    assert!(first.output("init orders").stderr.contains("belongs to a node already"));
    let node = first.start("node");
    let invitation = first.run("invite");
    let invited =
        second.start(&format!("node --join {invitation} --name second --listen 127.0.0.1:0"));
    let joined =
        node.wait_for_stdout(|line| line.starts_with("joined ") && line.ends_with(" \"second\""));

    for (text, reason) in [(&*invitation, "was used before"), (&invitation[..99], "is cut short")] {
        let refused = third.command("node").env("RUMORMILL_INVITATION", text).start().finish();
        assert_eq!(refused.code, Some(2), "{refused:?}");
        assert!(
            refused.stderr.contains(reason) && !refused.stderr.contains(&text[..30]),
            "{refused:?}"
        );
    }
    invited.kill();
    let restarted = second.start("node");
    assert!(second.run("status").contains("\nticket "));
    assert!(second.output("remove first").stderr.contains("cannot revoke"));
    assert_eq!(first.run("remove second"), joined.replace("joined", "removed"));
    assert!(!first.run("members").contains("second"));
    second.wait_until("status --json", |status| status.contains("\"ready\":false"));
    restarted.wait_for_stderr(|line| line.contains("revoked"));
}

#[test]
fn the_four_commands_work_between_network_namespaces_without_root() {
    let machine = Machine::new();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/four-commands.sh");
    let mut command = Command::new("unshare");
    command
        .args(["-Urnmpf", "--mount-proc", "bash", script, env!("CARGO_BIN_EXE_rumormill")])
        .current_dir(machine.0.path());
    match command.output() {
        Ok(done) if done.stdout.starts_with(b"the network is up") => {
            assert!(done.status.success(), "{done:#?}")
        }
        other => rumormill_testkit::skip(format!("there are no network namespaces: {other:?}")),
    }
}

#[test]
fn a_list_that_one_node_reads_reaches_all() {
    let machine = Machine::new();
    machine.run("keygen issuer.key");
    machine.run("ticket revoke --cluster c --key issuer.key --list revoked");
    let a = machine.start_with_ticket("a", "--name a", "--set admission.revocations=revoked");
    let join = format!("--join {}", a.address().trim_start_matches("tcp://"));
    let b = machine.start_with_ticket("b", "--name b", &join);
    let _out = machine.start_with_ticket("out", "--name out", &join);
    let joined =
        b.wait_for_stdout(|line| line.starts_with("joined ") && line.ends_with(" \"out\""));
    machine.run("ticket revoke --cluster c --key issuer.key --list revoked out");
    let id = joined.split(' ').nth(1).unwrap();
    machine.wait_until("members --admin b.sock", |members| !members.contains(id));
}

#[test]
fn revoke_takes_a_name_an_id_or_a_ticket_and_no_rounded_serial() {
    let machine = Machine::new();
    machine.run("keygen issuer.key");
    let node = machine.run("keygen node.key");
    let issue = format!("ticket issue --cluster c --key issuer.key --node {node} --name db");
    let serial = machine.run(&format!("{issue} --out db.ticket"));
    let revoke = "ticket revoke --cluster c --key issuer.key --list";
    for (list, what) in ["db", &node, "db.ticket", &serial].iter().enumerate() {
        machine.run(&format!("{revoke} {list} {what}"));
        assert!(machine.run(&format!("ticket show {list}")).contains(&serial), "{what}");
    }
    let text = machine.run(&format!("{issue} --text"));
    machine.run(&format!("{revoke} text {text}"));
    for (what, reason) in
        [("12345678901234567000", "looks rounded"), ("web", "has issued no ticket")]
    {
        let refused = machine.output(&format!("{revoke} none {what}"));
        assert!(refused.code != Some(0) && refused.stderr.contains(reason), "{refused:?}");
    }
}

#[test]
fn a_message_to_a_name_goes_only_to_the_holder_of_its_ticket() {
    let machine = Machine::new();
    machine.run("keygen issuer.key");
    let a = machine.start_with_ticket("a", "--name a", "--name a");
    let join = format!("--join {} --name db", a.address());
    let _renamed = machine.start_with_ticket("renamed", "--name web", &join);
    let _unnamed = machine.start_with_ticket("unnamed", "--days 9", &join);
    let _holder = machine.start_with_ticket("holder", "--name db", &join);
    machine.wait_until("members --admin a.sock", |it| {
        it.matches(" db ").count() == 2 && it.contains(" web ")
    });
    let holder = machine.run("id holder.key");
    assert!(machine.run("send --admin a.sock --json db first").contains(&holder));
    machine.run("leave --admin holder.sock");
    a.wait_for_stdout(|line| line.starts_with("left "));
    let sent = machine.output("send --admin a.sock --json db second");
    assert!(sent.code != Some(0) || sent.stdout.concat().contains(&holder), "{sent:?}");
}

#[test]
fn the_end_of_a_ticket_is_a_warning_a_metric_and_a_line_of_the_status() {
    let machine = Machine::new();
    machine.run("keygen issuer.key");
    let node = machine.start_with_ticket("a", "--days 1", "--name a");
    node.wait_for_stderr(|line| line.contains("the ticket of this node expires at"));
    assert!(machine.run("status --admin a.sock").contains("\nticket "));
    let metrics = machine.run("status --admin a.sock --metrics");
    assert!(metrics.contains("\nrumormill_ticket_expiry_timestamp_seconds "), "{metrics}");
}

#[test]
fn a_secret_in_a_file_or_a_variable_admits_nodes_and_is_never_shown() {
    let machine = Machine::new();
    let secret = machine.run("secret");
    fs::write(machine.path("secret"), &secret).unwrap();
    let a = machine.start(&format!("node --cluster c --secret-file secret --log debug {LOCAL}"));
    let b = machine
        .command(&format!("node --cluster c --admin off --name b {LOCAL} --join {}", a.address()));
    let b = b.env("RUMORMILL_SECRET", &secret).start();
    b.wait_for_line("ready");
    a.wait_for_stdout(|line| line.starts_with("joined "));
    assert!(machine.output("remove b").stderr.contains("replace the secret"));
    let printed =
        machine.command("config print --set node.cluster=c").env("RUMORMILL_SECRET", &secret);
    let shown = format!("{:?}{}", printed.start().finish(), machine.run("status --json"));
    machine.run("leave");
    assert!(
        shown.contains("admission.secrets")
            && !format!("{shown}{:?}", a.finish()).contains(&secret[9..30])
    );
    assert!(
        !fs::exists(machine.path("rumormill/node.key")).unwrap(),
        "it keeps no state unless it is told to"
    );
}

#[test]
fn the_default_configuration_chooses_no_admission() {
    let machine = Machine::new();
    fs::write(machine.path("node.toml"), run(&["config", "default"]).stdout.join("\n")).unwrap();
    let refused = machine.output("node --config node.toml");
    assert!(
        refused.code == Some(2) && refused.stderr.contains("admission is not set"),
        "{refused:?}"
    );
}

#[test]
fn a_node_has_the_name_of_its_host_and_warns_if_it_is_open_to_the_network() {
    let node = Machine::new().command("node --cluster c --open --admin off --listen :0").start();
    let host = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    assert!(node.wait_for_stdout(|line| line.starts_with("node ")).contains(host.trim()));
    assert!(
        node.address().starts_with("tcp://0.0.0.0:")
            && node.address().starts_with("udp://0.0.0.0:")
    );
    node.wait_for_stderr(|line| line.contains("admission is open"));
}

const LOCAL: &str = "--preset local --listen tcp://127.0.0.1:0";
