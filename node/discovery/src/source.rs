//! The trait of sources, and its erased form.

use std::{fmt, future::pending, pin::Pin, sync::Arc, time::Duration};

use rumormill_primitives::quantity::format_duration;
use tokio::time::timeout;

use crate::{Announcement, Candidate, Error, MAX_CANDIDATES};

/// A source of addresses at which there may be members of a cluster.
///
/// The three calls may run at the same time, each of them once. Any of their futures may be dropped, and
/// the source must work afterwards. Dropping the source ends its tasks and withdraws its announcement.
pub trait Source: Send + Sync + 'static {
    /// Returns all present candidates, in any order. List this node, too: a node is the first member of a
    /// cluster only if it finds itself alone.
    ///
    /// # Errors
    /// [`Error::Failed`] or [`Error::Partial`].
    fn candidates(&self) -> impl Future<Output = Result<Vec<Candidate>, Error>> + Send;

    /// Waits until the candidates may have changed, so that the node asks at once. Returns once for each
    /// change. The default never returns.
    fn changed(&self) -> impl Future<Output = ()> + Send {
        pending()
    }

    /// Makes this node known to those that ask the same source. The node calls this when it starts, when
    /// its addresses change, and again after an error. The default does nothing.
    ///
    /// # Errors
    /// [`Error::Failed`].
    fn announce(&self, node: &Announcement) -> impl Future<Output = Result<(), Error>> + Send {
        let _ = node;
        async { Ok(()) }
    }
}

/// A [`Source`] of any type, whose calls have a deadline and whose answers are bounded. Clones share the
/// source.
#[derive(Clone)]
pub struct AnySource {
    source: Arc<dyn Erased>,
    pub(crate) timeout: Duration,
    pub(crate) interval: Duration,
}

impl AnySource {
    /// Erases the type of `source`.
    pub fn new(source: impl Source) -> Self {
        Self { source: Arc::new(source), timeout: DEFAULT_TIMEOUT, interval: DEFAULT_INTERVAL }
    }

    /// How long a call may take: the option `timeout`.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// How long a node that has members uses an answer before it asks again: the option `interval`.
    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// Returns the [candidates](Source::candidates), sorted and with each address once.
    ///
    /// # Errors
    /// Those of the source, [`Error::Failed`] after the timeout, and [`Error::Partial`] for more than
    /// [`MAX_CANDIDATES`].
    pub async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        match self.in_time(self.source.candidates()).await {
            Ok(found) => bounded(found),
            Err(Error::Partial { found, problem }) => Err(Error::partial(bounded(found)?, problem)),
            Err(error) => Err(error),
        }
    }

    /// Waits until the candidates may have [changed](Source::changed).
    pub async fn changed(&self) {
        self.source.changed().await;
    }

    /// [Announces](Source::announce) a node.
    ///
    /// # Errors
    /// Those of the source, and [`Error::Failed`] after the timeout.
    pub async fn announce(&self, node: &Announcement) -> Result<(), Error> {
        self.in_time(self.source.announce(node)).await
    }

    async fn in_time<T>(&self, call: BoxFuture<'_, Result<T, Error>>) -> Result<T, Error> {
        timeout(self.timeout, call).await.unwrap_or_else(|_| {
            Err(Error::failed(format!(
                "no answer within {}; check what the source asks, or raise its option timeout",
                format_duration(self.timeout)
            )))
        })
    }
}

impl fmt::Debug for AnySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnySource").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

trait Erased: Send + Sync {
    fn candidates(&self) -> BoxFuture<'_, Result<Vec<Candidate>, Error>>;
    fn changed(&self) -> BoxFuture<'_, ()>;
    fn announce<'a>(&'a self, node: &'a Announcement) -> BoxFuture<'a, Result<(), Error>>;
}

impl<S: Source> Erased for S {
    fn candidates(&self) -> BoxFuture<'_, Result<Vec<Candidate>, Error>> {
        Box::pin(Source::candidates(self))
    }

    fn changed(&self) -> BoxFuture<'_, ()> {
        Box::pin(Source::changed(self))
    }

    fn announce<'a>(&'a self, node: &'a Announcement) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(Source::announce(self, node))
    }
}

fn bounded(mut found: Vec<Candidate>) -> Result<Vec<Candidate>, Error> {
    found.sort_unstable();
    found.dedup_by(|later, earlier| later.addr == earlier.addr);
    if found.len() > MAX_CANDIDATES {
        found.truncate(MAX_CANDIDATES);
        let problem = format!("more than {MAX_CANDIDATES} addresses were found; list only some");
        return Err(Error::partial(found, problem));
    }
    Ok(found)
}

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const DEFAULT_INTERVAL: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists so many addresses twice, or never answers.
    struct Listed(Option<usize>);

    impl Source for Listed {
        async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
            let Some(count) = self.0 else { return pending().await };
            let addrs = (0..count).chain(0..count).map(|index| format!("mem://{index}"));
            Ok(addrs.map(|addr| Candidate::new(addr.parse().unwrap())).collect())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn answers_are_bounded_in_time_and_in_length() {
        let ask = async |count| AnySource::new(Listed(count)).candidates().await;
        assert_eq!(ask(Some(3)).await.unwrap().len(), 3);
        assert_eq!(ask(Some(MAX_CANDIDATES + 1)).await.unwrap_err().found().len(), MAX_CANDIDATES);
        assert!(ask(None).await.unwrap_err().to_string().starts_with("no answer within 10s; "));
    }
}
