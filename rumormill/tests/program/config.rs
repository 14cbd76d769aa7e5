//! `rumormill config`, and the errors of invalid configurations.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    process::Command,
};

use rumormill::{
    config::{Error, Loaded, Sources},
    endpoint::{Revocations, Ticket},
    identity::SecretKey,
};
use rumormill_endpoint::seal::Cluster;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{keys::path, process::run};

/// An invalid configuration, and its errors.
pub(crate) struct Case {
    pub(crate) text: String,
    pub(crate) environment: Vec<(String, String)>,
    pub(crate) flags: Vec<String>,
    pub(crate) expected: Vec<String>,
}

impl Case {
    /// Parses lines of a file; `$` marks variables, `>` flags, and `!` the expected errors. `%`
    /// leaves out the variables that make the rest valid.
    pub(crate) fn of(text: &str) -> Self {
        let marked = |mark: &str| {
            let lines = text.lines().filter_map(|line| line.strip_prefix(mark));
            lines.map(String::from).collect::<Vec<_>>()
        };
        let is_file = |line: &&str| !["$ ", "> ", "! ", "% "].iter().any(|it| line.starts_with(it));
        let file: Vec<_> = text.lines().filter(is_file).collect();
        let mut environment: Vec<_> = marked("$ ");
        if marked("% ").is_empty() {
            environment.push("RUMORMILL__ADMISSION=open".into());
            environment.push("RUMORMILL__NODE__CLUSTER=c".into());
        }
        let pair = |line: String| line.split_once('=').map(|(a, b)| (a.to_owned(), b.to_owned()));
        Self {
            text: file.join("\n"),
            environment: environment.into_iter().filter_map(pair).collect(),
            flags: marked("> "),
            expected: marked("! "),
        }
    }

    fn load(&self, folder: &Folder) -> Result<Loaded, Error> {
        let environment = self.environment.iter();
        let sources = Sources {
            file: Some(folder.write("node.toml", folder.fill_in(&self.text)).into()),
            environment: environment.map(|(name, text)| (name.into(), text.into())).collect(),
            flags: self.flags.clone(),
        };
        Loaded::load(&sources, &Default::default(), &rumormill::registry().expect("transports"))
    }
}

/// A folder with files to which configurations refer.
pub(crate) struct Folder(TempDir);

impl Folder {
    pub(crate) fn new() -> Self {
        let folder = Self(tempfile::tempdir().expect("a folder"));
        let cluster = Cluster::named("c");
        let ticket = |not_after| {
            let ticket = Ticket { node: alice().node(), name: "a".into(), not_after, serial: 1 };
            ticket.sign(&cluster, &alice())
        };
        let list = |issuer: SecretKey| {
            let list = Revocations { issuer: issuer.node(), version: 1, serials: [2].into() };
            list.sign(&cluster, &issuer)
        };
        alice().save(folder.path("alice.key")).expect("a key");
        alice().save(folder.path("exposed.key")).expect("a key");
        folder.set_mode("exposed.key", 0o644);
        folder.write("ticket", ticket(u64::MAX));
        folder.write("expired", ticket(1));
        folder.write("long", [0; 225]);
        folder.write("list", list(alice()));
        folder.write("foreign-list", list(SecretKey::from_bytes(&[9; 32])));
        folder.write("token", "0123456789abcdef\n");
        folder.set_mode("token", 0o600);
        folder.write("open-token", "0123456789abcdef\n");
        folder.set_mode("open-token", 0o640);
        folder.write("short", "0123456789abcde");
        folder
    }

    pub(crate) fn path(&self, name: &str) -> String {
        path(&self.0, name).trim_end_matches('/').into()
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        fs::write(self.path(name), content).expect("a file");
        self.path(name)
    }

    /// Puts the names of this folder into the text of a case.
    pub(crate) fn fill_in(&self, text: &str) -> String {
        text.replace("FOLDER", &self.path("")).replace("ALICE", &alice().node().to_string())
    }

    fn set_mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).expect("a mode");
    }
}

pub(crate) const INVALID: &str = include_str!("wrong.txt");

fn alice() -> SecretKey {
    SecretKey::from_bytes(&[7; 32])
}

