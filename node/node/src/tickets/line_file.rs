//! Files to which lines are appended. Each line begins with its line break, which ends one that was cut.

use std::{fs::File, io::Write, path::Path};

use super::state_dir::{StateError, read_file};

/// The contents of a file.
#[derive(Debug)]
pub(crate) struct Lines<T> {
    pub(crate) whole: Vec<T>,
    /// The number of lines that cannot be read.
    pub(crate) damaged: usize,
}

/// Reads a file, which is empty if it does not exist.
pub(super) fn read<T>(path: &Path, parse: fn(&str) -> Option<T>) -> Result<Lines<T>, StateError> {
    let bytes = read_file(path)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.lines().filter(|line| !line.is_empty());
    let whole: Vec<_> = lines.clone().filter_map(parse).collect();
    Ok(Lines { damaged: lines.count() - whole.len(), whole })
}

/// Returns once the lines are on the disk.
pub(super) fn append(path: &Path, lines: &str) -> Result<(), StateError> {
    let write = |mut file: File| file.write_all(lines.as_bytes()).and_then(|()| file.sync_all());
    let file = File::options().create(true).append(true).open(path);
    file.and_then(write).map_err(StateError::io("writing", path))
}

/// Returns a name as the last field of a line. The closing quote shows that the line is whole.
pub(super) fn quote(name: &str) -> String {
    format!("\"{}\"", name.replace(char::is_control, " "))
}

pub(super) fn unquote(field: &str) -> Option<Box<str>> {
    let name = field.strip_prefix('"')?.strip_suffix('"')?;
    (!name.contains(char::is_control)).then(|| name.into())
}
