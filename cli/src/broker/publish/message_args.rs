//! `--header`, `--reply-to` and `--request` of `rumormill pub`.

use std::time::Duration;

use rumormill_broker::{Client, Headers, Message, NameError, TopicName};

use crate::{
    Result,
    broker::Error,
    output::{self, quantity},
};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct MessageArgs {
    /// A header of the messages; may be repeated
    #[arg(long = "header", value_name = "NAME:VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// The topic to which subscribers may reply
    #[arg(long, value_name = "TOPIC", value_parser = single_topic)]
    reply_to: Option<TopicName>,
    /// Publish one message, wait this long for a reply, and print it; standard input is not read
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = quantity::duration,
        conflicts_with_all = ["reply_to", "count", "rate", "ack"]
    )]
    pub(super) request: Option<Duration>,
}

impl MessageArgs {
    pub(super) fn is_default(&self) -> bool {
        self.headers.is_empty() && self.reply_to.is_none()
    }

    /// Returns how much longer the headers make a message.
    pub(super) fn headers_len(&self) -> usize {
        let lens = self.headers.iter().map(|(name, value)| name.len() + value.len());
        lens.map(|len| len + HEADER_OVERHEAD_LEN).sum::<usize>() + HEADER_OVERHEAD_LEN
    }

    pub(super) fn message(&self, topic: &TopicName, payload: &[u8]) -> Message {
        let mut headers = Headers::default();
        for (name, value) in &self.headers {
            // They were checked when the command line was read.
            let _ = headers.push(name, value);
        }
        let message = Message::new(topic.clone(), payload.to_vec()).with_headers(headers);
        match &self.reply_to {
            Some(topic) => message.with_reply_to(topic.clone()),
            None => message,
        }
    }
}

/// Publishes a request, and prints the first reply.
pub(super) async fn request(client: &Client, message: Message, max_wait: Duration) -> Result<()> {
    let requester = client.requester().await;
    let mut requester = requester.map_err(|source| Error::Replies { source })?;
    let reply = requester.request(message, max_wait).await?;
    output::payload(&reply.payload)
}

/// Parses the name of a topic that can get messages.
pub(super) fn single_topic(text: &str) -> std::result::Result<TopicName, String> {
    let topic: TopicName = text.parse().map_err(|error: NameError| error.to_string())?;
    if topic.is_pattern() {
        return Err("this is a pattern, and a message goes to one topic".into());
    }
    Ok(topic)
}

pub(crate) fn header(text: &str) -> std::result::Result<(String, String), String> {
    let (name, value) = text.split_once(':').ok_or("a header has a colon, as in 'Trace: 7'")?;
    let value = value.trim();
    Headers::default().push(name, value).map_err(|error| error.to_string())?;
    Ok((name.to_owned(), value.to_owned()))
}

/// What a header takes beside its name and value, and all of them together.
const HEADER_OVERHEAD_LEN: usize = 4;
