//! What docs/operate/admission.md tells the operator of a machine that joins, run as it is written there.

use std::{fs, net::TcpListener, process::Command};

use rustix::process::Signal;

use super::{LOCAL, Machine};
use crate::program::node::daemon::Daemon;

impl Machine {
    /// Makes and starts the first node of a cluster.
    fn first() -> (Self, Daemon) {
        let machine = Self::new();
        machine.run(&format!("init orders --name first {LOCAL}"));
        let node = machine.start("node");
        (machine, node)
    }

    /// Runs a command that has to fail for this reason, and returns what it prints.
    fn refused(&self, line: &str, reason: &str) -> String {
        let output = self.output(line);
        assert!(output.code != Some(0) && output.stderr.contains(reason), "{line}: {output:?}");
        format!("{output:?}")
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("a file");
    }

    fn has(&self, name: &str) -> bool {
        fs::exists(self.path(name)).expect("a folder")
    }
}

fn stop(node: Daemon) -> String {
    node.signal(Signal::TERM);
    node.finish().stderr
}

#[test]
fn a_refused_option_saves_nothing_and_uses_no_invitation() {
    let ((first, _node), second) = (Machine::first(), Machine::new());
    second.refused("init orders --advertise 0.0.0.0", "which no node can dial");
    let join = format!("node --join {}", first.run("invite"));
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for (options, reason) in [
        ("--advertise 0.0.0.0", "--advertise: advertise is"),
        ("--set gossip.packet=1", "gossip.packet is"),
        ("--open", "leave out the option for admission"),
        (&format!("--listen tcp://{}", taken.local_addr().unwrap()), "choose another --listen"),
        ("--name first --listen 127.0.0.1:0", "--name"),
    ] {
        second.refused(&format!("{join} {options}"), reason);
        assert!(!second.has("rumormill/version"), "{options}");
    }
    let list = second.path("revoked");
    first.run(&format!("ticket revoke --cluster orders --key rumormill/issuer.key --list {list}"));
    second.start(&format!("{join} --listen 127.0.0.1:0 --set admission.revocations=revoked"));
}

#[test]
fn a_lost_ticket_is_replaced_and_a_node_is_reset() {
    let ((first, _node), second) = (Machine::first(), Machine::new());
    let join = || format!("node --join {} --name second --listen 127.0.0.1:0", first.run("invite"));
    stop(second.start(&join()));
    let id = second.run("id rumormill/node.key");
    for machine in [&first, &second] {
        machine.run("config check");
        machine.run("config check rumormill/node.toml");
        fs::copy(machine.path("rumormill/node.toml"), machine.path("new.toml")).unwrap();
        machine.run("config check new.toml --against rumormill/node.toml");
    }

    second.write("rumormill/node.ticket", "");
    second.refused("node", "`rumormill node --join`");
    let node = second.start(&join());
    assert_eq!(second.run("id rumormill/node.key"), id);

    second.refused(&join().replace("second", "third"), "stop it first");
    assert_eq!(second.run("id rumormill/node.key"), id);
    second.refused("reset", "stop it first");
    stop(node);
    second.run("reset");
    assert!(!second.has("rumormill/node.key"));
    first.run("remove second");
    second.start(&join());
    assert_ne!(second.run("id rumormill/node.key"), id);
}

#[test]
fn an_old_invitation_in_the_environment_keeps_no_node_from_starting() {
    let ((first, _node), other) = (Machine::first(), Machine::new());
    let invitation = first.run("invite");
    other.run(&format!("init other {LOCAL}"));
    other.refused(&format!("node --join {invitation}"), "`rumormill reset`");
    other.refused("reset", "`rumormill reset --force`");
    let open = format!("node --cluster c --open {LOCAL}");
    for (line, text) in [("node", &*invitation), ("node", &invitation[..99]), (&open, &invitation)]
    {
        let node = other.command(line).env("RUMORMILL_INVITATION", text).start();
        node.wait_for_line("ready");
        assert!(stop(node).contains("RUMORMILL_INVITATION is ignored"));
    }
    other.run("reset --force");
    other.start(&format!("node --join {invitation} --listen 127.0.0.1:0"));
}

