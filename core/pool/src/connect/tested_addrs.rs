//! The addresses that the test of a route is dialling from the socket of a listener.
//!
//! That socket has one conn for each address, and a further dial usually [takes another socket](super::open). Behind
//! a firewall for the listener's port, that dial would pass: the test would miss the fault, or hide it from the node.

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, AnyConn, Error, Target};
use tokio::time::{Instant, sleep_until};

use super::{checked_transport::CheckedTransport, race::ATTEMPT_DELAY};

/// It has an entry for each running test. The callers of tests bound their number.
#[derive(Debug, Default)]
pub struct TestedAddrs(Mutex<Vec<Addr>>);

/// Lists an address until it is dropped.
pub struct Testing<'a> {
    addrs: &'a TestedAddrs,
    addr: &'a Addr,
}

impl TestedAddrs {
    pub fn begin<'a>(&'a self, addr: &'a Addr) -> Testing<'a> {
        self.0.lock().push(addr.clone());
        Testing { addrs: self, addr }
    }

    /// While the address of `target` is tested, dials it once the listener's socket is free. Returns `None` if the
    /// dial is to go on as usual. The caller sets the deadline.
    pub async fn open_in_turn(
        &self,
        transport: &CheckedTransport<'_>,
        target: &Target,
    ) -> Option<AnyConn> {
        while target.from.is_some() && self.0.lock().contains(&target.addr) {
            match transport.dial(target, None).await {
                Err(Error::Busy { .. }) => sleep_until(Instant::now() + ATTEMPT_DELAY / 10).await,
                dialled => return dialled.ok(),
            }
        }
        None
    }
}

impl Drop for Testing<'_> {
    fn drop(&mut self) {
        let mut addrs = self.addrs.0.lock();
        let index = addrs.iter().position(|addr| addr == self.addr);
        addrs.swap_remove(index.expect("invariant: the address of a test is listed"));
    }
}
