//! The addresses of hubs, and their options.

use std::{path::PathBuf, time::Duration};

use rumormill_transport_api::{
    Addr, AddrUse, Error, HostPort, OptionSpec, Options, Result, excerpt,
};

use super::{
    filter::Filter,
    login::Login,
    tls::{Connector, TlsSettings},
};
use crate::nats::{reserved, settings::path, subscriptions::subject};

/// Checks the addresses for [`Broker::attach`](crate::Broker::attach), and reads the files that their options
/// name. Opens no socket.
///
/// # Errors
/// [`Error::Address`] or [`Error::Option`].
pub fn check_uplink(hubs: &[Addr]) -> Result<()> {
    Settings::load(hubs).map(drop)
}

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) hubs: Vec<Hub>,
    pub(super) auth: Option<PathBuf>,
    pub(super) tls: TlsSettings,
    /// `None` if the hub decides about TLS. The options name no files for it then.
    pub(super) connector: Option<Connector>,
    pub(super) import: Filter,
    pub(super) export: Filter,
    /// A limit of the hub that is lower than the one that it announces.
    pub(super) max_payload: Option<usize>,
    pub(super) name: Option<String>,
    pub(super) ping_interval: Duration,
}

/// An address to dial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Hub {
    /// Without options.
    pub(super) addr: Addr,
    /// What its certificate has to be for.
    pub(super) host: String,
}

impl Settings {
    pub(super) fn of(addrs: &[Addr]) -> Result<Self> {
        let hubs = addrs.iter().map(Hub::of).collect::<Result<Vec<_>>>()?;
        let options = shared_options(addrs)?;
        options.check(OPTIONS)?;
        let ping_interval = options.duration_within("ping_interval", MIN_PING..=MAX_PING)?;
        Ok(Self {
            hubs,
            auth: path(options, "auth")?,
            tls: TlsSettings::of(options, addrs.iter().any(|addr| addr.scheme() == "tls"))?,
            connector: None,
            import: filter(options, "import", "deny_import")?,
            export: filter(options, "export", "deny_export")?,
            max_payload: options.size("max_payload", 1..=MAX_PAYLOAD)?,
            name: options.get("name").filter(|name| !name.is_empty()).map(String::from),
            ping_interval: ping_interval.unwrap_or(Duration::from_secs(10)),
        })
    }

    /// Parses the addresses, and reads the files that they name.
    pub(super) fn load(addrs: &[Addr]) -> Result<Self> {
        let settings = Self::of(addrs)?;
        Login::load(settings.auth.as_deref())?;
        let connector = settings.tls.is_required.then(|| Connector::load(&settings.tls));
        Ok(Self { connector: connector.transpose()?, ..settings })
    }

    /// Returns whether messages to a subject may go to the hub. A reply to another cluster or account may
    /// if one to its inbox may.
    #[inline]
    pub(super) fn exports(&self, subject: &str) -> bool {
        let admits_inbox = |inbox| self.export.admits(inbox) && !self.export.denies(subject);
        reserved::inbox_of_routed_reply(subject).is_some_and(admits_inbox)
            || self.export.admits(subject)
                && reserved::without_gateway(subject).is_none_or(|rest| !self.export.denies(rest))
    }

    /// Returns whether all subjects cross in both directions.
    pub(super) fn shares_all(&self) -> bool {
        self.import.is_open() && self.export.is_open()
    }
}

impl Hub {
    fn of(addr: &Addr) -> Result<Self> {
        if let Some((_, host)) = addr.rest().rsplit_once('@') {
            return Err(Error::address(format!("{}://…@{host}", addr.scheme()), HAS_SECRET));
        }
        if !matches!(addr.scheme(), "nats" | "nats-leaf" | "tls") {
            return Err(addr.malformed("is no address of a NATS server; write nats://HOST:7422"));
        }
        if addr.rest().contains('/') {
            return Err(addr.malformed("has a '/' behind its host; write only HOST:PORT"));
        }
        let mut addr = addr.clone().without_options();
        if addr.rest().ends_with(']') || !addr.rest().contains(':') {
            addr = Addr::new(addr.scheme(), &format!("{}:{DEFAULT_PORT}", addr.rest()))?;
        }
        let host = HostPort::parse_for_stream(&addr, AddrUse::Dial)?.certificate_name();
        Ok(Self { addr, host })
    }

    /// Returns another server of this one's cluster. Those are mostly named by their IP addresses, and have a
    /// certificate for the name of this one.
    pub(super) fn sibling(&self, host_and_port: &str) -> Option<Self> {
        let sibling = Self::of(&Addr::new(self.addr.scheme(), host_and_port).ok()?).ok()?;
        let is_ip = |hub: &Self| hub.host.parse::<std::net::IpAddr>().is_ok();
        let host = if is_ip(&sibling) && !is_ip(self) { &self.host } else { &sibling.host }.clone();
        Some(Self { host, ..sibling })
    }
}

impl TlsSettings {
    fn of(options: &Options, has_scheme: bool) -> Result<Self> {
        let certificate = match (path(options, "cert")?, path(options, "key")?) {
            (Some(_), None) => return Err(Error::option("key", "is missing; cert needs it")),
            (None, Some(_)) => return Err(Error::option("cert", "is missing; key needs it")),
            (cert, key) => cert.zip(key),
        };
        let ca = path(options, "ca")?;
        let is_first = options.flag("tls_first")?.unwrap_or(false);
        let is_required = has_scheme || is_first || ca.is_some() || certificate.is_some();
        Ok(Self { is_required, is_first, ca, certificate })
    }
}

