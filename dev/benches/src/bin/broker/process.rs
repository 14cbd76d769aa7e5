//! The servers as child processes, which end with this program.

use std::{
    fs, io, net::SocketAddr, os::unix::process::CommandExt, path::Path, process::Command, thread,
    time::Duration,
};

use rumormill_benches::{
    Outcome,
    process::{Process, end_with_parent},
    report::print_line,
};
use rumormill_transport_api::Addr;

use crate::bare::BareAddr;

/// A process of nats-server.
pub(crate) struct NatsServer {
    pub(crate) server: Process,
    pub(crate) addr: SocketAddr,
}

/// A process of the bare relay.
pub(crate) struct BareServer {
    pub(crate) server: Process,
    pub(crate) tcp: BareAddr,
    pub(crate) unix: BareAddr,
}

/// A process of rumormill's broker.
pub(crate) struct RumormillServer {
    pub(crate) server: Process,
    pub(crate) tcp: Addr,
    pub(crate) unix: Addr,
    pub(crate) nats: SocketAddr,
}

impl NatsServer {
    /// Starts nats-server on a free port; `None` if it is not installed.
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Option<Self>> {
        Self::with(temp_dir, "")
    }

    /// Does the same with the text of a configuration.
    pub(crate) fn with(temp_dir: &Path, config: &str) -> Outcome<Option<Self>> {
        fs::write(temp_dir.join("nats.conf"), format!("debug: false\n{config}\n"))?;
        let mut server = Process::start(&[NATS, temp_dir.to_str().ok_or("a strange folder")?])?;
        for _ in 0..200 {
            if server.has_ended()? {
                let stdout = server.line()?;
                return if stdout == ABSENT { Ok(None) } else { Err("nats-server failed".into()) };
            }
            if let Some(addr) = read_addr(temp_dir)? {
                return Ok(Some(Self { server, addr }));
            }
            thread::sleep(Duration::from_millis(25));
        }
        Err("nats-server does not listen".into())
    }
}

impl BareServer {
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Self> {
        let unix = format!("{}/bare.sock", temp_dir.display());
        let mut server = Process::start(&[BARE, &unix])?;
        let tcp = BareAddr::Tcp(server.line()?);
        Ok(Self { server, tcp, unix: BareAddr::Unix(unix) })
    }
}

impl RumormillServer {
    pub(crate) fn start(temp_dir: &Path) -> Outcome<Self> {
        Self::with(temp_dir, None)
    }

    /// Starts a broker that attaches to a hub, if one is named.
    pub(crate) fn with(temp_dir: &Path, hub: Option<&str>) -> Outcome<Self> {
        let unix = format!("unix://{}/broker.sock", temp_dir.display());
        let hub = hub.map(|hub| format!("{UPLINK}{hub}"));
        let mut args = vec![SERVE];
        args.extend(hub.as_deref());
        args.extend(["tcp://127.0.0.1:0", &unix, "nats://127.0.0.1:0"]);
        let mut server = Process::start(&args)?;
        let tcp = server.line()?.parse()?;
        let unix = server.line()?.parse()?;
        let nats = server.line()?.parse::<Addr>()?.rest().parse()?;
        Ok(Self { server, tcp, unix, nats })
    }

    /// Requests the memory that the broker uses for messages, in bytes.
    pub(crate) fn memory_used(&mut self) -> Outcome<String> {
        self.server.write_line("")?;
        self.server.line()
    }
}

/// Returns the address of nats-server, once it has written it to a file.
fn read_addr(temp_dir: &Path) -> Outcome<Option<SocketAddr>> {
    for entry in fs::read_dir(temp_dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "ports") {
            let text = fs::read_to_string(path)?;
            let addr = text.split('"').find_map(|part| part.strip_prefix("nats://"));
            return Ok(addr.and_then(|addr| addr.parse().ok()));
        }
    }
    Ok(None)
}

/// Replaces this process with nats-server, which ends with the parent process.
pub(crate) fn become_nats(args: &[String]) -> Outcome {
    end_with_parent()?;
    let [temp_dir] = args else { return Err("one argument".into()) };
    let error = Command::new("nats-server")
        .args(["--addr", "127.0.0.1", "--port", "-1", "--ports_file_dir", temp_dir])
        .args(["--log", "/dev/null", "--config", &format!("{temp_dir}/nats.conf")])
        .exec();
    match error.kind() {
        io::ErrorKind::NotFound => print_line(&ABSENT),
        _ => Err(error.into()),
    }
}

pub(crate) const BARE: &str = "relay";
pub(crate) const NATS: &str = "become-nats";
pub(crate) const SERVE: &str = "serve";
/// Comes before the address of a hub among the arguments of a broker.
pub(crate) const UPLINK: &str = "--uplink=";
const ABSENT: &str = "not installed";
