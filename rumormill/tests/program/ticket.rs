//! `rumormill ticket`: tickets are issued, shown and revoked, and a configuration checks them.

use std::fs;

use rumormill::{
    endpoint::{MAX_REVOKED, Revocations, Ticket},
    identity::{PublicKey, SecretKey},
};
use rumormill_endpoint::seal::Cluster;
use serde_json::{Value, json};

use crate::program::{
    keys::Key,
    process::{ProcessOutput, run},
};

/// An issuer, a node, and the paths of a ticket and a list of revocations.
struct TicketFixture {
    issuer: Key,
    node: Key,
    ticket: String,
    list: String,
}

impl TicketFixture {
    fn new() -> Self {
        let (issuer, node) = (Key::generate(), Key::generate());
        let (ticket, list) = (node.beside("node.ticket"), node.beside("revoked"));
        Self { issuer, node, ticket, list }
    }

    fn issue(&self, more: &[&str]) -> ProcessOutput {
        let args = ["ticket", "issue", "--cluster", "c", "--key", &self.issuer.file];
        run(&[&args[..], &["--node", &self.node.node], more].concat())
    }

    /// Issues a ticket to its file, and returns the serial.
    fn issued(&self) -> String {
        let issued = self.issue(&["--name", "alice", "--out", &self.ticket]);
        assert_eq!((issued.code, issued.stdout.len()), (Some(0), 1), "{issued:?}");
        issued.stdout.concat()
    }

    fn revoke(&self, key: &Key, serials: &[&str]) -> ProcessOutput {
        let args = ["ticket", "revoke", "--cluster", "c", "--key", &key.file, "--list", &self.list];
        run(&[&args[..], serials].concat())
    }

    fn show(&self, file: &str, more: &[&str]) -> (Option<i32>, Value) {
        let shown = run(&[&["ticket", "show", file, "--json"], more].concat());
        (shown.code, serde_json::from_str(&shown.stdout.concat()).unwrap_or_default())
    }

    fn check(&self) -> ProcessOutput {
        let config = format!(
            "node.cluster = 'c'\nnode.identity = '{}'\nnode.ticket = '{}'\n\
             [admission]\nissuers = ['{}']\nrevocations = ['{}']\n",
            self.node.file, self.ticket, self.issuer.node, self.list
        );
        let file = self.node.beside("node.toml");
        fs::write(&file, config).expect("a file");
        run(&["config", "check", &file])
    }
}

fn check_refused(output: &ProcessOutput, code: i32, expected: &str) {
    assert_eq!((output.code, output.stdout.len()), (Some(code), 0), "{output:?}");
    assert!(output.stderr.contains(expected), "{output:?}");
}

#[test]
fn a_ticket_admits_its_node_until_it_is_revoked() {
    let fixture = TicketFixture::new();
    let serial = fixture.issued();
    let made = fixture.revoke(&fixture.issuer, &["1", "2"]);
    assert_eq!(made.code, Some(0), "{made:?}");
    let valid = fixture.check();
    assert_eq!(valid.code, Some(0), "{valid:?}");
    let revoked = fixture.revoke(&fixture.issuer, &[&serial, "1"]);
    assert!(revoked.stderr.ends_with(" is version 2 and holds 3 of 1024 tickets\n"));
    check_refused(&fixture.check(), 1, "members will refuse this node: its ticket was revoked");
    let again = fixture.revoke(&fixture.issuer, &[&serial]);
    assert!(
        again.stderr.ends_with(" has these tickets already, and was not changed\n"),
        "{again:?}"
    );
}

#[test]
fn show_prints_a_ticket_and_whether_it_is_valid() {
    let fixture = TicketFixture::new();
    let serial = fixture.issued();
    let (code, shown) = fixture.show(&fixture.ticket, &[]);
    assert_eq!(code, Some(0), "{shown}");
    for (name, expected) in [
        ("kind", json!("ticket")),
        ("node", json!(fixture.node.node)),
        ("name", json!("alice")),
        ("issuer", json!(fixture.issuer.node)),
        ("serial", json!(serial.parse::<u64>().unwrap())),
        ("serial_text", json!(serial)),
        ("verified", Value::Null),
    ] {
        assert_eq!(shown[name], expected, "{name}");
    }
    let verified = |cluster: &str, issuers: &[&str]| {
        let issuers: Vec<_> = issuers.iter().flat_map(|it| ["--issuer", it]).collect();
        let (code, shown) =
            fixture.show(&fixture.ticket, &[&["--cluster", cluster], &issuers[..]].concat());
        (code, shown["verified"].clone())
    };
    assert_eq!(verified("c", &[&fixture.issuer.node]), (Some(0), json!(true)));
    let two = [&*fixture.node.node, &*fixture.issuer.node];
    assert_eq!(verified("c", &two), (Some(0), json!(true)));
    assert_eq!(verified("d", &[&fixture.issuer.node]), (Some(1), json!(false)));
    assert_eq!(verified("c", &[&fixture.node.node]), (Some(1), json!(false)));
    let text = run(&["ticket", "show", &fixture.ticket]);
    assert!(
        text.stdout
            .iter()
            .any(|line| line.ends_with("Z (in 364 days)") || line.ends_with("Z (in 365 days)")),
        "{text:?}"
    );
}