/// Returns the options, which hold for all addresses.
fn shared_options(addrs: &[Addr]) -> Result<&Options> {
    let with_options = || addrs.iter().filter(|addr| !addr.options().is_empty());
    let first = with_options().next().or_else(|| addrs.first());
    let first = first.ok_or_else(|| Error::address("", "is empty; write nats://HOST:7422"))?;
    match with_options().find(|other| other.options() != first.options()) {
        Some(other) => Err(other.malformed(OTHER_OPTIONS)),
        None => Ok(first.options()),
    }
}

fn filter(options: &Options, allow: &str, deny: &str) -> Result<Filter> {
    let patterns = |key: &str| {
        let parse = |text: &str| {
            let problem = || format!("has '{}', which is no subject or pattern", excerpt(text));
            subject(text.as_bytes()).ok_or_else(|| Error::option(key, problem()))
        };
        let parse_all = |list: &str| -> Result<Vec<_>> {
            list.split_terminator(',').map(str::trim).map(parse).collect()
        };
        options.get(key).map(parse_all).transpose()
    };
    let allow = patterns(allow)?.filter(|all| !all.iter().any(|it| it.as_str() == ">"));
    Ok(Filter { allow, deny: patterns(deny)?.unwrap_or_default() })
}

const OPTIONS: &[OptionSpec] = &[
    OptionSpec::new("auth", "", "file with a user, a token, the seed of an nkey, or credentials"),
    OptionSpec::new("ca", "system", "file of the authorities of the hub's certificate"),
    OptionSpec::new("cert", "", "file of the certificate that the broker shows"),
    OptionSpec::new("deny_export", "", "patterns whose messages do not go to the hub"),
    OptionSpec::new("deny_import", "", "patterns whose messages do not come from the hub"),
    OptionSpec::new("export", ">", "patterns whose messages go to the hub, separated by commas"),
    OptionSpec::new("import", ">", "patterns whose messages come from the hub"),
    OptionSpec::new("key", "", "file of the certificate's secret key"),
    OptionSpec::new("max_payload", "", "the limit of the broker's account or user at the hub"),
    OptionSpec::new("name", "", "the name of the broker at the hub, which no other one may have"),
    OptionSpec::new("ping_interval", "10s", "silence after which the hub gets a PING"),
    OptionSpec::new("tls_first", "false", "TLS before INFO, for a hub with handshake_first"),
];

/// The port of nats-server for leaf nodes.
const DEFAULT_PORT: u16 = 7422;
const HAS_SECRET: &str = "has credentials, which logs would show; write `user NAME PASSWORD` or \
    `token SECRET` into a file, and add ?auth=FILE";
const OTHER_OPTIONS: &str =
    "has other options than an earlier address; they hold for all hubs, so write them once";
/// The highest `max_payload` of nats-server.
const MAX_PAYLOAD: usize = 64 << 20;
const MIN_PING: Duration = Duration::from_millis(10);
const MAX_PING: Duration = Duration::from_secs(24 * 60 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(addrs: &[&str]) -> Result<Settings> {
        Settings::of(&addrs.iter().map(|addr| addr.parse().unwrap()).collect::<Vec<_>>())
    }

    #[test]
    fn options_hold_for_all_hubs() {
        let settings = settings(&["nats://a:1", "tls://b:2?export=&import=a.>,b"]).unwrap();
        assert!(settings.tls.is_required && !settings.export.admits("a"));
        assert_eq!(settings.import.to_string(), "only a.>, b");
        assert_eq!(settings.hubs[0].sibling("192.0.2.1:3").unwrap().host, "a");
        assert_eq!(settings.hubs[0].sibling("c:3").unwrap().host, "c");
    }

    #[test]
    fn a_reply_to_another_cluster_or_account_is_exported_as_its_inbox_is() {
        let subjects = ["_GR_.abcdef.ghijkl._INBOX.a", "_GR_.abcdef.ghijkl.other", "_R_.a"];
        for (options, wanted) in [
            ("export=_INBOX.>", [true, false, true]),
            ("export=_R_.>", [false, false, true]),
            ("export=", [false; 3]),
            ("deny_export=other,_R_.>", [true, false, false]),
        ] {
            let settings = settings(&[&format!("nats://a:1?{options}")]).unwrap();
            assert_eq!(subjects.map(|subject| settings.exports(subject)), wanted, "{options}");
        }
    }

    #[test]
    fn a_hub_without_a_port_has_that_for_leaf_nodes() {
        let hubs = settings(&["nats://a?name=b", "nats://[::1]", "nats://[::1]:1"]).unwrap().hubs;
        let addrs: Vec<_> = hubs.iter().map(|hub| hub.addr.rest()).collect();
        assert_eq!(addrs, ["a:7422", "[::1]:7422", "[::1]:1"]);
    }

    #[test]
    fn an_error_names_the_cure_and_no_secret() {
        let cases: [(&[&str], _); 7] = [
            (&[], "write nats://HOST:7422"),
            (&["tcp://a:1"], "write nats://HOST:7422"),
            (&["nats://alice:hunter2@a:1"], "?auth=FILE"),
            (&["nats://a:1?name=a", "nats://b:1?name=b"], "write them once"),
            (&["nats://a:1?import=a..b"], "no subject or pattern"),
            (&["nats://a:1?cert=/a"], "cert needs it"),
            (&["nats://a:1?exprot=a"], "export"),
        ];
        for (addrs, wanted) in cases {
            let error = settings(addrs).unwrap_err().to_string();
            assert!(error.contains(wanted) && !error.contains("hunter2"), "{error}");
        }
    }
}
