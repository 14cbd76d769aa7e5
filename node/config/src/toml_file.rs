//! Reads a TOML file into entries.

use std::{path::Path, sync::Arc};

use encoding_rs::UTF_8;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{
    input, key,
    kind::ConfigKind,
    origin::{Layer, Origin, SourceLocation},
    pasted,
    problem::{Diagnostics, Fault},
    sources::Entry,
    tags, topic,
    value::{RawValue, RawValueKind},
};

/// The text of a TOML file, and the offsets of its lines.
#[derive(Debug)]
pub(super) struct TomlFile {
    path: Arc<Path>,
    text: String,
    lines: Vec<usize>,
}

impl TomlFile {
    /// Reads a file. Returns `None` if it cannot be read, and reports why.
    pub(super) fn read(path: &Path, diagnostics: &mut Diagnostics) -> Option<Self> {
        let location = |line| SourceLocation {
            origin: Origin::File { path: path.into(), line },
            order: (Layer::File, 0),
        };
        let mut refuse = |line, problem: String| {
            diagnostics.push(
                &location(line),
                "",
                None,
                Fault::Unreadable { problem: problem.into() },
            );
        };
        let bytes = match input::read(path, MAX_FILE_BYTES) {
            Ok(bytes) => bytes,
            Err(problem) => {
                refuse(0, problem);
                return None;
            }
        };
        let (text, _, is_malformed) = UTF_8.decode(&bytes);
        if is_malformed {
            let lines_before =
                text.lines().take_while(|line| !line.contains(char::REPLACEMENT_CHARACTER));
            refuse(1 + lines_before.count(), "this is not UTF-8; save the file as UTF-8".into());
            return None;
        }
        Some(Self::new(path, text.into_owned()))
    }

    fn new(path: &Path, text: String) -> Self {
        let ends = text.match_indices('\n').map(|(at, _)| at + 1);
        let lines = [0].into_iter().chain(ends).collect();
        Self { path: path.into(), text, lines }
    }

    /// Returns the entries of the file, in its order, or `None` if it is not TOML. Reports
    /// problems.
    pub(super) fn entries<K: ConfigKind>(
        &self,
        diagnostics: &mut Diagnostics,
    ) -> Option<Vec<Entry>> {
        let (table, errors) = DeTable::parse_recoverable(&self.text);
        let (duplicates, others): (Vec<_>, Vec<_>) =
            errors.iter().partition(|error| error.message() == "duplicate key");
        for error in duplicates {
            if diagnostics.is_full() {
                diagnostics.count_omitted();
                continue;
            }
            let span = error.span().unwrap_or_default();
            let name = self.text.get(span.clone()).unwrap_or_default();
            let path = format!("{}.{name}", self.section_at(span.start));
            let path = key::key_excerpt(path.trim_start_matches('.'));
            diagnostics.push(&self.location(span.start), path, None, Fault::Duplicate);
        }
        // Reports only the first error, since the others may follow from it.
        let start = |error: &&toml::de::Error| error.span().map_or(0, |span| span.start);
        if let Some(error) = others.into_iter().min_by_key(start) {
            let location = self.location(start(&error));
            let pasted = pasted::problem(self.line_at(start(&error)));
            let explained = || self.explain(error.message(), start(&error));
            let problem = pasted.unwrap_or_else(explained).into();
            diagnostics.push(&location, "", None, Fault::Syntax { problem });
            return None;
        }
        let mut entries = Vec::new();
        self.gather::<K>("", table.get_ref(), &mut entries);
        entries.sort_by_key(|entry| entry.location.order);
        Some(entries)
    }

    /// Returns the message of the parser about this offset, with what to write instead if that is
    /// known.
    fn explain(&self, message: &str, offset: usize) -> String {
        if message.starts_with("key with no value") {
            return format!("{message}; begin a comment with #");
        }
        if message.starts_with("missing escaped value") || message.contains("unicode value digits")
        {
            return "a backslash in double quotes begins an escape; write a path with / or in single quotes".into();
        }
        if !message.starts_with("unexpected leading zero") {
            return message.into();
        }
        let (before, rest) = self.text.split_at_checked(offset).unwrap_or_default();
        let number = rest.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
        let digits = number.trim_start_matches('0');
        if before.trim_end_matches([' ', '\t', '=']).ends_with("mode") {
            format!("unexpected leading zero; write \"{number}\" or 0o{digits}")
        } else {
            format!("unexpected leading zero; write {digits}")
        }
    }

