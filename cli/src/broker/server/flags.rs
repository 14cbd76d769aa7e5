//! Options of `rumormill broker`: short forms of `--set`, and the configuration's file.

use rumormill_host::config::Sources;
use rumormill_registry::Registry;
use rumormill_transport_api::Addr;
use tracing::level_filters::LevelFilter;

use crate::service::{ConfigArgs, FlagNames, KeyFlag, list};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
By default it listens at tcp://127.0.0.1:4322, which is also the default of `pub` and `sub`. It prints a line for
each address and then `ready`. Its log goes to standard error.

A topic without an access list admits clients that have a certificate from the broker's CA, or that log in with a NATS
account. If you have configured no accounts, it also admits local clients. Those are the clients on this machine,
unless they use WebSocket or WebTransport. To admit all clients to topics without an access list, pass --open.

On SIGTERM or SIGINT the broker accepts no new messages and delivers the queued ones, within server.stop_deadline; it
prints what could not be delivered. A second signal ends it at once. The broker reloads its configuration on SIGHUP,
and whenever the file changes. If any change is invalid or needs a restart, the broker keeps all its current settings.
New credentials and access lists take effect even then. On SIGUSR2 it gives NATS clients 10 s to leave (lame duck
mode), and then stops. SIGUSR1 has no effect.

Exit codes: 0 if all messages were delivered, 1 if some were not or the broker has failed, 2 if its configuration is
invalid.

Example: rumormill broker --topic events --topic tasks:queue
         rumormill broker --topic events --set topics.events.policy=block
         rumormill broker --nats
         rumormill broker --nats --uplink nats://hub:7422
         rumormill broker --nats --open --listen nats+ws://127.0.0.1:8080 --listen nats+http://127.0.0.1:8222
         rumormill broker --config /etc/rumormill/broker.toml")]
pub(crate) struct Args {
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON objects, one in each line
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    key_flags: KeyFlags,
}

/// Short forms, each of one key.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Short for --set")]
struct KeyFlags {
    /// Add a topic to those in the configuration file (topics); NAME:queue adds a queue; repeatable
    #[arg(long, value_name = "NAME[:queue]")]
    topic: Vec<String>,
    /// An address to listen at (server.listen), of any stream transport, or nats://, nats+ws:// or nats+http://; repeatable
    #[arg(long, value_name = "ADDR")]
    listen: Vec<Addr>,
    /// Serve NATS clients on all subjects. Short for --topic '>' --listen nats://HOST:PORT [default: 127.0.0.1:4222]
    #[arg(long, value_name = "HOST:PORT", num_args = 0..=1, default_missing_value = "127.0.0.1:4222", value_parser = nats_addr)]
    nats: Option<Addr>,
    /// Admit all clients to topics without an access list, also those of other machines (server.open)
    #[arg(long)]
    open: bool,
    /// Attach to a NATS server as a leaf node (server.uplink), as in nats://hub:7422; repeatable
    #[arg(long, value_name = "ADDR")]
    uplink: Vec<Addr>,
    /// The file of its key, from `keygen` (server.identity)
    #[arg(long, value_name = "FILE")]
    identity: Option<String>,
    /// A PEM file of CA certificates (server.ca). With this option, clients authenticate with certificates instead of
    /// node ids
    #[arg(long, value_name = "FILE")]
    ca: Option<String>,
    /// With --ca: the broker's certificate, followed by any intermediate certificates (server.cert)
    #[arg(long, value_name = "FILE")]
    cert: Option<String>,
    /// With --ca: the private key for --cert, in a file that only its owner can read (server.key)
    #[arg(long, value_name = "FILE")]
    key: Option<String>,
    /// The Unix socket for administration, or off (admin.socket)
    #[arg(long, value_name = "PATH")]
    admin: Option<String>,
    /// The format of the log: text or json (log.format)
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
}

impl Args {
    /// Returns the sources of the configuration, and the names of the options that set a key.
    pub(super) fn sources(self, log: Option<LevelFilter>) -> (Sources, FlagNames) {
        self.config.sources(self.key_flags.flags(log))
    }

    /// Returns the configured number of worker threads. An invalid configuration has none; its
    /// errors are reported later.
    pub(crate) fn worker_threads(&self) -> Option<usize> {
        let topics = ("--topic", "topics", list(&self.key_flags.topics()));
        let (sources, _) = self.config.clone().sources([topics]);
        let loaded = sources.load_broker(&Registry::linked().ok()?).ok()?;
        loaded.config.worker_threads
    }
}

impl KeyFlags {
    fn topics(&self) -> Vec<&str> {
        let all = (self.nats.is_some() && !self.topic.iter().any(|it| it == ">")).then_some(">");
        self.topic.iter().map(String::as_str).chain(all).collect()
    }

    /// Returns option, key and value of each option that is set.
    fn flags(self, log: Option<LevelFilter>) -> impl IntoIterator<Item = KeyFlag> {
        let name = |option, is_used| if is_used { option } else { "--nats" };
        let listen: Vec<_> = self.nats.iter().chain(&self.listen).collect();
        [
            (name("--topic", !self.topic.is_empty()), "topics", list(&self.topics())),
            (name("--listen", !self.listen.is_empty()), "server.listen", list(&listen)),
            ("--open", "server.open", self.open.then(|| "true".into())),
            ("--uplink", "server.uplink", list(&self.uplink)),
            ("--identity", "server.identity", self.identity),
            ("--ca", "server.ca", self.ca),
            ("--cert", "server.cert", self.cert),
            ("--key", "server.key", self.key),
            ("--admin", "admin.socket", self.admin),
            ("--log", "log.level", log.map(|level| level.to_string())),
            ("--log-format", "log.format", self.log_format),
        ]
    }
}

/// Parses the value of `--nats`. A host without a port gets that of NATS.
fn nats_addr(text: &str) -> Result<Addr, rumormill_transport_api::Error> {
    let addr: Addr = format!("nats://{}", text.strip_prefix("nats://").unwrap_or(text)).parse()?;
    let host = addr.rest();
    let is_host = host.ends_with(']') || !host.contains(':') && host.parse::<u16>().is_err();
    if is_host { addr.with_host(&format!("{host}:4222")) } else { Ok(addr) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_without_a_port_gets_that_of_nats() {
        for (given, wanted) in [
            ("0.0.0.0", "nats://0.0.0.0:4222"),
            ("nats://[::1]?a=b", "nats://[::1]:4222?a=b"),
            ("localhost:1", "nats://localhost:1"),
        ] {
            assert_eq!(nats_addr(given).unwrap(), wanted.parse().unwrap());
        }
    }
}
