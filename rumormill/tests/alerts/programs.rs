//! Routine and trouble of a broker's process. It runs in real time, so its last page stands for the
//! minutes in which nothing more happens.

use std::{fs, net::TcpStream, process::Command, time::Duration};

use rumormill::{
    admin::{AdminAddr, Client},
    broker::{AckPolicy, SubscriptionEvent, connect},
    identity::Timestamp,
};
use rumormill_testkit::{Authority, soon};
use rustix::process::Signal;
use tempfile::TempDir;

use super::recording::Recording;
use crate::program::node::daemon::{Daemon, DaemonCommand};

/// A `rumormill broker` that Prometheus scrapes.
struct Broker {
    process: Daemon,
    addr: String,
    admin: Client,
    authority: Authority,
    folder: TempDir,
}

impl Broker {
    /// Starts a broker that may open 128 descriptors. `config` begins within `[server]`.
    fn start(config: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let authority = Authority::generate();
        authority.write(folder.path(), "localhost");
        fs::write(folder.path().join("broker.toml"), format!("{SERVER}{config}")).unwrap();
        let mut command = Command::new("sh");
        let script = "ulimit -n 128; exec \"$0\" broker --config broker.toml --admin admin.sock";
        command.args(["-c", script, env!("CARGO_BIN_EXE_rumormill")]).current_dir(&folder);
        let process = DaemonCommand::of(command).start();
        process.wait_for_line("ready");
        let admin = Client::new(AdminAddr::Socket(folder.path().join("admin.sock")));
        Self { addr: process.address(), process, admin, authority, folder }
    }

    async fn page(&self) -> String {
        String::from_utf8(self.admin.get("/metrics").await.unwrap().to_vec()).unwrap()
    }

    /// Returns the sum of the series of a metric.
    async fn value(&self, name: &str) -> f64 {
        let page = self.page().await;
        let samples = page.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
        samples.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
    }

    async fn wait_for(&self, name: &str, is_reached: impl Fn(f64) -> bool) {
        soon(async { while !is_reached(self.value(name).await) {} }).await;
    }

    async fn scrape(&self, recording: &mut Recording) {
        recording.scrape([("broker", Some(self.page().await))]);
    }

    async fn record(&self) -> Recording {
        let mut recording = Recording::starting_at(Timestamp::now().0);
        self.scrape(&mut recording).await;
        recording
    }

    /// Checks that this alert, and no other one, fires if the broker stays as it is now.
    async fn assert_alert(&self, mut recording: Recording, alert: &str) {
        self.scrape(&mut recording).await;
        recording.hold(65);
        recording.assert_alerts(&[(alert, "broker")]);
    }

    /// Returns whether the new configuration was applied.
    async fn reload(&self, config: &str) -> bool {
        let new = self.folder.path().join("new.toml");
        fs::write(&new, format!("{SERVER}{config}")).unwrap();
        fs::rename(new, self.folder.path().join("broker.toml")).unwrap();
        self.admin.post("/reload", "").await.is_ok()
    }
}

/// Starts a nats-server, and returns it with its port for leaf nodes; `None` if it is not installed.
fn start_hub(folder: &TempDir, port: &str) -> Option<(Daemon, String)> {
    if let Err(error) = Command::new("nats-server").arg("--version").output() {
        rumormill_testkit::skip(format!("nats-server cannot be run: {error}"));
        return None;
    }
    let file = folder.path().join("hub.conf");
    let leaves = format!("leafnodes {{ host: 127.0.0.1, port: {port} }}");
    fs::write(&file, format!("host: 127.0.0.1\nport: -1\n{leaves}\n")).unwrap();
    let mut command = Command::new("nats-server");
    command.arg("--config").arg(file);
    let hub = DaemonCommand::of(command).start();
    let line = hub.wait_for_stderr(|line| line.contains("Listening for leafnode connections"));
    Some((hub, line.trim().rsplit(':').next()?.into()))
}

