//! The settings that nodes and brokers have in common: their checks, and the files that they name.

use std::{collections::BTreeSet, path::PathBuf};

use super::{
    Admin,
    checks::Checks,
    files::{FileLoader, Token, load_token},
    kind::ConfigKind,
};

/// The settings that nodes and brokers have in common. The settings of each kind convert into this.
pub(super) struct Common {
    pub(super) admin: Admin,
    pub(super) admin_origins: Vec<Box<str>>,
    pub(super) admin_read_token: Option<PathBuf>,
    pub(super) admin_service_token: Option<PathBuf>,
}

/// The tokens that clients of the admin API show over TCP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct AdminTokens {
    /// The token of `admin.token`, which allows all requests.
    pub(crate) full: Option<Token>,
    /// The token of `admin.read_token`, which allows those that change nothing.
    pub(crate) read: Option<Token>,
    /// The token of `admin.service_token`, which allows all but those of operators.
    pub(crate) service: Option<Token>,
}

impl Common {
    /// Returns the files that a reload reads again.
    pub(super) fn watched_files(self) -> impl Iterator<Item = PathBuf> {
        self.admin.token.into_iter().chain(self.admin_read_token).chain(self.admin_service_token)
    }
}

impl<K: ConfigKind> Checks<'_, K> {
    pub(super) fn check_common(&mut self) {
        let Common { admin, admin_origins, admin_read_token, admin_service_token } =
            self.draft.common();
        let tokens = [
            (TOKEN, &admin.token),
            (READ_TOKEN, &admin_read_token),
            (SERVICE_TOKEN, &admin_service_token),
        ];
        if admin.tcp.is_some() && tokens.iter().all(|(_, file)| file.is_none()) {
            let problem =
                "where every client could use it; name the file of a token by admin.token";
            self.reject_beside("admin.tcp", TOKEN, problem);
        }
        for (key, file) in tokens {
            if file.is_some() && admin.tcp.is_none() {
                let problem = "but is asked for nowhere; set admin.tcp, or leave it out";
                self.reject_beside(key, "admin.tcp", problem);
            }
        }
        if !admin_origins.is_empty() && admin.tcp.is_none() {
            let problem = "but pages reach no other port; set admin.tcp, or leave it out";
            self.reject_beside("admin.origins", "admin.tcp", problem);
        }
        if admin.socket.is_some_and(|path| path.as_os_str().len() > MAX_SOCKET_PATH_BYTES) {
            let problem = "but the system takes 107 bytes for a socket; choose a shorter path";
            self.reject("admin.socket", problem);
        }
    }
}

impl FileLoader<'_> {
    /// Reads the tokens. They have to differ, or the holders of one would have the rights of another.
    pub(super) fn admin_tokens(&mut self, common: &Common) -> AdminTokens {
        let full = self.load(TOKEN, common.admin.token.as_deref(), load_token);
        let read = self.load(READ_TOKEN, common.admin_read_token.as_deref(), load_token);
        let service = self.load(SERVICE_TOKEN, common.admin_service_token.as_deref(), load_token);
        for (key, path, token, other_key, other) in [
            (READ_TOKEN, &common.admin_read_token, &read, TOKEN, &full),
            (SERVICE_TOKEN, &common.admin_service_token, &service, TOKEN, &full),
            (SERVICE_TOKEN, &common.admin_service_token, &service, READ_TOKEN, &read),
        ] {
            if let Some(path) = path
                && token.is_some()
                && token == other
            {
                let problem =
                    format!("holds the same token as {other_key}; write another one into it");
                let location = self.location(key, None);
                self.push(&location, key, path, problem);
            }
        }
        AdminTokens { full, read, service }
    }

    /// Reads the tokens again, and keeps the earlier one of a file that cannot be used. Also returns the keys
    /// whose tokens have changed.
    pub(super) fn refresh_admin_tokens(
        &mut self,
        common: &Common,
        earlier: &AdminTokens,
    ) -> (AdminTokens, BTreeSet<Box<str>>) {
        let mut tokens = self.admin_tokens(common);
        let mut changed = BTreeSet::new();
        let all = [tokens.full.clone(), tokens.read.clone(), tokens.service.clone()];
        for (key, token, earlier) in [
            (TOKEN, &mut tokens.full, &earlier.full),
            (READ_TOKEN, &mut tokens.read, &earlier.read),
            (SERVICE_TOKEN, &mut tokens.service, &earlier.service),
        ] {
            // The error of a token in two files names only one of them.
            let is_shared = token.is_some() && all.iter().filter(|it| *it == token).count() > 1;
            if is_shared || self.diagnostics.has_error(key) {
                token.clone_from(earlier);
            } else if token != earlier {
                changed.insert(key.into());
            }
        }
        (tokens, changed)
    }
}

const TOKEN: &str = "admin.token";
const READ_TOKEN: &str = "admin.read_token";
const SERVICE_TOKEN: &str = "admin.service_token";
/// The size of `sun_path` on Linux, without the zero at its end.
const MAX_SOCKET_PATH_BYTES: usize = 107;
