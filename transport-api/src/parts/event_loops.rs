//! Threads that run the conns of a listener.
//!
//! One task accepts for all loops, and each new connection goes to the loop with the fewest. With
//! `SO_REUSEPORT` the kernel would choose by a hash, and connections would wait for a busy loop
//! while others are idle. A connection stays in its loop with the task that serves it, because each
//! hand-over costs a wake-up. io_uring was slower than epoll on two cores, and many containers
//! forbid it.

use std::{convert::Infallible, io, num::NonZeroUsize, sync::Arc, thread};

use tokio::{
    runtime::{Builder, Handle, Runtime},
    sync::oneshot,
};

use crate::{OptionSpec, Options, Result};

/// Threads that run the conns of a listener, each with a single-threaded tokio runtime.
///
/// A listener registers each new socket in the loop that has the [fewest conns](Self::idlest). The
/// conn's reader names the [runtime](crate::Reader::runtime), and the conn's task is spawned there,
/// so that its messages pass through no other thread.
///
/// A thread ends when this value and the thread's last conn are dropped. Nothing waits for that, so
/// they may be dropped inside of a runtime.
#[derive(Debug)]
pub struct EventLoops(Vec<EventLoop>);

/// One of the [`EventLoops`]. Its thread runs as long as there is a clone, and both halves of a conn
/// keep one.
#[derive(Clone, Debug)]
pub struct EventLoop(Arc<Thread>);

#[derive(Debug)]
struct Thread {
    runtime: Handle,
    /// Dropping it ends the thread.
    _stop: oneshot::Sender<Infallible>,
}

impl EventLoops {
    /// The option that sets the number of loops, for a transport's list of options.
    pub const OPTION: OptionSpec = OptionSpec::new(
        "loops",
        "none",
        "threads that run a listener's conns, 1 to 1024; auto: one for each processor; none: the \
         program's own",
    );

    /// Starts `count` threads.
    ///
    /// # Errors
    /// The system's, for want of a thread or a file descriptor. The threads that it has started end.
    pub fn start(count: NonZeroUsize) -> io::Result<Self> {
        (0..count.get()).map(EventLoop::start).collect::<io::Result<_>>().map(Self)
    }

    /// Parses the [option](Self::OPTION). `Some(None)`: conns run in the program's own threads.
    ///
    /// # Errors
    /// [`Error::Option`](crate::Error::Option) if the value is set and is neither a number from 1 to
    /// 1024, `auto` nor `none`.
    pub fn count(options: &Options) -> Result<Option<Option<NonZeroUsize>>> {
        let key = Self::OPTION.name;
        match options.get(key).map(str::trim) {
            None => Ok(None),
            Some("none") => Ok(Some(None)),
            Some("auto") => {
                Ok(Some(Some(thread::available_parallelism().unwrap_or(NonZeroUsize::MIN))))
            }
            Some(text) => match text.parse().ok().filter(|count| *count <= MAX_LOOPS) {
                Some(count) => Ok(Some(Some(count))),
                None => {
                    Err(options.out_of_range(key, "write a number from 1 to 1024, auto or none"))
                }
            },
        }
    }

    /// Returns the loop that has the fewest halves of conns.
    ///
    /// # Panics
    /// Never: there is at least one loop.
    pub fn idlest(&self) -> &EventLoop {
        let by_halves = self.0.iter().min_by_key(|event_loop| Arc::strong_count(&event_loop.0));
        by_halves.expect("invariant: the number of loops is not zero")
    }
}

impl EventLoop {
    fn start(index: usize) -> io::Result<Self> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = oneshot::channel();
        let event_loop = Self(Arc::new(Thread { runtime: runtime.handle().clone(), _stop: stop }));
        let runtime = OwnedRuntime(Some(runtime));
        let thread = thread::Builder::new().name(format!("event-loop-{index}"));
        thread.spawn(move || runtime.run(stopped))?;
        Ok(event_loop)
    }

    /// Returns the runtime of the loop.
    pub fn runtime(&self) -> &Handle {
        &self.0.runtime
    }
}

/// A runtime that ends without waiting for functions that block (`spawn_blocking`), and may be dropped
/// inside of another one. That happens if the system refuses to start its thread.
struct OwnedRuntime(Option<Runtime>);

impl OwnedRuntime {
    /// Runs tasks until the sender is dropped.
    fn run(self, stopped: oneshot::Receiver<Infallible>) {
        if let Some(runtime) = &self.0 {
            runtime.block_on(stopped).ok();
        }
    }
}

impl Drop for OwnedRuntime {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

const MAX_LOOPS: NonZeroUsize = NonZeroUsize::new(1024).unwrap();
