//! A client with operations that wait for the server.

use std::time::Duration;

use async_nats::{
    Client, ConnectError, ConnectOptions, Event, Message, RequestErrorKind, Subscriber,
};
use tokio::{sync::mpsc, task::coop, time::timeout};
use tokio_stream::StreamExt;

use crate::{Result, SCENARIO_TIMEOUT};

pub(crate) struct Conn {
    pub(crate) client: Client,
    events: mpsc::Receiver<Event>,
}

impl Conn {
    pub(crate) async fn dial(port: u16) -> Result<Self> {
        // Conns of responders outlive their scenario, and must not keep dialing a port that is free.
        Ok(Self::dial_with(port, ConnectOptions::new().max_reconnects(1)).await?)
    }

    pub(crate) async fn dial_with(
        port: u16,
        options: ConnectOptions,
    ) -> std::result::Result<Self, ConnectError> {
        Self::dial_over("nats", port, options).await
    }

    pub(crate) async fn dial_over(
        scheme: &str,
        port: u16,
        options: ConnectOptions,
    ) -> std::result::Result<Self, ConnectError> {
        let (sender, events) = mpsc::channel(MAX_EVENTS);
        let options = options.event_callback(move |event| {
            // Errors are left out, since each failed attempt to reconnect is one.
            if !matches!(event, Event::ClientError(_)) {
                sender.try_send(event).unwrap_or_default();
            }
            async {}
        });
        let options = options.connection_timeout(2 * SCENARIO_TIMEOUT).request_timeout(None);
        Ok(Self { client: options.connect(format!("{scheme}://127.0.0.1:{port}")).await?, events })
    }

    /// Waits until the server has handled all that was sent. `flush` only waits for the socket.
    pub(crate) async fn round_trip(&self) -> Result {
        match self.client.request("round.trip", "".into()).await {
            Err(error) if error.kind() != RequestErrorKind::NoResponders => Err(error.into()),
            _ => Ok(()),
        }
    }

    pub(crate) async fn publish(&self, subject: &str, payload: impl Into<Vec<u8>>) -> Result {
        Ok(self.client.publish(subject.to_owned(), payload.into().into()).await?)
    }

    /// Publishes the numbers below `count`.
    pub(crate) async fn publish_numbers(&self, subject: &str, count: usize) -> Result {
        for number in 0..count {
            self.publish(subject, number.to_string()).await?;
        }
        Ok(())
    }

    pub(crate) async fn subscribe(&self, subject: &str) -> Result<Subscriber> {
        let subscriber = self.client.subscribe(subject.to_owned()).await?;
        self.round_trip().await.map(|()| subscriber)
    }

    pub(crate) async fn join(&self, subject: &str, group: &str) -> Result<Subscriber> {
        let subscriber = self.client.queue_subscribe(subject.to_owned(), group.into()).await?;
        self.round_trip().await.map(|()| subscriber)
    }

    /// Replies to each request with `prefix` and the request's payload.
    pub(crate) async fn respond(&self, subject: &str, prefix: &'static str) -> Result {
        let (mut requests, client) = (self.subscribe(subject).await?, self.client.clone());
        tokio::spawn(async move {
            while let Some(Message { reply: Some(to), payload, .. }) = requests.next().await {
                let reply = [prefix.as_bytes(), &payload].concat();
                client.publish(to, reply.into()).await.unwrap_or_default();
            }
        });
        Ok(())
    }

    /// Returns the reply, or the kind of the error.
    pub(crate) async fn request(&self, subject: &str, payload: &str) -> String {
        let reply = self.client.request(subject.to_owned(), payload.to_owned().into()).await;
        reply.map_or_else(|error| format!("{:?}", error.kind()), |reply| text(&reply))
    }

    /// Waits for `count` messages. Returns them, and any surplus that arrives within a round trip.
    pub(crate) async fn received(
        &self,
        from: &mut Subscriber,
        count: usize,
    ) -> Result<Vec<Message>> {
        let mut messages: Vec<_> = from.take(count).collect().await;
        self.round_trip().await?;
        // Unconstrained, because tokio otherwise reports a long queue as empty at times.
        while let Ok(Some(surplus)) =
            timeout(Duration::ZERO, coop::unconstrained(from.next())).await
        {
            messages.push(surplus);
        }
        Ok(messages)
    }

    /// Waits for the next error that the server sends.
    pub(crate) async fn server_error(&mut self) -> Result<String> {
        loop {
            if let Event::ServerError(error) =
                self.events.recv().await.ok_or("closed without an error")?
            {
                return Ok(error.to_string());
            }
        }
    }

    pub(crate) async fn wait_for(&mut self, event: Event) -> Result {
        while self.events.recv().await.ok_or("closed without the event")? != event {}
        Ok(())
    }
}

pub(crate) fn text(message: &Message) -> String {
    message.payload.escape_ascii().to_string()
}

pub(crate) fn texts(messages: &[Message]) -> Vec<String> {
    messages.iter().map(text).collect()
}

/// Further events are dropped.
const MAX_EVENTS: usize = 64;
