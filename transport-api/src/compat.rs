//! What is assumed where no transport says it, because released programs rely on that.
//!
//! Methods such as [`Addr::path`] have no transport to ask, and older plug-ins declare nothing. The released
//! socket code of our own transports calls those methods, too. A new transport needs no entry here: it has an
//! [`AddrSyntax`].

use crate::{Addr, AddrSyntax, OptionSpec};

/// Returns the syntax that an address seems to have. One without a path counts as `HostPort`.
pub(crate) fn syntax(addr: &Addr) -> AddrSyntax {
    let guess = || if has_path(addr) { AddrSyntax::HostPortPath } else { AddrSyntax::HostPort };
    released_syntax(addr.scheme()).unwrap_or_else(guess)
}

/// Whether the option `path` is that of a URL, as for the wrapper `x+ws`. For others, it may be a local file.
pub(crate) fn has_path_option(addr: &Addr) -> bool {
    addr.scheme().split('+').filter_map(released_syntax).any(AddrSyntax::is_url)
}

/// Whether the path may name a further host, as in `via://proxy:1/10.0.0.1:22`.
pub(crate) fn may_hide_host(addr: &Addr) -> bool {
    let syntax = syntax(addr);
    !syntax.is_url() && syntax.split(addr).1.contains(['.', ':', '@'])
}

/// Whether a plug-in has copied [`OptionSpec::KEEPALIVE`] with another description.
pub(crate) fn is_keepalive(spec: &OptionSpec) -> bool {
    spec.name == "keepalive" && spec.default == "30s"
}

/// Returns the other spelling of an option that released transports spell in two ways.
pub(crate) fn other_spelling(key: &str) -> Option<&'static str> {
    match key {
        "keepalive" => Some("keep_alive"),
        "keep_alive" => Some("keepalive"),
        _ => None,
    }
}

fn released_syntax(scheme: &str) -> Option<AddrSyntax> {
    match scheme {
        "ws" => Some(AddrSyntax::Url { default_port: 80 }),
        "wss" | "wt" => Some(AddrSyntax::Url { default_port: 443 }),
        "dtls" | "mem" | "pipe" | "quic" | "stdio" | "tcp" | "tls" | "udp" | "unix" => {
            Some(AddrSyntax::HostPort)
        }
        _ => None,
    }
}

fn has_path(addr: &Addr) -> bool {
    let Some((before, _)) = addr.rest().split_once('/') else { return false };
    // In `KEY@host:port`, a slash belongs to the key.
    let is_key = !before.contains(':')
        && addr.rest().split_once('@').is_some_and(|(_, host)| host.contains(':'));
    !is_key && before.chars().all(|c| c.is_ascii_alphanumeric() || "-_.:[]%".contains(c))
}
