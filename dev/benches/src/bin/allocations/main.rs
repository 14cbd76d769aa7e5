//! Counts the allocations of rumormill's hot path, with a sender and a receiver on a thread each,
//! those of an endpoint that queues a message, and those of a small call.

mod call;
mod counting_allocator;
mod queue;

use std::{iter::repeat_n, process::ExitCode, thread};

use bytes::Bytes;
use rumormill_benches::{Outcome, report::print_line, run_program};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyListener, Batch, Error as ConnError, Listener, Reader, Writer,
};
use rumormill_transport_tcp as _;
use tokio::runtime::Builder;

use crate::counting_allocator::allocations;

fn main() -> ExitCode {
    run_program(|_| {
        [64, 1 << 10].into_iter().try_for_each(count)?;
        count_queue()?;
        count_call()
    })
}

/// Prints the allocations for messages of `size` bytes, and fails if there are too many.
fn count(size: usize) -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let addr: Addr = "tcp://127.0.0.1:0".parse()?;
    let listener = runtime.block_on(Registry::linked()?.listen(&addr))?;
    let to = listener.addr().clone();
    let sender = thread::spawn(move || send(to, size));
    let received = runtime.block_on(receive(listener))?;
    let sent = sender.join().map_err(|_| "the sender panicked")??;
    print(size, "send", &sent);
    print(size, "recv", &received);
    if [sent, received].iter().all(|cost| cost.allocations <= MAX_ALLOCATIONS_PER_CALL * cost.calls)
    {
        Ok(())
    } else {
        Err(format!("more than {MAX_ALLOCATIONS_PER_CALL} allocations in a call").into())
    }
}

/// Prints the time and the allocations of a call that queues a message, and fails if more than a
/// few calls allocate.
#[expect(clippy::print_stdout, reason = "the figures are what this program is for")]
fn count_queue() -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let call = runtime.block_on(queue::measure())?;
    println!(
        "Endpoint::send: {} ns, {} allocations for 1,000 messages",
        call.nanos, call.allocations
    );
    if call.allocations <= MAX_ALLOCATIONS_PER_1000_MESSAGES {
        Ok(())
    } else {
        Err("an endpoint allocates too much to queue messages".into())
    }
}

/// Prints the allocations of a typed call of 64 bytes on both nodes, and fails if there are too many.
fn count_call() -> Outcome {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let allocations = runtime.block_on(call::measure())?;
    print_line(&format_args!("Node::call: {allocations} allocations on both nodes"))?;
    if allocations <= MAX_ALLOCATIONS_PER_TYPED_CALL {
        Ok(())
    } else {
        Err(format!("more than {MAX_ALLOCATIONS_PER_TYPED_CALL} allocations for a call").into())
    }
}

/// The calls and allocations of one half of a conn.
struct Cost {
    calls: u64,
    allocations: u64,
}

/// The payload is allocated before, so only the allocations of sending count.
fn send(to: Addr, size: usize) -> Outcome<Cost> {
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let mut conn = Registry::linked()?.dial(&to.into()).await?;
        let (message, mut batch, mut remaining) =
            (Bytes::from(vec![0x5a; size]), Batch::default(), MESSAGES);
        let before = allocations();
        while 0 < remaining {
            batch.extend(repeat_n(&message, BATCH).cloned());
            conn.writer.send(&mut batch).await?;
            remaining -= BATCH as u64;
        }
        let cost = Cost { calls: MESSAGES / BATCH as u64, allocations: allocations() - before };
        conn.writer.close().await?;
        Ok(cost)
    })
}

async fn receive(mut listener: AnyListener) -> Outcome<Cost> {
    let (mut reader, mut received) = (listener.accept().await?.reader, Vec::new());
    let (before, mut calls, mut count) = (allocations(), 0, 0);
    loop {
        let result = reader.recv(&mut received).await;
        calls += 1;
        count += received.drain(..).len() as u64;
        match result {
            Ok(()) => (),
            Err(ConnError::Closed) if count == MESSAGES => {
                return Ok(Cost { calls, allocations: allocations() - before });
            }
            Err(error) => return Err(error.into()),
        }
    }
}

#[expect(clippy::print_stdout, reason = "the figures are what this program is for")]
fn print(size: usize, half: &str, cost: &Cost) {
    let (per_call, per_allocation) = (MESSAGES / cost.calls, MESSAGES / cost.allocations.max(1));
    println!(
        "{size:>5} B {half}: {MESSAGES} messages, {per_call} in a call, one allocation in \
         {per_allocation} messages"
    );
}

const MESSAGES: u64 = 1 << 20;
const BATCH: usize = 128;
const MAX_ALLOCATIONS_PER_TYPED_CALL: u64 = 18;
/// An endpoint gathers messages in buffers that grow.
const MAX_ALLOCATIONS_PER_1000_MESSAGES: u64 = 20;
/// The boxed future of the call, and up to three for a new buffer: the buffer, its reference count,
/// and the growth of the list of messages.
const MAX_ALLOCATIONS_PER_CALL: u64 = 4;
