//! Watches files for changes by polling them.

use std::{future::pending, mem, path::PathBuf};

use rumormill_identity::FileVersion;
use tokio::task::JoinHandle;

/// The fingerprints of some files, by which a change since the last read is noticed.
#[derive(Debug, Default)]
pub(super) struct FileWatcher {
    read: Vec<Fingerprint>,
    /// The last poll, if it differs from `read`: a file may still be written.
    unsettled: Option<Vec<Fingerprint>>,
    /// Whether a change was found that has not been read yet.
    is_due: bool,
    /// The poll that is running.
    poll: Option<JoinHandle<Polled>>,
}

/// What a poll has found.
#[derive(Debug)]
pub(super) struct Polled {
    pub(super) fingerprints: Vec<Fingerprint>,
    /// Whether the last reload has failed, and would succeed now.
    pub(super) is_repaired: bool,
}

/// The version of a file; `None` if there is no file.
pub(super) type Fingerprint = Option<FileVersion>;

impl FileWatcher {
    /// Watches files that had these fingerprints when they were read.
    pub(super) fn of(read: Vec<Fingerprint>) -> Self {
        Self { read, ..Self::default() }
    }

    /// Sets the fingerprints of the files that are about to be read.
    pub(super) fn mark_read(&mut self, read: Vec<Fingerprint>) {
        (self.read, self.unsettled) = (read, None);
    }

    /// Takes the files for changed, since they could not be read.
    pub(super) fn mark_unread(&mut self) {
        self.mark_read(Vec::new());
    }

    /// Makes a read due, although the files have not changed.
    pub(super) fn mark_due(&mut self) {
        self.is_due = true;
    }

    /// Starts a poll, unless one is running.
    pub(super) fn begin(&mut self, poll: impl FnOnce() -> Option<JoinHandle<Polled>>) {
        if self.poll.is_none() {
            self.poll = poll();
        }
    }

    /// Waits for the running poll, and returns whether the files have to be read again.
    ///
    /// That is so if they have changed, but not since the poll before: a half-written file grows,
    /// and a file that is replaced in two steps is missing in between.
    ///
    /// Cancel-safe: the poll goes on.
    pub(super) async fn is_due(&mut self) -> bool {
        if self.is_due {
            return true;
        }
        let Some(poll) = &mut self.poll else { return pending().await };
        let polled = poll.await;
        self.poll = None;
        let Ok(Polled { fingerprints, is_repaired }) = polled else { return false };
        // A file that is still being written may be valid already.
        self.is_due = self.update(fingerprints) || (is_repaired && self.unsettled.is_none());
        self.is_due
    }

    /// Returns whether the files are read because of a change, and not on request.
    pub(super) fn take_due(&mut self) -> bool {
        mem::take(&mut self.is_due)
    }

    fn update(&mut self, polled: Vec<Fingerprint>) -> bool {
        if polled == self.read {
            self.unsettled = None;
            return false;
        }
        if self.unsettled.as_ref() != Some(&polled) {
            self.unsettled = Some(polled);
            return false;
        }
        (self.read, self.unsettled) = (polled, None);
        true
    }
}

/// Returns the fingerprints of files. It blocks as long as their file system does.
pub(super) fn fingerprints(files: &[PathBuf]) -> Vec<Fingerprint> {
    files.iter().map(|file| FileVersion::of(file)).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    /// Returns a function from the numbers below 5 to the fingerprints of different files.
    fn files() -> impl Fn(usize) -> Fingerprint + Copy {
        let file = tempfile::NamedTempFile::new().unwrap();
        let versions = [0, 1, 2, 3, 4].map(|len| {
            file.as_file().set_len(len).unwrap();
            FileVersion::of(file.path())
        });
        move |number| versions[number]
    }

    #[test]
    fn a_change_counts_once_it_has_settled() {
        let file = files();
        let mut watcher = FileWatcher::of(vec![file(1)]);
        for (polled, is_due) in [
            (file(1), false),
            (file(2), false),
            (file(3), false),
            (file(3), true),
            (file(3), false),
            (None, false),
            (file(3), false),
            (None, false),
            (file(4), false),
            (file(4), true),
            (None, false),
            (None, true),
            (None, false),
        ] {
            assert_eq!(watcher.update(vec![polled]), is_due, "{polled:?}");
        }
    }

    #[test]
    fn a_replaced_file_of_the_same_length_is_a_change() {
        let folder = tempfile::tempdir().unwrap();
        let paths = ["a", "b"].map(|name| folder.path().join(name));
        fs::write(&paths[0], "one").unwrap();
        fs::write(&paths[1], "two").unwrap();
        let files = &paths[..1];
        let mut watcher = FileWatcher::of(fingerprints(files));
        let poll = |watcher: &mut FileWatcher| watcher.update(fingerprints(files));
        assert!(!poll(&mut watcher) && !poll(&mut watcher));
        fs::rename(&paths[1], &paths[0]).unwrap();
        assert!(!poll(&mut watcher) && poll(&mut watcher) && !poll(&mut watcher));
        fs::write(&paths[0], "three").unwrap();
        watcher.mark_read(fingerprints(files));
        assert!(!poll(&mut watcher) && !poll(&mut watcher));
        watcher.mark_unread();
        assert!(!poll(&mut watcher) && poll(&mut watcher) && !poll(&mut watcher));
    }

    #[tokio::test]
    async fn a_repair_counts_unless_a_file_is_changing() {
        let file = files();
        let mut watcher = FileWatcher::of(vec![file(1)]);
        for (number, is_due) in [(1, true), (2, false), (2, true)] {
            let polled = Polled { fingerprints: vec![file(number)], is_repaired: true };
            watcher.begin(|| Some(tokio::spawn(async move { polled })));
            assert_eq!((watcher.is_due().await, watcher.take_due()), (is_due, is_due));
        }
    }

    #[tokio::test]
    async fn one_poll_runs_at_a_time() {
        let file = files();
        let mut watcher = FileWatcher::of(vec![file(1)]);
        for is_due in [false, true, false] {
            let polled = Polled { fingerprints: vec![file(2)], is_repaired: false };
            watcher.begin(|| Some(tokio::spawn(async move { polled })));
            watcher.begin(|| panic!("one has begun"));
            assert_eq!(watcher.is_due().await, is_due);
            assert_eq!((watcher.take_due(), watcher.take_due()), (is_due, false));
        }
    }
}
