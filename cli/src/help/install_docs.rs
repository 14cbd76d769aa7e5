//! `rumormill install-docs`: installs the man pages, and the completions of the shells.

mod doc_file;
mod man_page;
mod roff;
mod share_folder;

use std::{env, io, path::PathBuf, process::ExitCode, time::Duration};

use self::{
    doc_file::{DocFile, doc_files},
    share_folder::Surroundings,
};
use crate::{
    Result,
    error::CommandError,
    output::{self, timestamp},
};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the path of each file that it writes. It replaces files that `rumormill` has made. If another file is in
the way, it names that file and writes nothing. There are completions for bash, zsh and fish.

Environment: XDG_DATA_HOME replaces ~/.local/share. SOURCE_DATE_EPOCH sets the date of the pages, for reproducible
packages.

Example: rumormill install-docs --prefix /usr/local
         rumormill install-docs --prefix \"$DESTDIR/usr\"")]
pub(crate) struct Args {
    /// Write below DIR/share [default: /usr/local for root, ~/.local for other users]
    #[arg(long, value_name = "DIR")]
    prefix: Option<PathBuf>,
    /// Print the paths, and write nothing
    #[arg(long)]
    dry_run: bool,
}

/// Why files cannot be installed.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// A file that this program has not made is in the way. Nothing was written.
    #[error(
        "{} was not made by rumormill; move it away, or choose another folder by --prefix",
        .path.display()
    )]
    Foreign { path: PathBuf },
    /// There is no folder of this user. Nothing was written.
    #[error("HOME names no folder; choose one by --prefix, as in --prefix /usr/local")]
    NoHome,
    /// A file or a folder cannot be read or written. The printed files were written.
    #[error("{} cannot be written; choose another folder by --prefix", .path.display())]
    Write { path: PathBuf, source: io::Error },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NoHome)
    }
}

pub(super) fn run(args: &Args, program: &clap::Command) -> Result<ExitCode> {
    let surroundings = Surroundings::of_process();
    let own_folder = || surroundings.share_folder().ok_or(Error::NoHome);
    let share = args.prefix.as_ref().map_or_else(own_folder, |prefix| Ok(prefix.join("share")))?;
    let files = doc_files(program, &share, &date());
    files.iter().try_for_each(DocFile::check)?;
    for file in &files {
        if !args.dry_run {
            file.write()?;
        }
        output::line(file.path.display())?;
    }
    if args.prefix.is_none() && !args.dry_run {
        surroundings.hints(&share).iter().for_each(output::note);
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the day of the pages: today, or the one that a build of packages sets.
fn date() -> String {
    let epoch = env::var("SOURCE_DATE_EPOCH").ok().and_then(|seconds| seconds.parse().ok());
    let time = timestamp::rfc3339(epoch.map_or_else(timestamp::since_epoch, Duration::from_secs));
    time.split('T').next().unwrap_or_default().to_owned()
}
