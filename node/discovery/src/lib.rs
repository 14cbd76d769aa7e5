//! Sources of addresses at which a node finds its cluster, chosen by name at run time.
//!
//! The configuration key `discover` lists a node's sources, each as `scheme://rest?option=value`.
//! The scheme selects a [`Factory`], which builds a [`Source`]. The node asks the source for
//! [`Candidate`]s while it is alone, and periodically after it has joined.
//!
//! A candidate is only a hint. The node resolves its host name, checks the result against its dial
//! policy, and decides whether to admit the peer. So your source may return stale addresses, or
//! those of the node itself. The node also applies a timeout to each call of the source. If a call
//! fails, the node logs the error and keeps the previous list.
//!
//! # Writing a source
//!
//! ```
//! # mod rumormill { pub use rumormill_discovery as discovery; }
//! use rumormill::discovery::{
//!     AnySource, Candidate, Context, Error, Factory, OptionSpec, PORT, SCHEME, Source, submit,
//! };
//!
//! /// `range://10.0.0.1?count=5` stands for five consecutive IPv4 addresses.
//! struct Range(Vec<Candidate>);
//!
//! impl Source for Range {
//!     async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
//!         Ok(self.0.clone())
//!     }
//! }
//!
//! fn build(context: &Context) -> Result<AnySource, Error> {
//!     let first: std::net::Ipv4Addr =
//!         context.rest().parse().map_err(|_| Error::config("write range://IP"))?;
//!     let count = context.options().number("count", 1..=256)?.unwrap_or(1);
//!     let template = context.template()?;
//!     let ips = (0..count).map(|index| first.to_bits().saturating_add(index));
//!     let hosts = ips.map(|ip| std::net::Ipv4Addr::from(ip).to_string());
//!     let candidates = hosts.map(|host| template.candidate(&host, None));
//!     Ok(AnySource::new(Range(candidates.collect::<Result<_, _>>()?)))
//! }
//!
//! pub const FACTORY: Factory = Factory::new("range", env!("CARGO_PKG_NAME"), build).with_options(&[
//!     OptionSpec::new("count", "1", "The number of addresses, up to 256."),
//!     PORT,
//!     SCHEME,
//! ]);
//! submit! { FACTORY }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Error> {
//! let source = Context::new("range://10.0.0.1?count=2&scheme=tls")?.build()?;
//! assert_eq!(source.candidates().await?[1].addr.to_string(), "tls://10.0.0.2:7946");
//! # Ok(())
//! # }
//! ```
//!
//! To use the source, a program links your crate with `use my_source as _;`. Your crate needs to
//! depend only on `rumormill-discovery`, which `rumormill` re-exports as `rumormill::discovery`.
//! The feature `testing` of that crate adds the module `testing`, which checks a source against
//! this contract.
#![cfg_attr(docsrs, feature(doc_cfg))]

mod source;

mod candidate;
mod error;

mod context;
mod factory;
mod list;
mod template;

#[cfg(any(feature = "testing", test))]
pub mod testing;

/// What the macros of this crate use.
#[doc(hidden)]
pub mod __private {
    pub use inventory;
}

#[doc(no_inline)]
pub use rumormill_transport_api::{Addr, NodeId, OptionSpec, Options, excerpt};

pub use candidate::{Announcement, Candidate, MAX_CANDIDATES};
pub use context::{Context, parse};
pub use error::Error;
pub use factory::Factory;
pub use list::{MAX_LIST_BYTES, parse_list};
pub use source::{AnySource, Source};
pub use template::{PORT, SCHEME, Template};
