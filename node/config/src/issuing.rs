//! The keys with which a node issues tickets: those of the cluster's secrets, or an issuer's.

use std::path::Path;

use bytes::Bytes;
use encoding_rs::UTF_8;
use rumormill_endpoint::Secret;
use rumormill_endpoint::{Ticket, Tickets, seal::Cluster};
use rumormill_identity::{PublicKey, SecretKey, Timestamp};
use rumormill_transport_api::NodeId;
use tracing::warn;

use super::{
    Difference, Identity, Settings, Value,
    files::{FileLoader, Files, MAX_REVOCATIONS_BYTES, load_key},
    input::read_bounded,
    problem::SECRETS,
    rule::MAX_SECRETS,
};
use crate::{IssuerKey, state_files};

/// The keys with which a node can issue tickets.
#[derive(Clone, Debug, Default)]
pub struct Issuing {
    /// The key of `admission.issuer_key`.
    pub issuer: Option<IssuerKey>,
    /// The keys that are derived from the secrets, in their order.
    pub of_secrets: Vec<IssuerKey>,
    /// The fingerprints of the secrets, in the same order.
    pub fingerprints: Vec<String>,
    /// The signed lists in the files of `admission.revocations`.
    pub revocations: Vec<Bytes>,
    /// Whether the node was given no ticket, and issues its own.
    is_self_issued: bool,
}

impl Issuing {
    /// Returns the ticket that the node issues for itself, unless it was given one. A holder of the
    /// secret could claim any name, so its ticket has none.
    pub fn own_ticket(&self, node: NodeId, name: &str, not_after: u64) -> Option<Bytes> {
        let key = self.keys().next().filter(|_| self.is_self_issued)?;
        let name = if self.issuer.is_some() { name } else { "" };
        Some(key.sign(&IssuerKey::ticket_for(node, name, not_after)))
    }

    /// Returns all keys with which this node issues tickets.
    pub fn keys(&self) -> impl Iterator<Item = &IssuerKey> {
        self.issuer.iter().chain(&self.of_secrets)
    }

    /// Reports the secrets in the file of `admission.secret_file` as a part of `admission.secrets`, if their
    /// fingerprints differ from the earlier ones.
    pub fn report_secrets(&self, earlier: &[String], change: &mut Vec<Difference>) {
        let shown = |fingerprints: &[String]| {
            let hidden = fingerprints.iter().map(|it| Value::Text(format!("hidden {it}").into()));
            (!fingerprints.is_empty()).then(|| Value::List(hidden.collect()))
        };
        if earlier != self.fingerprints {
            change.retain(|difference| &*difference.key != SECRETS);
            change.push(Difference::new(SECRETS, shown(earlier), shown(&self.fingerprints)));
        }
    }

    /// Returns the keys whose credentials differ from the earlier ones. A node forgets no list of revocations.
    pub(super) fn changes_since(
        &self,
        earlier: &Self,
        has_other_ticket: bool,
    ) -> impl Iterator<Item = Box<str>> {
        let issuer = |issuing: &Self| issuing.issuer.as_ref().map(IssuerKey::id);
        let is_new = |list| !earlier.revocations.contains(list);
        let changes = [
            (ISSUER_KEY, issuer(self) != issuer(earlier)),
            ("admission.revocations", self.revocations.iter().any(is_new)),
            ("admission.secrets", self.fingerprints != earlier.fingerprints),
            (TICKET, has_other_ticket && !self.is_self_issued),
        ];
        changes.into_iter().filter(|(_, has_changed)| *has_changed).map(|(key, _)| key.into())
    }

    /// Adds the keys to the issuers that a configuration lists.
    fn admitted_in(&self, mut settings: Settings) -> Settings {
        if settings.admission.nodes.is_none() && settings.admission.has_tickets() {
            let issuers = settings.admission.issuers.get_or_insert_default();
            issuers.extend(self.keys().map(IssuerKey::id));
        }
        settings
    }
}

