//! Waiting for a time or a notification.

use tokio::{
    sync::Notify,
    time::{Instant, sleep_until},
};

/// A value that is available now, or the time until which to wait for it.
#[derive(Debug)]
pub(crate) enum Due<T> {
    Now(T),
    /// Wait for a notification, at most until this time.
    Later(Option<Instant>),
}

/// Waits for a notification, at most until `until`. Cancel-safe: `changed` keeps a notification for
/// the next call.
pub(crate) async fn wait(changed: &Notify, until: Option<Instant>) {
    match until {
        Some(until) => tokio::select! {
            biased;
            () = changed.notified() => (),
            () = sleep_until(until) => (),
        },
        None => changed.notified().await,
    }
}
