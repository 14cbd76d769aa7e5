//! Tells whether the node at an admin address is that of a configuration's file.
//!
//! Several files can lead to one address, above all those that name none. So the node says from which file it has
//! started, which holds whatever flags, variables and later edits have changed. Where that does not decide, as on
//! another machine, the file is compared with what the node says of itself.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rumormill_transport_api::{Addr, HostPort, excerpt};

use super::{AdminAddr, default_socket};
use crate::{
    config::{Loaded, Settings},
    json::{NodeInfo, Process},
};

/// The node of a configuration's file.
#[derive(Debug)]
pub struct ExpectedNode {
    pub(super) file: PathBuf,
    /// What the file says, if it is valid.
    settings: Option<Settings>,
    /// The id of its key, if it has a lasting one.
    node: Option<String>,
}

impl ExpectedNode {
    /// Returns the node of a file, with what was loaded from that.
    pub fn new(file: PathBuf, loaded: Option<&Loaded>) -> Self {
        let has_key =
            |loaded: &&Loaded| loaded.settings.node.identity.as_deref().is_some_and(Path::exists);
        let node = loaded.filter(has_key).map(|loaded| loaded.files.key.node().to_string());
        Self { file, settings: loaded.map(|loaded| loaded.settings.clone()), node }
    }

    /// Checks the file from which a process has started. Returns `None` if that does not decide.
    pub(super) fn check_process(
        &self,
        addr: &AdminAddr,
        process: &Process,
    ) -> Option<Result<(), String>> {
        match (&*process.kind, &self.settings) {
            ("node", _) => self.check_file(addr, process),
            (_, Some(_)) => Some(Err("it is a broker".into())),
            // The file of a broker is no valid file of a node, so the address was given beside it.
            (_, None) => self.check_file(addr, process).or(Some(Ok(()))),
        }
    }

    fn check_file(&self, addr: &AdminAddr, process: &Process) -> Option<Result<(), String>> {
        let is_local = matches!(addr, AdminAddr::Socket(_));
        let of_command_line = || file_in_command_line(process).filter(|_| is_local);
        let file = process.config_file.as_ref().map(PathBuf::from).or_else(of_command_line)?;
        // Links are followed now, since Kubernetes moves them to update a file.
        let found = fs::canonicalize(&file).ok();
        if found.is_some() && found == fs::canonicalize(&self.file).ok() {
            return Some(Ok(()));
        }
        // A node in a container has paths of its own, and so has one on another machine.
        let is_other = *addr == AdminAddr::Socket(default_socket()) || is_local && found.is_some();
        is_other.then(|| match &*file.to_string_lossy() {
            "" => Err("it has started without a file".into()),
            file => Err(format!("it has started from {}", file.escape_debug())),
        })
    }

    /// Compares the file with what a node says of itself.
    pub(super) fn check_node(&self, info: &NodeInfo) -> Result<(), String> {
        let settings = self.settings.as_ref().ok_or("that file is not valid")?;
        let name = &*settings.node.name;
        let is_bound = |addr: &&Addr| info.listen.iter().any(|bound| may_be_bound_as(addr, bound));
        if *settings.node.cluster != info.cluster {
            Err(format!("it is in the cluster \"{}\"", excerpt(&info.cluster)))
        } else if let Some(node) = &self.node {
            if *node == info.node { Ok(()) } else { Err("it has another key".into()) }
        } else if !name.is_empty() && name != info.name {
            Err(format!("it has the name \"{}\"", excerpt(&info.name)))
        } else if let Some(addr) = settings.listen.iter().find(|addr| !is_bound(addr)) {
            Err(format!("it does not listen at {}", addr.redacted()))
        } else {
            Ok(())
        }
    }
}