#[test]
fn each_error_has_its_own_line() {
    let folder = Folder::new();
    assert!(50 <= INVALID.split("---\n").count());
    for text in INVALID.split("---\n") {
        let case = Case::of(text);
        let error = case.load(&folder).expect_err(text).to_string();
        let errors =
            error.replace(&folder.path(""), "FOLDER").replace("FOLDER/node.toml", "node.toml");
        assert_eq!(errors.lines().collect::<Vec<_>>(), case.expected, "{text}");
    }
}

#[test]
fn a_file_that_is_no_configuration_is_refused() {
    let folder = Folder::new();
    let check = |file: &str, expected: &str| {
        let output = run(&["config", "check", file]);
        assert_eq!((output.code, output.stdout.len()), (Some(1), 0), "{output:?}");
        assert_eq!(output.stderr, format!("error: {file}{expected}\n"));
    };
    check(&folder.path(""), ": is a directory; name a file in it");
    check(&folder.path("no.toml"), ": cannot be read: No such file or directory (os error 2)");
    check("/dev/zero", ": is no file; copy what it holds into one");
    let long = folder.write("long.toml", "# long\n".repeat(1_500_000));
    check(&long, ": is longer than 4MiB; name the right file");
    let bytes = folder.write("bytes.toml", b"a = 1\nb = \"\xff\"\n");
    check(&bytes, ":2: this is not UTF-8; save the file as UTF-8");
}

#[test]
fn the_null_device_is_an_empty_file() {
    let flags = ["--set", "node.cluster=c", "--set", "admission=open"];
    let output = run(&[&["config", "check", "/dev/null"][..], &flags].concat());
    assert_eq!(output.code, Some(0), "{output:?}");
}

#[test]
fn other_spellings_of_values_are_taken() {
    let folder = Folder::new();
    let text = "node.cluster = 'c'\nadmission = 'Open'\nnode.preset = 'LAN'\nlog.level = 'INFO'\n\
                endpoint.max_message = '10 MB'\ngossip.probe_interval = '5 s'\n\
                gossip.record_age_max = '1d'\n";
    let output = run(&["config", "print", &folder.write("node.toml", text)]);
    for (line, setting) in [
        (2, "admission = \"open\""),
        (3, "node.preset = \"lan\""),
        (4, "log.level = \"info\""),
        (5, "endpoint.max_message = \"10000000B\""),
        (6, "gossip.probe_interval = \"5s\""),
        (7, "gossip.record_age_max = \"24h\""),
    ] {
        let line = format!("{setting}  # {}:{line}", folder.path("node.toml"));
        assert!(output.stdout.contains(&line), "{line} is not in {output:?}");
    }
}

#[test]
fn a_printed_configuration_sets_no_default_that_follows_another_key() {
    let folder = Folder::new();
    let text = "node.cluster = 'c'\nadmission = 'open'\ngossip.members_max = 20000\n\
                endpoint.max_message = '64MiB'\n";
    let printed = run(&["config", "print", &folder.write("node.toml", text)]).stdout;
    assert!(
        printed.iter().any(|line| line.starts_with("# gossip.rumors.per_second = ")),
        "{printed:?}"
    );
    let check = run(&["config", "check", &folder.write("printed.toml", printed.join("\n"))]);
    assert_eq!(check.code, Some(0), "{check:?}");
}

#[test]
fn a_configuration_is_read_from_a_pipe() {
    let folder = Folder::new();
    let text = "admission = 'open'\nnode.cluster = 'c'\n";
    let file = folder.write("node.toml", text);
    let check = |script: &str, expected: &str| {
        let mut shell = Command::new("bash");
        let output = shell.args(["-c", script, env!("CARGO_BIN_EXE_rumormill"), &file]).output();
        let output = output.expect("bash runs");
        assert_eq!(String::from_utf8_lossy(&output.stderr), expected, "{script}");
    };
    let valid = "the configuration is valid\n";
    check("cat $1 | $0 config check -", valid);
    check("$0 config check - < $1", valid);
    check("cat $1 | $0 config check /dev/stdin", valid);
    check("$0 config check /dev/stdin < $1", valid);
    check("$0 config check <(cat $1)", valid);
    check("$0 config check <(cat $1) --against <(cat $1)", "nothing is different\n");
    let unknown = "error: -:3: gossip.paket is not known; did you mean gossip.packet?\n";
    check("(cat $1; echo gossip.paket=1) | $0 config check -", unknown);
    let long = "error: -: is longer than 4MiB; name the right file\n";
    check("yes '# long' | $0 config check -", long);
}

