//! `file:///etc/rumormill/peers`: a [list](parse_list) in a file, which is read again when it changes.

use std::{
    fs,
    io::{self, Read},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, MAX_LIST_BYTES, PORT, SCHEME, Source, Template,
    parse_list, submit,
};
use rumormill_primitives::{blocking::spawn_detached, sync::Mutex};
use tokio::{
    sync::{Semaphore, oneshot},
    time::{Instant, sleep_until},
};

/// The factory of the source `file`.
pub const FACTORY: Factory =
    Factory::new("file", crate::PROVIDER, build).with_options(&[PORT, SCHEME]);
submit! { FACTORY }

struct File {
    path: PathBuf,
    template: Template,
    /// The version that was last read, or reported as a change.
    seen: Mutex<Option<Version>>,
    /// Has one permit, so that a file system that hangs holds one thread.
    thread: Arc<Semaphore>,
}

/// When a file was modified, and its length.
type Version = (Option<SystemTime>, u64);

fn build(context: &Context) -> Result<AnySource, Error> {
    let path = match context.rest() {
        "" => return Err(Error::config("the path is missing; write file:///etc/rumormill/peers")),
        // As in file:///C:/peers.
        path if cfg!(windows) && path.get(2..3) == Some(":") => path.trim_start_matches('/'),
        path => path,
    };
    let template = context.template()?;
    let seen = Mutex::new(None);
    let thread = Arc::new(Semaphore::new(1));
    Ok(AnySource::new(File { path: path.into(), template, seen, thread }))
}

impl Source for File {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        self.note_version().await;
        let bytes = self.on_thread(read).await.map_err(|error| {
            let path = self.path.display();
            Error::failed(format!("{path} cannot be read: {error}; list addresses in that file"))
        })?;
        parse_list(&bytes, &self.template)
    }

    async fn changed(&self) {
        while !self.note_version().await {
            sleep_until(Instant::now() + POLL_INTERVAL).await;
        }
    }
}

impl File {
    /// Notes the present version of the file, and returns whether it is new.
    async fn note_version(&self) -> bool {
        let metadata = self.on_thread(|path| fs::metadata(path)).await.ok();
        let version = metadata.map(|metadata| (metadata.modified().ok(), metadata.len()));
        std::mem::replace(&mut *self.seen.lock(), version) != version
    }

    /// Runs `work` with the path, once the work before it has ended. Cancel-safe: its result is dropped.
    async fn on_thread<T: Send + 'static>(
        &self,
        work: fn(&Path) -> io::Result<T>,
    ) -> io::Result<T> {
        let permit = self.thread.clone().acquire_owned().await;
        let permit = permit.expect("invariant: the semaphore is never closed");
        let path = self.path.clone();
        let (sender, receiver) = oneshot::channel();
        spawn_detached("peers-file", move || {
            let result = work(&path);
            drop(permit);
            drop(sender.send(result));
        })?;
        receiver.await.map_err(io::Error::other)?
    }
}

fn read(path: &Path) -> io::Result<Vec<u8>> {
    // Opening a pipe would block the thread for good.
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("it is no regular file"));
    }
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(MAX_LIST_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// How often the file is checked for a change. The path is followed each time, since Kubernetes and
/// editors replace files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
