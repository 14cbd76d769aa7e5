//! The files in `deploy/`: valid units for systemd, and a consistent manifest for Kubernetes.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use serde_json::Value;
use tempfile::TempDir;

use crate::program::{keys::Key, node::daemon::DaemonCommand, process::run};

const UNIT: &str = include_str!("../../../deploy/rumormill.service");
const BROKER: &str = include_str!("../../../deploy/rumormill-broker.service");
const AGENTS: [&str; 3] = [
    include_str!("../../../deploy/rumormill-check.service"),
    include_str!("../../../deploy/rumormill-handle@.service"),
    include_str!("../../../deploy/rumormill-watch@.service"),
];
const HEALTH: &str = include_str!("../../../deploy/rumormill-health.conf");
const IMAGE: &str = include_str!("../../../Containerfile");
const ALERTS: &str = include_str!("../../../deploy/alerts.yml");
const CHART_KEYS: &str = include_str!("../../../deploy/helm/rumormill/keys.txt");
const MANIFEST: &str = include_str!("../../../deploy/kubernetes.yaml");

/// Runs a tool. Returns whether it succeeded, with its output; `None` if this machine does not have
/// it.
fn tool(command: &mut Command) -> Option<(bool, String)> {
    match command.output() {
        Ok(output) => {
            let text = [output.stdout, output.stderr].concat();
            Some((output.status.success(), String::from_utf8_lossy(&text).into_owned()))
        }
        Err(error) => {
            rumormill_testkit::skip(format!("{:?} cannot be run: {error}", command.get_program()));
            None
        }
    }
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

/// Returns the values of a setting of the unit, in order.
fn unit_values(key: &str) -> Vec<&str> {
    values_in(UNIT, key)
}

fn values_in<'a>(unit: &'a str, key: &str) -> Vec<&'a str> {
    unit.lines().filter_map(|line| line.strip_prefix(key)?.strip_prefix('=')).collect()
}

#[test]
fn systemd_accepts_the_units() {
    check_unit(UNIT);
    check_unit(&[UNIT, HEALTH].concat());
    check_unit(BROKER);
    AGENTS.into_iter().for_each(check_unit);
}

fn check_unit(unit: &str) {
    let version = tool(Command::new("systemd-analyze").arg("--version"));
    let Some((has_run, version)) = version else { return };
    assert!(has_run, "{version}");
    let folder = folder();
    let file = folder.path().join("checked.service");
    let unit = unit.replace("/usr/local/bin/rumormill", env!("CARGO_BIN_EXE_rumormill"));
    fs::write(&file, unit).expect("a file");
    let verified = tool(Command::new("systemd-analyze").arg("verify").arg(&file));
    let (is_valid, text) = verified.expect("it has just told its version");
    let ours: Vec<_> = text.lines().filter(|line| line.contains("checked.service")).collect();
    assert!(is_valid && ours.is_empty(), "{text}");
}

#[test]
fn the_unit_starts_a_valid_command() {
    let starts = unit_values("ExecStart");
    let [start] = &*starts else { panic!("{starts:?}") };
    let (folder, key) = (folder(), Key::generate());
    let config = folder.path().join("node.toml");
    let text = format!("admission = 'opne'\nnode.identity = '{}'\nnode.cluster = 'c'\n", key.file);
    fs::write(&config, text).unwrap();
    let start = start.replace("/etc/rumormill/node.toml", config.to_str().unwrap());
    let args: Vec<_> = start.split(' ').skip(1).collect();
    let output = run(&args);
    assert_eq!(output.code, Some(2), "{output:?}");
    assert!(output.stderr.contains(":1: admission is \"opne\"; write \"open\""), "{output:?}");
    // The program relies on these settings.
    assert_eq!(unit_values("RestartPreventExitStatus"), ["2"]);
    // Otherwise a node that has left with jobs in its broker would join again.
    assert_eq!(unit_values("SuccessExitStatus"), ["1"]);
    assert_eq!(unit_values("Type"), ["notify"]);
}

