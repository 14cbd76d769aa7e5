//! The contents of the files that a configuration names, or what a program passes in their place.

use std::{
    collections::BTreeSet,
    fmt::{self, Debug},
    fs::File,
    io,
    path::Path,
    sync::Arc,
};

use bytes::Bytes;
use encoding_rs::UTF_8;
use rumormill_endpoint::{self as endpoint, Denied, SystemClock, Ticket, Tickets, seal::Cluster};
use rumormill_gossip::MAX_TICKET;
use rumormill_identity::{PublicKey, SecretKey};
use rumormill_transport_api::{NodeId, with_causes};

use super::{
    Settings,
    input::{self, read_bounded},
    origin::{KeyLocation, KeyLocations, SourceLocation, whole_path},
    problem::{Diagnostics, Fault},
};
use crate::ticket_text::{is_ticket_text, ticket_from_text};

/// The contents of the files that a node's configuration names, read and checked.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Files {
    /// The node's key; a fresh one if no file is named.
    pub key: SecretKey,
    /// The node's ticket; empty if no file is named.
    pub ticket: Bytes,
    /// Which nodes may be members, with the revoked tickets.
    pub admission: endpoint::Admission,
}

/// The key of a node, and its ticket if the cluster has tickets, in memory instead of in files.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, identity::SecretKey};
///
/// // A program may read the text from a store of secrets.
/// let text = SecretKey::generate().to_pem();
///
/// let key = SecretKey::from_pem(&text)?;
/// let admission = Admission::nodes([key.node()]);
/// let node = Node::builder("docs", admission).identity(key.clone()).start().await?;
/// assert_eq!(node.id(), key.node());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Identity {
    key: SecretKey,
    pub(super) ticket: Option<Bytes>,
    /// Whether it only replaces a random key, so that the key in a file has precedence.
    pub(super) is_default: bool,
}

impl Identity {
    #[doc(hidden)]
    pub fn by_default(key: SecretKey) -> Self {
        Self { is_default: true, ..key.into() }
    }

    /// Adds the ticket that was issued for the key.
    #[must_use]
    pub fn with_ticket(mut self, ticket: impl Into<Bytes>) -> Self {
        self.ticket = Some(ticket.into());
        self
    }
}

impl From<SecretKey> for Identity {
    fn from(key: SecretKey) -> Self {
        Self { key, ticket: None, is_default: false }
    }
}

/// A secret token. `Debug` does not print it.
#[derive(Clone, PartialEq, Eq)]
pub struct Token(Box<str>);

impl Token {
    /// Reads the token of a file or a pipe, as clients of the admin API need it. Line ends and
    /// spaces around it are left out.
    ///
    /// # Errors
    /// Those of the system, and an error that tells why the file has no token.
    pub fn read(path: &Path) -> io::Result<Self> {
        let bytes = input::read_from(File::open(path)?, MAX_TOKEN_FILE_BYTES);
        bytes.and_then(Self::parse).map_err(io::Error::other)
    }

    /// Whether an error may show this path of a token. Any text may be the token itself, unless it is too short for
    /// that, is written like the name of such a file, or begins with the name of a file or a directory.
    #[doc(hidden)]
    pub fn is_path(path: &Path) -> bool {
        let text = path.to_string_lossy();
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        text.len() < MIN_TOKEN_BYTES
            || matches!(name.split_once('.'), Some((stem, "token" | "txt")) if stem.len() < MIN_TOKEN_BYTES)
            || [".", "..", "~"].iter().any(|start| path.starts_with(start))
            // A token in base64 has slashes, too.
            || (text.contains(std::path::is_separator) && name.ends_with("token"))
            || path.ancestors().any(|start| start.file_name().is_some() && start.exists())
    }

    fn parse(bytes: Vec<u8>) -> Result<Self, String> {
        let (text, _, is_malformed) = UTF_8.decode(&bytes);
        if is_malformed {
            return Err("is not UTF-8; save it as plain text".into());
        }
        let text = text.trim();
        match text.chars().find(|c| !c.is_ascii_graphic()) {
            None => Ok(Self(text.into())),
            Some(c) if c.is_whitespace() => {
                Err("has spaces or several lines; write nothing but the token into it".into())
            }
            Some(c) => Err(format!(
                "has the character U+{:04X}; a token has only letters, digits and signs of ASCII",
                u32::from(c)
            )),
        }
    }