#[tokio::test]
async fn reloads_and_restarts_of_clients_and_of_the_broker_raise_no_alert() {
    let mut broker = Broker::start(TOPICS);
    let mut recording = broker.record().await;
    for _ in 0..2 {
        let client = connect(&broker.addr).await.unwrap();
        let _events = client.subscribe_to("events").await.unwrap();
        let _jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await.unwrap();
        for topic in ["events", "jobs"] {
            client.publish_to(topic, "unread").await.unwrap();
        }
        broker.scrape(&mut recording).await;
        drop(client);
    }
    assert!(broker.reload(&format!("max_connections = 50\n{TOPICS}")).await);
    broker.scrape(&mut recording).await;
    // The new file comes some minutes before the restart that it needs.
    let config = format!("{CERTIFICATE}{TOPICS}");
    assert!(!broker.reload(&config).await);
    broker.scrape(&mut recording).await;
    recording.hold(5);
    broker.process.signal(Signal::TERM);
    recording.scrape([("broker", None)]);
    broker = Broker::start(&config);
    broker.scrape(&mut recording).await;
    recording.hold(65);
    recording.assert_alerts(&[]);
}

#[tokio::test]
async fn a_hub_raises_an_alert_only_if_it_stays_away() {
    let folder = tempfile::tempdir().unwrap();
    let Some((hub, port)) = start_hub(&folder, "-1") else { return };
    let broker = Broker::start(&format!("uplink = ['nats://127.0.0.1:{port}']\n{TOPICS}"));
    let attached = "rumormill_uplink_attached";
    broker.wait_for(attached, |value| value > 0.0).await;
    let mut recording = broker.record().await;
    hub.kill();
    broker.wait_for(attached, |value| value < 1.0).await;
    broker.scrape(&mut recording).await;
    recording.hold(1);
    let (hub, _) = start_hub(&folder, &port).unwrap();
    broker.wait_for(attached, |value| value > 0.0).await;
    broker.scrape(&mut recording).await;
    recording.hold(15);
    recording.assert_alerts(&[]);

    hub.kill();
    broker.wait_for(attached, |value| value < 1.0).await;
    broker.assert_alert(recording, "RumormillUplinkDown").await;
}

#[tokio::test]
async fn an_invalid_configuration_raises_an_alert() {
    let broker = Broker::start(TOPICS);
    let recording = broker.record().await;
    assert!(!broker.reload("max_connections = 'many'").await);
    broker.assert_alert(recording, "RumormillReloadFailed").await;
}

#[tokio::test]
async fn an_unusable_certificate_counts_as_a_failed_reload_until_it_is_replaced() {
    let broker = Broker::start(&format!("{CERTIFICATE}{TOPICS}"));
    let is_applied = "rumormill_config_last_reload_successful";
    // The gauge has no sample before the first reload.
    broker.admin.post("/reload", "").await.unwrap();
    assert!(broker.value(is_applied).await > 0.0);
    fs::write(broker.folder.path().join("cert.pem"), "").unwrap();
    broker.wait_for(is_applied, |value| value < 1.0).await;
    broker.authority.write(broker.folder.path(), "localhost");
    broker.wait_for(is_applied, |value| value > 0.0).await;
}

#[tokio::test]
async fn the_last_days_of_a_certificate_raise_an_alert() {
    let broker = Broker::start(&format!("{CERTIFICATE}{TOPICS}"));
    let end = broker.value("rumormill_certificate_expiry_timestamp_seconds").await as u64;
    let recording = Recording::starting_at(end - 13 * 86_400);
    broker.assert_alert(recording, "RumormillCertificateExpires").await;
}

#[tokio::test]
async fn a_short_certificate_raises_an_alert_only_if_it_is_not_renewed() {
    let config = format!("{CERTIFICATE}{TOPICS}");
    let broker = Broker::start(&config);
    let certificate = broker.authority.issue_lasting("localhost", Duration::from_secs(86_400));
    certificate.write(broker.folder.path());
    assert!(broker.reload(&config).await);
    let end = broker.value("rumormill_certificate_expiry_timestamp_seconds").await as u64;
    // Its renewal is due eight hours before the end.
    let mut recording = Recording::starting_at(end - 8 * 3600);
    broker.scrape(&mut recording).await;
    recording.hold(65);
    recording.assert_alerts(&[]);
    broker
        .assert_alert(Recording::starting_at(end - 5 * 3600), "RumormillCertificateExpires")
        .await;
}

#[tokio::test]
async fn few_free_descriptors_raise_an_alert() {
    let broker = Broker::start(TOPICS);
    let recording = broker.record().await;
    let open = broker.value("process_open_fds").await as usize;
    let mut clients = Vec::new();
    for _ in open..112 {
        clients.push(connect(&broker.addr).await.unwrap());
    }
    broker.assert_alert(recording, "RumormillDescriptorsRunOut").await;
}

