//! Clients of each version publish to brokers of the other one, and subscribe to their topics.

use std::{collections::BTreeSet, fs::File, io::Write, os::unix::fs::OpenOptionsExt, path::Path};

use rumormill::broker::{self, SubscriptionEvent};
use serde_json::Value;
use tempfile::tempdir;
use tokio::{runtime, time::timeout};

use super::{
    DEADLINE, Outcome,
    process::Process,
    programs::{Programs, Version},
};

/// Runs a broker of this version with clients of the other one.
pub(crate) fn check(programs: &Programs, version: Version) -> Outcome {
    let folder = tempdir()?;
    let [socket, admin] = ["socket", "admin"].map(|it| folder.path().join(it));
    let listen =
        ["tcp://127.0.0.1:0", "quic://127.0.0.1:0", &format!("unix://{}", socket.display())];
    let admin = admin.to_str().ok_or("a strange path")?;
    let mut arguments =
        vec!["broker", "--topic", "news", "--topic", "jobs:queue", "--admin", admin];
    arguments.extend(listen.iter().flat_map(|addr| ["--listen", addr]));
    let broker = Process::start(programs.path(version), &arguments)?;
    let client = programs.path(version.other());
    for _ in listen {
        let listening = |line: &str| Some(line.split_once("listening on ")?.1.to_owned());
        let addr = broker.wait_for_line("address", listening)?;
        let subscribe = ["sub", "news", "--broker", &addr, "--count", "2"];
        // One subscriber has the version of the broker, so that both versions get each message.
        let subscribers = [client, programs.path(version)]
            .map(|program| Process::start(program, &subscribe))
            .into_iter()
            .collect::<Outcome<Vec<_>>>()?;
        for subscriber in &subscribers {
            let subscribed = |line: &str| line.starts_with("subscribed to news").then_some(());
            subscriber.wait_for_line("subscription", subscribed)?;
        }
        for message in ["first", "second"] {
            let publish = ["pub", "news", message, "--broker", &addr, "--ack"];
            if message == "second" && matches!(version, Version::Current) {
                // A released subscriber gets the payload of a message with headers.
                let publish =
                    [&publish[..], &["--header", "Trace: 7", "--reply-to", "back"]].concat();
                Process::start(programs.path(version), &publish)?.finish()?;
            } else {
                Process::start(client, &publish)?.finish()?;
            }
        }
        for subscriber in subscribers {
            let lines = subscriber.finish()?;
            assert!(
                ["first", "second"].iter().all(|it| lines.iter().any(|line| line == it)),
                "{lines:?}"
            );
        }
        Process::start(client, &["pub", "jobs", "a job", "--broker", &addr, "--ack"])?.finish()?;
        let jobs = Process::start(client, &["sub", "jobs", "--broker", &addr, "--count", "1"])?;
        assert!(jobs.finish()?.contains(&"a job".into()));
        check_backlog(programs, version, &addr)?;
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(async { timeout(DEADLINE, check_progress(&addr)).await })??;
    }
    let topics = Process::start(client, &["topics", "--once", "--admin", admin])?.finish()?;
    assert!(topics.iter().any(|line| line.starts_with("news ")), "{topics:?}");
    Ok(())
}

