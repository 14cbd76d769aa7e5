//! What a node holds back in a large cluster, and while it is starved. Pure.
//!
//! A node is *starved* if its cluster is large and its timers keep firing late. Its acks are late then, too. Each
//! timeout would cause a handshake, and each handshake further timeouts. The rules below break that cycle.
//!
//! Each rule names a test that fails without it. Virtual time charges nothing for a handshake, so judge whether a rule
//! helps by repeated runs of `dev/benches/hosts.py --parts many`.

/// The rules that are in force for a node. Gossip and the endpoint read them.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Restraint {
    /// Whether the node is starved. Gossip passes that on to its endpoint, and follows these rules:
    ///
    /// - Local health stretches the interval of gossip. Where replies are late, further packets only make them later.
    ///   Test: `from_18_members_on_a_starved_node_gossips_slowly_and_neither_dials_streams_nor_warns`.
    /// - A probe without an ack is not repeated over a stream, which would be later still. It has the same test.
    /// - Gossip skips its check of which members are reached, with the warnings, dials and probes that follow from it.
    ///   This node may be why dials fail. It has the same test.
    /// - An exchange follows each series of joins. Only acks would show a missed join, and probes are rare now.
    ///   Test: `only_a_starved_node_exchanges_state_once_after_a_series_of_joins`.
    /// - A sweep with few witnesses keeps to the neighbors, since this node would have to dial the other members.
    ///   Test: `a_starved_node_with_few_witnesses_sweeps_only_its_neighbors`.
    /// - A sweep goes on after a pause. Its pings may have caused the pause, and so would those of a new sweep.
    ///   Test: `only_a_starved_node_resumes_its_sweep_after_a_pause`.
    /// - Only a call, a bulk message or a broadcast causes a search for a relay, which costs further handshakes.
    ///   Test: `a_starved_node_seeks_a_relay_only_if_a_message_waits`.
    pub is_starved: bool,
    /// How many times as long as usual a peer may take to reply, since a new handshake would be slower still. Only
    /// the first rule below also holds while a call or a bulk message waits.
    ///
    /// - Both sides finish a handshake, instead of beginning it again.
    ///   Test: `a_slow_handshake_succeeds_only_if_both_sides_allow_for_starvation`.
    /// - A conn of datagrams outlasts late acks. Test: `starved_nodes_keep_their_conns`.
    /// - So does a stream. In a large start, each joiner would otherwise replace its stream to a busy seed.
    ///   Test: `late_acks_cause_no_further_dial_of_a_starved_node_unless_a_call_waits`.
    /// - A slow dial is reported to relays later, which spares them handshakes.
    ///   Test: `a_slow_dial_for_gossip_causes_no_search_for_a_relay_while_the_node_is_starved`.
    /// - Another conn takes the place of a slow dial later, since that dial has probably not failed.
    ///   Test: `a_starved_node_waits_longer_for_a_dial_before_it_uses_another_conn`.
    pub slowdown: u32,
}

/// On a starved machine each hop takes up to a second, and a handshake over datagrams has six.
const STARVED_SLOWDOWN: u32 = 4;

impl Restraint {
    /// Up to how many other members the handshakes with all of them do no harm.
    pub const FEW_MEMBERS: usize = 16;

    /// Returns the rules for a node with so many other live members.
    pub fn new(others: usize, has_late_timers: bool) -> Self {
        Self::of(Self::is_large(others) && has_late_timers)
    }

    /// Whether a node with so many other live members holds back even while its timers are on time.
    ///
    /// - Gossip and helpers take the conns that work, since a dial for each suspected member would starve the node.
    ///   Test: `from_18_members_on_neither_gossip_nor_a_helper_dials`.
    /// - A joiner dials its neighbors one by one, or nodes that start together would starve their seed.
    ///   Test: `a_new_member_of_many_sends_no_checks_that_would_wait_for_dials`.
    /// - A joiner does not sweep at the first sign of silent members, which its own handshakes may have caused.
    ///   Test: `a_doubt_causes_no_sweep_right_after_a_join`.
    /// - Joins are not gossiped after an exchange that has brought several, since exchanges spread them sooner then.
    ///   Test: `from_18_members_on_joins_are_left_to_an_exchange_that_is_ahead`.
    pub fn is_large(others: usize) -> bool {
        others > Self::FEW_MEMBERS
    }

    pub(crate) fn of(is_starved: bool) -> Self {
        Self { is_starved, slowdown: if is_starved { STARVED_SLOWDOWN } else { 1 } }
    }
}
