//! The contents of the files that a listener's address names.

use std::path::Path;

use rumormill_identity::read_secret_text;
use rumormill_transport_api::{Addr, AddrUse, Error, HostPort, Result, with_causes};

use super::{accounts::Accounts, settings::Settings, stream::TlsAcceptor};

/// Checks that a broker can listen at a `nats://`, `nats+ws://` or `nats+http://` address, and reads the files that it names. Opens
/// no socket.
///
/// # Errors
/// [`Error::Address`] or [`Error::Option`].
pub fn check_addr(addr: &Addr) -> Result<()> {
    HostPort::parse_for_stream(addr, AddrUse::Listen)?;
    Secrets::load_first(&Settings::of(addr)?).map(drop)
}

/// The contents of the files that a listener's address names.
pub(super) struct Secrets {
    pub(super) accounts: Option<Accounts>,
    pub(super) tls: Option<TlsAcceptor>,
}

impl Secrets {
    /// Reads the files for a new listener, which is of no use if it admits no client.
    pub(super) fn load_first(settings: &Settings) -> Result<Self> {
        let secrets = Self {
            accounts: settings.auth.as_deref().map(load_accounts).transpose()?,
            tls: settings.tls.as_ref().map(TlsAcceptor::load).transpose()?,
        };
        if secrets.accounts.as_ref().is_some_and(Accounts::is_empty) {
            return Err(Error::option("auth", "lists no client; add a line `token SECRET`"));
        }
        Ok(secrets)
    }

    /// Reads the accounts again. The acceptor follows its own files.
    pub(super) fn reload_accounts(&self, settings: &Settings) -> Result<Self> {
        let accounts = settings.auth.as_deref().map(load_accounts).transpose()?;
        Ok(Self { accounts, tls: self.tls.clone() })
    }
}

fn load_accounts(path: &Path) -> Result<Accounts> {
    let text =
        read_secret_text(path).map_err(|error| Error::option("auth", with_causes(&error)))?;
    let located = |problem| Error::option("auth", format!("{}: {problem}", path.display()));
    Accounts::parse(&text).map_err(located)
}