    /// Returns the token itself.
    pub fn reveal(&self) -> &str {
        &self.0
    }
}

impl Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

impl Files {
    /// Reads the files, except for those whose contents are in `identity`. Reports what
    /// cannot be used, and returns a harmless value in its place. `replace` may return a ticket to use instead.
    pub(super) fn read(
        settings: &Settings,
        identity: Option<Identity>,
        replace: impl FnOnce(&[u8]) -> Option<Bytes>,
        loader: &mut FileLoader<'_>,
    ) -> Self {
        let (key, ticket) = identity.map(|it| (it.key, it.ticket)).unzip();
        let key = key
            .or_else(|| loader.load("node.identity", settings.node.identity.as_deref(), load_key));
        let key_or_fresh = key.clone().unwrap_or_else(SecretKey::generate);
        let admission = loader.admission(settings);
        let ticket = match ticket.flatten() {
            Some(ticket) => loader.passed_ticket(ticket),
            None => loader.load("node.ticket", settings.node.ticket.as_deref(), load_ticket),
        };
        let ticket = ticket.map(|ticket| replace(&ticket).unwrap_or(ticket));
        if let (Some(ticket), Some(key)) = (&ticket, &key) {
            let path = settings.node.ticket.as_deref();
            loader.check_ticket(path, ticket, key, &admission, &settings.node.cluster);
        }
        Self { key: key_or_fresh, ticket: ticket.unwrap_or_default(), admission }
    }
}

/// Reads the files that a configuration names, and reports those that cannot be used.
pub(super) struct FileLoader<'a> {
    pub(super) locations: &'a KeyLocations,
    pub(super) invalid_keys: &'a BTreeSet<String>,
    pub(super) diagnostics: &'a mut Diagnostics,
}

