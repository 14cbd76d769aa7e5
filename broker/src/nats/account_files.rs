//! The files of accounts of a broker, which hold for all its listeners.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rumormill_identity::{FileWatch, read_secret_text};
use rumormill_transport_api::{Addr, Error, PeerIdentity, with_causes};
use tokio::time::{MissedTickBehavior, interval};

use super::{
    accounts::Accounts, client_error::ClientError, credentials::Credentials, server::Server,
    settings::Settings,
};

/// The files that the listeners of a broker name.
#[derive(Clone, Default)]
pub(super) struct AccountFiles(BTreeMap<PathBuf, Arc<Accounts>>);

/// A file that has been read, and is not in force yet.
pub(super) struct AccountFile {
    path: PathBuf,
    watch: FileWatch,
    accounts: Accounts,
}

impl AccountFiles {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the identities that a client has proven at a listener that names the file `own`. One that
    /// names none takes the accounts of all files, except for their anonymous users. Cancel-safe.
    pub(super) async fn check(
        &self,
        own: Option<&Path>,
        shown: &Credentials,
    ) -> Result<Vec<PeerIdentity>, ClientError> {
        let proven = |user: Option<&str>| {
            let name = user.map(|name| PeerIdentity::Name(name.into()));
            name.into_iter().chain(shown.nkey.map(PeerIdentity::Node)).collect()
        };
        if let Some(own) = own {
            let accounts = self.0.get(own).expect("invariant: a listener adds its file first");
            return accounts.user_or_anonymous(shown).await.map(proven);
        }
        for accounts in self.0.values() {
            if let Ok(user) = accounts.user_of(shown).await {
                return Ok(proven(user));
            }
        }
        // TLS has verified a certificate with the authorities of this listener.
        if self.is_empty() || !shown.certificate.is_empty() {
            return Ok(proven(None));
        }
        Err(shown.refusal())
    }
}

impl AccountFile {
    /// Reads the file of a new listener, which is of no use if it admits no client.
    pub(super) fn of(settings: &Settings) -> Result<Option<Self>, Error> {
        let Some(path) = settings.auth.clone() else { return Ok(None) };
        let watch = FileWatch::new([&path]);
        let accounts = read(&path)?;
        if accounts.is_empty() {
            return Err(Error::option("auth", "lists no client; add a line `token SECRET`"));
        }
        Ok(Some(Self { path, watch, accounts }))
    }

    /// Puts the accounts in force, and follows their file until the broker ends.
    pub(super) fn add_to(self, server: &Arc<Server>) {
        let Self { path, mut watch, accounts } = self;
        if !server.set_accounts(&path, accounts) {
            return;
        }
        let of_task = server.clone();
        server.inner.spawn(async move {
            let mut checks = interval(FILE_CHECK_INTERVAL);
            checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                checks.tick().await;
                match watch.reload(|| read(&path)) {
                    Some(Ok(accounts)) => _ = of_task.set_accounts(&path, accounts),
                    Some(Err(error)) => {
                        let problem = with_causes(&error);
                        tracing::warn!(problem, "the earlier accounts stay in use");
                    }
                    None => (),
                }
            }
        });
    }
}

impl Server {
    /// Puts the accounts that an address names in force, without listening at it.
    pub(crate) fn add_accounts_of(self: &Arc<Self>, addr: &Addr) -> Result<(), Error> {
        AccountFile::of(&Settings::of(addr)?)?.into_iter().for_each(|file| file.add_to(self));
        Ok(())
    }

    /// Returns whether the file is new.
    fn set_accounts(&self, path: &Path, accounts: Accounts) -> bool {
        let mut is_new = false;
        self.accounts.send_modify(|files| {
            is_new = files.0.insert(path.into(), accounts.into()).is_none();
            let keys = files.0.values().flat_map(|accounts| accounts.keys()).collect();
            self.inner.trusted.send_modify(|trusted| trusted.accounts = Some(keys));
        });
        is_new
    }
}

fn read(path: &Path) -> Result<Accounts, Error> {
    let text =
        read_secret_text(path).map_err(|error| Error::option("auth", with_causes(&error)))?;
    let located = |problem| Error::option("auth", format!("{}: {problem}", path.display()));
    Accounts::parse(&text).map_err(located)
}

/// How often a file is looked at.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
