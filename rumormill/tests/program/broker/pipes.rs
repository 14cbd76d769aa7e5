//! `rumormill sub` acks a job only when the reader of its output has taken it.

use std::{
    io::Read,
    os::{fd::OwnedFd, unix::net::UnixStream},
    process::{Child, ChildStdout, Command, Stdio},
};

use rumormill::broker::{AckPolicy, SubscriptionEvent, connect};
use rumormill_testkit::{soon, until};
use rustix::{
    io::ioctl_fionread,
    process::{Pid, Signal, kill_process},
};

use super::{Folder, publish, subscriber};
use crate::program::node::daemon::Daemon;

/// A broker with the queues `jobs` and `more`.
struct Queues {
    folder: Folder,
    addr: String,
    _broker: Daemon,
}

/// A running `sub` or `reply`, which is killed when this is dropped.
struct Sub(Child);

impl Queues {
    fn with(jobs: &[&str], options: &[&str]) -> Self {
        let folder = Folder::new();
        let args =
            ["--listen", "tcp://127.0.0.1:0", "--topic", "jobs:queue", "--topic", "more:queue"];
        let (broker, addr) = folder.broker(&[&args, options].concat());
        jobs.iter()
            .for_each(|job| assert_eq!(publish(&addr, &["jobs", job, "--ack"]).code, Some(0)));
        Self { folder, addr, _broker: broker }
    }

    fn start(&self, name: &str, args: &[&str], stdout: impl Into<Stdio>) -> Sub {
        let mut command = Command::new(env!("CARGO_BIN_EXE_rumormill"));
        command.args([name, "jobs", "--broker", &self.addr]).args(args);
        Sub(command.stdout(stdout).stderr(Stdio::piped()).spawn().expect("the program starts"))
    }

    fn sub_into_pipe(&self, args: &[&str]) -> (Sub, ChildStdout) {
        let mut sub = self.start("sub", args, Stdio::piped());
        let pipe = sub.0.stdout.take().expect("a pipe");
        (sub, pipe)
    }

    /// Takes so many jobs, and returns them sorted.
    fn take(&self, count: usize) -> Vec<String> {
        let mut jobs = subscriber(&self.addr, &["jobs", "-n", &count.to_string()]).finish().stdout;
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

/// Waits until a pipe is not empty, and returns how many bytes it has.
async fn unread(pipe: &ChildStdout) -> u64 {
    let unread = || ioctl_fionread(pipe).expect("a pipe");
    until(|| unread() > 0).await;
    unread()
}

/// Reads all that a pipe has.
async fn read(pipe: &mut ChildStdout) -> String {
    let mut text = String::new();
    let len = unread(pipe).await;
    pipe.take(len).read_to_string(&mut text).expect("text");
    text
}

#[tokio::test]
async fn jobs_that_the_reader_has_not_taken_stay_in_the_queue() {
    let queues = Queues::with(&["a", "b", "c"], &[]);
    let (mut sub, mut pipe) = queues.sub_into_pipe(&[]);
    assert_eq!(read(&mut pipe).await, "a\n");
    assert_eq!(unread(&pipe).await, 2);
    drop(pipe);
    assert_eq!(sub.exit_code().await, Some(0));
    assert_eq!(queues.take(2), ["b", "c"]);
}

#[tokio::test]
async fn a_signal_leaves_the_unread_job_in_the_queue() {
    let queues = Queues::with(&["a"], &[]);
    let (mut sub, pipe) = queues.sub_into_pipe(&["--count", "1"]);
    unread(&pipe).await;
    kill_process(Pid::from_child(&sub.0), Signal::TERM).expect("it runs");
    assert_eq!(sub.exit_code().await, Some(0));
    assert_eq!(queues.take(1), ["a"]);
}

#[tokio::test]
async fn a_job_that_is_larger_than_the_pipe_is_acked_only_as_a_whole() {
    let large = "x".repeat(100_000);
    let queues = Queues::with(&[&large], &[]);
    let (mut sub, mut pipe) = queues.sub_into_pipe(&[]);
    pipe.read_exact(&mut vec![0; 99_000]).expect("most of the job");
    drop(pipe);
    sub.exit_code().await;
    assert_eq!(queues.take(1), [large]);
}

#[tokio::test]
async fn two_queues_share_a_pipe_one_job_at_a_time() {
    let queues = Queues::with(&["a", "b"], &[]);
    assert_eq!(publish(&queues.addr, &["more", "c", "--ack"]).code, Some(0));
    let (mut sub, mut pipe) = queues.sub_into_pipe(&["more", "--count", "3"]);
    let mut lines = [read(&mut pipe).await, read(&mut pipe).await, read(&mut pipe).await];
    lines.sort();
    assert_eq!(lines, ["jobs: a\n", "jobs: b\n", "more: c\n"]);
    assert_eq!(sub.exit_code().await, Some(0));
}

#[tokio::test]
async fn a_job_that_waits_for_a_slow_reader_does_not_time_out() {
    let queues = Queues::with(&["a"], &["--set", "topics.jobs.ack_timeout=2s"]);
    let (_sub, pipe) = queues.sub_into_pipe(&[]);
    unread(&pipe).await;
    // A job that is taken later times out, and the one in the pipe does not.
    let client = connect(&queues.addr).await.expect("a broker");
    client.publish_to("jobs", "b").await.expect("a receipt");
    let jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual);
    let mut jobs = jobs.await.expect("a queue");
    for _ in 0..2 {
        let next = soon(jobs.next()).await;
        let Some(SubscriptionEvent::Message(job)) = next else { panic!() };
        assert_eq!(job.payload, "b");
    }
}

#[tokio::test]
async fn a_socket_needs_a_count_of_one_or_the_flag() {
    let queues = Queues::with(&["a", "b", "c"], &[]);
    for (args, code, printed) in [
        (&[][..], 2, ""),
        (&["--count", "1"], 0, "a\n"),
        (&["--count", "2", "--ack-on-write"], 0, "b\nc\n"),
    ] {
        let (mut ours, theirs) = UnixStream::pair().expect("sockets");
        let mut sub = queues.start("sub", args, OwnedFd::from(theirs));
        assert_eq!(sub.exit_code().await, Some(code));
        let mut text = String::new();
        ours.read_to_string(&mut text).expect("text");
        assert_eq!(text, printed);
    }
}

#[tokio::test]
async fn a_file_gets_all_jobs() {
    let queues = Queues::with(&["a", "b"], &[]);
    let path = queues.folder.path("jobs");
    let mut sub =
        queues.start("sub", &["--count", "2"], std::fs::File::create(&path).expect("a file"));
    assert_eq!(sub.exit_code().await, Some(0));
    assert_eq!(std::fs::read_to_string(path).expect("the file"), "a\nb\n");
}

#[tokio::test]
async fn reply_does_not_ack_a_job_that_is_unread() {
    let queues = Queues::with(&["a"], &[]);
    let mut reply = queues.start("reply", &[], Stdio::piped());
    let pipe = reply.0.stdout.take().expect("a pipe");
    unread(&pipe).await;
    drop(pipe);
    reply.exit_code().await;
    assert_eq!(queues.take(1), ["a"]);
}
