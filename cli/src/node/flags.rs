//! Options of `rumormill node`: short forms of `--set`, and the configuration's file.

use std::{env, net::SocketAddr, path::PathBuf};

use rumormill_host::config::Sources;
use rumormill_transport_api::NodeId;
use tracing::level_filters::LevelFilter;

use super::{
    defaults::{self, Addrs, flatten},
    invitation::{GivenInvitation, Options},
    state,
};
use crate::{
    Result,
    service::{ConfigArgs, FlagNames, KeyFlag, list},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
If you pass neither --config nor --cluster, the node loads the configuration from its state directory. `rumormill
init` saves it there, and so does joining with an invitation. The default state directory is systemd's
STATE_DIRECTORY, or else ~/.local/state/rumormill.

Prints the node's addresses, and a line for each message and each rumor (a broadcast) that it receives. It also prints
a line when a member joins, is suspected, fails, returns or leaves. The node echoes each request back to its sender.
Its log goes to standard error.

On SIGTERM or SIGINT the node sends queued messages and leaves the cluster, within leave.deadline; a second signal ends
it at once. On SIGHUP, and when the configuration or a file that it names has changed, the node reloads its
configuration. If any change is invalid or needs a restart, the node keeps all its current settings. New secrets,
tickets, tokens and revocations take effect even then.

The exit code is 0 if the node has left its cluster, 1 after a fatal error, and 2 if the configuration is invalid. It
is also 1 if the node's last broadcasts reached no member, or if the node hosted a broker that still had undelivered
messages.

Example: rumormill node --join rm1…
         rumormill node --cluster docs --open --preset local --listen tcp://127.0.0.1:0
         rumormill node --config /etc/rumormill/node.toml --set gossip.packet=1400")]
pub(crate) struct Args {
    #[command(flatten)]
    config: ConfigArgs,
    /// Use this configuration file if it exists. Otherwise the node starts from its state directory
    #[arg(long, value_name = "FILE")]
    optional_config: Option<PathBuf>,
    /// Print JSON objects, one in each line
    #[arg(long)]
    pub(super) json: bool,
    /// Do not print rumors or messages, so that logs contain no payloads. RUMORMILL_NO_MESSAGES=1 has the same effect
    #[arg(long)]
    no_messages: bool,
    #[command(flatten)]
    key_flags: KeyFlags,
}

/// Short forms, each of one key.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Short for --set")]
struct KeyFlags {
    /// The cluster's name (node.cluster)
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// The name of the node (node.name). The default is the name in the node's ticket (see `rumormill ticket`), or
    /// else the host name. With --preset local, the node is left unnamed instead of using the host name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The file of its key, from `keygen` (node.identity) [default: a fresh key for each start]
    #[arg(long, value_name = "FILE")]
    identity: Option<String>,
    /// Its ticket from `ticket issue`, as a file or as text (node.ticket)
    #[arg(long, value_name = "FILE")]
    ticket: Option<String>,
    /// The directory in which the node stores its key, its ticket and the members that it knows (node.state_dir)
    #[arg(long, value_name = "DIR")]
    state_dir: Option<String>,
    /// Admit nodes that have the secret in this file, from `secret` (admission.secret_file) [default: the
    /// secret in RUMORMILL_SECRET]
    #[arg(long, value_name = "FILE")]
    secret_file: Option<String>,
    /// Admit every node that knows the name of the cluster (admission = "open")
    #[arg(long)]
    open: bool,
    /// Admit this node (admission.nodes); repeatable
    #[arg(long, value_name = "NODEID")]
    allow: Vec<NodeId>,
    /// Admit nodes with a ticket of this issuer (admission.issuers); repeatable
    #[arg(long, value_name = "NODEID")]
    issuer: Vec<NodeId>,
    /// An address to listen at (listen); repeatable. If the address has no scheme, the node listens on both tcp and
    /// udp
    #[arg(long, value_name = "ADDR", value_parser = defaults::listen)]
    listen: Vec<Addrs>,
    /// An address at which others reach the node (advertise); repeatable. An address without a scheme is advertised
    /// for each transport of --listen [default: the addresses of --listen]
    #[arg(long, value_name = "ADDR", value_parser = defaults::advertise)]
    advertise: Vec<defaults::Advertised>,
    /// The address of a member to join (join); repeatable. tcp and port 7946 may be left out. You can also pass an
    /// invitation, or - to read one from standard input [default: RUMORMILL_INVITATION]
    #[arg(long, value_name = "ADDR")]
    join: Vec<String>,
    /// A source of addresses to join, such as srv://NAME or mdns (discover); repeatable. With mdns and a secret, two
    /// other options get defaults: --cluster defaults to "local", and --listen to port 7946
    #[arg(long, value_name = "SOURCE")]
    discover: Vec<String>,
    /// The kind of network: lan, wan, satellite, local (node.preset)
    #[arg(long, value_name = "PRESET")]
    preset: Option<String>,
    /// The Unix socket for administration, or off (admin.socket)
    #[arg(long, value_name = "PATH")]
    admin: Option<String>,
    /// The TCP address for administration (admin.tcp); needs a token, such as --admin-token
    #[arg(long, value_name = "ADDR", value_parser = socket_addr)]
    admin_tcp: Option<SocketAddr>,
    /// The file of the token for --admin-tcp (admin.token)
    #[arg(long, value_name = "FILE")]
    admin_token: Option<String>,
    /// The file of a token that can only read, for Prometheus (admin.read_token)
    #[arg(long, value_name = "FILE")]
    admin_read_token: Option<String>,
    /// The file of a token for your services. The token lets them use the node, but not administer it
    /// (admin.service_token)
    #[arg(long, value_name = "FILE")]
    admin_service_token: Option<String>,
    /// Data for applications, which all members receive (node.metadata)
    #[arg(long, value_name = "TEXT")]
    metadata: Option<String>,
    /// A tag, by which selectors find the node (node.tags); repeatable
    #[arg(long, value_name = "NAME=VALUE")]
    tag: Vec<String>,
    /// Keep the node ready only while your service sends POST /health to the admin API at least this often
    /// (node.health_ttl)
    #[arg(long, value_name = "DURATION")]
    health_ttl: Option<String>,
    /// The format of the log: text or json (log.format)
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
}

impl Args {
    /// Whether rumors and messages are printed. An image sets the variable, since its users write the command line.
    pub(super) fn prints_messages(&self) -> bool {
        !self.no_messages && env::var_os("RUMORMILL_NO_MESSAGES").is_none_or(|value| value != "1")
    }

    /// Returns the port that `--listen` opens in IPv6 only because the machine has no IPv4 uplink.
    pub(super) fn guessed_ipv6_port(&self) -> Option<u16> {
        defaults::guessed_ipv6_port(&self.key_flags.listen)
    }

    /// Returns the sources of the configuration, and the names of the options that set a key.
    fn sources(self, log: Option<LevelFilter>) -> (Sources, FlagNames) {
        self.config.sources(self.key_flags.flags(log))
    }

    /// Returns the [`sources`](Self::sources) with the state directory, after an invitation has filled it.
    pub(super) async fn sources_with_state(
        mut self,
        log: Option<LevelFilter>,
    ) -> Result<(Sources, FlagNames)> {
        let invitation = GivenInvitation::take(&mut self.key_flags.join)?;
        let KeyFlags { name, listen, advertise, preset, .. } = &self.key_flags;
        let setup = |_| defaults::setup(name.clone(), listen, advertise, preset.as_deref());
        let setup = invitation.as_ref().map(setup).transpose()?;
        let is_listen_default = listen.is_empty();
        // A file that cannot be read is an error, as with --config.
        let file = self.optional_config.take().filter(|it| !matches!(it.try_exists(), Ok(false)));
        let (mut sources, names) = self.sources(log);
        sources.file = sources.file.or(file);
        if let Some((invitation, setup)) = invitation.zip(setup) {
            let options = Options { sources: &sources, names: &names, setup, is_listen_default };
            invitation.redeem(options).await?;
        }
        state::add_config(&mut sources);
        state::add_mdns_defaults(&mut sources);
        Ok((sources, names))
    }
}

impl KeyFlags {
    /// Returns option, key and value of each option that is set.
    fn flags(self, log: Option<LevelFilter>) -> impl IntoIterator<Item = KeyFlag> {
        let join: Vec<_> = self.join.iter().map(|addr| defaults::with_scheme(addr)).collect();
        [
            ("--cluster", "node.cluster", self.cluster),
            ("--name", "node.name", self.name),
            ("--identity", "node.identity", self.identity),
            ("--ticket", "node.ticket", self.ticket),
            ("--state-dir", "node.state_dir", self.state_dir),
            ("--secret-file", "admission.secret_file", self.secret_file),
            ("--open", "admission", self.open.then(|| "open".into())),
            ("--allow", "admission.nodes", list(&self.allow)),
            ("--issuer", "admission.issuers", list(&self.issuer)),
            ("--listen", "listen", list(&flatten(&self.listen))),
            (
                "--advertise",
                "advertise",
                list(&defaults::advertised(&self.advertise, &self.listen)),
            ),
            ("--join", "join", list(&join)),
            ("--discover", "discover", list(&self.discover)),
            ("--preset", "node.preset", self.preset),
            ("--admin", "admin.socket", self.admin),
            ("--admin-tcp", "admin.tcp", self.admin_tcp.map(|addr| addr.to_string())),
            ("--admin-token", "admin.token", self.admin_token),
            ("--admin-read-token", "admin.read_token", self.admin_read_token),
            ("--admin-service-token", "admin.service_token", self.admin_service_token),
            ("--metadata", "node.metadata", self.metadata),
            ("--tag", "node.tags", list(&self.tag)),
            ("--health-ttl", "node.health_ttl", self.health_ttl),
            ("--log", "log.level", log.map(|level| level.to_string())),
            ("--log-format", "log.format", self.log_format),
        ]
    }
}

fn socket_addr(text: &str) -> std::result::Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "write IP:PORT, with an IPv6 address in brackets")
}

