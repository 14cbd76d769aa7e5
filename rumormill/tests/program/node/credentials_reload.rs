//! Credentials and revocations take effect although a reload is refused.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
};

use tempfile::TempDir;

use super::{daemon::DaemonCommand, folder};
use crate::program::{keys::Key, process::run};

/// The files of a node or a broker.
struct Files(TempDir);

impl Files {
    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).expect("a file");
        fs::set_permissions(self.path(name), Permissions::from_mode(0o600)).expect("a mode");
    }

    /// Runs a command on the process, and returns all that it prints.
    fn ask(&self, command: &[&str]) -> String {
        let output = run(&[command, &["--admin", &self.path("admin.sock")]].concat());
        output.stdout.join("\n") + &output.stderr
    }

    fn command(&self, name: &str) -> DaemonCommand {
        let args = ["--config", &self.path("config"), "--admin", &self.path("admin.sock")];
        DaemonCommand::command(name).args(&args)
    }
}

/// Returns an address of the loopback that was free a moment ago, and that no other test uses.
fn admin_address(last_byte: u8) -> String {
    let listener = std::net::TcpListener::bind(format!("127.0.7.{last_byte}:0")).expect("a port");
    listener.local_addr().expect("an address").to_string()
}

#[test]
fn a_token_is_replaced_whatever_else_is_refused() {
    let node = "admission = 'open'\nnode.cluster = 'c'\nlisten = ['tcp://127.0.0.1:0']";
    let broker = "server.listen = ['tcp://127.0.0.1:0']\ntopics = ['t']";
    for (name, own, addr) in
        [("node", node, admin_address(1)), ("broker", broker, admin_address(2))]
    {
        let files = Files(folder());
        let (token, read) = (files.path("token"), files.path("read"));
        let config = format!(
            "{own}\nadmin = {{ tcp = '{addr}', token = '{token}', read_token = '{read}' }}\n"
        );
        let is_accepted = |token: &str| {
            files.write("shown", token);
            let args = ["--admin", &format!("tcp://{addr}"), "--token", &files.path("shown")];
            run(&[&["status"], &args[..]].concat()).code == Some(0)
        };
        let token = |number: usize| format!("0123456789abcdef-{number}");
        files.write("config", &config);
        files.write("token", &token(0));
        files.write("read", "read-0123456789abcdef");
        let process = files.command(name).start();
        process.address();
        let restart = format!("{config}log.format = 'json'");
        let edits = [("config", &*restart), ("config", "[half"), ("read", "short")];
        for (number, (file, text)) in edits.into_iter().enumerate() {
            files.write(file, text);
            files.write("token", &token(number + 1));
            process.wait_for_stderr(|line| line.ends_with("in force now: admin.token"));
            assert!(is_accepted(&token(number + 1)) && !is_accepted(&token(number)));
            assert!(is_accepted("read-0123456789abcdef"));
        }
        process.wait_for_stderr(|line| line.contains("holds no token"));
        let metrics = files.ask(&["status", "--metrics"]);
        assert!(metrics.contains("last_reload_successful 0"), "{metrics}");
    }
}

#[test]
fn a_revocation_waits_neither_for_a_restart_nor_for_another_list() {
    let (files, issuer) = (Files(folder()), Key::generate());
    let ticket = |args: &[&str]| {
        let output = run(&[&["ticket"], args, &["--cluster", "c", "--key", &issuer.file]].concat());
        assert_eq!(output.code, Some(0), "{output:?}");
    };
    let [alice, bob] = ["alice", "bob"].map(|name| {
        let key = Key::generate();
        ticket(&["issue", "--node", &key.node, "--name", name, "--out", &key.beside("ticket")]);
        key
    });
    let start = |command: DaemonCommand, key: &Key| {
        let own = ["--identity", &key.file, "--ticket", &key.beside("ticket")];
        let shared = ["--cluster", "c", "--issuer", &issuer.node, "--listen", "tcp://127.0.0.1:0"];
        command.args(&own).args(&shared).start()
    };
    let lists = ["first", "second"].map(|name| files.path(name));
    for list in &lists {
        ticket(&["revoke", "--list", list, "1"]);
    }
    let config = format!("admission.revocations = {lists:?}\n");
    files.write("config", &config);
    let node = start(files.command("node"), &alice);
    let _bob =
        start(DaemonCommand::new().args(&["--admin", "off", "--join", &node.address()]), &bob);
    node.wait_for_stdout(|line| line.starts_with("joined ") && line.contains(&bob.node));
    files.write("config", &format!("{config}endpoint.max_conns = 2000"));
    files.write("first", "half of a list");
    ticket(&["revoke", "--list", &lists[1], "bob"]);
    node.wait_for_stderr(|line| line.ends_with("in force now: admission.revocations"));
    let members = files.ask(&["members", "--status", "alive"]);
    assert!(members.contains("alice") && !members.contains("bob"), "{members}");
}