/// A current host admits released clients by their keys, and no others. It has accounts,
/// so that it does not trust them for being local.
pub(crate) fn check_access(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let released = programs.path(Version::Released);
    let [auth, listed, member] =
        ["auth", "listed", "member"].map(|it| folder.path().join(it).display().to_string());
    let keygen = |file| Process::start(released, &["keygen", file])?.finish();
    keygen(&member)?;
    let id = keygen(&listed)?.into_iter().find(|line| line.starts_with("node1")).ok_or("no id")?;
    writeln!(File::options().write(true).create_new(true).mode(0o600).open(&auth)?, "nkey {id}")?;
    let listen = format!("broker.listen=tcp://127.0.0.1:0,nats://127.0.0.1:0?auth={auth}");
    let hosting = ["--admin", "off", "--set", &listen, "--set", "topics=jobs:queue"];
    let (host, seed) = start_node(programs.path(Version::Current), &hosting)?;
    let of_broker = |line: &str| Some(line.strip_prefix("its broker listens on ")?.to_owned());
    let addr = host.wait_for_line("address", of_broker)?;
    let _member =
        start_node(released, &["--admin", "off", "--identity", &member, "--join", &seed])?;

    let publish = ["pub", "jobs", "a job", "--broker", &addr, "--ack"];
    assert!(Process::start(released, &publish)?.finish().is_err());
    Process::start(released, &[&publish[..], &["--identity", &listed]].concat())?.finish()?;
    let subscribe = ["sub", "jobs", "--broker", &addr, "--count", "1", "--identity", &member];
    assert!(Process::start(released, &subscribe)?.finish()?.contains(&"a job".into()));
    Ok(())
}

/// Current commands reach a released host through its own admin API, which signs nothing, and through that
/// of a current member.
pub(crate) fn check_released_host(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let current = programs.path(Version::Current);
    let [old, new] = ["old", "new"].map(|it| folder.path().join(it).display().to_string());
    let listen = "broker.listen=tcp://127.0.0.1:0";
    let hosting = ["--admin", &old, "--set", listen, "--set", "topics=jobs:queue"];
    let (_host, seed) = start_node(programs.path(Version::Released), &hosting)?;
    let _member = start_node(current, &["--admin", &new, "--join", &seed])?;
    Process::start(current, &["pub", "jobs", "a job", "--ack", "--admin", &old])?.finish()?;
    let jobs = Process::start(current, &["sub", "jobs", "--count", "1", "--admin", &new])?;
    assert!(jobs.finish()?.contains(&"a job".into()));
    Ok(())
}

/// Starts a node of an open cluster. Returns it with its address when it is ready.
fn start_node(program: &Path, arguments: &[&str]) -> Outcome<(Process, String)> {
    let common = ["node", "--cluster", "c", "--open", "--listen", "tcp://127.0.0.1:0"];
    let node = Process::start(program, &[&common, arguments].concat())?;
    let listening = |line: &str| Some(line.split_once("listening on ")?.1.to_owned());
    let addr = node.wait_for_line("address", listening)?;
    node.wait_for_line("ready", |line| line.ends_with("ready").then_some(()))?;
    Ok((node, addr))
}

/// Workers of both versions take turns at a backlog, and do each job once.
fn check_backlog(programs: &Programs, broker: Version, addr: &str) -> Outcome {
    let workers = 12;
    let jobs = (workers * 3).to_string();
    let publish = ["pub", "jobs", "job", "--count", &jobs, "--broker", addr, "--ack"];
    Process::start(programs.path(broker), &publish)?.finish()?;
    let mut done = BTreeSet::new();
    for version in [broker.other(), broker].into_iter().cycle().take(workers) {
        let subscribe =
            ["sub", "jobs", "--broker", addr, "--count", "3", "--json", "--ack-on-write"];
        let lines = Process::start(programs.path(version), &subscribe)?.finish()?;
        let printed = lines.iter().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        done.extend(printed.filter_map(|job| job["seq"].as_u64()));
    }
    assert_eq!(done.len(), workers * 3, "{done:?}");
    Ok(())
}

/// A worker that reports progress keeps its conn.
async fn check_progress(addr: &str) -> Outcome {
    let client = broker::connect(addr).await?;
    let mut jobs = client.subscribe_to("jobs").ack_policy(broker::AckPolicy::Auto).await?;
    for _ in 0..3 {
        client.publish_to("jobs", "long").await?;
        let Some(SubscriptionEvent::Message(job)) = jobs.next().await else {
            return Err("no job".into());
        };
        assert_eq!(job.redelivered, 0);
        jobs.in_progress(&job);
    }
    jobs.unsubscribe().await;
    assert_eq!(client.stats().reconnects, 0);
    Ok(())
}