    /// Returns the kind of process that the file configures, if it is not `K`: the file has a section
    /// that only the other kind has, and none that only `K` has.
    #[cfg(feature = "broker")]
    pub(super) fn other_kind<K: ConfigKind>(&self) -> Option<&'static str> {
        let names = self.top_level_keys();
        let own = key::is_section::<K>;
        let other = key::is_section::<K::Other>;
        let is_other = names.iter().any(|name| other(name) && !own(name));
        let is_own = names.iter().any(|name| own(name) && !other(name));
        (is_other && !is_own).then_some(K::Other::COMMAND)
    }

    /// Returns the top-level keys: sections, and keys before them. Returns none if the file is not
    /// TOML.
    #[cfg(feature = "broker")]
    pub(super) fn top_level_keys(&self) -> Vec<String> {
        let (table, _) = DeTable::parse_recoverable(&self.text);
        table.get_ref().keys().map(|name| name.get_ref().to_string()).collect()
    }

    /// Returns the section at this offset; empty if the offset is in the header of a table.
    fn section_at(&self, offset: usize) -> String {
        let before = self.text.get(..offset).unwrap_or_default();
        if before.rsplit('\n').next().is_some_and(|line| line.contains('[')) {
            return String::new();
        }
        match before.lines().rev().find_map(table_header) {
            Some(TableHeader::Item(list)) => {
                let is_same = |line: &&str| table_header(line) == Some(TableHeader::Item(list));
                format!("{list}[{}]", before.lines().filter(is_same).count() - 1)
            }
            Some(TableHeader::Section(name)) => name.into(),
            None => String::new(),
        }
    }

    fn gather<K: ConfigKind>(&self, above: &str, table: &DeTable<'_>, into: &mut Vec<Entry>) {
        for (name, value) in table {
            let path = join(above, name.get_ref());
            match value.get_ref() {
                DeValue::Table(below) if key::is_section::<K>(&path) || path == tags::KEY => {
                    self.gather::<K>(&path, below, into);
                }
                DeValue::Array(items) if topic::is_list(&path) && all_tables(items) => {
                    for (at, item) in items.iter().enumerate() {
                        self.gather_item::<K>(format!("{path}[{at}]"), item, into);
                    }
                }
                _ => into.push(self.entry(path, name.span().start, value)),
            }
        }
    }

    /// Gathers a table of a list: an entry for the item itself, and those in it.
    fn gather_item<K: ConfigKind>(
        &self,
        path: String,
        item: &Spanned<DeValue<'_>>,
        into: &mut Vec<Entry>,
    ) {
        into.push(self.entry(path.clone(), item.span().start, item));
        if let DeValue::Table(below) = item.get_ref() {
            self.gather::<K>(&path, below, into);
        }
    }

    fn entry(&self, path: String, name_offset: usize, value: &Spanned<DeValue<'_>>) -> Entry {
        let raw_value = RawValue::from_toml(value);
        let items = match &raw_value.kind {
            RawValueKind::List(items) => {
                items.iter().map(|item| self.location(item.offset)).collect()
            }
            _ => Vec::new(),
        };
        let is_section = value.get_ref().is_table();
        // That of the name: a table itself begins at its first key, which may be far below.
        let location = self.location(name_offset);
        Entry { path, location, items, raw_value, is_section }
    }

    /// Returns the location of the whole file.
    #[cfg(feature = "broker")]
    pub(super) fn whole(&self) -> SourceLocation {
        let origin = Origin::File { path: self.path.clone(), line: 0 };
        SourceLocation { origin, order: (Layer::File, 0) }
    }

    /// Returns the location of this offset.
    pub(super) fn location(&self, offset: usize) -> SourceLocation {
        let origin = Origin::File { path: self.path.clone(), line: self.line(offset) };
        SourceLocation { origin, order: (Layer::File, offset) }
    }

    /// Returns the text of the line at this offset.
    fn line_at(&self, offset: usize) -> &str {
        let start = self.line(offset).checked_sub(1).and_then(|index| self.lines.get(index));
        let rest = start.and_then(|start| self.text.get(*start..)).unwrap_or_default();
        rest.lines().next().unwrap_or_default()
    }

    fn line(&self, offset: usize) -> usize {
        self.lines.partition_point(|start| *start <= offset)
    }
}

fn all_tables(items: &[Spanned<DeValue<'_>>]) -> bool {
    items.iter().all(|item| item.get_ref().is_table())
}

/// The header of a table.
#[derive(Debug, PartialEq, Eq)]
enum TableHeader<'a> {
    /// A further table of a list.
    Item(&'a str),
    Section(&'a str),
}

fn table_header(line: &str) -> Option<TableHeader<'_>> {
    let name = line.trim().strip_prefix('[')?.strip_suffix(']')?;
    let list = name.strip_prefix('[').and_then(|name| name.strip_suffix(']'));
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || "_-.".contains(c));
    match list {
        Some(list) => is_name(list).then_some(TableHeader::Item(list)),
        None => is_name(name).then_some(TableHeader::Section(name)),
    }
}

/// Joins the parts of a path. Quotes a name with other characters, such as a dot, so that it
/// matches no known key.
fn join(above: &str, name: &str) -> String {
    let is_bare = |c: char| c.is_ascii_alphanumeric() || "_-+".contains(c);
    let name = if name.chars().all(is_bare) { name.into() } else { format!("\"{name}\"") };
    if above.is_empty() { name } else { format!("{above}.{name}") }
}

/// The maximum size of a configuration file: enough for the longest list of nodes, with a comment on each.
const MAX_FILE_BYTES: usize = 4 << 20;