/// Whether a listener with this address may report that one. A host name is resolved, and port 0 is replaced.
fn may_be_bound_as(addr: &Addr, bound: &str) -> bool {
    let Ok(bound) = bound.parse::<Addr>() else { return false };
    let is_same = match (HostPort::parse(addr), HostPort::parse(&bound)) {
        (Ok(HostPort::Socket(wanted)), Ok(HostPort::Socket(socket))) => {
            wanted.ip() == socket.ip() && [0, socket.port()].contains(&wanted.port())
        }
        (Ok(wanted), Ok(bound)) => [0, bound.port()].contains(&wanted.port()),
        _ => addr.rest() == bound.rest(),
    };
    is_same && addr.scheme() == bound.scheme()
}

/// Returns the file that the command line or the environment of a process names, if the system shows them. A broker
/// does not report its file.
fn file_in_command_line(Process { kind, pid, .. }: &Process) -> Option<PathBuf> {
    let process = Path::new("/proc").join(pid.to_string());
    let args = fs::read_to_string(process.join("cmdline")).ok()?;
    let args = Vec::from_iter(args.split('\0').skip_while(|arg| arg != kind));
    let option = |name: &str| {
        let next = args.windows(2).find(|pair| pair[0] == name).map(|pair| pair[1]);
        next.or_else(|| args.iter().find_map(|arg| arg.strip_prefix(name)?.strip_prefix('=')))
    };
    let variables = fs::read(process.join("environ")).ok().filter(|_| !args.is_empty())?;
    let variables = String::from_utf8_lossy(&variables);
    let variable = || variables.split('\0').find_map(|it| it.strip_prefix("RUMORMILL_CONFIG="));
    let named = option("--settings").or_else(variable).or_else(|| option("--optional-settings"))?;
    let file = fs::read_link(process.join("cwd")).ok()?.join(named);
    file.is_file().then_some(file)
}

#[cfg(test)]
mod tests {
    use rumormill_registry::Registry;

    use super::*;
    use crate::config::Sources;

    #[test]
    fn a_node_that_names_no_file_is_compared_with_the_settings() {
        let flags = ["node.cluster=c", "admission=open", "node.name=a"].map(String::from).into();
        let sources = Sources { flags, ..Sources::default() };
        let mut loaded =
            Loaded::load(&sources, &Default::default(), &Registry::linked().unwrap()).unwrap();
        loaded.settings.listen = vec!["tcp://127.0.0.1:1".parse().unwrap()];
        let expected = ExpectedNode::new("a.toml".into(), Some(&loaded));
        let check = |cluster: &str, name: &str, port: u16| {
            let listen = vec![format!("tcp://127.0.0.1:{port}")];
            let info = NodeInfo { listen, ..NodeInfo::default() };
            expected.check_node(&NodeInfo { cluster: cluster.into(), name: name.into(), ..info })
        };
        assert_eq!(check("c", "a", 1), Ok(()));
        assert_eq!(check("d", "a", 1), Err("it is in the cluster \"d\"".into()));
        assert_eq!(check("c", "b", 1), Err("it has the name \"b\"".into()));
        assert_eq!(check("c", "a", 2), Err("it does not listen at tcp://127.0.0.1:1".into()));
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn the_file_of_a_broker_is_in_its_command_line() {
        use std::{
            io::Read,
            process::{Command, Stdio},
        };

        let folder = tempfile::tempdir().unwrap();
        let [own, other] = ["a.toml", "b.toml"].map(|name| folder.path().join(name));
        fs::write(&own, "").unwrap();
        fs::write(&other, "").unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "echo; read line", "broker", "--name", "x", "--settings", "a.toml"]);
        command.current_dir(&folder).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let process = Process { kind: "broker".into(), pid: child.id(), ..Process::default() };
        let addr = AdminAddr::Socket("admin.sock".into());
        let check = |file| ExpectedNode::new(file, None).check_process(&addr, &process);
        assert_eq!(check(own), Some(Ok(())));
        assert!(matches!(check(other), Some(Err(reason)) if reason.ends_with("a.toml")));
        child.wait().unwrap();
    }
}
