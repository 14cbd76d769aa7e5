//! A temporary Postgres server for the tests and the benchmark. The examples use nothing of this library.
#![cfg(unix)]
#![expect(clippy::disallowed_methods, reason = "it waits for a real process, without a runtime")]

use std::{
    env, fs,
    io::{self, ErrorKind},
    os::unix::{fs::chown, process::CommandExt},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use rustix::process::geteuid;
use tempfile::TempDir;

/// A Postgres server with default settings, which listens only on a Unix socket in a temporary folder.
///
/// Dropping it stops the server and removes the folder.
pub struct Server {
    programs: PathBuf,
    folder: TempDir,
    shell: Option<Child>,
}

impl Server {
    /// Creates a database cluster and starts its server.
    ///
    /// # Errors
    /// The kind is `NotFound` if Postgres is not installed.
    pub fn new() -> io::Result<Self> {
        let programs = programs().ok_or_else(|| {
            io::Error::new(ErrorKind::NotFound, "Postgres is not installed, or not on the PATH")
        })?;
        let mut server = Self { programs, folder: tempfile::tempdir()?, shell: None };
        if geteuid().is_root() {
            chown(server.folder.path(), Some(NOBODY), Some(NOBODY))?;
        }
        let mut initdb = server.command(server.programs.join("initdb"));
        initdb.args(["-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8"]);
        let output = initdb.args(["--no-locale", "--no-sync"]).output()?;
        if !output.status.success() {
            return Err(io::Error::other(String::from_utf8_lossy(&output.stderr)));
        }
        server.start()?;
        Ok(server)
    }

    /// Returns the URL of a database. The superuser and the first database are called `postgres`.
    pub fn url(&self, user: &str, database: &str) -> String {
        format!(
            "postgres:///{database}?host={}&port=5432&user={user}",
            self.folder.path().display()
        )
    }

    /// Starts the server after [`crash`](Self::crash), and waits until it accepts connections.
    pub fn start(&mut self) -> io::Result<()> {
        // The shell stops the server when its input ends, which happens even if this process is killed. It repeats the
        // signal, since a server that has only just started ignores it.
        let script = r#"
            "$0" -D data -h '' -p 5432 -k "$1" >log 2>&1 &
            read _
            while kill -QUIT $! 2>/dev/null; do sleep 0.1; done"#;
        let mut shell = self.command("sh");
        shell.args(["-c", script]).arg(self.programs.join("postgres")).arg(self.folder.path());
        self.shell = Some(shell.stdin(Stdio::piped()).spawn()?);

        let mut probe = self.command(self.programs.join("pg_isready"));
        probe.args(["-q", "-U", "postgres", "-p", "5432", "-h"]).arg(self.folder.path());
        let deadline = Instant::now() + START_TIMEOUT;
        while !probe.status()?.success() {
            if Instant::now() > deadline {
                return Err(io::Error::other(fs::read_to_string(self.folder.path().join("log"))?));
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    /// Stops the server without a checkpoint, so that its next start has to recover from its log.
    pub fn crash(&mut self) -> io::Result<()> {
        // Waiting closes the input of the shell.
        self.shell.take().map_or(Ok(()), |mut shell| shell.wait().map(drop))
    }

    /// Postgres refuses to run as root.
    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.current_dir(self.folder.path());
        if geteuid().is_root() {
            command.uid(NOBODY).gid(NOBODY);
        }
        command
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.crash().unwrap_or_default();
    }
}

/// Returns the folder with the programs of the server. Debian does not put them on the `PATH`.
fn programs() -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let mut folders = env::split_paths(&path).chain(versions.map(|entry| entry.path().join("bin")));
    // The `PATH` may have links to only some of the programs.
    let initdb = folders.find_map(|folder| folder.join("initdb").canonicalize().ok())?;
    Some(initdb.parent()?.into())
}

const NOBODY: u32 = 65534;
const START_TIMEOUT: Duration = Duration::from_secs(60);
