//! The integration tests of this crate, in one program.

mod addresses;
mod admission;
mod alerts;
mod builder;
mod change_transport;
mod clients;
mod cut_off;
mod deep_values;
mod degraded;
mod dependencies;
mod event_loops;
mod failures;
mod features;
mod identity;
mod incidents;
mod leave;
mod loopback;
mod no_listener;
mod node;
mod one_machine;
mod overload;
mod pool;
#[cfg(feature = "default")]
mod program;
mod relay;
mod reverse_proxies;
mod seeds;
mod service_handles;
mod services;
mod shared_values;
mod started_programs;
mod state;
mod streams;
mod testing;
mod topics;
mod transport_options;
