//! A node that runs the program of one version, and is administered by that of the other one.

use std::{fs, path::Path, thread, time::Duration};

use serde_json::{Value, json};

use super::{
    DEADLINE, Outcome,
    process::Process,
    programs::{Programs, Version},
};

/// A running node, killed on drop.
pub(crate) struct Node {
    pub(crate) version: Version,
    pub(crate) id: String,
    pub(crate) addr: String,
    pub(crate) process: Process,
    programs: Programs,
    /// Those behind `rumormill node`.
    arguments: Vec<String>,
    pub(crate) admin: String,
}

impl Node {
    /// Creates a key and a configuration in `folder`, and starts the node.
    pub(crate) fn create(
        programs: &Programs,
        version: Version,
        folder: &Path,
        listen: &str,
        join: Option<&Self>,
    ) -> Outcome<Self> {
        let [key, admin, config] = ["key", "admin", "toml"].map(|it| folder.join(it));
        fs::create_dir(folder)?;
        let keygen = ["keygen", path_text(&key)?];
        Process::start(programs.path(version), &keygen)?.finish()?;
        let join: Vec<&str> = join.map(|node| &*node.addr).into_iter().collect();
        let reach = folder.parent().ok_or("a strange path")?;
        let text = format!(
            "listen = [{listen:?}]\njoin = {join:?}\nadmission = \"open\"\n\
             node.cluster = \"mixed\"\nnode.preset = \"local\"\nnode.identity = {key:?}\n\
             admin.socket = {admin:?}\nleave.deadline = \"1m\"\nreach.directories = [{reach:?}]\n"
        );
        fs::write(&config, text)?;
        Self::start(programs, version, &admin, &["--config", path_text(&config)?])
    }

    /// Returns a released node and a current one, which have joined each other over TCP.
    pub(crate) fn pair(programs: &Programs, folder: &Path) -> Outcome<[Self; 2]> {
        let create = |name, version, join| {
            Self::create(programs, version, &folder.join(name), "tcp://127.0.0.1:0", join)
        };
        let released = create("released", Version::Released, None)?;
        let current = create("current", Version::Current, Some(&released))?;
        released.wait_for("joined", &current.id)?;
        current.wait_for("joined", &released.id)?;
        Ok([released, current])
    }

    /// Starts `rumormill node` with these arguments, which give it this admin socket.
    pub(crate) fn start(
        programs: &Programs,
        version: Version,
        admin: &Path,
        arguments: &[&str],
    ) -> Outcome<Self> {
        let admin = path_text(admin)?.into();
        let process =
            Process::start(programs.path(version), &[&["node", "--json"], arguments].concat())?;
        let arguments = arguments.iter().map(ToString::to_string).collect();
        let id = text(&process.wait_for(&json!({ "event": "started" }))?["node"])?;
        let addr = text(&process.wait_for(&json!({ "event": "listening" }))?["address"])?;
        process.wait_for(&json!({ "event": "ready" }))?;
        Ok(Self { version, id, addr, process, programs: programs.clone(), arguments, admin })
    }

    /// Lets the next start listen at the port that this one has got for its argument `--listen`.
    pub(crate) fn with_same_port(mut self) -> Self {
        if let Some(at) = self.arguments.iter().position(|it| it == "--listen") {
            self.arguments[at + 1].clone_from(&self.addr);
        }
        self
    }

    /// Lets the next start join `member` in place of its argument `--join`.
    pub(crate) fn joining(mut self, member: &Self) -> Self {
        match self.arguments.iter().position(|it| it == "--join") {
            Some(at) => self.arguments[at + 1].clone_from(&member.addr),
            None => self.arguments.extend(["--join".into(), member.addr.clone()]),
        }
        self
    }

    /// Stops the node, and starts the other version with the same key and configuration.
    pub(crate) fn replace(self) -> Outcome<Self> {
        self.command(&["leave"])?.finish()?;
        let Self { version, process, programs, arguments, admin, .. } = self;
        process.finish()?;
        let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
        Self::start(&programs, version.other(), Path::new(&admin), &arguments)
    }

    /// Starts a command of the other version that asks this node.
    pub(crate) fn command(&self, arguments: &[&str]) -> Outcome<Process> {
        let client = self.programs.path(self.version.other());
        Process::start(client, &[arguments, &["--admin", &self.admin]].concat())
    }

    /// Starts a command of this node's version with exactly these arguments.
    pub(crate) fn own_command(&self, arguments: &[&str]) -> Outcome<Process> {
        Process::start(self.programs.path(self.version), arguments)
    }

    /// Runs a command of the other version that asks this node. Returns what it prints.
    pub(crate) fn ask(&self, arguments: &[&str]) -> Outcome<String> {
        Ok(self.command(arguments)?.finish()?.join("\n"))
    }

    /// Repeats such a command until `is_expected` accepts what it prints as JSON.
    pub(crate) fn ask_until(
        &self,
        arguments: &[&str],
        is_expected: impl Fn(&Value) -> bool,
    ) -> Outcome {
        let mut printed = Value::Null;
        for _ in 0..DEADLINE.as_millis() / PAUSE.as_millis() {
            printed = serde_json::from_str(&self.ask(&[arguments, &["--json"]].concat())?)?;
            if is_expected(&printed) {
                return Ok(());
            }
            thread::sleep(PAUSE);
        }
        Err(format!("{arguments:?} still prints {printed}").into())
    }

    /// Waits until this node reports an event of another one.
    pub(crate) fn wait_for(&self, event: &str, node: &str) -> Outcome {
        self.process.wait_for(&json!({ "event": event, "node": node })).map(drop)
    }
}

pub(crate) fn path_text(path: &Path) -> Outcome<&str> {
    Ok(path.to_str().ok_or("a strange path")?)
}

fn text(value: &Value) -> Outcome<String> {
    Ok(value.as_str().ok_or("no text")?.into())
}

const PAUSE: Duration = Duration::from_millis(100);
