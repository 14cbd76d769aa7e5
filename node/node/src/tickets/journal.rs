//! The record of the invitations that a node has made, and of the removals that it knows by name.

use std::{
    fs,
    path::{Path, PathBuf},
};

use rumormill_transport_api::NodeId;

use super::{
    line_file::{self, Lines},
    state_dir::{StateError, replace_file},
};

/// The file with a line for each [`Record`].
#[derive(Clone, Debug)]
pub(crate) struct Journal(PathBuf);

/// Something that has happened at this node. Times are in seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) kind: Kind,
    pub(crate) at: u64,
    /// The invitation, the node, or the copy of the state directory for which all invitations were cancelled.
    pub(crate) id: NodeId,
    /// The end of an invitation, or else 0.
    pub(crate) until: u64,
    /// The name of a node that was removed.
    pub(crate) name: Box<str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// From here on, only the invitations in later records are valid.
    CancelledAll,
    Invited,
    /// Another node has removed a member.
    Learned,
    /// This node has removed a member.
    Removed,
}

/// The invitations that were not cancelled all at once. They may be used or expired.
#[derive(Debug, Default)]
pub(crate) struct Invitations {
    pub(crate) made: Vec<Record>,
    /// Whether the journal has any record about invitations.
    pub(crate) has_records: bool,
}

impl Journal {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn read(&self) -> Result<Lines<Record>, StateError> {
        line_file::read(&self.0, Record::parse)
    }

    pub(crate) fn invitations(&self) -> Result<Invitations, StateError> {
        let mut invitations = Invitations::default();
        for record in self.read()?.whole {
            match record.kind {
                Kind::CancelledAll => invitations.made.clear(),
                Kind::Invited => invitations.made.push(record),
                Kind::Learned | Kind::Removed => continue,
            }
            invitations.has_records = true;
        }
        Ok(invitations)
    }

    /// Returns once the record is on the disk.
    pub(crate) fn append(&self, record: &Record) -> Result<(), StateError> {
        let is_long = fs::metadata(&self.0).is_ok_and(|file| file.len() > MIN_COMPACTED_BYTES);
        if is_long && record.kind == Kind::Invited {
            self.compact(MAX_INVITATIONS)?;
        }
        line_file::append(&self.0, &record.line())
    }

    /// Cancels the older half of the invitations and drops their records, if there are more than `max`.
    fn compact(&self, max: usize) -> Result<(), StateError> {
        let (invitations, mut kept): (Vec<_>, _) = (self.read()?.whole.into_iter())
            .partition(|record| matches!(record.kind, Kind::CancelledAll | Kind::Invited));
        if invitations.len() <= max {
            return Ok(());
        }
        let newer = &invitations[invitations.len() - max / 2 - 1..];
        kept.push(Record { kind: Kind::CancelledAll, ..newer[0].clone() });
        kept.extend_from_slice(&newer[1..]);
        replace_file(&self.0, kept.iter().map(Record::line).collect::<String>().as_bytes())
    }
}

impl Invitations {
    pub(crate) fn allows(&self, invitation: NodeId) -> bool {
        self.made.iter().any(|record| record.id == invitation)
    }
}

impl Record {
    pub(crate) fn new(kind: Kind, at: u64, id: NodeId) -> Self {
        Self { kind, at, id, until: 0, name: Box::default() }
    }

    fn line(&self) -> String {
        let Self { kind, at, id, until, name } = self;
        format!("\n{} {at} {id} {until} {}", kind.word(), line_file::quote(name))
    }

    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.splitn(5, ' ');
        let word = fields.next()?;
        let kinds = [Kind::CancelledAll, Kind::Invited, Kind::Learned, Kind::Removed];
        Some(Self {
            kind: kinds.into_iter().find(|kind| kind.word() == word)?,
            at: fields.next()?.parse().ok()?,
            id: fields.next()?.parse().ok()?,
            until: fields.next()?.parse().ok()?,
            name: line_file::unquote(fields.next()?)?,
        })
    }
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::CancelledAll => "cancelled-all",
            Self::Invited => "invited",
            Self::Learned => "learned",
            Self::Removed => "removed",
        }
    }
}

/// The invitations in a journal. Beyond that, the older half is cancelled.
const MAX_INVITATIONS: usize = 32_768;
/// A shorter file has fewer invitations.
const MIN_COMPACTED_BYTES: u64 = 3 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_invitation_whose_record_is_dropped_is_cancelled() {
        let folder = tempfile::tempdir().unwrap();
        let journal = Journal::new(folder.path().join("journal"));
        let id = |byte| NodeId([byte; 32]);
        let removed = Record { name: "db \"1\"".into(), ..Record::new(Kind::Removed, 7, id(9)) };
        journal.append(&removed).unwrap();
        (1..=5).for_each(|byte| journal.append(&Record::new(Kind::Invited, 8, id(byte))).unwrap());
        let allowed = |max| {
            journal.compact(max).unwrap();
            let invitations = journal.invitations().unwrap();
            Vec::from_iter((0..=5).filter(|byte| invitations.allows(id(*byte))))
        };
        assert_eq!(allowed(5), [1, 2, 3, 4, 5]);
        assert_eq!(allowed(4), [4, 5]);
        assert_eq!(journal.read().unwrap().whole[0], removed);
    }
}
