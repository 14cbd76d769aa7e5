//! What the driver waits for besides its timer and broadcasts.
//!
//! Broadcasts wake the driver far more often than these sources do, and polling one takes a lock or two. So the
//! driver keeps waiting for them while it handles broadcasts, and polls them only after they have woken it.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use rumormill_endpoint::{Event as EndpointEvent, Inbox};
use rumormill_transport_api::NodeId;
use tokio::sync::{
    broadcast::{self, error::RecvError},
    mpsc,
};

use crate::{
    Input,
    driver::{
        Command,
        crash_checks::{CrashChecks, CrashEvent},
    },
};

/// The sources of the driver's work on membership.
pub(super) struct Sources {
    pub(super) commands: mpsc::Receiver<Command>,
    pub(super) crash_checks: CrashChecks,
    pub(super) control: Inbox,
    pub(super) endpoint_events: broadcast::Receiver<EndpointEvent>,
}

/// What interrupts the driver's work on broadcasts.
pub(super) enum Work {
    Command(Command),
    Connected(NodeId),
    Crash(CrashEvent),
    Input(Input),
    /// The endpoint or the handle is gone.
    Stop,
    Timer,
}

/// Wakes a task, and notes that it has.
struct NotingWaker {
    task: Waker,
    is_woken: AtomicBool,
}

impl Sources {
    /// Waits for the next work. Cancel-safe.
    pub(super) async fn next(&mut self) -> Work {
        loop {
            return tokio::select! {
                biased;
                command = self.commands.recv() => command.map_or(Work::Stop, Work::Command),
                event = self.crash_checks.next() => Work::Crash(event),
                message = self.control.recv() => message.map_or(Work::Stop, |message| {
                    Work::Input(Input::Received { from: message.from, bytes: message.bytes })
                }),
                event = self.endpoint_events.recv() => match event {
                    Ok(EndpointEvent::Unreachable(node)) => Work::Input(Input::Unreachable(node)),
                    Ok(EndpointEvent::Connected(node)) => Work::Connected(node),
                    Err(RecvError::Closed) => Work::Stop,
                    // Other events are of no use here, and missed ones are only hints.
                    Ok(_) | Err(RecvError::Lagged(_)) => continue,
                },
            };
        }
    }
}

/// Polls a future once, and then only after it has used its waker.
pub(super) async fn when_woken<F: Future>(mut future: Pin<&mut F>) -> F::Output {
    let mut last: Option<Arc<NotingWaker>> = None;
    poll_fn(|context| {
        let waker = match &last {
            Some(waker) if waker.task.will_wake(context.waker()) => {
                if !waker.is_woken.swap(false, SeqCst) {
                    return Poll::Pending;
                }
                waker
            }
            _ => last.insert(Arc::new(NotingWaker {
                task: context.waker().clone(),
                is_woken: AtomicBool::new(false),
            })),
        };
        future.as_mut().poll(&mut Context::from_waker(&Waker::from(waker.clone())))
    })
    .await
}

impl Wake for NotingWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, SeqCst);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, pin::pin};

    use tokio::{sync::oneshot, task::yield_now};

    use super::*;

    #[tokio::test]
    async fn a_future_is_polled_again_only_after_it_was_woken() {
        let (sender, mut receiver) = oneshot::channel();
        let polls = Cell::new(0);
        let counted = pin!(poll_fn(|context| {
            polls.set(polls.get() + 1);
            Pin::new(&mut receiver).poll(context)
        }));
        let send_later = async {
            for _ in 0..10 {
                yield_now().await;
            }
            sender.send(7).unwrap();
        };
        let (received, ()) = tokio::join!(when_woken(counted), send_later);
        assert_eq!(received, Ok(7));
        assert_eq!(polls.get(), 2);
    }
}
