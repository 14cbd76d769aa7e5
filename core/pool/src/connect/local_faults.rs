//! Decides whether a dial has failed on a fault of this host that is worth waiting out.
//!
//! TCP takes "no route" for a lost packet (RFC 1122, 4.2.3.9), and so rides out a link that is down for seconds.
//! A dial fails at once instead, and its retries would be used up long before the link is back. But the same
//! errors come from an address that never had a route, and from a dead neighbor. So a fault counts as *passing* only
//! if the host of the address was reached before, if the dial has failed at once, and for a few seconds.

use std::{collections::BTreeMap, time::Duration};

use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::{
    Addr, Error as TransportError, warn_if_descriptors_are_exhausted, with_causes,
};
use tokio::time::Instant;

use crate::{
    connect::{host, problem},
    retry::MAX_FAULT_PAUSE,
};

/// The hosts that conns have reached, and the addresses to which this host has lately failed to send.
pub struct LocalFaults {
    tables: Mutex<Tables>,
    /// After longer than this without a failure, the next one begins another fault.
    max_pause: Duration,
}

struct Tables {
    /// When a conn with each host was last opened.
    reached: BTreeMap<Box<str>, Instant>,
    faults: BTreeMap<Addr, Fault>,
    warnings: LogLimiter<()>,
}

/// The dials of an address that have failed in a row.
#[derive(Clone, Copy, Debug)]
struct Fault {
    first: Instant,
    last: Instant,
}

/// A dial that has just failed.
// Complete: only the crates of one release use it.
#[derive(Clone, Copy, Debug)]
pub struct FailedDial<'a> {
    pub addr: &'a Addr,
    pub error: &'a TransportError,
    pub began: Instant,
    /// Whether the address should have a route, even if its host was never reached.
    pub expects_route: bool,
}

impl<'a> FailedDial<'a> {
    pub fn new(addr: &'a Addr, error: &'a TransportError, began: Instant) -> Self {
        Self { addr, error, began, expects_route: false }
    }
}

impl LocalFaults {
    /// An endpoint dials a failed route only every few seconds, and still has to find that its fault lasts.
    pub fn of_endpoint() -> Self {
        Self::new(MAX_FAULT_PAUSE)
    }

    /// A pool dials only for its callers, so it does not see a fault end while none of them waits.
    pub fn of_pool() -> Self {
        Self::new(MAX_FAILURE_AGE)
    }

    fn new(max_pause: Duration) -> Self {
        let warnings = LogLimiter::new(1);
        let tables = Tables { reached: BTreeMap::new(), faults: BTreeMap::new(), warnings };
        Self { tables: Mutex::new(tables), max_pause }
    }

    /// Notes a conn that either side has dialled.
    pub fn on_reached(&self, addr: &Addr, now: Instant) {
        let Tables { reached, faults, .. } = &mut *self.tables.lock();
        faults.remove(addr);
        reached.insert(host(addr).into(), now);
        if reached.len() > MAX_HOSTS {
            let oldest = reached.iter().min_by_key(|(_, at)| **at).map(|(host, _)| host.clone());
            reached.remove(&oldest.expect("invariant: a full table is not empty"));
        }
    }

    /// Notes a failed dial. Returns whether the failure is excused, and so does not count against the route.
    pub fn on_failed(&self, dial: FailedDial<'_>, now: Instant) -> bool {
        let FailedDial { addr, error, began, expects_route } = dial;
        let Tables { reached, faults, warnings } = &mut *self.tables.lock();
        // A dead neighbor is unreachable, too, but the system takes seconds to find that out.
        if !error.is_local_fault() || now - began > MAX_DIAL_TIME {
            faults.remove(addr);
            return false;
        }
        let was_reached = reached.contains_key(host(addr));
        let is_current = |fault: &Fault| now - fault.last <= self.max_pause;
        let known = faults.get(addr).copied().filter(is_current);
        let fault = Fault { first: known.map_or(now, |fault| fault.first), last: now };
        if known.is_none() {
            if !was_reached && !expects_route {
                tracing::debug!(%addr, "the address may never have had a route");
                return false;
            }
            faults.retain(|_, fault| is_current(fault));
            if faults.len() == MAX_FAULTS {
                tracing::debug!(%addr, "too many addresses have no route, so this one is not waited for");
                return false;
            }
        }
        faults.insert(addr.clone(), fault);
        // A dial of a dead neighbor may begin just before the system gives it up, but the next one takes seconds.
        let is_confirmed = was_reached && now - fault.first >= REDIAL_DELAY;
        if is_confirmed
            && !warn_if_descriptors_are_exhausted(error)
            && let Some(unlogged) = warnings.admit((), now)
        {
            tracing::warn!(
                %addr,
                error = %problem(&with_causes(error)),
                "cannot send to a host that was reached before; if that lasts, check links, routes and firewalls{unlogged}"
            );
        }
        was_reached && fault.is_passing(now)
    }

