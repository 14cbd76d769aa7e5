//! Accepts clients of a pipe.

use std::{
    fmt,
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::net::windows::named_pipe::{NamedPipeServer, PipeMode, ServerOptions};

use crate::{
    Error, PipeName, PipeStream, Result,
    first_instance::{BUFFER_SIZE, FirstInstance},
};

/// A listener at a pipe. Dropping it cuts off clients that were not accepted yet. Accepted streams go on.
/// The runtime needs another turn to release the name.
pub struct PipeListener {
    name: PipeName,
    /// Instances that clients can connect to. The system takes a client for each of them without this process.
    waiting: Vec<Instance>,
    /// Dropped last, so that clients find the pipe busy, not missing.
    _first: FirstInstance,
}

/// Resolves when a client has connected.
type Instance = Pin<Box<dyn Future<Output = io::Result<NamedPipeServer>> + Send>>;

impl PipeListener {
    /// Creates the pipe `name`, and listens there.
    ///
    /// # Errors
    /// [`Error`]. A user without the right to create a pipe gets [`Error::InUse`], too.
    pub fn bind(name: &PipeName) -> Result<Self> {
        let first = FirstInstance::create(name)?;
        let mut listener = Self { name: name.clone(), waiting: Vec::new(), _first: first };
        let doing = || format!("listening at {name}").into();
        listener.create_instances().map_err(|source| Error::Io { doing: doing(), source })?;
        Ok(listener)
    }

    /// The name of the pipe.
    pub fn name(&self) -> &PipeName {
        &self.name
    }

    /// Waits for the next client.
    ///
    /// # Errors
    /// Those of the system. The listener stays usable.
    ///
    /// # Cancel safety
    /// Dropping the future loses no client.
    pub async fn accept(&mut self) -> io::Result<PipeStream> {
        self.create_instances()?;
        // Cancel-safe: the instances stay in `self`, and nothing is awaited after it.
        let accepted = poll_fn(|cx| self.poll_waiting(cx)).await;
        // The next instance exists before this client is served. If it cannot be created, the next call says so.
        let _ = self.create_instances();
        Ok(PipeStream::new(accepted?.into()))
    }

    fn poll_waiting(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<NamedPipeServer>> {
        for (index, instance) in self.waiting.iter_mut().enumerate() {
            if let Poll::Ready(connected) = instance.as_mut().poll(cx) {
                drop(self.waiting.remove(index));
                return Poll::Ready(connected);
            }
        }
        Poll::Pending
    }

    /// Creates the missing instances. An error matters only if there is none.
    fn create_instances(&mut self) -> io::Result<()> {
        while self.waiting.len() < BACKLOG {
            let created = ServerOptions::new()
                .pipe_mode(PipeMode::Message)
                .in_buffer_size(BUFFER_SIZE)
                .out_buffer_size(BUFFER_SIZE)
                .create(self.name.path());
            match created {
                Ok(server) => self.waiting.push(Box::pin(connected(server))),
                Err(_) if !self.waiting.is_empty() => break,
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}

impl fmt::Debug for PipeListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PipeListener").field("name", &self.name).finish_non_exhaustive()
    }
}

async fn connected(server: NamedPipeServer) -> io::Result<NamedPipeServer> {
    server.connect().await?;
    Ok(server)
}

/// How many clients can connect before the first is accepted. Others wait.
const BACKLOG: usize = 16;
