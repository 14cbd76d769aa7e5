//! Peers that prove names by certificates of an authority, in place of node ids.

use tempfile::TempDir;

use crate::program::{
    keys::{Key, path},
    process::{Process, ProcessOutput, run},
};

/// The files of a peer with a certificate of the authority.
pub(crate) struct CertifiedPeer {
    folder: TempDir,
}

pub(crate) struct Authority(rumormill_testkit::Authority);

impl Authority {
    pub(crate) fn new() -> Self {
        Self(rumormill_testkit::Authority::generate())
    }

    pub(crate) fn admit(&self, name: &str) -> CertifiedPeer {
        let folder = tempfile::tempdir().expect("a folder");
        self.0.write(folder.path(), name);
        CertifiedPeer { folder }
    }
}

impl CertifiedPeer {
    pub(crate) fn file(&self, name: &str) -> String {
        path(&self.folder, name)
    }

    pub(crate) fn run(&self, args: &[&str]) -> ProcessOutput {
        run(&[args, &self.args().each_ref().map(String::as_str)].concat())
    }

    fn serve(&self, addr: &str) -> (Process, String) {
        let args = self.args();
        let args = [&[addr], &args.each_ref().map(String::as_str)[..]].concat();
        let (server, addrs) = Process::serve(&args);
        (server, addrs.concat())
    }

    fn args(&self) -> [String; 6] {
        ["--ca", "ca.pem", "--cert", "cert.pem", "--key", "key.pem"]
            .map(|word| if word.starts_with("--") { word.into() } else { self.file(word) })
    }
}

fn schemes() -> Vec<&'static str> {
    let all = [(cfg!(feature = "quic"), "quic"), (cfg!(feature = "tls"), "tls")];
    all.iter().filter(|(on, _)| *on).map(|(_, scheme)| *scheme).collect()
}

fn check_refused(output: &ProcessOutput, code: i32, expected: &str) {
    assert_eq!((output.code, output.stdout.len()), (Some(code), 0), "{output:?}");
    let expected = format!("error: {expected}");
    assert!(output.stderr.starts_with(&expected), "{expected}: {output:?}");
    assert_eq!(output.stderr.lines().count(), 1, "{output:?}");
}

#[test]
fn names_are_proven_by_the_authority() {
    let authority = Authority::new();
    let (server, client) = (authority.admit("localhost"), authority.admit("client.example"));
    for scheme in schemes() {
        let (_server, addr) = server.serve(&format!("{scheme}://127.0.0.1:0"));
        let named = client.run(&["ping", &addr, "-c", "1", "--expect-name", "localhost"]);
        assert_eq!((named.code, &*named.stderr), (Some(0), ""), "{named:?}");

        let by_name = addr.replace("127.0.0.1", "localhost");
        let found = client.run(&["ping", &by_name, "-c", "1"]);
        let expected = format!("{by_name} proved to be localhost\n");
        assert_eq!((found.code, found.stderr), (Some(0), expected));

        let bench = client.run(&["bench", &by_name, "--seconds", "0.1"]);
        assert_eq!(bench.code, Some(0), "{bench:?}");
    }
}

#[test]
fn another_name_and_another_authority_are_refused() {
    let (authority, other) = (Authority::new(), Authority::new());
    let (server, client) = (authority.admit("localhost"), authority.admit("client.example"));
    let stranger = other.admit("client.example");
    for scheme in schemes() {
        let (_server, addr) = server.serve(&format!("{scheme}://127.0.0.1:0"));
        let unproven = format!("the peer at {addr} is not the one expected: ");
        let wrong = client.run(&["ping", &addr, "--expect-name", "somebody.example"]);
        check_refused(&wrong, 1, &unproven);
        let wrong = stranger.run(&["ping", &addr, "--expect-name", "localhost"]);
        let unknown = "no authority in --ca has signed its certificate";
        check_refused(&wrong, 1, &format!("{unproven}{unknown}"));
    }
}

#[test]
fn nodes_and_names_do_not_mix() {
    let (authority, alice) = (Authority::new(), Key::generate());
    let (server, client) = (authority.admit("localhost"), authority.admit("client.example"));
    for scheme in schemes() {
        let (_server, addr) = server.serve(&format!("{scheme}://127.0.0.1:0"));
        let node = client.run(&["ping", &addr, "--expect", &alice.node]);
        let expected = format!("proving anything but a name at {scheme}://, by an authority is");
        check_refused(&node, 2, &expected);
        let name = ["--identity", &alice.file, "--expect-name", "localhost"];
        let name = run(&[&["ping", &addr], &name[..]].concat());
        let expected = format!("proving anything but a node's key at {scheme}:// is not supported");
        check_refused(&name, 2, &expected);
    }
}

#[test]
fn invalid_files_are_refused_and_named() {
    let authority = Authority::new();
    let (first, other) = (authority.admit("localhost"), authority.admit("localhost"));
    for scheme in schemes() {
        let addr = format!("{scheme}://127.0.0.1:0");
        let serve = |ca: &str, cert: &str, key: &str| {
            run(&["serve", &addr, "--ca", ca, "--cert", cert, "--key", key])
        };
        let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| first.file(name));
        let (missing, other_key) = (first.file("missing.pem"), other.file("key.pem"));
        let checks = [
            (serve(&missing, &cert, &key), format!("reading {missing} failed: ")),
            (serve(&ca, &missing, &key), format!("reading {missing} failed: ")),
            (serve(&ca, &cert, &missing), format!("reading {missing} failed: ")),
            (serve(&key, &cert, &key), format!("{key} holds no certificates in PEM")),
            (serve(&ca, &cert, &other_key), format!("--cert {cert}, with --key {other_key}, ")),
        ];
        for (output, expected) in checks {
            check_refused(&output, 1, &expected);
        }
        #[cfg(unix)]
        check_refused(&serve(&ca, &cert, &cert), 1, &format!("{cert} is open to others"));
    }
}

#[test]
fn an_authority_needs_a_secure_transport() {
    let peer = Authority::new().admit("localhost");
    for command in ["serve", "ping", "bench"] {
        let refused = peer.run(&[command, "tcp://127.0.0.1:9"]);
        check_refused(&refused, 2, "--ca has no effect at tcp://127.0.0.1:9, ");
    }
}

#[test]
fn ca_cert_and_key_are_required_together() {
    for option in ["--ca", "--cert", "--key"] {
        let refused = run(&["ping", "x://y", option, "file"]);
        assert_eq!(refused.code, Some(2));
        assert!(refused.stderr.contains("required arguments were not provided"), "{refused:?}");
    }
}
