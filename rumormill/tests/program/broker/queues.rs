//! What an operator does with queues: removing them, and handling their parked jobs.

use super::{Folder, publish, stop, subscriber};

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