#[test]
fn a_node_says_that_it_cannot_read_a_pipe_again() {
    use std::{
        io::{BufRead, BufReader, Write},
        process::Stdio,
    };

    let folder = Folder::new();
    let socket = folder.path("admin.sock");
    let text = format!("admission = 'open'\nnode.cluster = 'c'\nadmin.socket = '{socket}'\n");
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.args(["node", "--config", "-"]).stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut node = command.spawn().expect("the program starts");
    node.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("it reads");
    let mut lines = BufReader::new(node.stdout.take().expect("a pipe")).lines();
    let is_ready = lines.any(|line| line.is_ok_and(|line| line.starts_with("ready")));
    let reloads = [&["reload"][..], &["reload", "--dry-run"]]
        .map(|args| run(&[args, &["--admin", &socket]].concat()));
    node.kill().and_then(|()| node.wait()).expect("it ran until now");
    assert!(is_ready);
    for reload in reloads {
        assert_eq!(reload.code, Some(1), "{reload:?}");
        assert!(reload.stderr.contains("came from a pipe"), "{reload:?}");
    }
}

#[test]
fn errors_name_the_file_in_a_long_path() {
    let folder = Folder::new();
    let deep = ["a".repeat(60), "b".repeat(60), "node.toml".into()].join("/");
    fs::create_dir_all(folder.path(&deep[..121])).expect("folders");
    let file = folder.write(&deep, "x = 1\n");
    assert!(run(&["config", "check", &file]).stderr.starts_with(&format!("error: {file}:1: x is")));
    let named = format!("admission = 'open'\nnode.cluster = 'c'\nnode.ticket = '{file}.no'\n");
    let stderr = run(&["config", "check", &folder.write("node.toml", named)]).stderr;
    assert!(stderr.contains(&format!("node.ticket is \"{file}.no\"")), "{stderr}");
}

#[test]
fn exit_codes_distinguish_files_from_options() {
    let folder = Folder::new();
    let file = folder.write("node.toml", "node.cluster = 'c'\nadmission = 'open'\n");
    let check = |args: &[&str], code, expected: &str| {
        let output = run(&[&["config", "check"], args].concat());
        assert_eq!((output.code, output.stdout.len()), (Some(code), 0), "{output:?}");
        assert_eq!(output.stderr, expected);
    };
    check(&[&file], 0, "the configuration is valid\n");
    check(&["--config", &file], 0, "the configuration is valid\n");
    let flags = ["--set", "node.cluster=c", "--set", "admission=open"];
    check(&flags, 0, "the configuration is valid\n");
    let invalid = folder.write("wrong.toml", "admission = 'open'\n[node]\n");
    let expected = "error: node.cluster is not set; give the cluster a name that no other has\n";
    check(&[&invalid], 1, expected);
    let expected = "error: --set: gossip.paket is not known; did you mean gossip.packet?\n";
    check(&[&file, "--set", "gossip.paket=1"], 2, expected);
    assert_eq!(run(&["config", "check", &file, "--config", &file]).code, Some(2));
    assert_eq!(run(&["config"]).code, Some(2));
    let nothing = run(&["config", "print"]);
    assert_eq!((nothing.code, nothing.stderr.lines().count()), (Some(1), 3));
    assert!(nothing.stderr.ends_with("name a file, or set RUMORMILL_CONFIG\n"), "{nothing:?}");
}

#[test]
fn the_environment_names_the_file_and_overrides_it() {
    let folder = Folder::new();
    let file = folder.write("node.toml", "node.cluster = 'c'\nadmission = 'open'\n");
    let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
    command.args(["config", "print"]).env("RUMORMILL_CONFIG", &file);
    command.env("RUMORMILL__NODE__CLUSTER", "d").env("RUMORMILL__LISTEN", "mem://a,mem://b");
    let output = command.output().expect("the program runs");
    let printed = String::from_utf8(output.stdout).expect("text");
    for line in [
        "node.cluster = \"d\"  # RUMORMILL__NODE__CLUSTER",
        "listen = [\"mem://a\", \"mem://b\"]  # RUMORMILL__LISTEN",
        &format!("admission = \"open\"  # {file}:2"),
        "gossip.packet = 1200  # default",
        "# transports.tcp.nodelay = \"true\"",
    ] {
        assert!(printed.lines().any(|it| it == line), "{line} is not in {printed}");
    }
}

