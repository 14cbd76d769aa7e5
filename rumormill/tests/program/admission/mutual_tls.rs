//! The commands of docs/operate/mutual-tls.md.

use std::{fs, time::Duration};

use rumormill_testkit::Authority;

use super::Machine;

const FILES: &str = "--set tls.ca=ca.pem --set tls.cert=cert.pem --set tls.key=key.pem \
                     --set tls.names=*.orders.example --set tls.required=true";

#[test]
fn an_invited_node_needs_a_certificate_and_keeps_it() {
    let authority = Authority::generate();
    for scheme in ["tls", "quic", "wss"] {
        let [first, second] = ["first.orders.example", "second.orders.example"].map(|name| {
            let machine = Machine::new();
            authority.write(machine.0.path(), name);
            machine
        });
        let listen = format!("--listen {scheme}://127.0.0.1:0");
        first.run(&format!("init orders --name first --preset local {listen}"));
        let node = first.command(&format!("node {FILES}")).start();
        let addr = node.address();
        node.wait_for_line("ready");
        let join = format!("node --join {} --name second {listen}", first.run("invite"));

        let refused = second.output(&join);
        assert!(refused.code != Some(0) && refused.stderr.contains("tls.cert"), "{refused:?}");
        assert!(!refused.stderr.contains("--ca") && !refused.stderr.contains("try again"));
        node.wait_for_stderr(|line| line.contains("refused") && line.contains("certificate"));
        second.start(&format!("{join} {FILES}")).kill();
        let _restarted = second.start("node");
        second.run("ping first");
        second.run(&format!("join {addr}"));

        let files = "--ca ca.pem --cert cert.pem --key key.pem --expect-name first.orders.example";
        assert!(second.run(&format!("ping {addr} -c 1 {files}")).contains("a node answers"));
    }
}

#[test]
fn a_node_is_invited_by_one_that_still_listens_on_tcp() {
    let authority = Authority::generate();
    let [first, second] = ["first.orders.example", "second.orders.example"].map(|name| {
        let machine = Machine::new();
        authority.write(machine.0.path(), name);
        machine
    });
    first.run("init orders --name first --preset local --listen tcp://127.0.0.1:0 --listen tls://127.0.0.1:0");
    let _first = first.start(&format!("node {}", FILES.replace("required=true", "required=false")));
    let invitation = first.run("invite");
    second
        .start(&format!(
            "node --join {invitation} --name second --listen tls://127.0.0.1:0 {FILES}"
        ))
        .kill();
    let _restarted = second.start("node");
    second.run("ping first");
}

#[test]
fn the_check_of_a_configuration_reads_the_certificate() {
    let machine = Machine::new();
    let authority = Authority::generate();
    authority.write(machine.0.path(), "a.orders.example");
    let config =
        "admission = 'open'\nnode.cluster = 'c'\n[tls]\nca = 'ca.pem'\ncert = 'cert.pem'\n";
    let check = |text: &str| {
        fs::write(machine.path("node.toml"), text).expect("a file");
        machine.output("config check node.toml")
    };
    assert!(check(config).stderr.contains("tls.key is not set"));
    let config = format!("{config}key = 'key.pem'\n");
    assert_eq!(check(&config).code, Some(0));
    fs::write(machine.path("cert.pem"), &authority.certificate().pem).expect("a file");
    let output = check(&config);
    assert!(output.stderr.contains("tls.cert") && output.stderr.contains("of another key"));
}

#[test]
fn an_expired_certificate_is_named_and_blocks_no_removal() {
    let machine = Machine::new();
    let authority = Authority::generate();
    let peer = Machine::new();
    authority.write(machine.0.path(), "a.orders.example");
    authority.write(peer.0.path(), "b.orders.example");
    let ids = [&machine, &peer].map(|it| it.run("keygen node.key"));
    let configure = |machine: &Machine, nodes: &[String]| {
        let config = format!(
            "listen = ['tls://127.0.0.1:0', 'tcp://127.0.0.1:0']\nadmission.nodes = {nodes:?}\n\
             node = {{ cluster = 'c', preset = 'local', identity = 'node.key' }}\n\
             tls = {{ ca = 'ca.pem', cert = 'cert.pem', key = 'key.pem', names = ['*'] }}\n"
        );
        fs::write(machine.path("c.toml"), config).expect("a file");
    };
    configure(&machine, &ids);
    configure(&peer, &ids);
    let other = peer.command("node --config c.toml").start();
    let addr = other.address();
    authority.issue_lasting("a.orders.example", Duration::from_secs(15)).write(machine.0.path());
    let node = machine.start(&format!("node --config c.toml --join {addr}"));
    assert!(machine.run("status").contains("valid until"));

    machine.wait_until("status", |status| status.contains("expired at"));
    other.wait_for_stderr(|line| line.contains("closed a connection") && line.contains("expired"));
    for machine in [&machine, &peer] {
        let ping = machine.output("ping --all");
        let text = ping.stdout.concat() + &ping.stderr;
        assert!(text.contains("expired") && !text.contains("firewall"), "{text}");
    }
    assert!(machine.run("members").contains(&ids[1][..13]));
    configure(&machine, &ids[..1]);
    node.wait_for_stderr(|line| line.contains("in force now") && line.contains("admission.nodes"));
    let is_alive = |line: &str| line.starts_with("alive") && line.contains(&ids[1][..13]);
    machine.wait_until("members", |table| !table.lines().any(is_alive));
}