#[test]
fn the_reload_of_a_unit_fails_if_the_configuration_is_refused() {
    let node = "admission = 'open'\nlisten = ['tcp://127.0.0.1:0']\nnode.cluster = 'c'\n";
    let broker = "server.listen = ['tcp://127.0.0.1:0']\ntopics = [{ name = 't' }]\n";
    for (unit, valid) in [(UNIT, node), (BROKER, broker)] {
        let folder = folder();
        let dir = folder.path().display().to_string();
        let command = |key| {
            let line = values_in(unit, key)[0].replace("/etc/rumormill", &dir);
            line.replace("/run/rumormill-broker", &dir).replace("/run/rumormill", &dir)
        };
        let [start, reload] = ["ExecStart", "ExecReload"].map(command);
        let start = Vec::from_iter(start.split(' ').skip(1));
        let reload = reload.replace("/usr/local/bin/rumormill", env!("CARGO_BIN_EXE_rumormill"));
        let file = start.iter().find(|arg| arg.ends_with(".toml")).expect("a configuration");
        fs::write(file, valid).unwrap();
        let service = DaemonCommand::command(start[0]).args(&start[1..]).start();
        service.wait_for_line("ready");
        for (text, is_valid) in [(format!("{valid}no_such_key = 1\n"), false), (valid.into(), true)]
        {
            fs::write(file, text).unwrap();
            let reloaded = Command::new("sh").args(["-c", &reload]).output().unwrap();
            let code = reloaded.status.code().unwrap().to_string();
            let is_success = code == "0" || values_in(unit, "SuccessExitStatus").contains(&&*code);
            assert_eq!(is_success, is_valid, "{reloaded:?}");
        }
    }
}

#[test]
fn only_the_node_runs_as_its_user() {
    for unit in AGENTS.into_iter().chain([BROKER]) {
        for key in ["User", "Group", "StateDirectory"] {
            assert_ne!(values_in(unit, key), unit_values(key), "{unit}");
        }
        assert_eq!(values_in(unit, "User").len(), 1, "{unit}");
    }
    let socket = |unit| values_in(unit, "Environment")[0].split_once('=').unwrap().1;
    for unit in AGENTS {
        assert_eq!(socket(unit), socket(UNIT));
        assert_eq!(values_in(unit, "SupplementaryGroups"), unit_values("Group"));
    }
}

#[test]
fn a_handler_of_another_user_serves_but_gets_no_key_and_no_invitation() {
    if !rustix::process::geteuid().is_root() {
        return rumormill_testkit::skip("only root can act as two users");
    }
    let folder = folder();
    let path = |name: &str| folder.path().join(name).display().to_string();
    let (program, state) = (path("rumormill"), path("state"));
    let (admin, service) = (path("run/admin.sock"), path("run/service.sock"));
    set_mode(folder.path(), 0o755);
    // Other users may not reach the folder of the build.
    fs::copy(env!("CARGO_BIN_EXE_rumormill"), &program).unwrap();
    for (name, key) in [("state", "StateDirectoryMode"), ("run", "RuntimeDirectoryMode")] {
        fs::create_dir(path(name)).unwrap();
        set_mode(path(name).as_ref(), u32::from_str_radix(unit_values(key)[0], 8).unwrap());
        std::os::unix::fs::chown(path(name), Some(61_001), Some(61_001)).unwrap();
    }
    let start = |id: &str, args: &[&str]| {
        let mut command = Command::new("setpriv");
        command.args(["--reuid", id, "--regid", id, "--groups", "61001", &program]).args(args);
        DaemonCommand::of(command).env("RUMORMILL__ADMIN__SERVICE_SOCKET", &service).start()
    };
    let init = ["init", "c", "--name", "a", "--state-dir", &state, "--listen", "tcp://127.0.0.1:0"];
    assert_eq!(start("61001", &init).finish().code, Some(0));
    let node = start("61001", &["node", "--state-dir", &state, "--admin", &admin]);
    node.wait_for_line("ready");
    let script = "cat \"$0\" /proc/[0-9]*/root\"$0\" 2>/dev/null | wc -c";
    let key = path("state/issuer.key");
    assert!(Path::new(&key).exists());
    let handle =
        ["handle", "p/1", "--from", "any", "--admin", &service, "--", "sh", "-c", script, &key];
    let handler = start("61002", &handle);
    handler.wait_for_stderr(|line| line.contains("p/1"));
    let reply = run(&["call", "a", "p/1", "", "--admin", &admin]);
    assert_eq!(reply.stdout, ["0"], "{reply:?}");
    for (socket, reason) in [(&service, "is for services"), (&admin, "Permission denied")] {
        let refused = start("61002", &["invite", "--admin", socket]).finish();
        assert!(refused.code == Some(1) && refused.stderr.contains(reason), "{refused:?}");
    }
}

