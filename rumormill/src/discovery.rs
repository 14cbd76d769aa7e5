//! The contract for sources of addresses to join, such as DNS or Kubernetes.
//!
//! To add one, implement [`Source`], and register a [`Factory`]. A source in a crate of its own depends on
//! [rumormill-discovery](rumormill_discovery), whose docs have an example.

pub use rumormill_discovery::{
    Announcement, AnySource, Candidate, Context, Error, Factory, MAX_CANDIDATES, MAX_LIST_BYTES,
    PORT, SCHEME, Source, Template, parse, parse_list, submit,
};

#[doc(no_inline)]
pub use crate::transport::{Addr, NodeId, OptionSpec, Options, excerpt};
