//! Finds a program as the system does, and the mistakes with which editors keep a script from starting.

use std::{
    env,
    ffi::OsStr,
    fs::File,
    io::{self, Read},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
};

pub(crate) fn check(program: &OsStr) -> io::Result<()> {
    let paths: Vec<PathBuf> = if program.as_encoded_bytes().contains(&b'/') {
        vec![program.into()]
    } else if let Some(folders) = env::var_os("PATH") {
        env::split_paths(&folders).map(|folder| folder.join(program)).collect()
    } else {
        // The system has a default of its own.
        return Ok(());
    };
    let is_executable = |path: &PathBuf| {
        path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
    };
    let path = paths.into_iter().find(is_executable).ok_or(io::ErrorKind::NotFound)?;
    let mut start = Vec::new();
    // A binary need not be readable.
    let read = File::open(path).and_then(|file| file.take(MAX_START_BYTES).read_to_end(&mut start));
    match read.ok().and_then(|_| mistake(&start)) {
        Some(mistake) => Err(io::Error::new(io::ErrorKind::InvalidData, mistake)),
        None => Ok(()),
    }
}

fn mistake(start: &[u8]) -> Option<&'static str> {
    match start.split(|byte| *byte == b'\n').next()? {
        [0xef, 0xbb, 0xbf, ..] | [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => {
            Some("it begins with a byte order mark (BOM); save it as UTF-8 without one")
        }
        [b'#', b'!', line @ ..] => {
            line.contains(&b'\r').then_some("its lines end with CRLF or CR; save it with LF")
        }
        _ if start.contains(&0) => None,
        _ => Some("its first line does not begin with #!; add one such as #!/bin/sh"),
    }
}

const MAX_START_BYTES: u64 = 512;
