//! Parts that transports are built from. The contract requires none of them.

pub(crate) mod host_port;
pub(crate) mod ip;
pub(crate) mod ip_network;
mod name_lookup;
pub mod option_table;
pub mod race;
pub(crate) mod tuning;

pub(crate) mod frame;
pub(crate) mod presets;

pub(crate) mod accept_errors;
pub(crate) mod event_loops;
pub(crate) mod handshakes;
pub(crate) mod serve;
