//! Key files, which only their owner can read, and other PEM files.
//!
//! Keys are PKCS#8 in PEM, version 1, as `openssl genpkey -algorithm ed25519` writes and reads
//! them.

use std::{
    fs::{self, File, Metadata},
    io::{self, Read, Write},
    path::Path,
};

use encoding_rs::UTF_8;
use zeroize::Zeroizing;

use crate::{
    Error, Result,
    private_file::{self, Content},
};

/// Reads a file of secrets as text, of up to 256 KiB, which only its owner may access.
///
/// # Errors
/// As for [`SecretKey::load`](crate::SecretKey::load); the error contains the path of the file.
pub fn read_secret_text(path: &Path) -> Result<Zeroizing<String>> {
    let file = open(path)?;
    private_file::check_owner(path, &file, Content::OwnSecret)?;
    text(path, &secret_bytes(path, file)?, "is not in UTF-8; save it as plain text, in UTF-8")
}

/// Reads a file in PEM that contains a secret.
pub(crate) fn read_secret(path: &Path, content: Content) -> Result<Zeroizing<String>> {
    let file = open(path)?;
    private_file::check_owner(path, &file, content)?;
    Ok(trimmed_lines(&text(path, &secret_bytes(path, file)?, NO_PEM)?))
}

/// Reads a file that may be public.
#[cfg(feature = "tls")]
pub(crate) fn read_public(path: &Path) -> Result<Zeroizing<String>> {
    let mut bytes = Vec::new();
    let read = open(path)?.take(MAX_BUNDLE_LEN as u64 + 1).read_to_end(&mut bytes);
    if read.map_err(|source| io_error("reading", path, source))? > MAX_BUNDLE_LEN {
        return Err(malformed(path, "is longer than 16 MiB, and so no file of certificates"));
    }
    Ok(trimmed_lines(&text(path, &bytes, NO_PEM)?))
}

/// Creates a file that only its owner can read. If it cannot be written completely, it is removed.
pub(crate) fn create(path: &Path, text: &str) -> Result<()> {
    let mut file = private_file::create(path).map_err(|source| match source.kind() {
        io::ErrorKind::AlreadyExists => Error::Exists { path: path.into() },
        _ => io_error("creating", path, source),
    })?;
    let written = file.write_all(text.as_bytes()).and_then(|()| file.sync_all());
    written.map_err(|source| {
        // The write error is returned. An error of the removal would only hide it.
        fs::remove_file(path).unwrap_or_default();
        io_error("writing", path, source)
    })
}

pub(crate) fn malformed(path: &Path, problem: &'static str) -> Error {
    Error::Malformed { path: path.into(), problem }
}

pub(crate) fn io_error(doing: &'static str, path: &Path, source: io::Error) -> Error {
    Error::Io { doing, path: path.into(), source }
}

/// Opens a regular file. The kind is checked before opening, since opening a pipe would block, and
/// again after it.
fn open(path: &Path) -> Result<File> {
    let reading = |source| io_error("reading", path, source);
    check_kind(path, &fs::metadata(path).map_err(reading)?)?;
    let file = File::open(path).map_err(reading)?;
    check_kind(path, &file.metadata().map_err(reading)?)?;
    Ok(file)
}

fn check_kind(path: &Path, metadata: &Metadata) -> Result<()> {
    if metadata.is_file() {
        Ok(())
    } else {
        Err(malformed(path, "is no file; copy what it holds into one"))
    }
}

fn secret_bytes(path: &Path, file: File) -> Result<Zeroizing<Vec<u8>>> {
    // The full size at once, so that growing leaves no copy of the secret behind.
    let mut bytes = Zeroizing::new(Vec::with_capacity(MAX_FILE_LEN + 1));
    let read = file.take(MAX_FILE_LEN as u64 + 1).read_to_end(&mut bytes);
    let len = read.map_err(|source| io_error("reading", path, source))?;
    if MAX_FILE_LEN < len {
        return Err(malformed(path, "is longer than 256 KiB, and so no key"));
    }
    Ok(bytes)
}

fn text(path: &Path, bytes: &[u8], not_utf8: &'static str) -> Result<Zeroizing<String>> {
    let (text, _, is_malformed) = UTF_8.decode(bytes);
    let text = Zeroizing::new(text.into_owned());
    if is_malformed { Err(malformed(path, not_utf8)) } else { Ok(text) }
}

/// Returns a text without what stands around its lines once it was pasted: quotes, and the spaces
/// that YAML begins lines with. PEM has neither there. A block that was appended begins a line of its own.
pub(crate) fn trimmed_lines(text: &str) -> Zeroizing<String> {
    let is_margin = |c: char| c.is_whitespace() || matches!(c, '"' | '\'' | '`');
    let mut lines = Zeroizing::new(String::with_capacity(2 * text.len() + 1));
    for line in text.split(['\n', '\r']).map(|line| line.trim_matches(is_margin)) {
        // The earlier file may have had no final newline, and the appended one may have a BOM.
        let appended = line.find(BEGIN).filter(|at| line[..*at].ends_with(['-', '\u{feff}']));
        let (end, begin) = line.split_at(appended.unwrap_or(0));
        for part in [end.trim_end_matches('\u{feff}'), begin] {
            if !part.is_empty() {
                lines.push_str(part);
                lines.push('\n');
            }
        }
    }
    lines
}

/// Returns the first block of PEM in a text, without comments before and after it.
pub(crate) fn first_block(text: &str) -> &str {
    let (_, block) = text.split_at(text.find(BEGIN).unwrap_or_default());
    let end = block.find(END).and_then(|end| Some(end + block.get(end..)?.find('\n')? + 1));
    end.and_then(|end| block.get(..end)).unwrap_or(block)
}

/// Returns the error for a file without what was looked for in it.
pub(crate) fn not_found(path: &Path, text: &str, problem: &'static str) -> Error {
    malformed(path, pem_problem(text, problem))
}

/// Returns what is wrong with a text without what was looked for in it. This names characters that
/// PEM never has, since they are hard to see.
pub(crate) fn pem_problem(text: &str, problem: &'static str) -> &'static str {
    let is_typographic = |c: char| matches!(c, '\u{2010}'..='\u{201f}' | '\u{2212}' | '«' | '»');
    let is_space = |c: char| !c.is_ascii() && c.is_whitespace();
    let is_invisible = |c: char| matches!(c, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}');
    match text {
        _ if !text.contains("BEGIN") => problem,
        _ if text.contains("ENCRYPTED") => {
            "has a key that needs a passphrase; decrypt it with `openssl pkey -in FILE -out NEW`"
        }
        _ if text.trim().lines().count() == 1 => {
            "has all of its lines in one, as variables and YAML may join them; copy the original file"
        }
        _ if text.contains(is_space) || text.contains(is_invisible) => {
            "has no-break spaces or invisible characters, as wikis write them; copy the original file"
        }
        _ if text.contains(is_typographic) => {
            "has typographic dashes or quotes, as word processors write them; copy the original file"
        }
        _ => problem,
    }
}

const NO_PEM: &str = "is no text; keys and certificates are read in PEM";
const BEGIN: &str = "-----BEGIN";
const END: &str = "-----END";
/// The maximum length of a file of certificates. The bundles of operating systems have up to 1 MiB.
#[cfg(feature = "tls")]
const MAX_BUNDLE_LEN: usize = 16 << 20;
/// The maximum length of a file with a secret, which may also have the chain of a certificate.
const MAX_FILE_LEN: usize = 256 << 10;
