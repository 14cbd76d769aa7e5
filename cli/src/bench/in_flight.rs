//! Messages in flight to an echo and back.
//!
//! Without a window, `bench` and the echoing peer would wait for each other. Counting from the
//! highest number that came back is one rule for streams and datagrams, and lost messages free the
//! window.

use std::{cell::Cell, convert::Infallible, future::pending, time::Duration};

use bytes::Bytes;
use rumormill_primitives::Histogram;
use rumormill_transport_api::{
    self as api, Addr, AnyReader, AnyWriter, Batch, Delivery, Reader, Timeouts, Writer,
};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::plan::BenchPlan;
use crate::{
    Result,
    net::{Error, peer, probe},
};

/// Counts the messages in flight to an echo and back, for both halves of the conn.
///
/// All messages of a batch carry its number, and numbers go on from one phase to the next. So a
/// late echo can be matched, too.
#[derive(Debug)]
pub(super) struct InFlight<'a> {
    addr: &'a Addr,
    plan: BenchPlan,
    timeouts: Timeouts,
    /// Batches sent, which is also the number of the next one.
    batches: Cell<u64>,
    /// All batches below this number came back, at least in part, or were given up.
    returned: Cell<u64>,
    sent: Cell<u64>,
    accepted: Cell<u64>,
    echoed: Cell<u64>,
    room: Notify,
}

impl<'a> InFlight<'a> {
    pub(super) fn new(addr: &'a Addr, plan: BenchPlan, timeouts: Timeouts) -> Self {
        Self {
            addr,
            plan,
            timeouts,
            batches: Cell::new(0),
            returned: Cell::new(0),
            sent: Cell::new(0),
            accepted: Cell::new(0),
            echoed: Cell::new(0),
            room: Notify::new(),
        }
    }

    /// Messages that the transport took.
    pub(super) fn accepted(&self) -> u64 {
        self.accepted.get()
    }

    /// Messages that came back.
    pub(super) fn echoed(&self) -> u64 {
        self.echoed.get()
    }

    /// Messages that did not come back, or not yet.
    pub(super) fn missing(&self) -> u64 {
        self.sent.get().saturating_sub(self.echoed.get())
    }

    /// Measures round trips, one after the other, until `until`. It measures at least one.
    pub(super) async fn round_trips(
        &self,
        reader: &mut AnyReader,
        writer: &mut AnyWriter,
        until: Instant,
    ) -> Result<Histogram> {
        let mut times = Histogram::default();
        loop {
            let echo_timeout = self.plan.echo_timeout(self.timeouts, &times);
            if let Some(time) = self.round_trip(reader, writer, echo_timeout).await? {
                times.record(time);
            }
            if until <= Instant::now() {
                return Ok(times);
            }
        }
    }

    /// Sends one message and waits for its echo. Returns `None` if a datagram was lost.
    async fn round_trip(
        &self,
        reader: &mut AnyReader,
        writer: &mut AnyWriter,
        echo_timeout: Duration,
    ) -> Result<Option<Duration>> {
        let mut batch = self.next_batch(1);
        let mut arrived = Vec::new();
        let start = Instant::now();
        self.send_batch(writer, &mut batch).await?;
        while self.returned.get() < self.batches.get() {
            match timeout(echo_timeout, self.recv_some(reader, &mut arrived)).await {
                Ok(received) => received?,
                Err(_) => return self.give_up(echo_timeout).map(|()| None),
            }
        }
        Ok(Some(start.elapsed()))
    }

    /// Sends batches forever, with a limit on those in flight.
    pub(super) async fn send(
        &self,
        writer: &mut AnyWriter,
        echo_timeout: Duration,
    ) -> Result<Infallible> {
        loop {
            while self.plan.window <= self.batches.get() - self.returned.get() {
                if timeout(echo_timeout, self.room.notified()).await.is_err() {
                    self.give_up(echo_timeout)?;
                }
            }
            self.send_batch(writer, &mut self.next_batch(self.plan.batch)).await?;
        }
    }

    /// Receives forever. There is no timeout here: `send` notices if echoes are missing.
    pub(super) async fn recv(&self, reader: &mut AnyReader) -> Result<Infallible> {
        let mut arrived = Vec::new();
        loop {
            self.recv_some(reader, &mut arrived).await?;
        }
    }

    /// Receives the echoes that are missing; of datagrams, until no more come.
    pub(super) async fn drain(
        &self,
        reader: &mut AnyReader,
        writer: &mut AnyWriter,
        echo_timeout: Duration,
    ) -> Result<()> {
        let flush = async {
            // The writer may hold the rest of a `send` that was dropped.
            self.send_batch(writer, &mut Batch::default()).await?;
            pending().await
        };
        tokio::select! {
            result = flush => result,
            drained = self.recv_missing(reader, echo_timeout) => drained,
        }
    }

    async fn recv_missing(&self, reader: &mut AnyReader, echo_timeout: Duration) -> Result<()> {
        let mut arrived = Vec::new();
        while self.missing() > 0 {
            match timeout(echo_timeout, self.recv_some(reader, &mut arrived)).await {
                Ok(received) => received?,
                Err(_) => return self.give_up(echo_timeout),
            }
        }
        Ok(())
    }

    async fn send_batch(&self, writer: &mut AnyWriter, batch: &mut Batch) -> Result<()> {
        let messages = batch.len() as u64;
        let doing = || format!("sending to {}", self.addr);
        peer::within(self.timeouts.write, doing, writer.send(batch)).await?;
        self.accepted.set(self.accepted.get() + messages);
        Ok(())
    }

    async fn recv_some(&self, reader: &mut AnyReader, arrived: &mut Vec<Bytes>) -> Result<()> {
        // Cancel-safe: messages are counted in the poll that returns them.
        reader.recv(arrived).await?;
        arrived.drain(..).try_for_each(|message| self.on_echo(&message))
    }

    /// Returns the next batch. It repeats one message, since a number of its own would cost each a
    /// copy.
    fn next_batch(&self, messages: usize) -> Batch {
        let number = self.batches.get();
        let message = probe::message(number, self.plan.size);
        self.batches.set(number + 1);
        self.sent.set(self.sent.get() + messages as u64);
        std::iter::repeat_n(message, messages).collect()
    }

    fn on_echo(&self, message: &[u8]) -> Result<()> {
        let number = probe::number(message, self.plan.size);
        let Some(number) = number.filter(|number| *number < self.batches.get()) else {
            return Err(Error::NoEcho { addr: self.addr.clone() }.into());
        };
        self.echoed.set(self.echoed.get() + 1);
        if self.returned.get() <= number {
            self.returned.set(number + 1);
            self.room.notify_one();
        }
        Ok(())
    }

    /// Stops waiting for what is in flight. Datagrams are lost then; on a stream this is an error.
    fn give_up(&self, after: Duration) -> Result<()> {
        self.returned.set(self.batches.get());
        match self.plan.delivery {
            Delivery::Datagram => Ok(()),
            Delivery::Stream => {
                let doing = format!("waiting for an answer of {}", self.addr).into();
                Err(api::Error::Timeout { doing, after }.into())
            }
        }
    }
}
