//! Follows a stream of the admin API across restarts of the node.

use std::time::Duration;

use rumormill_host::{
    admin::{Client, ClientError, Lines},
    json::{Event, EventKind},
};
use tokio::time::{Instant, sleep_until};
use tracing::debug;

use crate::{Result, admin::AdminArgs, output};

/// A stream that is opened again whenever it ends. Each loss is logged once, with its reason.
pub(super) struct Follower<'a> {
    admin: &'a AdminArgs,
    request: StreamRequest,
    /// The message for each time that the stream is opened.
    purpose: String,
    /// What the operator has to know about a time without the stream.
    consequence: &'static str,
    open: Option<(Client, Lines)>,
    was_open: bool,
}

/// The request that opens a stream, with its path and query.
pub(super) enum StreamRequest {
    Get(String),
    Post(String),
}

impl<'a> Follower<'a> {
    pub(super) fn new(
        admin: &'a AdminArgs,
        request: StreamRequest,
        purpose: String,
        consequence: &'static str,
    ) -> Self {
        Self { admin, request, purpose, consequence, open: None, was_open: false }
    }

    /// Waits for the next event, however often the node restarts meanwhile. Cancel-safe.
    ///
    /// # Errors
    /// The first stream was refused, so the command line or the configuration has to change.
    pub(super) async fn next(&mut self) -> Result<EventKind> {
        loop {
            if self.open.is_none() {
                self.connect().await?;
            }
            match self.next_of_stream().await {
                Ok(event) => return Ok(event),
                Err(reason) => output::error(format_args!("{reason}; {}", self.consequence)),
            }
        }
    }

    /// Waits for the next event of the open stream. The error says why that has ended. Cancel-safe.
    pub(super) async fn next_of_stream(&mut self) -> std::result::Result<EventKind, String> {
        let Some((client, lines)) = &mut self.open else { return Err("no stream is open".into()) };
        let line = lines.next().await;
        let reason = match line.map(|line| serde_json::from_slice::<Event>(&line)) {
            Some(Ok(Event { kind: EventKind::End(end), .. })) => {
                output::columns::escape(&end.reason)
            }
            Some(Ok(event)) => return Ok(event.kind),
            Some(Err(_)) => format!("{} has sent a line that is no event", client.addr()),
            None => format!("{} has closed the connection", client.addr()),
        };
        self.open = None;
        Err(reason)
    }

    /// The client that has opened the stream, while that is open.
    pub(super) fn client(&self) -> Option<&Client> {
        self.open.as_ref().map(|(client, _)| client)
    }

    async fn connect(&mut self) -> Result<()> {
        let mut logged = None;
        loop {
            // First, so that a stream which ends at once does not make this loop spin.
            if self.was_open || logged.is_some() {
                sleep_until(Instant::now() + RETRY_INTERVAL).await;
            }
            // The token is read each time, since it may have been replaced.
            let error = match self.admin.service_client() {
                Ok(client) => match self.request.open(&client).await {
                    Ok(lines) => {
                        output::note(&self.purpose);
                        self.open = Some((client, lines));
                        self.was_open = true;
                        return Ok(());
                    }
                    // The node may start after this command.
                    Err(error) if is_temporary(&error) || self.was_open => error.into(),
                    Err(error) => return Err(error.into()),
                },
                Err(error) if self.was_open => error,
                Err(error) => return Err(error),
            };
            let text = error.text();
            debug!(error = text, "the stream cannot be opened");
            if logged.as_ref() != Some(&text) {
                output::error(format_args!("{text}; trying again"));
                logged = Some(text);
            }
        }
    }
}

impl StreamRequest {
    async fn open(&self, client: &Client) -> std::result::Result<Lines, ClientError> {
        match self {
            Self::Get(path) => client.follow(path).await,
            Self::Post(path) => client.post_and_follow(path, "").await,
        }
    }
}

pub(super) fn is_temporary(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::HungUp { .. }
            | ClientError::Nobody { .. }
            | ClientError::Refused { status: 502 | 503, .. }
            | ClientError::Slow { .. }
    )
}

/// The pause between two attempts. It does not grow, since a restarted node is ready at once, and lacks its handlers
/// until the next one.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_millis(100);
