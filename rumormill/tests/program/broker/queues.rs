//! What an operator does with queues: removing them, and handling their parked jobs.

use super::{Folder, publish, stop, subscriber};
use crate::program::process::run;

#[test]
fn a_typing_error_in_the_name_of_a_queue_costs_no_job() {
    let folder = Folder::new();
    let write = |name: &str| {
        let listen = "server.listen = ['tcp://127.0.0.1:0']";
        folder.write(
            "broker.toml",
            &format!("{listen}\n[[topics]]\nname = '{name}'\nrouting = 'queue'"),
        )
    };
    let (broker, addr) = folder.broker(&["--config", &write("jobs")]);
    assert_eq!(publish(&addr, &["jobs", "x", "--count", "100", "--ack"]).code, Some(0));

    write("jobz");
    let warning = broker.wait_for_stderr(|line| line.contains("a removed queue keeps its jobs"));
    assert!(warning.contains("topic=jobs") && warning.contains("jobs=100"), "{warning}");
    let refused = publish(&addr, &["jobs", "y", "--ack"]);
    assert!(refused.code == Some(1) && refused.stderr.contains("1 message refused"), "{refused:?}");

    write("jobs");
    broker.wait_for_stderr(|line| line == "reloaded: topics.jobs: none -> \"queue\"");
    assert_eq!(subscriber(&addr, &["jobs", "--count", "100"]).finish().stdout, ["x"; 100]);
    let stopped = stop(broker);
    assert_eq!(stopped.code, Some(0), "{stopped:?}");
}

#[test]
fn bench_leaves_the_jobs_of_other_programs_in_their_queue() {
    let folder = Folder::new();
    let (_broker, addr) =
        folder.broker(&["--listen", "tcp://127.0.0.1:0", "--topic", "jobs:queue"]);
    let bench = ["bench", "--broker", &addr, "--topic", "jobs", "--seconds", "0.2", "--size", "8"];
    assert_eq!(run(&bench).code, Some(0));
    assert_eq!(publish(&addr, &["jobs", "real job", "--count", "3", "--ack"]).code, Some(0));
    let refused = run(&bench);
    assert!(refused.stderr.contains("has jobs of other programs"), "{refused:?}");
    let left = subscriber(&addr, &["jobs"]);
    (0..3).for_each(|_| left.wait_for_line("real job"));
}