#[tokio::test]
async fn a_full_broker_raises_an_alert() {
    let broker = Broker::start(&format!("max_connections = 1\n{TOPICS}"));
    let recording = broker.record().await;
    let _first = connect(&broker.addr).await.unwrap();
    let _second = TcpStream::connect(broker.addr.strip_prefix("tcp://").unwrap()).unwrap();
    broker.wait_for("rumormill_broker_conns_refused_total", |count| count > 0.0).await;
    broker.assert_alert(recording, "RumormillBrokerRefusesConns").await;
}

#[tokio::test]
async fn a_slow_subscriber_raises_an_alert() {
    let broker = Broker::start(TOPICS);
    let recording = broker.record().await;
    let client = connect(&broker.addr).await.unwrap();
    let _unread = client.subscribe_to("events").window(4096).await.unwrap();
    for _ in 0..100 {
        client.publish_to("events", vec![0; 1000]).await.unwrap();
    }
    broker.wait_for("rumormill_topic_dropped_total", |count| count > 0.0).await;
    broker.assert_alert(recording, "RumormillTopicDropsMessages").await;
}

#[tokio::test]
async fn a_job_that_is_given_up_raises_an_alert() {
    let broker = Broker::start(&format!("{TOPICS}max_deliveries = 1\n"));
    let recording = broker.record().await;
    let client = connect(&broker.addr).await.unwrap();
    let mut jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.unwrap();
    client.publish_to("jobs", "poison").await.unwrap();
    let Some(SubscriptionEvent::Message(job)) = soon(jobs.next()).await else { panic!("no job") };
    jobs.nack(&job);
    broker.wait_for("rumormill_topic_given_up_total", |count| count > 0.0).await;
    broker.assert_alert(recording, "RumormillDeadLettersLost").await;
}

#[tokio::test]
async fn a_parked_job_raises_an_alert_only_if_it_stays() {
    let broker = Broker::start(&format!("{TOPICS}redelivery_delays = 'off'\n"));
    let mut recording = broker.record().await;
    let client = connect(&broker.addr).await.unwrap();
    let mut jobs = client.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.unwrap();
    client.publish_to("jobs", "poison").await.unwrap();
    for _ in 0..5 {
        let Some(SubscriptionEvent::Message(job)) = soon(jobs.next()).await else {
            panic!("no job")
        };
        jobs.nack(&job);
    }
    broker.wait_for("rumormill_topic_parked_jobs", |count| count > 0.0).await;
    broker.scrape(&mut recording).await;
    recording.hold(10);
    recording.assert_alerts(&[]);
    broker.assert_alert(recording, "RumormillJobsParked").await;
}

#[tokio::test]
async fn a_removed_queue_with_jobs_raises_an_alert() {
    let broker = Broker::start(TOPICS);
    let recording = broker.record().await;
    connect(&broker.addr).await.unwrap().publish_to("jobs", "undone").await.unwrap();
    assert!(broker.reload(&TOPICS.replace("jobs", "jobz")).await);
    broker.assert_alert(recording, "RumormillRemovedQueueHasJobs").await;
}

#[tokio::test]
async fn a_queue_without_consumers_raises_an_alert_when_it_fills_the_memory() {
    let broker = Broker::start(&format!("memory = '256KiB'\n{TOPICS}"));
    let recording = broker.record().await;
    let client = connect(&broker.addr).await.unwrap();
    soon(async { while client.publish_to("jobs", vec![0; 4000]).await.is_ok() {} }).await;
    broker.assert_alert(recording, "RumormillBrokerMemoryFull").await;
}

const SERVER: &str = "[server]\nlisten = ['tcp://127.0.0.1:0', 'tls://127.0.0.1:0']\n";
const CERTIFICATE: &str = "ca = 'ca.pem'\ncert = 'cert.pem'\nkey = 'key.pem'\n";
const TOPICS: &str = "\
    [[topics]]\nname = 'events'\nmax_message_size = 4096\nbuffer_size = 10\npolicy = 'drop-oldest'\n\
    [[topics]]\nname = 'jobs'\nmax_message_size = 4096\nrouting = 'queue'\n";
