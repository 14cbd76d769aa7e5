//! The commands that connect scripts to the cluster. The node runs no program: these commands do, as its clients.

pub(super) mod check;
pub(super) mod handle;
#[cfg(unix)]
pub(super) mod init;
pub(super) mod query;
pub(super) mod watch;

mod follower;
mod program;

use std::{str::FromStr, time::Duration};

use rumormill_state::Selector;
use rumormill_transport_api::NodeId;
use tokio::time::timeout;

use super::percent_encode;
use crate::{output, signals::Signals};

/// A value of `--from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sender {
    Any,
    Node(NodeId),
}

impl FromStr for Sender {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text == "any" {
            return Ok(Self::Any);
        }
        text.parse().map(Self::Node).map_err(|error| {
            format!("write `any`, or the whole id of a node, since a member can choose its name ({error})")
        })
    }
}

/// Returns the parameter `among` for the values of `--tag`, all of which have to match.
fn among(selectors: &[Selector]) -> String {
    let texts = selectors.iter().map(Selector::to_string).filter(|text| !text.is_empty());
    format!("among={}", percent_encode(&texts.collect::<Vec<_>>().join(",")))
}

/// Waits for the handlers after a signal. Dropping `handlers` kills those that have not ended by then.
async fn finish(signals: &mut Signals, handlers: impl Future) {
    let has_finished = tokio::select! {
        biased;
        finished = timeout(STOP_TIMEOUT, handlers) => finished.is_ok(),
        () = signals.next() => false,
    };
    if !has_finished {
        output::error("the command stops, and kills the handlers that still run");
    }
}

/// How long handlers may go on after a signal.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
