//! The known members, and how they enter and leave the table.

pub(crate) mod member;
pub(crate) mod membership;
pub(crate) mod table;

pub(crate) mod metadata;
pub(crate) mod names;
pub(crate) mod ranges;
pub(crate) mod tombstones;

pub(crate) mod forget;
pub(crate) mod key_conflict;
pub(crate) mod leave;