#[test]
fn a_clone_of_the_first_node_does_not_ignore_an_invitation_in_the_environment() {
    let ((first, _node), clone) = (Machine::first(), Machine::new());
    let invitation = first.run("invite");
    let copied =
        Command::new("cp").args(["-Rp", &first.path("rumormill"), &clone.path("")]).status();
    assert!(copied.is_ok_and(|status| status.success()));
    let start = || {
        clone.command("node --listen 127.0.0.1:0").env("RUMORMILL_INVITATION", &invitation).start()
    };
    start().wait_for_stderr(|line| line.contains("`rumormill reset --force`"));
    clone.run("reset --force");
    start().wait_for_line("ready");
}

#[test]
fn a_secret_or_an_invitation_in_the_wrong_place_is_not_shown() {
    let (machine, _node) = Machine::first();
    for text in [machine.run("secret"), machine.run("invite")] {
        for line in [
            "TEXT",
            "join TEXT",
            "join tcp://TEXT:1",
            "remove TEXT",
            "init TEXT --state-dir new",
            "node TEXT",
            "node --config TEXT",
            "node --cluster TEXT --open",
            "node --cluster c --open --join TEXT",
            "node --cluster c --open --join TEXT:1",
            "node --cluster c --secret-file TEXT",
            "node --cluster c --issuer TEXT",
            "config print --set node.metadata=TEXT",
        ] {
            let shown = machine.refused(&line.replace("TEXT", &text), "");
            assert!(!shown.contains(&text[12..30]), "{line}: {shown}");
        }
    }
}

#[test]
fn a_secret_is_replaced_in_three_steps_that_the_status_shows() {
    let machine = Machine::new();
    let (old, new) = (machine.run("secret"), machine.run("secret"));
    machine.write("secret", &old);
    let node = format!("node --cluster c {LOCAL} --secret-file secret");
    let a = machine.command(&node).env("RUMORMILL_SECRET", &old).start();
    a.wait_for_stderr(|line| line.contains("RUMORMILL_SECRET is ignored"));
    let join = format!("--join {}", a.address());
    let b = machine.start(&format!("{node} --admin b.sock {join}"));
    for secrets in [format!("{old}\n{new}"), format!("{new}\n{old}"), new] {
        machine.write("secret", &secrets);
        for (node, reload) in [(&a, "reload"), (&b, "reload --admin b.sock")] {
            machine.run(reload);
            node.wait_for_stderr(|line| line.starts_with("reloaded: admission.secrets: "));
        }
        machine.wait_until("status", |status| {
            let shown = status.lines().find_map(|line| line.strip_prefix("secrets"));
            let shown: Vec<_> = shown.unwrap().trim().split(", ").collect();
            shown.len() == secrets.lines().count()
                && status.contains(&format!("secret {}: 2 members", shown[0]))
        });
    }
    assert!(!machine.run("status").contains("was refused"));

    let thief = machine.command(&format!("node --cluster c {LOCAL} --admin off {join}"));
    let thief = thief.env("RUMORMILL_SECRET", &old).start();
    thief.wait_for_stderr(|line| line.contains("give it the cluster's secret"));
}

#[test]
fn the_status_counts_the_members_that_have_no_ticket_yet() {
    let machine = Machine::new();
    machine.write("secret", &machine.run("secret"));
    let permissive = "--secret-file secret --set admission.permissive=true";
    let a = machine.start(&format!("node --cluster c {LOCAL} {permissive}"));
    let other = format!("node --cluster c {LOCAL} --admin off --join {}", a.address());
    let open = machine.start(&format!("{other} --open"));
    machine.wait_until("status", |status| status.contains("without a ticket: 1 member"));
    stop(open);
    let _moved = machine.start(&format!("{other} {permissive}"));
    machine
        .wait_until("status", |it| it.contains(": 2 members") && !it.contains("without a ticket"));
}