impl FileLoader<'_> {
    /// Reads a file with `read`, if the configuration names one.
    pub(super) fn load<T>(
        &mut self,
        key: &str,
        path: Option<&Path>,
        read: fn(&Path) -> Result<T, String>,
    ) -> Option<T> {
        let path = path.filter(|_| !self.invalid_keys.contains(key))?;
        let location = self.location(key, None);
        read(path).map_err(|problem| self.push(&location, key, path, problem)).ok()
    }

    fn admission(&mut self, settings: &Settings) -> endpoint::Admission {
        let admission = &settings.admission;
        if let Some(nodes) = &admission.nodes {
            return endpoint::Admission::Nodes(Arc::new(nodes.clone()));
        }
        let Some(issuers) = &admission.issuers else { return endpoint::Admission::Open };
        let mut tickets = Tickets::by(issuers.iter().filter_map(|issuer| PublicKey::of(*issuer)));
        for (index, path) in admission.revocations.iter().enumerate() {
            self.revoke(index, path, &mut tickets, &settings.node.cluster);
        }
        endpoint::Admission::Tickets(Arc::new(tickets))
    }

    fn revoke(&mut self, index: usize, path: &Path, tickets: &mut Tickets, cluster: &str) {
        let cluster = Cluster::named(cluster);
        let signed = read_bounded(path, MAX_REVOCATIONS_BYTES);
        let revoked = signed.and_then(|signed| match tickets.revoke(&cluster, &signed) {
            Ok(_) => Ok(()),
            Err(Denied::Foreign) => {
                Err("is not signed by a key of admission.issuers for this cluster".into())
            }
            Err(_) => Err(format!(
                "holds no list of revocations; have an issuer sign one, {OR_COPY_AGAIN}"
            )),
        });
        if let Err(problem) = revoked {
            let location = self.location(REVOCATIONS, Some(index));
            self.push(&location, REVOCATIONS, path, problem);
        }
    }

    /// Returns the ticket that the program passes, if it may be one.
    fn passed_ticket(&mut self, ticket: Bytes) -> Option<Bytes> {
        let problem = match ticket.len() {
            0 => "is empty; have a ticket issued".into(),
            len if len > MAX_TICKET => format!("{len} bytes are no ticket; have one issued"),
            _ => return Some(ticket),
        };
        let fault = Fault::File { problem: problem.into() };
        self.diagnostics.push(&SourceLocation::unset(), "node.ticket", None, fault);
        None
    }

    /// Checks the node's own ticket as other members will, if the cluster has tickets.
    fn check_ticket(
        &mut self,
        path: Option<&Path>,
        ticket: &Bytes,
        key: &SecretKey,
        admission: &endpoint::Admission,
        cluster: &str,
    ) {
        let name = cluster;
        let cluster = Cluster::named(cluster);
        let now = SystemClock.nanos() / 1_000_000_000;
        let checked = match admission {
            endpoint::Admission::Tickets(_) => admission.admit(&cluster, key.node(), ticket, now),
            _ => Ok(None),
        };
        if let Err(denied) = checked {
            let location = self.location("node.ticket", None);
            let or_copy = match denied {
                Denied::Malformed => format!(", {OR_COPY_AGAIN}"),
                _ => String::new(),
            };
            let reason = explain_foreign(ticket, key.node(), admission, name)
                .filter(|_| denied == Denied::Foreign)
                .unwrap_or_else(|| format!("{denied}; have one issued{or_copy}"));
            let problem = format!("members will refuse this node: {reason}");
            let problem =
                if path.is_some() { self.with_remedy("node.ticket", problem) } else { problem };
            let value = path.map(|path| format!("\"{}\"", whole_path(path)).into());
            let fault = Fault::File { problem: problem.into() };
            self.diagnostics.push(&location, "node.ticket", value, fault);
        }
    }

    pub(super) fn location(&self, key: &str, item: Option<usize>) -> SourceLocation {
        let of_item = |found: &KeyLocation| found.items.get(item?).cloned();
        let found = self.locations.get(key);
        let location = found.map(|found| of_item(found).unwrap_or_else(|| found.location.clone()));
        location.unwrap_or_else(SourceLocation::unset)
    }

    pub(super) fn push(
        &mut self,
        location: &SourceLocation,
        key: &str,
        path: &Path,
        problem: String,
    ) {
        let value = format!("\"{}\"", whole_path(path)).into();
        let fault = Fault::File { problem: self.with_remedy(key, problem).into() };
        self.diagnostics.push(location, key, Some(value), fault);
    }

    /// Adds how a node gets a new ticket, if the problem is that of the one in its state directory.
    fn with_remedy(&self, key: &str, problem: String) -> String {
        let is_of_state_dir = key == "node.ticket" && !self.locations.contains_key(key);
        if is_of_state_dir { format!("{problem}: {NEW_INVITATION}") } else { problem }
    }
}

pub(super) fn load_key(path: &Path) -> Result<SecretKey, String> {
    SecretKey::load(path).map_err(|error| with_causes(&error))
}

pub(super) fn load_token(path: &Path) -> Result<Token, String> {
    let token = Token::parse(read_bounded(path, MAX_TOKEN_FILE_BYTES)?)?;
    if (MIN_TOKEN_BYTES..=MAX_TOKEN_BYTES).contains(&token.0.len()) {
        check_permissions(path).map(|()| token)
    } else {
        Err("holds no token: write 16 to 256 letters, digits and signs into it".into())
    }
}

/// Returns for which of three reasons a ticket is [`Denied::Foreign`] for `node` in `cluster`, and what to do.
fn explain_foreign(
    signed: &[u8],
    node: NodeId,
    admission: &endpoint::Admission,
    cluster: &str,
) -> Option<String> {
    let (ticket, issuer) = Ticket::unverified(signed).ok()?;
    // The issuer is checked before the date, and the signature, which covers the cluster, after it.
    let at_the_end_of_time = admission.admit(&Cluster::named(cluster), node, signed, u64::MAX);
    Some(if ticket.node != node {
        format!(
            "its ticket was issued for {}, but its key is {node}; check node.identity, or have one issued",
            ticket.node
        )
    } else if ticket.not_after < u64::MAX && at_the_end_of_time == Err(Denied::Foreign) {
        format!(
            "its ticket was issued by {issuer}; list that key in admission.issuers, or have one issued"
        )
    } else {
        format!(
            "its ticket was not issued for the cluster {cluster:?}; check the spelling of node.cluster, or have one issued"
        )
    })
}