    /// Whether a dial of `addr` has just failed on a fault that may soon be over.
    pub fn is_passing(&self, addr: &Addr, now: Instant) -> bool {
        self.tables.lock().faults.get(addr).is_some_and(|fault| fault.is_passing(now))
    }

    /// Returns the delay before the next dial of `addr`, if its fault is passing and there is time for one.
    pub fn redial_delay(&self, addr: &Addr, deadline: Instant, now: Instant) -> Option<Duration> {
        (self.is_passing(addr, now) && now + REDIAL_DELAY < deadline).then_some(REDIAL_DELAY)
    }
}

impl Fault {
    fn is_passing(self, now: Instant) -> bool {
        now - self.first < LOCAL_FAULT_TIMEOUT && now - self.last < MAX_FAILURE_AGE
    }
}

/// The pause between two dials during a passing fault. They send nothing, so they need no back-off and no budget.
pub const REDIAL_DELAY: Duration = Duration::from_millis(250);
/// How long a fault is waited out: the 3 s that may lose nothing, and a margin.
const LOCAL_FAULT_TIMEOUT: Duration = Duration::from_secs(4);
/// A dial that takes longer has not failed at once. This leaves time for the error of a distant router.
const MAX_DIAL_TIME: Duration = Duration::from_millis(250);
/// An older failure is no reason to wait. Otherwise slow dials of other routes could make each fault look new, and
/// the wait would never end.
const MAX_FAILURE_AGE: Duration = Duration::from_secs(1);
/// Beyond this number, the host whose last conn is the oldest is forgotten.
const MAX_HOSTS: usize = 4096;
/// While so many addresses have a fault, further ones get only the usual attempts.
const MAX_FAULTS: usize = 4096;

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    fn addr(number: usize) -> Addr {
        format!("tcp://host-{number}:7946").parse().unwrap()
    }

    fn fail(faults: &LocalFaults, addr: &Addr, expects_route: bool, now: Instant) -> bool {
        let error = &TransportError::of_dial(addr, io::ErrorKind::NetworkDown.into());
        faults.on_failed(FailedDial { addr, error, began: now, expects_route }, now)
    }

    #[test]
    fn a_fault_that_lasts_is_not_excused_but_a_later_one_is() {
        let (faults, start) = (LocalFaults::of_endpoint(), Instant::now());
        faults.on_reached(&addr(0), start);
        let excused = [0, 1, 3, 4, 6, 9, 13, 16, 17]
            .map(|seconds| fail(&faults, &addr(0), false, start + Duration::from_secs(seconds)));
        assert_eq!(excused, [true, true, true, false, false, false, true, true, false]);
    }

    #[test]
    fn an_expected_route_is_waited_for_but_not_excused() {
        let (faults, now) = (LocalFaults::of_endpoint(), Instant::now());
        assert!(!fail(&faults, &addr(0), false, now) && !faults.is_passing(&addr(0), now));
        assert!(!fail(&faults, &addr(0), true, now) && faults.is_passing(&addr(0), now));
        assert!(!faults.is_passing(&addr(0), now + MAX_FAILURE_AGE));
    }

    #[test]
    fn old_hosts_and_faults_give_way_to_new_ones() {
        let (faults, start) = (LocalFaults::of_endpoint(), Instant::now());
        for number in 0..=MAX_HOSTS {
            faults.on_reached(&addr(number), start + Duration::from_micros(number as u64));
        }
        let now = start + Duration::from_secs(1);
        assert!(!fail(&faults, &addr(0), false, now));
        assert!((1..=MAX_FAULTS).all(|number| fail(&faults, &addr(number), false, now)));

        faults.on_reached(&addr(0), now);
        assert!(!fail(&faults, &addr(0), false, now), "the table is full");
        assert!(fail(&faults, &addr(0), false, now + LOCAL_FAULT_TIMEOUT));
    }
}
