//! The kinds of configurations: of nodes, and of brokers.

use std::collections::BTreeMap;

use rumormill_transport_api::Options;

use super::{key::Key, topic_keys};

/// The draft of a kind of configuration.
pub(super) trait ConfigKind: Sized + 'static {
    /// The other kind.
    #[cfg(feature = "broker")]
    type Other: ConfigKind;
    /// The command of the program that takes such a configuration.
    #[cfg(feature = "broker")]
    const COMMAND: &'static str;
    /// All keys except for those of topics, by section.
    const SECTIONS: &'static [&'static [Key<Self>]];
    /// The options of transports, by scheme.
    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options>;
    /// The topics, in the order in which they were written.
    fn topics(&mut self) -> &mut Vec<topic_keys::Draft>;
}
