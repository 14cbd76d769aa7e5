//! nats-server as a child process, which ends with the benchmark.

use std::{
    fs, io, net::SocketAddr, os::unix::process::CommandExt, path::Path, process::Command, thread,
    time::Duration,
};

use crate::{
    Outcome,
    process::{Process, end_with_parent},
    report::print_line,
};

/// A process of nats-server.
pub struct NatsServer {
    /// The process.
    pub server: Process,
    /// Where it listens for clients.
    pub addr: SocketAddr,
}

impl NatsServer {
    /// Starts nats-server on a free port; `None` if it is not installed.
    pub fn start(temp_dir: &Path) -> Outcome<Option<Self>> {
        Self::with(temp_dir, "")
    }

    /// Does the same with the text of a configuration.
    pub fn with(temp_dir: &Path, config: &str) -> Outcome<Option<Self>> {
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
pub fn become_nats(args: &[String]) -> Outcome {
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

/// The first argument with which a benchmark has to call [`become_nats`].
pub const NATS: &str = "become-nats";
const ABSENT: &str = "not installed";
