//! A switch that blocks the traffic of open conns.

use std::io;

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Delivery, Error, Result, Target};
use tokio::sync::Notify;

/// Whether traffic to the conns of a [`Faulty`](crate::Faulty) transport passes.
///
/// The receiving end applies it. Nodes that share an instance are therefore blocked in both
/// directions. If each node has an instance, one of them can be kept from receiving while the
/// others still receive its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Traffic {
    /// All traffic passes, with the faults of the instance.
    #[default]
    Open,
    /// All traffic is blocked silently: datagrams are dropped as they arrive, streams and their
    /// ends stall, and dials of streams wait until it is open again.
    Blackholed,
    /// All traffic is refused: dials fail at once, open conns are cut as soon as one of their
    /// halves is called, and incoming conns are dropped.
    Refused,
}

/// The current traffic setting, which all conns of an instance share.
///
/// This is not a `watch` channel, because that wakes its receivers in an order that differs between
/// runs.
#[derive(Debug, Default)]
pub(super) struct TrafficSwitch {
    traffic: Mutex<Traffic>,
    changed: Notify,
}

impl TrafficSwitch {
    pub(super) fn set(&self, traffic: Traffic) {
        *self.lock() = traffic;
        self.changed.notify_waiters();
    }

    pub(super) fn is(&self, traffic: Traffic) -> bool {
        *self.lock() == traffic
    }

    /// Waits while the traffic is blackholed. Cancel-safe.
    pub(super) async fn until_not_blackholed(&self) {
        self.until(|traffic| traffic != Traffic::Blackholed).await;
    }

    /// Waits until the traffic is refused. Cancel-safe.
    pub(super) async fn until_refused(&self) {
        self.until(|traffic| traffic == Traffic::Refused).await;
    }

    /// Waits until a dial may begin, or fails. Dials of datagrams never wait, since they expect no
    /// reply.
    pub(super) async fn dial(&self, target: &Target, delivery: Delivery) -> Result<()> {
        if delivery == Delivery::Stream {
            self.until_not_blackholed().await;
        }
        if self.is(Traffic::Refused) {
            let source = io::Error::new(io::ErrorKind::ConnectionRefused, "a simulated refusal");
            Err(Error::no_listener(&target.addr, source))
        } else {
            Ok(())
        }
    }

    async fn until(&self, condition: impl Fn(Traffic) -> bool) {
        loop {
            // Created before the check, so that no change in between is missed.
            let changed = self.changed.notified();
            if condition(*self.lock()) {
                return;
            }
            changed.await;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock()
    }
}
