//! Runs the code in the guides as doctests. The examples are in `bin/`, and use nothing of this library.

/// Compiles and runs the code in README.md. `dev/tidy` checks that rumormill/README.md has the same.
#[cfg(all(doctest, unix))]
#[doc = include_str!("../../README.md")]
struct Readme;

/// Compiles the code in docs/guide/library.md.
#[cfg(all(doctest, unix))]
#[doc = include_str!("../../docs/guide/library.md")]
struct LibraryPage;

/// Compiles and runs the code in docs/guide/broadcast.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/broadcast.md")]
struct BroadcastPage;

/// Compiles and runs the code in docs/guide/broker.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/broker.md")]
struct BrokerPage;

/// Compiles and runs the code in docs/guide/recipes.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/recipes.md")]
struct RecipesPage;

/// Compiles the code in docs/guide/agent.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/agent.md")]
struct AgentPage;

/// Compiles the code in docs/guide/services.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/services.md")]
struct ServicesPage;

/// Compiles and runs the code in docs/guide/state.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/state.md")]
struct StatePage;

/// Compiles the code in docs/guide/shards.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/shards.md")]
struct ShardsPage;

/// Compiles the code in docs/guide/own-store.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/own-store.md")]
struct OwnStorePage;

/// Compiles the code in docs/guide/timers-and-streams.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/timers-and-streams.md")]
struct TimersAndStreamsPage;

/// Compiles the code in docs/guide/singletons.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/singletons.md")]
struct SingletonsPage;

/// Compiles and runs the code in docs/guide/clients.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/clients.md")]
struct ClientsPage;

/// Compiles the code in docs/guide/joining.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/joining.md")]
struct JoiningPage;

/// Compiles and runs the code in docs/guide/gossip.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/gossip.md")]
struct GossipPage;

/// Compiles and runs the code in docs/guide/choosing-a-transport.md.
#[cfg(all(doctest, unix))]
#[doc = include_str!("../../docs/guide/choosing-a-transport.md")]
struct ChoosingPage;

/// Compiles and runs the code in docs/guide/own-gossip.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/own-gossip.md")]
struct OwnGossipPage;

/// Compiles the code in docs/guide/pool.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/pool.md")]
struct PoolPage;

/// Compiles and runs the code in docs/guide/protocols.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/protocols.md")]
struct ProtocolsPage;

/// Compiles and runs the code in docs/guide/testing.md.
#[cfg(doctest)]
#[doc = include_str!("../../docs/guide/testing.md")]
struct TestingPage;