#[cfg(test)]
mod tests {
    use clap::{Args as _, Command, FromArgMatches};

    use super::*;

    fn parse(line: &[&str]) -> Args {
        let command = Args::augment_args(Command::new("node"));
        let matches = command.try_get_matches_from([&["node"], line].concat()).unwrap();
        Args::from_arg_matches(&matches).unwrap()
    }

    #[test]
    fn options_are_short_for_keys_and_come_last() {
        let args = parse(&[
            "--config",
            "a.toml",
            "--cluster",
            "c",
            "--open",
            "--listen",
            "mem://a,b",
            "--listen",
            "mem://c",
            "--set",
            "gossip.packet=1400",
        ]);
        let (sources, _) = args.sources(Some(LevelFilter::DEBUG));
        assert_eq!(sources.file, Some("a.toml".into()));
        let expected = [
            "gossip.packet=1400",
            "node.cluster=c",
            "admission=open",
            r#"listen=["mem://a,b","mem://c"]"#,
            "log.level=debug",
        ];
        assert_eq!(sources.flags, expected);
        let sources = Sources { file: None, environment: Vec::new(), ..sources };
        let loaded = rumormill_host::config::Loaded::load(
            &sources,
            &Default::default(),
            &rumormill_registry::Registry::linked().unwrap(),
        );
        if rumormill_registry::Registry::linked().unwrap().contains("mem") {
            assert_eq!(loaded.unwrap().settings.listen.len(), 2);
        }
    }

    #[test]
    fn problems_are_described_by_the_name_of_the_option() {
        let args = parse(&["--preset", "moon", "--set", "gossip.packet=1"]);
        let (sources, flag_names) = args.sources(None);
        let sources = Sources { file: None, environment: Vec::new(), ..sources };
        let error = rumormill_host::config::Loaded::load(
            &sources,
            &Default::default(),
            &rumormill_registry::Registry::linked().unwrap(),
        )
        .unwrap_err();
        let texts: Vec<_> = error.problems.iter().map(|it| flag_names.describe(it)).collect();
        assert!(texts.iter().any(|it| it.starts_with("--preset: node.preset is \"moon\"; write ")));
        assert!(texts.iter().any(|it| it.starts_with("--set: gossip.packet is \"1\", which ")));
    }
}
