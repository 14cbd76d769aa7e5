//! The record of the tickets that an issuer has signed.

use std::{
    fs::File,
    io::Write,
    path::{Path, PathBuf},
};

use rumormill_endpoint::Ticket;
use rumormill_transport_api::NodeId;

use super::state_dir::{StateError, read_file, replace_file};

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
        Ok(self.entries()?.into_iter().map(|entry| entry.ticket).collect())
    }

    /// Notes a ticket, and returns once that is on the disk.
    ///
    /// # Errors
    /// [`StateError::Io`].
    pub fn add(&self, ticket: &Ticket) -> Result<(), StateError> {
        self.append(&Entry { ticket: ticket.clone(), invitation: None })
    }

    pub(crate) fn entries(&self) -> Result<Vec<Entry>, StateError> {
        let bytes = read_file(&self.0)?.unwrap_or_default();
        Ok(String::from_utf8_lossy(&bytes).lines().filter_map(Entry::parse).collect())
    }

    pub(crate) fn append(&self, entry: &Entry) -> Result<(), StateError> {
        let write =
            |mut file: File| file.write_all(entry.line().as_bytes()).and_then(|()| file.sync_all());
        let file = File::options().create(true).append(true).open(&self.0);
        file.and_then(write).map_err(StateError::io("writing", &self.0))
    }

    /// Removes the tickets that have ended before `cutoff`, once they are most of the file.
    pub(crate) fn compact(&self, cutoff: u64) -> Result<(), StateError> {
        let all = self.entries()?;
        let kept: Vec<_> = all.iter().filter(|entry| entry.ticket.not_after >= cutoff).collect();
        if all.len() > 2 * kept.len() + MIN_REMOVED {
            replace_file(
                &self.0,
                kept.into_iter().map(Entry::line).collect::<String>().as_bytes(),
            )?;
        }
        Ok(())
    }
}

impl Entry {
    /// The line break comes first, so that it ends a line that was cut. The quote shows that the name is whole.
    fn line(&self) -> String {
        let Ticket { node, name, not_after, serial } = &self.ticket;
        let invitation = self.invitation.map_or_else(|| "-".into(), |key| key.to_string());
        let name = name.replace(char::is_control, " ");
        format!("\n{serial} {node} {not_after} {invitation} \"{name}\"")
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(5, ' ');
        let serial = fields.next()?.parse().ok()?;
        let node = fields.next()?.parse().ok()?;
        let not_after = fields.next()?.parse().ok()?;
        let invitation = fields.next()?.parse().ok();
        let name = fields.next()?.strip_prefix('"')?.strip_suffix('"')?.into();
        Some(Self { ticket: Ticket { node, name, not_after, serial }, invitation })
    }
}

/// Fewer lines are not worth a new file.
const MIN_REMOVED: usize = 256;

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
        let line = Entry { ticket: ticket.clone(), invitation: Some(node) }.line();
        for len in [1, 30, 100, line.len() - 2, line.len() - 1] {
            fs::write(ledger.path(), format!("{line}{}", &line[..len])).unwrap();
            ledger.add(&ticket).unwrap();
            let invitations: Vec<_> =
                ledger.entries().unwrap().iter().map(|it| it.invitation).collect();
            assert_eq!(invitations, [Some(node), None]);
        }
        fs::write(ledger.path(), line.repeat(300)).unwrap();
        let newer = Ticket { not_after: 8, ..ticket };
        ledger.add(&newer).unwrap();
        ledger.compact(8).unwrap();
        assert_eq!(ledger.tickets().unwrap(), [newer]);
    }
}
