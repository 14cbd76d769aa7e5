//! Every public item of the last release, used as a dependant would use it.
//!
//! There is nothing to run: a public item that is gone or has changed is a compiler error here. Mend
//! the item, or keep its old form beside the new one; these files stay as they are until the next
//! release.
#![cfg(unix)]
#![expect(deprecated, reason = "released names stay, and may be deprecated")]
#![expect(clippy::implied_bounds_in_impls, reason = "each trait is checked by itself")]

mod by_hand;
/// Stands for the code of all dependants, and is written by the program `record`.
mod fixtures {
    mod broker;
    mod endpoint;
    mod facade;
    mod gossip;
    mod identity;
    mod registry;
    mod transport_api;
    mod transport_conformance;
    mod transport_mem;
    mod transport_quic;
    mod transport_tcp;
    mod transport_udp;
    mod transport_unix;
}

/// Compiles while a field has the type that is named.
pub(crate) const fn is<T>(field: T) -> T {
    field
}

/// Keeps the expectation above fulfilled while no released name is deprecated.
#[deprecated = "an example"]
const DEPRECATED: () = ();
const _: () = is::<()>(DEPRECATED);
