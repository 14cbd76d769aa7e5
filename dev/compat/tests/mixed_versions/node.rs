//! A node that runs the program of one version, and is administered by that of the other one.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use super::{
    Outcome,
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
    config: PathBuf,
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
        let keygen = ["keygen", key.to_str().ok_or("a strange path")?];
        Process::start(programs.path(version), &keygen)?.finish()?;
        let join: Vec<&str> = join.map(|node| &*node.addr).into_iter().collect();
        // 0.1 dials no sockets in other directories.
        let reach = folder.parent().ok_or("a strange path")?;
        let text = format!(
            "listen = [{listen:?}]\njoin = {join:?}\nadmission = \"open\"\n\
             node.cluster = \"mixed\"\nnode.preset = \"local\"\nnode.identity = {key:?}\n\
             admin.socket = {admin:?}\nleave.deadline = \"1m\"\nreach.directories = [{reach:?}]\n"
        );
        fs::write(&config, text)?;
        Self::start(programs, version, config)
    }

    fn start(programs: &Programs, version: Version, config: PathBuf) -> Outcome<Self> {
        let path = config.to_str().ok_or("a strange path")?;
        let admin = config.with_file_name("admin").display().to_string();
        let process =
            Process::start(programs.path(version), &["node", "--json", "--config", path])?;
        let id = text(&process.wait_for(&json!({ "event": "started" }))?["node"])?;
        let addr = text(&process.wait_for(&json!({ "event": "listening" }))?["address"])?;
        process.wait_for(&json!({ "event": "ready" }))?;
        Ok(Self { version, id, addr, process, programs: programs.clone(), config, admin })
    }

    /// Stops the node, and starts the other version with the same key and configuration.
    pub(crate) fn replace(self) -> Outcome<Self> {
        self.command(&["leave"])?.finish()?;
        let Self { version, process, programs, config, .. } = self;
        process.finish()?;
        Self::start(&programs, version.other(), config)
    }

    /// Starts a command of the other version that asks this node.
    pub(crate) fn command(&self, arguments: &[&str]) -> Outcome<Process> {
        let client = self.programs.path(self.version.other());
        Process::start(client, &[arguments, &["--admin", &self.admin]].concat())
    }

    /// Runs a command of the other version that asks this node. Returns what it prints.
    pub(crate) fn ask(&self, arguments: &[&str]) -> Outcome<String> {
        Ok(self.command(arguments)?.finish()?.join("\n"))
    }

    /// Waits until this node reports an event of another one.
    pub(crate) fn wait_for(&self, event: &str, node: &str) -> Outcome {
        self.process.wait_for(&json!({ "event": event, "node": node })).map(drop)
    }
}

fn text(value: &Value) -> Outcome<String> {
    Ok(value.as_str().ok_or("no text")?.into())
}
