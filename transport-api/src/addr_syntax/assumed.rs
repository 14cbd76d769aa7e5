//! The syntax that is assumed for an address if no transport is there to ask.
//!
//! That is so in [`Addr::path`] and [`HostPort::parse`](crate::HostPort::parse), and for a transport without
//! `describe_addr`. A new transport needs no entry here: it declares its [`AddrSyntax`].

use crate::{Addr, AddrSyntax};

impl AddrSyntax {
    /// Returns the syntax that an address seems to have. One without a path counts as `HostPort`.
    pub(crate) fn assumed(addr: &Addr) -> Self {
        let guess = || if has_path(addr) { Self::HostPortPath } else { Self::HostPort };
        built_in_syntax(addr.scheme()).unwrap_or_else(guess)
    }
}

impl Addr {
    /// Whether the option `path` is that of a URL, as for the wrapper `x+ws`. For others, it may be a local file.
    pub(crate) fn has_path_option(&self) -> bool {
        self.scheme().split('+').filter_map(built_in_syntax).any(AddrSyntax::is_url)
    }

    /// Whether the path may name a further host, as in `via://proxy:1/10.0.0.1:22`.
    pub(crate) fn may_hide_host(&self) -> bool {
        let syntax = AddrSyntax::assumed(self);
        !syntax.is_url() && syntax.split(self).1.contains(['.', ':', '@'])
    }
}

fn built_in_syntax(scheme: &str) -> Option<AddrSyntax> {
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