#[test]
fn no_shipped_node_logs_a_payload() {
    assert!(MANIFEST.contains("- --no-messages\n"));
    let folder = folder();
    let path = folder.path().to_str().unwrap();
    let start = unit_values("ExecStart")[0].replace("/etc/rumormill", path);
    let start = start.replace("/run/rumormill", path);
    let of_unit = DaemonCommand::new().args(&Vec::from_iter(start.split(' ').skip(2)));
    let variables = IMAGE.lines().filter_map(|line| line.strip_prefix("ENV ")?.split_once('='));
    let of_image = DaemonCommand::new().args(&["--admin", "off"]);
    let of_image = variables.fold(of_image, |node, (name, value)| node.env(name, value));
    for (index, node) in [of_unit, of_image].into_iter().enumerate() {
        let cluster = ["--cluster", "c", "--open", "--preset", "local"];
        let node = node.args(&cluster).args(&["--name", "shipped"]);
        let node = node.args(&["--listen", "tcp://127.0.0.1:0"]).start();
        let socket = format!("{path}/{index}.sock");
        let sender = DaemonCommand::new().args(&cluster);
        let sender = sender.args(&["--admin", &socket, "--join", &node.address()]).start();
        sender.wait_for_stdout(|line| line.starts_with("joined "));
        assert_eq!(run(&["request", "shipped", "payload", "--admin", &socket]).code, Some(0));
        node.signal(rustix::process::Signal::TERM);
        let output = format!("{:?}", node.finish());
        assert!(!output.contains("payload"), "{output}");
    }
}

#[test]
fn the_drop_in_makes_a_node_wait_for_its_first_report() {
    let variable = HEALTH.lines().find_map(|line| line.strip_prefix("Environment="));
    let (name, value) = variable.unwrap().split_once('=').unwrap();
    let folder = folder();
    let socket = folder.path().join("admin.sock").display().to_string();
    let args = ["--cluster", "c", "--open", "--listen", "tcp://127.0.0.1:0", "--admin", &socket];
    let node = DaemonCommand::new().args(&args).env(name, value).start();
    node.wait_for_line("ready");
    assert_eq!(run(&["members", "--status", "starting", "--admin", &socket]).stdout.len(), 2);
}

/// Returns the page of `/metrics` of a node that hosts a broker and was asked to reload a wrong
/// configuration.
fn metrics_page() -> String {
    let folder = folder();
    let path = |name: &str| folder.path().join(name).to_str().expect("a path in UTF-8").to_owned();
    let config = "node.cluster = 'c'\nadmission = 'open'\nnode.preset = 'local'\n\
        broker.listen = ['tcp://127.0.0.1:0']\n[[topics]]\nname = 't'\n";
    let (file, socket) = (path("node.toml"), path("admin.sock"));
    fs::write(&file, config).expect("a file");
    let node = DaemonCommand::new().args(&["--config", &file, "--admin", &socket]).start();
    node.wait_for_line("ready");
    fs::write(&file, "admission = 'opne'").expect("a file");
    let refused = run(&["reload", "--admin", &socket]);
    assert_eq!(refused.code, Some(1), "{refused:?}");
    run(&["status", "--metrics", "--admin", &socket]).stdout.join("\n")
}