/// Reads the file of a ticket.
pub fn load_ticket(path: &Path) -> Result<Bytes, String> {
    let in_file =
        || Some(UTF_8.decode(&read_bounded(path, MAX_TOKEN_FILE_BYTES).ok()?).0.into_owned());
    let pasted = path.to_str().map(String::from).filter(|text| is_ticket_text(text));
    if let Some(text) = pasted.or_else(in_file).filter(|text| is_ticket_text(text)) {
        return ticket_from_text(&text).map_err(|error| error.to_string());
    }
    match read_bounded(path, MAX_TICKET)? {
        ticket if ticket.is_empty() => Err("is empty; have a ticket issued".into()),
        ticket => Ok(ticket.into()),
    }
}

#[cfg(unix)]
fn check_permissions(path: &Path) -> Result<(), String> {
    use std::os::unix::fs::MetadataExt;

    let metadata = std::fs::metadata(path).map_err(|error| format!("cannot be read: {error}"))?;
    // As for keys: Kubernetes passes a secret as a file of root that the group of the process may read.
    let is_passed = metadata.uid() == 0 && !rustix::process::geteuid().is_root();
    match metadata.mode() & 0o7777 {
        mode if mode & if is_passed { 0o037 } else { 0o077 } == 0 => Ok(()),
        mode => Err(format!("is open to others (mode {mode:04o}); run `chmod 600` on it")),
    }
}

#[cfg(windows)]
pub(super) fn check_permissions(path: &Path) -> Result<(), String> {
    use rumormill_identity::windows_access::other_account;

    match File::open(path).and_then(|file| other_account(&file)) {
        Ok(None) => Ok(()),
        Ok(Some(account)) => Err(format!(
            "is open to {account}; in `cmd`, run `icacls FILE /inheritance:r /grant:r %USERNAME%:F`, remove other accounts, and change a foreign owner with `/setowner`"
        )),
        Err(error) => Err(format!("cannot be read: {error}")),
    }
}

pub(super) const NEW_INVITATION: &str =
    "run `rumormill invite` in the cluster, and `rumormill node --join` with that line here";
const REVOCATIONS: &str = "admission.revocations";
/// The size of a signed list with as many tickets as one can have.
pub(super) const MAX_REVOCATIONS_BYTES: usize = 16 << 10;
/// Tickets and lists are no text, and are useless once an editor has saved them.
const OR_COPY_AGAIN: &str = "or copy the file again, unchanged: it is no text";
/// The size of the file of a token, with room for UTF-16 and empty lines.
const MAX_TOKEN_FILE_BYTES: usize = 4 << 10;
const MAX_TOKEN_BYTES: usize = 256;
const MIN_TOKEN_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_ticket_is_of_another_node_issuer_or_cluster() {
        let (issuer, node, other) = (SecretKey::generate(), NodeId([1; 32]), NodeId([2; 32]));
        let ticket = Ticket { node, name: "a".into(), not_after: 100, serial: 1 };
        let signed = ticket.sign(&Cluster::named("orders"), &issuer);
        let by = |key: &SecretKey| {
            endpoint::Admission::Tickets(Tickets::by(PublicKey::of(key.node())).into())
        };
        for (node, admission, cluster, expected) in [
            (other, by(&issuer), "orders", "check node.identity"),
            (node, by(&SecretKey::generate()), "orders", "list that key in admission.issuers"),
            (node, by(&issuer), "order", "not issued for the cluster \"order\""),
        ] {
            let text = explain_foreign(&signed, node, &admission, cluster).unwrap();
            assert!(text.contains(expected), "{text}");
        }
    }
}
