//! Conns to peers, with a timeout for each call, and the options for both.

use std::{future::Future, time::Duration};

use clap::ValueEnum;
use rumormill_registry::{Registry, VerifiedDial};
use rumormill_transport_api::{
    self as api, Addr, AnyConn, End, Expect, Info, NodeId, PeerIdentity, Reader, Target, Timeouts,
    Transport, Writer, excerpt,
};
use tokio::{task::yield_now, time::timeout};

use super::identity::{Identity, PrintNodeId};
use crate::{
    Error, Result,
    output::{self, quantity},
};

/// The options for the conn to a peer.
#[derive(Debug, PartialEq, clap::Args)]
pub(crate) struct Peer {
    #[command(flatten)]
    timeout_args: TimeoutArgs,
    /// Connect only if the peer has this id, which is its public key
    #[arg(long, value_name = "NODEID", conflicts_with = "expect_name")]
    expect: Option<NodeId>,
    /// With --ca: the DNS name or URI that must be in the peer's certificate [default: the host of ADDR]
    #[arg(long, value_name = "NAME")]
    expect_name: Option<String>,
    #[command(flatten)]
    pub(crate) identity: Identity,
}

/// Which peers a command accepts over a transport that encrypts, unless its options expect one.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Trust {
    /// All, for a command that finds out who answers.
    Any,
    /// Those that a pool accepts.
    Verified,
}

/// How long to wait for a peer.
#[derive(Debug, PartialEq, clap::Args)]
pub(crate) struct TimeoutArgs {
    /// A preset for the dial, read and write timeouts: lan (3s, 5s, 5s), wan (10s, 15s, 15s) or satellite (20s, 30s,
    /// 30s)
    #[arg(long, value_name = "PRESET", default_value = "lan", hide_possible_values = true)]
    timeouts: Preset,
    /// How long to wait for the broker or server to respond. This overrides the read timeout of --timeouts
    #[arg(short = 'W', long, value_name = "TIMEOUT", value_parser = quantity::duration)]
    wait: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Preset {
    Lan,
    Wan,
    Satellite,
}

impl TimeoutArgs {
    pub(crate) fn timeouts(&self) -> Timeouts {
        let preset = match self.timeouts {
            Preset::Lan => Timeouts::lan(),
            Preset::Wan => Timeouts::wan(),
            Preset::Satellite => Timeouts::satellite(),
        };
        Timeouts { read: self.wait.unwrap_or(preset.read), ..preset }
    }
}

impl Peer {
    pub(crate) fn timeouts(&self) -> Timeouts {
        self.timeout_args.timeouts()
    }

    /// Dials `addr` to send messages of `size` bytes.
    ///
    /// # Errors
    /// [`super::Error::TooLong`] if the conn cannot carry them.
    pub(crate) async fn dial(&self, addr: &Addr, size: usize, trust: Trust) -> Result<AnyConn> {
        let target = self.target(addr).with_expected_of_addr()?;
        let registry = Registry::linked()?;
        // Only the mutual TLS of nodes knows URIs.
        #[cfg(feature = "identity")]
        if let Some(uri) = self.expect_name.as_ref().filter(|name| name.contains("://")) {
            self.identity.add_mutual_tls(&registry, uri)?;
        }
        let addrs = std::slice::from_ref(addr);
        let registry = self.identity.add_credentials(registry, addrs, PrintNodeId::IfGenerated)?;
        let doing = || format!("dialling {addr}");
        let transport = registry.transport(addr.scheme())?;
        let dial = async {
            match trust {
                Trust::Any => transport.dial(&target).await,
                Trust::Verified => {
                    let dial = VerifiedDial::new(&transport, &target)?;
                    dial.finish(transport.dial(dial.target()).await)
                }
            }
        };
        let conn = within(self.timeouts().dial, doing, dial).await?;
        let max = conn.info.caps.max_message;
        if max < size {
            return Err(super::Error::TooLong { addr: addr.clone(), max, size }.into());
        }
        if target.expect == Expect::Any {
            print_peer_identity(addr, &conn.info);
        }
        Ok(conn)
    }

    /// Returns `addr` with the identity that the options expect there.
    pub(crate) fn target(&self, addr: &Addr) -> Target {
        let expect = match (self.expect, &self.expect_name) {
            (Some(node), _) => Expect::Node(node),
            (None, Some(name)) => Expect::Name(name.as_str().into()),
            (None, None) => Expect::Any,
        };
        Target { expect, ..Target::new(addr.clone()) }
    }
}

/// Prints the identity of the peer, if the next run can expect the same.
fn print_peer_identity(addr: &Addr, info: &Info) {
    let who = match &info.proof {
        Some(PeerIdentity::Node(node)) => node.to_string(),
        Some(PeerIdentity::Name(name)) => excerpt(name),
        Some(PeerIdentity::Process { .. }) | None => return,
    };
    output::note(format_args!("{addr} proved to be {who}"));
}

/// Closes the conn, and waits for the peer to close its side, so that the peer does not wait for a
/// program that is gone. Errors are ignored: nothing depends on the conn any more.
pub(crate) async fn close(conn: AnyConn, timeouts: Timeouts) {
    let AnyConn { info, mut reader, mut writer } = conn;
    let closed = timeout(timeouts.write, writer.close()).await;
    if matches!(closed, Ok(Ok(()))) && info.caps.end != End::None {
        let mut ignored = Vec::new();
        let drain = async {
            while reader.recv(&mut ignored).await.is_ok() {
                ignored.clear();
            }
        };
        drop(timeout(CLOSE_TIMEOUT, drain).await);
    }
    drop((reader, writer));
    // A transport with a task for each conn can tell the peer now, before all tasks end.
    yield_now().await;
}

/// Waits for `work`, but not longer than `after`.
///
/// # Errors
/// Those of `work`, or [`Timeout`](api::Error::Timeout).
pub(crate) async fn within<T, E>(
    after: Duration,
    doing: impl FnOnce() -> String,
    work: impl Future<Output = std::result::Result<T, E>>,
) -> Result<T>
where
    Error: From<E>,
{
    match timeout(after, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(api::Error::Timeout { doing: doing().into(), after }.into()),
    }
}

/// How long a peer may take to close its side. A peer further away notices the closed conn by
/// itself.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);