/// The name of a metric, and the labels with their values that select its series.
type Selector<'a> = (&'a str, Vec<(&'a str, &'a str)>);

/// Returns the selectors in an expression.
fn selectors(expression: &str) -> Vec<Selector<'_>> {
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
    let starts = expression.match_indices(['r', 'p']).map(|(at, _)| at);
    let starts = starts.filter(|at| !expression[..*at].ends_with(is_name));
    let metrics = starts.filter_map(|at| {
        let text = &expression[at..];
        let (name, rest) = text.split_at(text.find(|it| !is_name(it)).unwrap_or(text.len()));
        let labels = rest.strip_prefix('{').and_then(|rest| rest.split_once('}')).map(|it| it.0);
        let labels = labels.into_iter().flat_map(|labels| labels.split(','));
        let labels = labels.flat_map(|label| {
            let (label, values) = label.split_once('=').expect("a label and its value");
            values.trim_matches(['~', '"']).split('|').map(move |value| (label, value))
        });
        let is_ours = ["rumormill_", "process_"].iter().any(|prefix| name.starts_with(prefix));
        is_ours.then(|| (name, labels.collect()))
    });
    metrics.collect()
}

#[test]
fn alerts_use_series_that_a_node_has() {
    let page = metrics_page();
    let series: Vec<_> = page.lines().filter(|line| !line.starts_with('#')).collect();
    let expressions: Vec<_> =
        ALERTS.lines().filter_map(|line| line.trim().strip_prefix("expr: ")).collect();
    assert_eq!(expressions.len(), ALERTS.matches("- alert: ").count());
    for expression in expressions {
        let selectors = selectors(expression);
        assert!(!selectors.is_empty() || expression.starts_with("up{"), "{expression}");
        for (name, labels) in selectors {
            let of_name = series.iter().filter(|line| line.split(['{', ' ']).next() == Some(name));
            let of_name: Vec<_> = of_name.collect();
            // This node has no ticket, certificate, source, shards or singleton, and so no sample of them.
            let is_optional = ["_ticket_", "_certificate_", "_source_", "_shard_", "_singleton_"]
                .iter()
                .any(|it| name.contains(it));
            let is_declared = is_optional && page.contains(&format!("# TYPE {name} "));
            assert!(is_declared || !of_name.is_empty(), "no series of {name} in {page}");
            // `alerts/nodes.rs` checks the labels of shards, by raising their alerts.
            for (label, value) in labels.into_iter().filter(|_| !name.contains("_shard_")) {
                let pair = format!("{label}=\"{value}\"");
                assert!(of_name.iter().any(|line| line.contains(&pair)), "{name} has no {pair}");
            }
        }
    }
    assert!(series.contains(&"rumormill_config_last_reload_successful 0"), "{page}");
}

#[test]
fn promtool_accepts_the_alerts() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/alerts.yml");
    if let Some((is_valid, text)) = tool(Command::new("promtool").args(["check", "rules", path])) {
        assert!(is_valid, "{text}");
    }
}

#[test]
fn the_configuration_in_the_manifest_is_valid() {
    let folder = folder();
    let indented = MANIFEST.lines().skip_while(|line| line.trim() != "node.toml: |").skip(1);
    let config: Vec<_> =
        indented.take_while(|line| line.is_empty() || line.starts_with("    ")).collect();
    let token = folder.path().join("token");
    fs::write(&token, "0123456789abcdef0123456789abcdef").unwrap();
    make_private(&token);
    let secret = folder.path().join("secret");
    fs::write(&secret, run(&["secret"]).stdout.concat()).unwrap();
    make_private(&secret);
    let path = folder.path().to_str().unwrap();
    let config = config.join("\n").replace("/run/secrets/rumormill", path);
    let config = config.replace("/var/lib/rumormill", path);
    let file = folder.path().join("node.toml");
    fs::write(&file, config).unwrap();
    let checked = run(&["config", "check", file.to_str().unwrap()]);
    assert_eq!((checked.code, &*checked.stderr), (Some(0), "the configuration is valid\n"));
}

