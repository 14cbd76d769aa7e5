//! The commands of docs/operate/mutual-tls.md.

use std::fs;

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
        assert!(refused.code != Some(0) && refused.stderr.contains("certificate"), "{refused:?}");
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