#[test]
fn a_cluster_moves_from_a_secret_to_invitations() {
    let machine = Machine::new();
    machine.write("secret", &machine.run("secret"));
    let issuer = format!("--issuer {}", machine.run("keygen issuer.key"));
    let node = format!("node --cluster c {LOCAL} --secret-file secret {issuer}");
    let a = machine.start(&format!("{node} --set admission.issuer_key=issuer.key"));
    let own = |name| format!("--name {name} --state-dir {name} --admin {name}.sock");
    let address = a.address();
    let start = |name| machine.start(&format!("{node} {} --join {address}", own(name)));
    let invited = |name| {
        let invitation = machine.run("invite");
        machine.start(&format!("node --join {invitation} {} --listen 127.0.0.1:0", own(name)))
    };
    let [b, c] = ["b", "c"].map(start);
    let id = machine.run("id b/node.key");
    stop(b);
    let _b = invited("b");
    assert_eq!(machine.run("id b/node.key"), id);
    machine.wait_until("status --admin b.sock", |it| {
        it.contains("2 alive") && it.contains(": 1 member")
    });
    stop(c);
    let _c = invited("c");
    machine.wait_until("status", |it| it.contains(": 3 members") && it.contains(": 0 members"));
    assert!(!machine.run("status --admin b.sock").contains("was refused"));
}

#[test]
fn the_unit_runs_a_node_that_init_or_an_invitation_has_made() {
    let unit = include_str!("../../../../deploy/rumormill.service");
    let start =
        unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/local/bin/rumormill "));
    let start = start.unwrap().replace("/etc/", "etc/").replace("/run/rumormill/", "");
    let service =
        |machine: &Machine| machine.command(&start).env("STATE_DIRECTORY", &machine.path("var"));
    let (first, second) = (Machine::new(), Machine::new());
    first.run(&format!("init orders --state-dir var {LOCAL}"));
    let node = service(&first).start();
    node.wait_for_line("ready");
    let invitation = first.run("invite --admin admin.sock");
    for _ in 0..2 {
        let invited = service(&second).env("RUMORMILL_INVITATION", &invitation);
        let invited = invited.env("RUMORMILL__NODE__NAME", "second");
        let invited = invited.env("RUMORMILL__LISTEN", "tcp://127.0.0.1:0").start();
        invited.wait_for_line("ready");
        assert!(first.run("admission --admin admin.sock").contains("second"));
        assert!(second.has("var/node.ticket"));
        // A busy machine can stall any node.
        let log = stop(invited).replace("WARN this node was stalled", "");
        assert!(!log.contains("WARN"), "{log}");
    }
}

#[test]
fn an_invitation_works_on_machines_with_ipv6_alone() {
    let machine = Machine::new();
    let script = r#"
        PATH=$PATH:/usr/sbin:/sbin
        export XDG_RUNTIME_DIR=$PWD
        ip link set lo up
        ip link add one type veth peer name two
        ip address add fd00::1/64 dev one nodad
        ip link set one up
        ip link set two up
        echo 'the network is up'
        within_a_minute() { for _ in $(seq 300); do if "$@"; then return; fi; sleep 0.2; done; exit 1; }
        is_advertised() { "$0" status | grep -q 'fd00::1'; }
        "$0" init orders --state-dir first
        "$0" node --state-dir first >/dev/null &
        within_a_minute is_advertised
        "$0" node --join "$("$0" invite)" --state-dir second --listen :7000 --admin off >log &
        within_a_minute grep -q ready log
        grep -F 'join = ["tcp://[fd00::1]:7946"]' second/node.toml
        grep -F 'listening on tcp://[::]:7000' log"#;
    let mut command = Command::new("unshare");
    command.args(["-Urnpf", "bash", "-ec", script, env!("CARGO_BIN_EXE_rumormill")]);
    match command.current_dir(machine.0.path()).output() {
        Ok(done) if done.stdout.starts_with(b"the network is up") => {
            assert!(done.status.success(), "{done:#?}")
        }
        other => rumormill_testkit::skip(format!("there is no network with IPv6: {other:?}")),
    }
}