#[test]
fn the_chart_knows_the_keys_of_a_node() {
    let reference = run(&["config", "reference"]).stdout;
    let mut prefix = "";
    let mut keys = BTreeSet::new();
    for line in reference.iter().take_while(|line| *line != "# Configuration of a broker") {
        if line == "## [[topics]]" {
            prefix = "topics[N].";
        }
        let key = line.strip_prefix("| `").and_then(|row| row.split('`').next());
        let key = key.filter(|key| !key.starts_with("transports."));
        keys.extend(key.map(|key| format!("{prefix}{key}")));
    }
    let known: BTreeSet<_> = CHART_KEYS.lines().map(String::from).collect();
    let different: Vec<_> = keys.symmetric_difference(&known).collect();
    assert!(different.is_empty(), "add or remove in deploy/helm/rumormill/keys.txt: {different:?}");
}

fn make_private(path: &Path) {
    set_mode(path, 0o600);
}

fn set_mode(path: &Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("a mode");
}

#[test]
fn the_manifest_is_yaml_whose_parts_fit_together() {
    let script =
        "import json, sys, yaml; print(json.dumps(list(yaml.safe_load_all(open(sys.argv[1])))))";
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/kubernetes.yaml");
    let has_yaml = tool(Command::new("python3").args(["-c", "import yaml"]));
    if has_yaml.is_none_or(|(has_it, _)| !has_it) {
        rumormill_testkit::skip("there is no python3 with yaml");
        return;
    }
    let parsed = tool(Command::new("python3").args(["-c", script, path]));
    let (_, text) = parsed.expect("it could just be run");
    let parts: Vec<Value> = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{text}"));
    let part = |kind: &str| {
        let found = parts.iter().find(|part| part["kind"] == kind);
        found.unwrap_or_else(|| panic!("no {kind}"))
    };
    let set = &part("StatefulSet")["spec"];
    let pod = &set["template"]["spec"];
    let (labels, selector) = (&set["template"]["metadata"]["labels"], &set["selector"]);
    assert_eq!(labels, &part("Service")["spec"]["selector"]);
    // The selector of a set cannot change, so it lacks the one label that an upgrade may change.
    let mut lasting = labels.clone();
    assert!(lasting.as_object_mut().unwrap().remove("rumormill/cluster").is_some());
    assert_eq!(lasting, selector["matchLabels"]);
    assert_eq!(lasting, part("NetworkPolicy")["spec"]["podSelector"]["matchLabels"]);
    assert_eq!(set["serviceName"], part("Service")["metadata"]["name"]);
    assert_eq!(part("Service")["spec"]["clusterIP"], "None");
    let names = |list: &Value| {
        let list = list.as_array().expect("a list").iter();
        list.map(|it| it["name"].as_str().expect("a name").to_owned()).collect::<Vec<_>>()
    };
    let (node, volumes) = (&pod["containers"][0], names(&pod["volumes"]));
    assert_eq!(names(&node["volumeMounts"]), volumes);
    let ports = names(&node["ports"]);
    assert_eq!(ports, names(&part("Service")["spec"]["ports"]));
    // Pods of earlier releases, and the services that join them, dial this one.
    assert!(ports[0] == "tls" && MANIFEST.contains(r#"listen = ["tls://0.0.0.0:7946""#));
    for (probe, path) in [("livenessProbe", "/healthz"), ("readinessProbe", "/readyz")] {
        let get = &node[probe]["httpGet"];
        assert_eq!((&get["path"], &get["port"]), (&path.into(), &"admin".into()), "{probe}");
    }
    assert_eq!(node["args"][0], "node");
}