#[test]
fn secrets_and_access_lists_do_not_wait_for_a_restart_in_the_same_cluster() {
    let files = Files(folder());
    let write = |more: &str, uid: u32| {
        let secret = run(&["secret"]).stdout.concat();
        let text = format!(
            "admission.secrets = ['{secret}']\nbroker.listen = ['tcp://127.0.0.1:0', 'unix://{}']\n{more}\n\
             [[topics]]\nname = 't'\npublish = ['uid:{uid}']",
            files.path("broker.sock")
        );
        files.write("config", &text);
    };
    let own = rustix::process::geteuid().as_raw();
    let broker = format!("unix://{}", files.path("broker.sock"));
    let can_publish = || run(&["pub", "t", "a", "--ack", "--broker", &broker]).code == Some(0);
    let status = || {
        let status = files.ask(&["status", "--json"]);
        let status: serde_json::Value = serde_json::from_str(&status).expect("a status");
        (status["name"].clone(), status["secrets"].clone())
    };
    write("node = { cluster = 'c', name = 'a' }", own);
    let node = files.command("node").start();
    node.wait_for_line("ready");
    let first = status();
    assert!(can_publish());
    write("node = { cluster = 'other', name = 'a' }", own);
    assert!(files.ask(&["reload"]).contains("only with a restart"));
    assert_eq!(status(), first);
    write("node = { cluster = 'c', name = 'b' }\nendpoint.max_conns = 2000", own + 1);
    assert!(files.ask(&["reload"]).contains("only with a restart"));
    let (name, secrets) = status();
    assert!(name == first.0 && secrets != first.1 && !can_publish());
}

#[test]
fn an_edit_opens_nothing_while_its_listener_waits_for_a_restart() {
    let secret = format!("admission.secrets = ['{}']", run(&["secret"]).stdout.concat());
    let node = |more: &str| format!("node.cluster = 'c'\n{more}");
    let topic =
        |name: &str, list: &str| format!("[[topics]]\nname = '{name}'\npublish = [{list}]\n");
    let (own, more) = ("'uid:1'", "'uid:1', 'uid:2'");
    for (name, key, before, after) in [
        ("node", "listen", node(&secret), node("admission = 'open'")),
        ("node", "listen", node(&secret), node(&format!("{secret}\nadmission.permissive = true"))),
        (
            "broker",
            "server.listen",
            "topics = ['t']".into(),
            "topics = ['t']\nserver.open = true".into(),
        ),
        ("broker", "server.listen", topic("t", own), topic("t", "'anybody'")),
        ("broker", "server.listen", topic("t", own), topic("t", "'trusted'")),
        ("broker", "server.listen", topic("t", own), topic("t", "'trusted', 'uid:1'")),
        ("broker", "server.listen", topic(">", own), topic(">", more) + &topic("secret", own)),
    ] {
        let files = Files(folder());
        let write = |host: &str, more: &str| {
            let socket = files.path(&format!("{host}.sock"));
            files
                .write("config", &format!("{key} = ['tcp://{host}:0', 'unix://{socket}']\n{more}"));
        };
        write("127.0.0.1", &before);
        let process = files.command(name).start();
        process.wait_for_line("ready");
        write("127.0.0.2", &after);
        // The file of a broker may be named beside its address, too.
        let text = files.ask(&["reload", "--config", &files.path("config")]);
        assert!(
            text.contains("only with a restart") && !text.contains("in force"),
            "{after}: {text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_reload_of_a_program_applies_revocations_and_tokens() {
    let (files, issuer, own) = (Files(folder()), Key::generate(), Key::generate());
    let ticket = |args: &[&str]| {
        let output = run(&[&["ticket"], args, &["--cluster", "c", "--key", &issuer.file]].concat());
        assert_eq!(output.code, Some(0), "{output:?}");
    };
    let [list, token, own_ticket] = ["list", "token", "ticket"].map(|name| files.path(name));
    ticket(&["issue", "--node", &own.node, "--name", "own", "--out", &own_ticket]);
    ticket(&["revoke", "--list", &list, "1000"]);
    let addr = admin_address(3);
    let config = format!(
        "listen = ['tcp://127.0.0.1:0']\n\
         node = {{ cluster = 'c', identity = '{}', ticket = '{own_ticket}' }}\n\
         admission = {{ issuers = ['{}'], revocations = ['{list}'] }}\n\
         admin = {{ tcp = '{addr}', token = '{token}' }}\n",
        own.file, issuer.node
    );
    files.write("config", &config);
    files.write("token", "old-0123456789abcdef");
    let builder = || rumormill::NodeBuilder::from_file(files.path("config"));
    let node = builder().start().await.expect("a node");

    files.write("config", &format!("{config}endpoint.max_conns = 2000"));
    files.write("token", "new-0123456789abcdef");
    ticket(&["revoke", "--list", &list, "1001"]);
    node.operator().reload(&builder().load().expect("a valid edit")).await.unwrap_err();
    let status =
        run(&["status", "--metrics", "--admin", &format!("tcp://{addr}"), "--token", &token]);
    assert!(status.stdout.iter().any(|line| line == "rumormill_revoked_tickets 2"), "{status:?}");
}