#[test]
fn a_printed_configuration_can_be_loaded() {
    let folder = Folder::new();
    let text = "node.cluster = 'c'\nadmission = 'open'\nnode.preset = 'local'\n\
                [transports.tcp]\nkeepalive = '10s'\nnodelay = false\n";
    let file = folder.write("node.toml", text);
    let settings = |file: &str| {
        let print = run(&["config", "print", file, "--json", "--set", "gossip.packet=1400"]);
        assert_eq!((print.code, &*print.stderr), (Some(0), ""));
        serde_json::from_str::<Value>(&print.stdout.concat()).expect("JSON")
    };
    let print = run(&["config", "print", &file, "--set", "gossip.packet=1400"]);
    let again = folder.write("again.toml", print.stdout.join("\n"));
    let (first, second) = (settings(&file), settings(&again));
    let values = |settings: &Value| {
        let all = settings.as_array().expect("an array").iter();
        all.map(|it| (it["key"].to_string(), it["value"].to_string())).collect::<Vec<_>>()
    };
    assert_eq!(values(&first), values(&second));
    let find = |key: &str| {
        let all = first.as_array().and_then(|all| all.iter().find(|it| it["key"] == key));
        all.unwrap_or_else(|| panic!("{key} is not printed")).clone()
    };
    assert_eq!(
        find("gossip.packet"),
        json!({"key": "gossip.packet", "value": 1400, "origin": "--set"})
    );
    assert_eq!(find("reach.loopback")["origin"], "preset local");
    assert_eq!(find("gossip.suspicion_mult")["value"], json!(3.0));
    assert_eq!(find("transports.tcp.nodelay")["origin"], format!("{file}:6"));
}

#[test]
fn default_configurations_are_valid_and_have_unique_names() {
    let folder = Folder::new();
    let default = |args: &[&str]| {
        let output = run(&[&["config", "default"], args].concat());
        assert_eq!((output.code, &*output.stderr), (Some(0), ""));
        output.stdout.join("\n")
    };
    for preset in ["lan", "wan", "satellite", "local"] {
        let file = folder.write("node.toml", default(&["--preset", preset, "--open"]));
        let check = run(&["config", "check", &file]);
        assert_eq!((check.code, &*check.stderr), (Some(0), "the configuration is valid\n"));
    }
    assert_ne!(default(&[]), default(&[]), "two clusters have one name");
    assert_eq!(default(&["--cluster", "c"]), default(&["--cluster", "c"]));
}

#[test]
fn check_against_reports_what_a_reload_would_change() {
    let folder = Folder::new();
    let base = "node.cluster = 'c'\nadmission = 'open'\n";
    let old = folder.write("old.toml", base);
    let check = |more: &str, code, lines: &[&str], messages: &str| {
        let new = folder.write("new.toml", format!("{base}{more}"));
        let output = run(&["config", "check", &new, "--against", &old]);
        assert_eq!((output.code, &*output.stderr), (Some(code), messages));
        assert_eq!(output.stdout, lines);
    };
    check("# other words", 0, &[], "nothing is different\n");
    check("node.name = 'a'", 0, &["live    node.name: \"\" -> \"a\""], "");
    check(
        "node.name = 'a'\ngossip.packet = 1000\ntransports.tcp.nodelay = true",
        1,
        &[
            "live    node.name: \"\" -> \"a\"",
            "restart gossip.packet: 1200 -> 1000",
            "restart transports.tcp.nodelay: none -> \"true\"",
        ],
        "a reload would be refused: nothing was changed: gossip.packet, transports.tcp.nodelay can \
         change only with a restart\n",
    );
    let expected =
        format!("error: {}:3: log.level is \"x\"; write one of ", folder.path("new.toml"));
    folder.write("new.toml", format!("{base}log.level = 'x'"));
    let output = run(&["config", "check", &folder.path("new.toml"), "--against", &old]);
    assert_eq!(output.code, Some(1));
    assert!(output.stderr.starts_with(&expected), "{output:?}");
}

#[test]
fn the_reference_is_the_page_in_docs() {
    let reference = run(&["config", "reference"]);
    assert_eq!(reference.code, Some(0));
    assert!(
        reference
            .stdout
            .iter()
            .eq(include_str!("../../../docs/reference/configuration.md").lines())
    );
}
