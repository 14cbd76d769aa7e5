//! `rumormill sub` and `reply` ack no job that a pipe or a socket could lose, unless they are told to.

use std::{
    io::{BufRead, BufReader, Read},
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, Command, Stdio},
};

use rumormill_testkit::until;

use super::{Folder, publish, subscriber};
use crate::program::node::daemon::Daemon;

/// A broker with the queue `jobs`.
struct Queues {
    folder: Folder,
    addr: String,
    _broker: Daemon,
}

/// A running `sub` or `reply`, which is killed when this is dropped.
struct Sub(Child);

impl Queues {
    fn with(jobs: &[&str]) -> Self {
        let folder = Folder::new();
        let args = ["--listen", "tcp://127.0.0.1:0", "--topic", "jobs:queue"];
        let (broker, addr) = folder.broker(&args);
        jobs.iter()
            .for_each(|job| assert_eq!(publish(&addr, &["jobs", job, "--ack"]).code, Some(0)));
        Self { folder, addr, _broker: broker }
    }

    fn start(&self, name: &str, args: &[&str], stdout: impl Into<Stdio>) -> Sub {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args([name, "jobs", "--broker", &self.addr]).args(args);
        Sub(command.stdout(stdout).stderr(Stdio::piped()).spawn().expect("the program starts"))
    }

    /// Takes so many jobs, and returns them sorted.
    fn take(&self, count: usize) -> Vec<String> {
        let mut jobs =
            subscriber(&self.addr, &["jobs", "-n", &count.to_string(), "--ack-on-write"])
                .finish()
                .stdout;
        jobs.sort();
        jobs
    }
}

impl Sub {
    async fn exit_code(&mut self) -> Option<i32> {
        until(|| self.0.try_wait().expect("a child").is_some()).await;
        self.0.wait().expect("it has ended").code()
    }
}

impl Drop for Sub {
    fn drop(&mut self) {
        // The program may have ended by itself.
        self.0.kill().unwrap_or_default();
        self.0.wait().map(drop).unwrap_or_default();
    }
}

/// Returns the reading and the writing end of a pipe, or else of a socket.
fn buffered_output(is_pipe: bool) -> (Box<dyn Read>, OwnedFd) {
    if is_pipe {
        let (ours, theirs) = std::io::pipe().expect("a pipe");
        (Box::new(ours), theirs.into())
    } else {
        let (ours, theirs) = UnixStream::pair().expect("sockets");
        (Box::new(ours), theirs.into())
    }
}

#[tokio::test]
async fn a_pipe_or_a_socket_needs_a_count_of_one_or_the_flag() {
    for is_pipe in [true, false] {
        let queues = Queues::with(&["a", "b", "c"]);
        for (args, code, printed) in [
            (&[][..], 2, ""),
            (&["--count", "2"], 2, ""),
            (&["--count", "1"], 0, "a\n"),
            (&["--count", "2", "--ack-on-write"], 0, "b\nc\n"),
        ] {
            let (mut ours, theirs) = buffered_output(is_pipe);
            let mut sub = queues.start("sub", args, theirs);
            assert_eq!(sub.exit_code().await, Some(code));
            let mut text = String::new();
            ours.read_to_string(&mut text).expect("text");
            assert_eq!(text, printed);
        }
    }
}

#[tokio::test]
async fn a_job_that_could_not_be_written_as_a_whole_stays_in_the_queue() {
    let large = "x".repeat(100_000);
    let queues = Queues::with(&[&large]);
    let mut sub = queues.start("sub", &["--count", "1"], Stdio::piped());
    sub.0.stdout.take().expect("a pipe").read_exact(&mut [0]).expect("a part of the job");
    sub.exit_code().await;
    assert_eq!(queues.take(1), [large]);
}

#[tokio::test]
async fn a_file_gets_all_jobs() {
    let queues = Queues::with(&["a", "b"]);
    let path = queues.folder.path("jobs");
    let mut sub =
        queues.start("sub", &["--count", "2"], std::fs::File::create(&path).expect("a file"));
    assert_eq!(sub.exit_code().await, Some(0));
    assert_eq!(std::fs::read_to_string(path).expect("the file"), "a\nb\n");
}

#[tokio::test]
async fn reply_does_not_ack_a_job_that_it_has_only_written_to_a_pipe() {
    let queues = Queues::with(&["a"]);
    let mut reply = queues.start("reply", &[], Stdio::piped());
    let mut lines = BufReader::new(reply.0.stdout.take().expect("a pipe")).lines();
    assert_eq!(lines.next().expect("a delivery").expect("text"), "a");
    let mut notes = BufReader::new(reply.0.stderr.take().expect("a pipe")).lines();
    assert!(notes.any(|note| note.expect("text").contains("send the output to a file")));
    drop(reply);
    assert_eq!(queues.take(1), ["a"]);
}
