//! Warns if most members reach this node only through a relay.
//!
//! Such a node works, so without a warning the fault would show only when the relay is gone.

use std::{sync::Arc, time::Duration};

use rumormill_endpoint::Endpoint;
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use super::steady::Steady;

/// Warns once each time that this begins. Runs until it is aborted.
pub(crate) async fn warn_while_relayed(endpoint: Arc<Endpoint>) {
    // A relay also bridges a slow dial, and the time until members have a new record.
    let mut is_relayed = Steady::new(false);
    let mut checks = interval(CHECK_INTERVAL);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        let (relayed, direct) = endpoint.internals().count_relayed_and_direct();
        match is_relayed.update(relayed > direct) {
            Some(true) => warn!(
                relayed,
                direct,
                "most members reach this node only through a relay; open its port, or set advertise to an address that they can dial, and that their reach.* allows"
            ),
            Some(false) => info!("most members no longer need a relay to reach this node"),
            None => (),
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(4);
