//! `file:///etc/rumormill/peers`: a [list](parse_list) in a file, which is read again when it changes.

use std::{
    io,
    path::PathBuf,
    time::{Duration, SystemTime},
};

use rumormill_discovery::{
    AnySource, Candidate, Context, Error, Factory, MAX_LIST_BYTES, PORT, SCHEME, Source, Template,
    parse_list, submit,
};
use rumormill_transport_api::sync::Mutex;
use tokio::{
    fs,
    io::AsyncReadExt,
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
    Ok(AnySource::new(File { path: path.into(), template, seen }))
}

impl Source for File {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        self.note_version().await;
        let bytes = self.read().await.map_err(|error| {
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
    async fn read(&self) -> io::Result<Vec<u8>> {
        // Opening a pipe would block a thread for good.
        if !fs::metadata(&self.path).await?.is_file() {
            return Err(io::Error::other("it is no regular file"));
        }
        let file = fs::File::open(&self.path).await?;
        let mut bytes = Vec::new();
        file.take(MAX_LIST_BYTES as u64 + 1).read_to_end(&mut bytes).await?;
        Ok(bytes)
    }

    /// Notes the present version of the file, and returns whether it is new.
    async fn note_version(&self) -> bool {
        let metadata = fs::metadata(&self.path).await.ok();
        let version = metadata.map(|metadata| (metadata.modified().ok(), metadata.len()));
        std::mem::replace(&mut *self.seen.lock(), version) != version
    }
}

/// How often the file is checked for a change. The path is followed each time, since Kubernetes and
/// editors replace files.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
