//! Wraps transports, so that they have faults and can be blocked.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_registry::Registry;
use rumormill_transport_api::{AnyTransport, Context, Factory, NodeId, Result as TransportResult};
use rumormill_transport_faulty::{Faulty, Traffic};

use super::chaos::Chaos;
use crate::Result;

/// The switches of a registry's transports.
#[derive(Debug)]
pub(super) struct Switches(BTreeMap<&'static str, Switch>);

/// The instances of a transport. The check of a configuration builds one, and the node another, with its key.
#[derive(Clone, Debug, Default)]
struct Switch(Arc<Mutex<Vec<Faulty<AnyTransport>>>>);

/// What [`build`] finds in its context: the transport to wrap, its faults and its switch.
struct FaultyContext {
    inner: Factory,
    chaos: Chaos,
    seed: u64,
    switch: Switch,
}

impl Switches {
    /// Blocks or unblocks a transport.
    pub(super) fn set(&self, scheme: &str, traffic: Traffic) {
        if let Some(switch) = self.0.get(scheme) {
            switch.instances().iter().for_each(|faulty| faulty.set_traffic(traffic));
        }
    }

    /// Unblocks all transports.
    pub(super) fn unblock_all(&self) {
        self.0.keys().for_each(|scheme| self.set(scheme, Traffic::Open));
    }
}

impl Switch {
    fn instances(&self) -> MutexGuard<'_, Vec<Faulty<AnyTransport>>> {
        self.0.lock()
    }
}

/// Returns the transports of this build with faults, and their switches.
pub(super) fn registry(chaos: Chaos, node: NodeId) -> Result<(Registry, Switches)> {
    let linked = Registry::linked()?;
    let seed = node.0.iter().fold(0, |seed: u64, byte| seed.rotate_left(8) ^ u64::from(*byte));
    let inner: Vec<Factory> = linked.factories().copied().collect();
    let registry = Registry::of(inner.iter().map(|inner| Factory { build, ..*inner }))?;
    let mut switches = BTreeMap::new();
    for inner in inner {
        let switch = Switch::default();
        switches.insert(inner.scheme, switch.clone());
        let mut context = Context::default();
        context.extensions.insert(FaultyContext { inner, chaos, seed, switch });
        registry.configure(inner.scheme, context)?;
    }
    Ok((registry, Switches(switches)))
}

/// Builds the transport that the context names, and wraps it.
fn build(context: &Context) -> TransportResult<AnyTransport> {
    let faulty_context: &FaultyContext =
        context.extensions.get().expect("invariant: `registry` configures what it registers");
    let FaultyContext { inner, chaos, seed, switch } = faulty_context;
    let faults = chaos.faults(inner.caps.delivery, *seed);
    let faulty = Faulty::new((inner.build)(context)?, faults);
    switch.instances().push(faulty.clone());
    Ok(AnyTransport::new(faulty))
}