impl FileLoader<'_> {
    /// Reads the files of a node. The name in its ticket becomes its name.
    pub(super) fn node_files(
        &mut self,
        settings: &mut Settings,
        identity: Option<Identity>,
    ) -> (Files, Issuing) {
        let issuing = self.issuing(settings);
        self.files_with(settings, identity, issuing, None)
    }

    /// Reads the credentials of a running node again, and keeps those whose files cannot be used.
    pub(super) fn refresh_node_files(
        &mut self,
        settings: &mut Settings,
        files: &Files,
        earlier: &Issuing,
    ) -> (Files, Issuing) {
        let mut issuing = self.issuing(settings);
        if self.diagnostics.has_error(ISSUER_KEY) {
            issuing.issuer.clone_from(&earlier.issuer);
        }
        if self.diagnostics.has_error(SECRET_FILE) {
            issuing.of_secrets.clone_from(&earlier.of_secrets);
            issuing.fingerprints.clone_from(&earlier.fingerprints);
        }
        self.files_with(settings, Some(files.key.clone().into()), issuing, Some(&files.ticket))
    }

    fn files_with(
        &mut self,
        settings: &mut Settings,
        identity: Option<Identity>,
        mut issuing: Issuing,
        earlier_ticket: Option<&Bytes>,
    ) -> (Files, Issuing) {
        let admitted = issuing.admitted_in(settings.clone());
        let identity = choose_identity(settings, identity);
        let now = Timestamp::now().0;
        let lifetime = settings.node.ticket_lifetime.as_secs();
        let replace =
            |ticket: &[u8]| issuing.issuer.as_ref()?.replace_expired(ticket, now, lifetime);
        let mut files = Files::read(&admitted, identity, replace, self);
        if let Some(ticket) = earlier_ticket.filter(|_| self.diagnostics.has_error(TICKET)) {
            files.ticket = ticket.clone();
        }
        issuing.is_self_issued = files.ticket.is_empty();
        if let Some(issuers) = &admitted.admission.issuers {
            // A list that is refused would keep those behind it from being passed on.
            let cluster = Cluster::named(&admitted.node.cluster);
            let mut tickets = Tickets::by(issuers.iter().filter_map(|id| PublicKey::of(*id)));
            let lists = admitted
                .admission
                .revocations
                .iter()
                .flat_map(|path| read_bounded(path, MAX_REVOCATIONS_BYTES));
            let lists = lists.filter(|list| tickets.revoke(&cluster, list).is_ok());
            issuing.revocations = lists.map(Bytes::from).collect();
            take_name(&mut settings.node.name, &files.ticket);
        }
        let not_after = now + lifetime;
        if let Some(ticket) = issuing.own_ticket(files.key.node(), &admitted.node.name, not_after) {
            files.ticket = ticket;
        }
        if settings.admission.permissive {
            warn!(
                "admission.permissive admits every node; turn it off once `rumormill status` counts no \
                 member without a ticket"
            );
            files.admission = rumormill_endpoint::Admission::Open;
        }
        (files, issuing)
    }

    fn issuing(&mut self, settings: &Settings) -> Issuing {
        let cluster = &*settings.node.cluster;
        let issuer = self.load(ISSUER_KEY, settings.admission.issuer_key.as_deref(), load_key);
        let file = settings.admission.secret_file.as_deref();
        let of_file = self.load(SECRET_FILE, file, load_secrets);
        let secrets = settings.admission.secrets.iter().chain(of_file.iter().flatten());
        Issuing {
            issuer: issuer.map(|key| IssuerKey::new(key, cluster)),
            fingerprints: secrets.clone().map(Secret::fingerprint).collect(),
            of_secrets: secrets.map(|it| IssuerKey::new(it.issuer(cluster), cluster)).collect(),
            ..Issuing::default()
        }
    }
}

/// Returns the identity, unless it is to be read from a file. The start of the node saves the first key of a state
/// directory.
fn choose_identity(settings: &Settings, passed: Option<Identity>) -> Option<Identity> {
    let Some(file) = &settings.node.identity else { return passed };
    let is_kept = settings.node.state_dir.iter().any(|dir| dir.join(state_files::KEY) == *file);
    if is_kept && matches!(file.try_exists(), Ok(false)) {
        passed.or_else(|| Some(SecretKey::generate().into()))
    } else {
        passed.filter(|identity| !identity.is_default)
    }
}

fn take_name(name: &mut Box<str>, ticket: &[u8]) {
    let Ok((ticket, _)) = Ticket::unverified(ticket) else { return };
    if ticket.name.is_empty() || ticket.name.contains(char::is_control) {
        return;
    }
    if !name.is_empty() && *name != ticket.name {
        warn!(
            "node.name is {name:?}, but the ticket names this node {:?}, which counts",
            ticket.name
        );
    }
    *name = ticket.name;
}

/// Reads a file with a secret in each line. Empty lines and comments are skipped.
fn load_secrets(path: &Path) -> Result<Vec<Secret>, String> {
    let bytes = read_bounded(path, MAX_SECRET_FILE_BYTES)?;
    let (text, _, is_malformed) = UTF_8.decode(&bytes);
    if is_malformed {
        return Err("is not UTF-8; save it as plain text".into());
    }
    let lines = text.lines().map(str::trim).zip(1..);
    let secrets = lines.filter(|(line, _)| !line.is_empty() && !line.starts_with('#'));
    let parse = |(line, number): (&str, u32)| {
        line.parse().map_err(|error| format!("in line {number}, {error}"))
    };
    let secrets: Vec<Secret> = secrets.map(parse).collect::<Result<_, _>>()?;
    warn_if_public(path);
    match secrets.len() {
        0 => Err("is empty; write the line into it that `rumormill secret` prints".into()),
        1..=MAX_SECRETS => Ok(secrets),
        _ => Err(format!("has more than {MAX_SECRETS} secrets; remove those that were replaced")),
    }
}

/// Only warns, since shells and container runtimes create such files.
#[cfg(unix)]
fn warn_if_public(path: &Path) {
    use std::os::unix::fs::PermissionsExt;

    if path.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o006 != 0) {
        warn!(
            ?path,
            "all users of this machine can read the cluster's secret; run `chmod 600` on it"
        );
    }
}

#[cfg(windows)]
fn warn_if_public(path: &Path) {
    if path.is_file()
        && let Err(problem) = crate::files::check_permissions(path)
    {
        warn!(?path, "the file of the cluster's secret {problem}");
    }
}

const ISSUER_KEY: &str = "admission.issuer_key";
const SECRET_FILE: &str = "admission.secret_file";
const TICKET: &str = "node.ticket";
const MAX_SECRET_FILE_BYTES: usize = 16 << 10;
