//! Tests with several processes at one path, and of the files that they leave.

mod child;

use std::{
    fs,
    os::unix::{fs::PermissionsExt, net::UnixListener},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering::SeqCst},
    },
    thread::JoinHandle,
    time::Duration,
};

use rumormill_transport_api::{
    Addr, Batch, Error, PeerIdentity, Reader, Target, Transport, Writer,
};
use rumormill_transport_unix::{Unix, UnixConn};
use rustix::process::Signal;
use tempfile::TempDir;
use tokio::{runtime, time::timeout};

use crate::processes::child::Program;

/// The socket has exactly the requested permissions, whatever the umask, and never more.
#[test]
fn the_umask_changes_nothing() {
    let Some(program) = Program::this("the_umask_changes_nothing") else { return };
    let directory = directory();
    for (umask, options, mode) in [
        ("0", "", 0o660),
        ("77", "", 0o660),
        ("0", "?mode=0600", 0o600),
        ("22", "?mode=0666", 0o666),
        ("77", "?mode=0777", 0o777),
        ("0", "?mode=0200", 0o200),
    ] {
        let path = directory.path().join("socket");
        let watch = Watch::begin(path.clone());
        let mut child = program.start();
        child.request(&format!("umask {umask}"), "done");
        for _ in 0..200 {
            child.request(&format!("listen unix://{}{options}", path.display()), "listening");
            assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, mode);
            child.request("drop", "done");
        }
        let seen = watch.end();
        assert_eq!(seen & !mode, 0, "mode {seen:o} was seen where {mode:o} was asked for");
    }
}

/// A thread that reads the permissions of a path in a loop.
struct Watch {
    stop: Arc<AtomicBool>,
    seen: Arc<AtomicU32>,
    thread: JoinHandle<()>,
}

impl Watch {
    fn begin(path: PathBuf) -> Self {
        let (stop, seen) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU32::new(0)));
        let (should_stop, bits) = (stop.clone(), seen.clone());
        let thread = std::thread::spawn(move || {
            while !should_stop.load(SeqCst) {
                if let Ok(metadata) = fs::symlink_metadata(&path) {
                    bits.fetch_or(metadata.permissions().mode() & 0o7777, SeqCst);
                }
            }
        });
        Self { stop, seen, thread }
    }

    /// Stops the thread. Returns all permission bits that it has seen.
    fn end(self) -> u32 {
        self.stop.store(true, SeqCst);
        self.thread.join().expect("the watching thread");
        self.seen.load(SeqCst)
    }
}

#[test]
fn of_twenty_processes_one_wins() {
    if !cfg!(target_os = "linux") {
        return rumormill_testkit::skip("only Linux distinguishes a stale socket from a busy one");
    }
    let Some(program) = Program::this("of_twenty_processes_one_wins") else { return };
    let directory = directory();
    let path = directory.path().join("socket");
    let mut children: Vec<_> = (0..20).map(|_| program.start()).collect();
    for round in 0..30 {
        if round % 3 != 0 {
            drop(UnixListener::bind(&path).unwrap());
        }
        if round % 3 == 2 {
            fs::write(path.with_extension("lock"), "").unwrap();
        }
        for child in &mut children {
            child.send(&format!("listen unix://{}", path.display()));
        }
        let replies: Vec<String> = children.iter_mut().map(|child| child.reply()).collect();
        let winners: Vec<_> = (0..replies.len()).filter(|n| replies[*n] == "listening").collect();
        let [winner] = winners[..] else { panic!("round {round}: {replies:?}") };
        let refused = format!("unix://{} is in use; choose another address", path.display());
        let losers = replies.iter().filter(|reply| reply.starts_with(&refused)).count();
        assert_eq!(losers, 19, "{replies:?}");
        assert_eq!(listening_pid(&path), children[winner].id());
        children[winner].request("drop", "done");
        assert!(is_empty(&directory), "round {round}: something is left");
    }
}

#[test]
fn what_a_killed_process_leaves_is_replaced() {
    let Some(program) = Program::this("what_a_killed_process_leaves_is_replaced") else { return };
    let directory = directory();
    let path = directory.path().join("socket");
    let listen = format!("listen unix://{}", path.display());
    for _ in 0..3 {
        let mut child = program.start();
        child.request(&listen, "listening");
        assert_eq!(listening_pid(&path), child.id());
        child.signal(Signal::KILL);
        child.wait();
        assert!(path.exists(), "nobody could remove it");
        let error = block_on(dial(&path)).unwrap_err();
        assert!(matches!(error, Error::NoListener { .. }), "{error:?}");
    }
    let mut child = program.start();
    child.request(&listen, "listening");
    assert_eq!(listening_pid(&path), child.id());
    child.request("drop", "done");
    assert!(is_empty(&directory), "something is left");
}

/// A program that drops its listener on a signal leaves nothing.
#[test]
fn a_terminated_program_leaves_nothing() {
    let Some(program) = Program::this("a_terminated_program_leaves_nothing") else { return };
    for signal in [Signal::TERM, Signal::INT] {
        let directory = directory();
        let path = directory.path().join("socket");
        let mut child = program.start();
        child.request(&format!("listen unix://{}", path.display()), "listening");
        assert_eq!(listening_pid(&path), child.id());
        child.signal(signal);
        child.wait();
        assert!(is_empty(&directory), "something is left after {signal:?}");
    }
}

fn directory() -> TempDir {
    tempfile::tempdir().expect("a directory, mode 0700")
}

fn is_empty(directory: &TempDir) -> bool {
    fs::read_dir(directory.path()).expect("the directory").next().is_none()
}

/// Returns the process that listens at `path`, by its credentials, after it has echoed a message.
fn listening_pid(path: &Path) -> u32 {
    block_on(async {
        let mut conn = dial(path).await.expect("somebody to answer");
        let mut batch: Batch = ["echo"].into_iter().collect();
        conn.writer.send(&mut batch).await.expect("sending");
        let mut echoes = Vec::new();
        conn.reader.recv(&mut echoes).await.expect("an echo");
        assert_eq!(echoes, ["echo"]);
        match conn.info.proof {
            Some(PeerIdentity::Process { pid: Some(pid), .. }) => pid,
            proof => panic!("who answered? {proof:?}"),
        }
    })
}

async fn dial(path: &Path) -> Result<UnixConn, Error> {
    let addr = Addr::new("unix", path.to_str().expect("UTF-8"))?;
    Unix::default().dial(&Target::new(addr)).await
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let runtime = runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let timely = runtime.block_on(async { timeout(Duration::from_secs(20), future).await });
    timely.expect("an answer in time")
}
