//! The record of the tickets that an issuer has signed.

use std::path::{Path, PathBuf};

use rumormill_endpoint::{MAX_NAME, Ticket};
use rumormill_identity::Timestamp;
use rumormill_transport_api::NodeId;

use super::{
    Issued,
    line_file::{self, Lines},
    state_dir::{StateError, replace_file},
};

/// The file in which an issuer notes its tickets, so that they can be revoked by name or id, and that an
/// invitation works once. Its path is that of the issuer's key with `.issued` behind it.
///
/// Lines are appended, so several processes can issue at once. A line that a crash has cut is skipped.
#[derive(Clone, Debug)]
pub struct Ledger(PathBuf);

/// A ticket that was issued.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) ticket: Ticket,
    /// The key of the invitation that was used for it.
    pub(crate) invitation: Option<NodeId>,
    /// The seconds for which it is renewed, unless that is the issuer's `node.ticket_lifetime`.
    pub(crate) lifetime: Option<u64>,
}

impl Ledger {
    /// Returns the ledger of the issuer whose key is in this file.
    pub fn of_key(key_file: &Path) -> Self {
        let mut path = key_file.as_os_str().to_owned();
        path.push(".issued");
        Self(path.into())
    }

    /// The path of the file.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Returns the tickets, the oldest first.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub fn tickets(&self) -> Result<Vec<Ticket>, StateError> {
        let entries = self.read()?.whole.into_iter().filter(|entry| !entry.is_cancellation());
        Ok(entries.map(|entry| entry.ticket).collect())
    }

    /// Notes a ticket that was signed just now, and returns once that is on the disk. A node with the
    /// issuer's key renews it for as long as it is valid now.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub fn add(&self, ticket: &Ticket) -> Result<(), StateError> {
        self.append(&[Entry::first_seen(ticket.clone(), Timestamp::now().0)])
    }

    pub(crate) fn read(&self) -> Result<Lines<Entry>, StateError> {
        line_file::read(&self.0, Entry::parse)
    }

    pub(crate) fn append(&self, entries: &[Entry]) -> Result<(), StateError> {
        line_file::append(&self.0, &entries.iter().map(Entry::line).collect::<String>())
    }

    /// Removes the lines that renewals have replaced, once they are most of the file. No date decides
    /// that, since the clock may be wrong.
    pub(crate) fn compact(&self) -> Result<(), StateError> {
        let all = self.read()?.whole;
        let lines = all.len();
        let issued = Issued::from_iter(all);
        let mut kept: Vec<_> = issued.entries().collect();
        if lines > 2 * kept.len() + MIN_REMOVED {
            kept.sort_by_key(|entry| entry.ticket.not_after);
            let text: String = kept.into_iter().map(Entry::line).collect();
            replace_file(&self.0, text.as_bytes())?;
        }
        Ok(())
    }
}

impl Entry {
    /// Returns the entry of a ticket whose lifetime is not known. The time that it has left counts as
    /// that, unless it is of an invitation or of an issuer.
    pub(crate) fn first_seen(ticket: Ticket, now: u64) -> Self {
        let has_own = ticket.serial != Ticket::serial_of(ticket.node);
        let lifetime = has_own.then(|| ticket.not_after.saturating_sub(now).max(MIN_LIFETIME));
        Self { ticket, invitation: None, lifetime }
    }

    /// Returns the entry that cancels an invitation: its own key has used it. So version 0.3 refuses it, too.
    pub(crate) fn cancellation(invitation: NodeId) -> Self {
        let ticket = Ticket { node: invitation, name: "".into(), not_after: u64::MAX, serial: 0 };
        Self { ticket, invitation: Some(invitation), lifetime: None }
    }

    pub(crate) fn is_cancellation(&self) -> bool {
        self.invitation == Some(self.ticket.node)
    }

    /// The line break comes first, so that it ends a line that was cut. The quote shows that the name is whole.
    pub(crate) fn line(&self) -> String {
        let Ticket { node, name, not_after, serial } = &self.ticket;
        let origin = match (self.invitation, self.lifetime) {
            (Some(invitation), _) => invitation.to_string(),
            (None, Some(lifetime)) => format!("{lifetime}s"),
            (None, None) => "-".into(),
        };
        format!("\n{serial} {node} {not_after} {origin} {}", line_file::quote(name))
    }

    pub(crate) fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(5, ' ');
        let serial = fields.next()?.parse().ok()?;
        let node = fields.next()?.parse().ok()?;
        let not_after = fields.next()?.parse().ok()?;
        let origin = fields.next()?;
        let invitation = origin.parse().ok();
        let lifetime = origin.strip_suffix('s').and_then(|seconds| seconds.parse().ok());
        let name = line_file::unquote(fields.next()?).filter(|name| name.len() <= MAX_NAME)?;
        Some(Self { ticket: Ticket { node, name, not_after, serial }, invitation, lifetime })
    }
}

impl From<Ticket> for Entry {
    fn from(ticket: Ticket) -> Self {
        Self { ticket, invitation: None, lifetime: None }
    }
}

/// Fewer lines are not worth a new file.
const MIN_REMOVED: usize = 256;
/// The lowest value of `node.ticket_lifetime`, in seconds.
const MIN_LIFETIME: u64 = 10;

#[cfg(test)]
mod tests {
    use std::fs;

    use rumormill_identity::SecretKey;

    use super::*;

    #[test]
    fn a_line_that_is_cut_anywhere_spoils_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let (ledger, node) =
            (Ledger::of_key(&folder.path().join("key")), SecretKey::generate().node());
        let ticket = Ticket { node, name: "db 1".into(), not_after: 7, serial: 9 };
        let invitation = Some(SecretKey::generate().node());
        let line = Entry { invitation, ..ticket.clone().into() }.line();
        for len in [1, 30, 100, line.len() - 2, line.len() - 1] {
            fs::write(ledger.path(), format!("{line}{}", &line[..len])).unwrap();
            ledger.add(&ticket).unwrap();
            let read = ledger.read().unwrap();
            let invitations: Vec<_> = read.whole.iter().map(|it| it.invitation).collect();
            assert_eq!((invitations, read.damaged), (vec![invitation, None], usize::from(len > 1)));
        }
    }

    #[test]
    fn only_lines_that_renewals_have_replaced_are_removed() {
        let folder = tempfile::tempdir().unwrap();
        let ledger = Ledger::of_key(&folder.path().join("key"));
        let [node, other, invitation] = [1, 2, 3].map(|it| SecretKey::from_bytes(&[it; 32]).node());
        let ticket = |node, not_after| Ticket { node, name: "db".into(), not_after, serial: 9 };
        let kept = [
            Entry { invitation: Some(invitation), ..ticket(node, 1).into() },
            Entry { lifetime: Some(60), ..ticket(other, 2).into() },
            ticket(node, 400).into(),
        ];
        ledger.append(&kept).unwrap();
        ledger.append(&Vec::from_iter((3..400).map(|end| ticket(node, end).into()))).unwrap();
        ledger.compact().unwrap();
        assert_eq!(ledger.read().unwrap().whole, kept);
    }
}
