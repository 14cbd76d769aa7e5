//! Asks the system for the addresses of names, on a bounded number of threads.
//!
//! A look-up blocks its thread, and cannot be cancelled. While a name server is silent, a thread for each
//! dial would pile up. They are not those of tokio's blocking pool, for which the end of a runtime waits.

use std::{
    io,
    net::{SocketAddr, ToSocketAddrs},
    pin::Pin,
    sync::Arc,
};

use rumormill_primitives::{blocking::spawn_detached, sync::Mutex};
use tokio::{
    runtime::{self, Handle},
    sync::{Semaphore, SemaphorePermit, watch},
};

/// Returns the addresses of `host`, with the port 0. Not `async`, so that it is compiled only here.
///
/// Cancel-safe: the look-up goes on for other callers.
pub(super) fn look_up(
    host: &str,
) -> Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send + Sync + '_>> {
    static LOOKUPS: Lookups = Lookups::new(MAX_LOOKUPS);
    Box::pin(LOOKUPS.look_up(host, |host| Ok((host, 0).to_socket_addrs()?.collect())))
}

/// The look-ups that are running. Nothing is cached: that is the system's job.
struct Lookups {
    running: Mutex<Vec<(Key, watch::Receiver<Option<Found>>)>>,
    threads: Semaphore,
}

/// A name, and the runtime that looks it up. Runtimes share no look-up, since it holds up the paused clock of only one.
type Key = (runtime::Id, Box<str>);
type Found = Result<Vec<SocketAddr>, Arc<io::Error>>;

/// Keeps a look-up in the table until it is dropped.
struct Running {
    lookups: &'static Lookups,
    key: Key,
    _thread: SemaphorePermit<'static>,
}

impl Lookups {
    const fn new(max: usize) -> Self {
        Self { running: Mutex::new(Vec::new()), threads: Semaphore::const_new(max) }
    }

    async fn look_up(
        &'static self,
        host: &str,
        resolve: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<Vec<SocketAddr>> {
        let key = (Handle::current().id(), host.into());
        let running = find(&self.running.lock(), &key);
        let mut receiver = match running {
            Some(receiver) => receiver,
            None => {
                let thread = self.threads.acquire().await;
                self.start(key, thread.expect("invariant: the semaphore is never closed"), resolve)?
            }
        };
        let found = receiver.wait_for(Option::is_some).await.ok().and_then(|found| found.clone());
        match found {
            Some(found) => found.map_err(|error| io::Error::new(error.kind(), error)),
            None => Err(io::Error::other("the look-up has panicked")),
        }
    }

    /// Starts a look-up, unless another caller has done so while this one waited for a thread.
    fn start(
        &'static self,
        key: Key,
        thread: SemaphorePermit<'static>,
        resolve: impl FnOnce(&str) -> io::Result<Vec<SocketAddr>> + Send + 'static,
    ) -> io::Result<watch::Receiver<Option<Found>>> {
        let mut table = self.running.lock();
        if let Some(receiver) = find(&table, &key) {
            return Ok(receiver);
        }
        let (sender, receiver) = watch::channel(None);
        table.push((key.clone(), receiver.clone()));
        drop(table);
        let running = Running { lookups: self, key, _thread: thread };
        spawn_detached("name-lookup", move || {
            let found = resolve(&running.key.1).map_err(Arc::new);
            // A caller that asks again after this result gets a new one.
            drop(running);
            sender.send_replace(Some(found));
        })?;
        Ok(receiver)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.lookups.running.lock().retain(|(key, _)| *key != self.key);
    }
}

fn find<T: Clone>(running: &[(Key, T)], key: &Key) -> Option<T> {
    running.iter().find(|(other, _)| other == key).map(|(_, value)| value.clone())
}

/// The look-ups that a process runs at once. Further ones wait.
const MAX_LOOKUPS: usize = 64;

#[cfg(test)]
mod tests {
    use std::{
        sync::{
            RwLock,
            atomic::{AtomicUsize, Ordering::SeqCst},
            mpsc,
        },
        time::Duration,
    };

    use tokio::{
        sync::oneshot,
        task::{JoinSet, yield_now},
    };

    use super::*;

    /// Looks up each name while the name server is silent. Returns how many look-ups were running then,
    /// and how many there were in all.
    #[expect(clippy::await_holding_lock, reason = "the lock holds up other threads only")]
    async fn count_lookups(lookups: &'static Lookups, names: Vec<String>) -> (usize, usize) {
        let name_server = Arc::new(RwLock::new(AtomicUsize::new(0)));
        let silence = name_server.write().unwrap();
        let mut callers = JoinSet::new();
        let waiting = Arc::new(AtomicUsize::new(0));
        for name in names {
            let name_server = name_server.clone();
            let waiting = waiting.clone();
            let resolve = move |name: &str| {
                name_server.read().unwrap().fetch_add(1, SeqCst);
                Err(io::Error::new(io::ErrorKind::NotFound, name))
            };
            callers.spawn(async move {
                waiting.fetch_add(1, SeqCst);
                let error = lookups.look_up(&name, resolve).await.unwrap_err();
                assert_eq!((error.kind(), error.to_string()), (io::ErrorKind::NotFound, name));
            });
        }
        while waiting.load(SeqCst) < callers.len() {
            yield_now().await;
        }
        let running = lookups.running.lock().len();
        drop(silence);
        callers.join_all().await;
        assert!(lookups.running.lock().is_empty());
        (running, name_server.read().unwrap().load(SeqCst))
    }

    #[tokio::test]
    async fn lookups_of_one_name_share_a_thread_and_nothing_is_cached() {
        static LOOKUPS: Lookups = Lookups::new(4);
        for _ in 0..2 {
            assert_eq!(count_lookups(&LOOKUPS, vec!["a.test".into(); 100]).await, (1, 1));
        }
    }

    #[test]
    fn a_runtime_ends_while_the_name_server_is_silent() {
        static LOOKUPS: Lookups = Lookups::new(4);
        let (started, has_started) = oneshot::channel();
        let (reply, replied) = mpsc::sync_channel(1);
        let runtime = runtime::Builder::new_current_thread().build().unwrap();
        runtime.spawn(LOOKUPS.look_up("a.test", move |_| {
            started.send(()).unwrap();
            replied.recv_timeout(Duration::from_secs(20)).map_err(io::Error::other)
        }));
        runtime.block_on(has_started).unwrap();
        drop(runtime);
        assert!(reply.send(Vec::new()).is_ok(), "the runtime has waited for the look-up");
    }

    #[tokio::test]
    async fn lookups_beyond_the_limit_wait() {
        static LOOKUPS: Lookups = Lookups::new(4);
        let names = (0..100).map(|number| format!("{number}.test")).collect();
        assert_eq!(count_lookups(&LOOKUPS, names).await, (4, 100));
    }
}
