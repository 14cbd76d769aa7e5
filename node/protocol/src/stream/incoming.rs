//! A stream whose handler decides whether it opens.

use std::fmt;

use super::Stream;
use crate::{caller::Caller, error::Cause, wire::Status};

/// A stream whose opener still waits: see [`Protocol::incoming_streams`](crate::Protocol::incoming_streams).
///
/// If this is dropped, the stream opens and is reset.
#[derive(Debug)]
#[must_use = "the opener waits until the stream is accepted"]
pub struct IncomingStream(pub(crate) Stream);

impl IncomingStream {
    /// The opener, with its metadata.
    pub fn caller(&self) -> Caller {
        self.0.caller()
    }

    /// Opens the stream. If its opener has given up meanwhile, reads and writes fail.
    pub fn accept(self) -> Stream {
        self.0.driver.reply_to_open(Status::Ok.encode());
        self.0
    }

    /// Declines the stream, and promises that its handler has had no effect. A [service](crate::ServiceClient)
    /// opens it at another member, as it repeats a call after [`Caller::unavailable`].
    pub fn unavailable(self, error: impl fmt::Debug) {
        let cause = Cause::of_unavailable(format_args!("{error:?}"));
        let status = Status::Unavailable;
        self.0.slot.iter().for_each(|slot| slot.count(status));
        self.0.driver.reply_to_open(status.with_body(cause.as_bytes()));
    }
}
