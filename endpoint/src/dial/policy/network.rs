//! A block of IP addresses, as `10.0.0.0/8`.

pub use rumormill_transport_api::{IpNetwork, IpNetworkError};
