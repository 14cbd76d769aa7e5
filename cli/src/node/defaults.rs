//! What the program assumes if the command line does not say it: transports, port, name and state directory.
//! The library has none of these defaults.

use std::{
    env,
    net::{Ipv6Addr, UdpSocket},
    path::PathBuf,
};

use rumormill_endpoint::MAX_NAME;
use rumormill_host::{
    Preset, Setup, SetupError, has_only_ipv6, has_only_ipv6_uplinks,
    tickets::{ParseError, StateDir},
};
use rumormill_identity::SecretKey;
use rumormill_primitives::BareIpv6;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, HostPort};

use crate::error::CommandError;

/// The addresses that one value of an option stands for.
#[derive(Clone, Debug)]
pub(crate) struct Addrs {
    given: Vec<Addr>,
    /// The same listeners in IPv6, if the value names no host and only containers reach this machine over IPv4.
    added: Vec<Addr>,
    /// The port, if the value names no host and stands for IPv6 since the machine has no IPv4 uplink.
    ipv6_port: Option<u16>,
}

/// One value of `--advertise`.
#[derive(Clone, Debug)]
pub(crate) struct Advertised {
    text: String,
    /// What it stands for without `--listen`.
    addrs: Addrs,
}

/// Why a state directory was not found or filled.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An invitation was given together with a key whose place it takes.
    #[error(
        "an invitation brings the key, the ticket and the admission of the node; leave out the option for {key}"
    )]
    Brought { key: &'static str },
    /// An invitation was given together with another configuration.
    #[error(
        "an invitation brings the configuration of the node; leave out --config and --cluster, and edit {path} later"
    )]
    Configured { path: PathBuf },
    /// The invitation is none.
    #[error(transparent)]
    Invitation(#[from] ParseError),
    /// No variable names a directory.
    #[error("this user has no home directory; name a state directory with --state-dir")]
    NoHome,
    /// The node would not start with these options. The invitation was not used.
    #[error("{problems}")]
    Options { problems: String },
    /// There is no such preset.
    #[error("--preset is one of lan, wan, satellite, local")]
    Preset,
    /// No transport takes an address.
    #[error(transparent)]
    Registry(#[from] rumormill_registry::Error),
    /// The directory was not filled.
    #[error(transparent)]
    Setup(#[from] SetupError),
    /// The invitation in the environment has failed.
    #[error("RUMORMILL_INVITATION is set, and has failed")]
    Variable(#[source] Box<Self>),
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        use SetupError::{Listen, Refused, Running, State, Unreachable};
        use rumormill_host::tickets::IssueRefusal::NotSaved;
        match self {
            Self::Setup(
                Listen { .. } | Refused(NotSaved) | Running { .. } | State(_) | Unreachable { .. },
            ) => false,
            Self::Variable(error) => error.is_usage(),
            _ => true,
        }
    }
}

/// Parses where to listen. Without a scheme that is tcp and udp, and without a host all IPv4 addresses of the
/// machine, or those of IPv6 if it has no others. If it has IPv4 only for its containers, that is both.
pub(crate) fn listen(text: &str) -> Result<Addrs, String> {
    let is_word = !text.contains(['.', ':']) && text != "localhost" && text.parse::<u16>().is_err();
    if text.contains("://") || is_word {
        let addr = text.parse::<Addr>().map_err(|error| error.to_string())?;
        return Ok(Addrs { given: vec![addr], added: Vec::new(), ipv6_port: None });
    }
    let mut added = Vec::new();
    let port = text.strip_prefix(':').unwrap_or(text).parse::<u16>().ok();
    let ipv6_port = port.filter(|_| has_only_ipv6_uplinks() || has_only_ipv6());
    let rest = match ipv6_port {
        Some(port) if has_only_ipv6() => format!("[::]:{port}"),
        Some(port) => {
            added = over_tcp_and_udp(&format!("[::]:{port}"))?;
            format!("0.0.0.0:{port}")
        }
        None if text.starts_with(':') && !text.starts_with("::") => format!("0.0.0.0{text}"),
        None => with_port(text),
    };
    Ok(Addrs { given: over_tcp_and_udp(&rest)?, added, ipv6_port })
}

/// Returns the port of a value that opens IPv6 only because the machine had no IPv4 uplink.
pub(crate) fn guessed_ipv6_port(values: &[Addrs]) -> Option<u16> {
    let mut named = values.iter().filter(|addrs| addrs.ipv6_port.is_none());
    let is_wanted = named.any(|addrs| addrs.given.iter().any(is_ipv6));
    values.iter().find_map(|addrs| addrs.ipv6_port).filter(|_| !is_wanted)
}

fn is_ipv6(addr: &Addr) -> bool {
    matches!(HostPort::parse(addr), Ok(HostPort::Socket(socket)) if socket.is_ipv6())
}

fn over_tcp_and_udp(rest: &str) -> Result<Vec<Addr>, String> {
    let registry = Registry::linked().map_err(|error| error.to_string())?;
    // A build without tcp reports that it has none.
    let schemes = ["tcp", "udp"].into_iter().filter(|it| *it == "tcp" || registry.contains(it));
    let addrs = schemes.map(|scheme| format!("{scheme}://{rest}").parse::<Addr>());
    addrs.collect::<Result<_, _>>().map_err(|error| error.to_string())
}

/// Parses what to advertise.
pub(crate) fn advertise(text: &str) -> Result<Advertised, String> {
    Ok(Advertised { text: with_brackets(text), addrs: listen(text)? })
}

/// Returns the addresses to advertise. A host without a scheme stands for each listener that has a port.
pub(crate) fn advertised(values: &[Advertised], listen: &[Addrs]) -> Vec<Addr> {
    let mut listeners = flatten(listen);
    listeners.retain(|listener| HostPort::parse(listener).is_ok());
    // With these alone, a host without a port means 7946, to which another port may be published.
    let is_plain = listeners.iter().all(|listener| matches!(listener.scheme(), "tcp" | "udp"));
    let mut all = Vec::new();
    for value in values {
        let listeners = listeners.iter().filter(|_| !value.text.contains("://"));
        let found: Vec<_> = listeners.filter_map(|listener| value.of(listener, is_plain)).collect();
        for addr in if found.is_empty() { &value.addrs.given } else { &found } {
            if !all.contains(addr) {
                all.push(addr.clone());
            }
        }
    }
    all
}

impl Advertised {
    /// Returns the address at which `listener` is reached by this host.
    fn of(&self, listener: &Addr, has_default_port: bool) -> Option<Addr> {
        let own_port = HostPort::parse(listener).ok()?.port();
        let given = self.addrs.given.first()?.rest();
        let has_port = given == self.text;
        let keeps_given = has_port || has_default_port || own_port == 0;
        let (host, _) = given.rsplit_once(':')?;
        let host_port = if keeps_given { given.into() } else { format!("{host}:{own_port}") };
        listener.for_peers().with_host(&host_port).ok()
    }
}

/// Returns an address to dial, which is over tcp unless it has a scheme.
pub(crate) fn with_scheme(text: &str) -> String {
    if text.contains("://") { text.into() } else { format!("tcp://{}", with_port(text)) }
}

pub(crate) fn flatten(values: &[Addrs]) -> Vec<Addr> {
    let given = || values.iter().flat_map(|addrs| &addrs.given);
    // An operator who names an IPv6 listener has chosen what to open, and an added one could take its port.
    if given().any(is_ipv6) {
        return given().cloned().collect();
    }
    values.iter().flat_map(|addrs| addrs.added.iter().chain(&addrs.given)).cloned().collect()
}

/// Returns the setup of a new node with these options.
pub(crate) fn setup(
    name: Option<String>,
    listen: &[Addrs],
    advertise: &[Advertised],
    preset: Option<&str>,
) -> Result<Setup, Error> {
    let mut setup = Setup::default();
    setup.name = name.map(Into::into);
    setup.default_name = host_name();
    setup.listen = if listen.is_empty() { default_listen() } else { flatten(listen) };
    setup.advertise = advertised(advertise, listen);
    setup.preset = preset.map(parse_preset).transpose()?;
    // Now, since they are saved. Transports that encrypt check nothing without a key.
    let registry = Registry::linked()?.with_credentials(SecretKey::generate().credentials().into());
    let check = |addr| registry.check_addr(addr, rumormill_transport_api::AddrUse::Listen);
    setup.listen.iter().try_for_each(check)?;
    for addr in &setup.advertise {
        let dialled = addr.clone().without_options();
        registry.check_addr(&dialled, rumormill_transport_api::AddrUse::DialReceived)?;
    }
    Ok(setup)
}

/// Returns the directory that is named, or else the one of the service manager or the platform.
pub(crate) fn state_dir(named: Option<PathBuf>) -> Result<StateDir, Error> {
    let path = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let of_systemd = || env::split_paths(&path("STATE_DIRECTORY")?).next();
    let of_user = || {
        let base = path("XDG_STATE_HOME").filter(|path| path.is_absolute()).or_else(|| match () {
            () if cfg!(windows) => path("LOCALAPPDATA"),
            () if cfg!(target_os = "macos") => {
                Some(path("HOME")?.join("Library/Application Support"))
            }
            () => Some(path("HOME")?.join(".local/state")),
        });
        Some(base?.join("rumormill"))
    };
    let found =
        named.or_else(|| path("RUMORMILL__NODE__STATE_DIR")).or_else(of_systemd).or_else(of_user);
    found.map(StateDir::new).ok_or(Error::NoHome)
}

/// Returns the name of this machine; empty if it is not known, or no name of a node.
pub(crate) fn host_name() -> Box<str> {
    let name = gethostname::gethostname().into_string().unwrap_or_default();
    if name.len() <= MAX_NAME && !name.contains(char::is_control) {
        name.into()
    } else {
        Box::default()
    }
}

/// Returns the default port in IPv4, and in IPv6 if the system has that: machines that are invited later may
/// have only one of them.
fn default_listen() -> Vec<Addr> {
    let ipv6 = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok().then_some("::");
    ["0.0.0.0"].into_iter().chain(ipv6).flat_map(listen).flat_map(|addrs| addrs.given).collect()
}

fn parse_preset(text: &str) -> Result<Preset, Error> {
    match &*text.to_ascii_lowercase() {
        "lan" => Ok(Preset::Lan),
        "local" => Ok(Preset::Local),
        "satellite" => Ok(Preset::Satellite),
        "wan" => Ok(Preset::Wan),
        _ => Err(Error::Preset),
    }
}

/// Puts an IPv6 address into brackets. Where it is unclear whether a port follows, the text stays as it is, and the
/// error of its transport asks for them.
fn with_brackets(text: &str) -> String {
    match BareIpv6::parse(text, PORT) {
        Some(BareIpv6::Address(_)) => format!("[{text}]"),
        Some(BareIpv6::Ambiguous(ip)) if UdpSocket::bind((ip, 0)).is_ok() => format!("[{text}]"),
        Some(BareIpv6::WithPort(socket)) => socket.to_string(),
        Some(BareIpv6::Ambiguous(_)) | None => text.into(),
    }
}

fn with_port(text: &str) -> String {
    let text = with_brackets(text);
    if text.parse::<u16>().is_ok() {
        format!("0.0.0.0:{text}")
    } else if text.ends_with(']') || !text.contains(':') {
        format!("{text}:{PORT}")
    } else {
        text
    }
}

const PORT: u16 = 7946;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_advertised_host_has_the_transports_of_the_listeners() {
        for (listeners, host, expected) in [
            ("", "10.0.0.1", "tcp://10.0.0.1:7946 udp://10.0.0.1:7946"),
            (":1", "10.0.0.1", "tcp://10.0.0.1:7946 udp://10.0.0.1:7946"),
            ("tls://0.0.0.0:1 quic://[::]:2", "fd00::1", "tls://[fd00::1]:1 quic://[fd00::1]:2"),
            ("tls://0.0.0.0:1 udp://0.0.0.0:1", "10.0.0.1", "tls://10.0.0.1:1 udp://10.0.0.1:1"),
            ("tls://0.0.0.0:1 tls://[::]:1 unix:///a", "a.example:9", "tls://a.example:9"),
            ("tls://[::]:1", "fd00::1:7946", "tls://[fd00::1]:7946"),
            ("ws://0.0.0.0:1/gossip", "10.0.0.1", "ws://10.0.0.1:1/gossip"),
            ("ws://0.0.0.0:1", "wss://a.example:443", "wss://a.example:443"),
        ] {
            let listeners: Vec<_> =
                listeners.split_whitespace().map(|text| listen(text).unwrap()).collect();
            let addrs = advertised(&[advertise(host).unwrap()], &listeners);
            assert_eq!(addrs.iter().map(Addr::to_string).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn an_address_needs_neither_scheme_nor_port() {
        for (text, expected) in [
            ("10.0.0.1", "tcp://10.0.0.1:7946"),
            ("db.example:1", "tcp://db.example:1"),
            ("::1", "tcp://[::1]:7946"),
            ("fd00::1:7946", "tcp://[fd00::1]:7946"),
            ("fd00::1:17946", "tcp://[fd00::1]:17946"),
            ("[fe80::1]", "tcp://[fe80::1]:7946"),
            ("quic://a:1", "quic://a:1"),
        ] {
            assert_eq!(with_scheme(text), expected);
        }
        let any = if has_only_ipv6() { "[::]:9" } else { "0.0.0.0:9" };
        for (text, expected) in [(":9", any), ("9", any), ("::", "[::]:7946")] {
            let addrs: Vec<_> = listen(text).unwrap().given.iter().map(Addr::to_string).collect();
            assert_eq!(addrs, ["tcp", "udp"].map(|scheme| format!("{scheme}://{expected}")));
        }
    }

    #[test]
    fn an_ipv6_address_that_may_end_with_a_port_needs_brackets() {
        let text = "2001:db8::1:8000";
        let mut addrs = advertised(&[advertise(text).unwrap()], &[listen(":1").unwrap()]);
        addrs.extend(listen(text).unwrap().given);
        addrs.push(with_scheme(text).parse().unwrap());
        for addr in addrs {
            assert!(HostPort::parse(&addr).unwrap_err().to_string().contains("brackets"));
        }
    }
}