#[test]
fn show_reports_an_expired_ticket() {
    let fixture = TicketFixture::new();
    let issuer = SecretKey::load(&fixture.issuer.file).unwrap();
    let node = SecretKey::load(&fixture.node.file).unwrap().node();
    let ticket = Ticket { node, name: "\u{1b}[2J".into(), not_after: 1, serial: 1 };
    fs::write(&fixture.ticket, ticket.sign(&Cluster::named("c"), &issuer)).unwrap();
    let shown = run(&["ticket", "show", &fixture.ticket]);
    assert_eq!(shown.code, Some(1), "{shown:?}");
    let expected = "expires   1970-01-01T00:00:01Z (it has expired)";
    assert!(shown.stdout.iter().any(|line| line == expected), "{shown:?}");
    assert!(shown.stdout.iter().any(|line| line == "name      \"\\u{1b}[2J\""), "{shown:?}");
}

#[test]
fn without_a_file_a_ticket_goes_to_standard_output() {
    let fixture = TicketFixture::new();
    let args = ["ticket", "issue", "--cluster", "c", "--key", &fixture.issuer.file];
    let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.args(args).args(["--node", &fixture.node.node, "--days", "1"]);
    let output = command.output().expect("the program runs");
    let (ticket, issuer) = Ticket::unverified(&output.stdout).unwrap();
    assert_eq!(ticket.node.to_string(), fixture.node.node);
    assert_eq!(issuer.to_string(), fixture.issuer.node);
}

#[test]
fn a_list_is_of_one_issuer_and_bounded() {
    let fixture = TicketFixture::new();
    assert_eq!(fixture.revoke(&fixture.issuer, &["5"]).code, Some(0));
    let before = fs::read(&fixture.list).unwrap();
    check_refused(
        &fixture.revoke(&fixture.node, &["6"]),
        1,
        "is not signed by this key for cluster",
    );
    let serials: Vec<_> = (10..10 + MAX_REVOKED as u64).map(|it| it.to_string()).collect();
    let serials: Vec<_> = serials.iter().map(String::as_str).collect();
    check_refused(&fixture.revoke(&fixture.issuer, &serials), 1, "and 1024 are the limit");
    assert_eq!(fs::read(&fixture.list).unwrap(), before);
    assert_eq!(fixture.revoke(&fixture.issuer, &serials[1..]).code, Some(0));
    let issuer = PublicKey::of(SecretKey::load(&fixture.issuer.file).unwrap().node()).unwrap();
    let signed = fs::read(&fixture.list).unwrap();
    let list = Revocations::open(&Cluster::named("c"), &signed, &[issuer]).unwrap();
    assert_eq!((list.version, list.serials.len()), (2, MAX_REVOKED));
    let (code, shown) = fixture.show(&fixture.list, &[]);
    assert_eq!(
        (code, &shown["kind"], &shown["version"]),
        (Some(0), &json!("revocations"), &json!(2))
    );
}

#[test]
fn invalid_files_are_refused_and_not_changed() {
    let fixture = TicketFixture::new();
    fs::write(&fixture.list, "no list").unwrap();
    check_refused(&fixture.revoke(&fixture.issuer, &["1"]), 1, "holds no list of revocations");
    assert_eq!(fs::read(&fixture.list).unwrap(), b"no list");
    check_refused(&run(&["ticket", "show", &fixture.list]), 1, "holds neither a ticket nor a list");
    check_refused(&run(&["ticket", "show", "/dev/zero"]), 1, "holds neither a ticket nor a list");
    check_refused(&run(&["ticket", "show", &fixture.ticket]), 1, "reading ");
    let nowhere = fixture.node.beside("no/ticket");
    check_refused(&fixture.issue(&["--out", &nowhere]), 1, "writing ");
    check_refused(&fixture.issue(&["--days", "0"]), 2, "--days");
    check_refused(&fixture.issue(&["--name", &"x".repeat(65)]), 2, "write text of up to 64 bytes");
    check_refused(&run(&["ticket", "show", "x", "--cluster", "c"]), 2, "--issuer");
}

#[test]
fn completions_have_every_command() {
    for shell in ["bash", "elvish", "fish", "powershell", "zsh"] {
        let script = run(&["completions", shell]);
        assert_eq!((script.code, &*script.stderr), (Some(0), ""), "{shell}");
        for command in ["bench", "completions", "keygen", "ticket", "transports"] {
            assert!(script.stdout.iter().any(|line| line.contains(command)), "{shell}: {command}");
        }
    }
    check_refused(&run(&["completions", "cmd"]), 2, "possible values: bash, elvish, fish");
}
