//! A request that is about to be published.

use std::{pin::Pin, sync::Arc, time::Duration};

use tokio::time::timeout;

use super::{ClientError, Delivery, PublishBuilder, RequestError, replies::Replies};

/// A request from [`Client::request`](crate::Client::request). Awaiting it publishes the request and
/// returns the first reply.
#[derive(Debug)]
#[must_use = "the request is published when this is awaited"]
pub struct RequestBuilder {
    replies: Arc<Replies>,
    request: PublishBuilder,
    timeout: Duration,
}

impl RequestBuilder {
    pub(super) fn new(replies: Arc<Replies>, request: PublishBuilder) -> Self {
        Self { replies, request, timeout: DEFAULT_TIMEOUT }
    }

    /// Appends a header. There may be several of the same name.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self { request: self.request.header(name, value), ..self }
    }

    /// Sets how long the reply may take; 10 s by default.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    async fn request(self) -> Result<Delivery, ClientError> {
        let mut reply = self.replies.expect().await.map_err(ClientError::Replies)?;
        if self.request.reply_to(reply.topic()).publish().await?.subscribers == 0 {
            return Err(RequestError::NoResponders.into());
        }
        Ok(reply.recv().await.ok_or(RequestError::Missed)?)
    }
}

impl IntoFuture for RequestBuilder {
    type Output = Result<Delivery, ClientError>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let max_wait = self.timeout;
        Box::pin(async move {
            timeout(max_wait, self.request()).await.map_err(|_| RequestError::Timeout(max_wait))?
        })
    }
}

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
