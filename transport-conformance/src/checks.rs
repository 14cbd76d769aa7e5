//! The table of all checks of the contract.

mod cancel;
mod close;
mod flow;
mod hostile;
mod listening;
mod messages;
mod redial;
mod resources;
mod systems;

use std::pin::Pin;

use crate::Fixture;
pub(crate) use listening::checks_addresses;
pub(crate) use messages::MAX_ALLOCATED_MESSAGE;

/// One check of the contract.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Check {
    /// The name of the check, which is also the name of the test.
    pub name: &'static str,
    /// What the check requires of the transport.
    pub asks: &'static str,
    /// Whether the check measures the whole process, so that nothing else may run in it.
    pub alone: bool,
    /// Panics if the transport breaks the contract, and returns whether the check applied.
    pub check: fn(Fixture) -> Pin<Box<dyn Future<Output = Applicable>>>,
}

/// Whether a check applied to a transport.
// Complete: a check applies or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applicable {
    /// The check applied, and the transport passed.
    Yes,
    /// The check did not apply, for the given reason.
    No(&'static str),
}

/// Lists checks as `module::name "what it asks"`, followed by `alone` for those that measure the
/// whole process.
macro_rules! checks {
    ($($module:ident::$name:ident $asks:literal $($alone:ident)?;)*) => {
        /// Every check, by topic:
        ///
        #[doc = concat!($("- `", stringify!($name), "`: ", $asks, "\n"),*)]
        pub const CHECKS: &[Check] = &[$(Check {
            name: stringify!($name),
            asks: $asks,
            alone: checks!(@alone $($alone)?),
            check: |fixture| Box::pin($module::$name(fixture)),
        }),*];
    };
    (@alone) => { false };
    (@alone alone) => { true };
}

checks! {
    messages::batches_exceed_the_carriers_buffers "a batch of 24 MiB arrives whole; one of datagrams leaves the conn usable";
    messages::empty_messages_hold_up_nothing "messages behind a hundred empty ones arrive, in both directions";
    messages::many_small_messages_stay_apart "10,000 messages of 0 to 60 bytes in one batch arrive as they were";
    messages::messages_may_be_copied "messages that a batch has copied arrive as others, also between these";
    messages::messages_may_have_parts "a message of several slices, or none, arrives as one";
    messages::order_is_kept "10,000 messages in batches of any size arrive in order";
    messages::recv_and_recv_batch_agree "`recv` and `recv_batch` return the same messages in turn, also if futures are dropped";
    messages::recv_is_bounded "one `recv` or `recv_batch` appends at most `MAX_RECV` messages";
    messages::send_flushes "a message arrives without another one behind it";
    messages::sizes_from_nothing_to_the_limit "messages of 0 bytes to `max_message` arrive whole";
    messages::too_large_ends_nothing "a batch with a message beyond the limit is refused untouched, and the conn goes on";

    close::finished_halves_stay_finished "after an end every call returns `Closed`";
    close::half_close_leaves_the_other_direction "where halves end by themselves, one goes on when the other is closed";
    close::polite_close_delivers_everything "what was sent before `close` arrives, and then `Closed`";
    close::vanished_peers_are_noticed "a peer that drops its halves ends ours; as `Cut` where `tells_cuts`";

    flow::a_thousand_conns_echo "1,000 conns at once" alone;
    flow::each_half_lives_in_its_own_task "both directions at once, every half in a task of its own";
    flow::stopped_readers_stop_writers "on streams a writer waits for its reader after a bounded number of bytes; on datagrams never";

    cancel::dropped_accepts_lose_no_conn "`accept` dropped after one poll, again and again";
    cancel::dropped_closes_lose_nothing "`close` dropped after one poll, again and again; `send` takes nothing from then on";
    cancel::dropped_dials_and_listens_leave_nothing "200 times `dial` and `listen` dropped after one poll leave no descriptor and no task" alone;
    cancel::dropped_recvs_lose_nothing "`recv` dropped after one poll, thousands of times";
    cancel::dropped_sends_lose_nothing "`send` dropped after one poll, thousands of times";

    listening::addresses_are_as_bound "the listener's address is resolved and can be dialled; both ends know their addresses and limits";
    listening::addresses_are_checked_as_they_are_used "`check_addr`, if it is implemented, refuses the addresses that `dial` and `listen` refuse, and no others";
    listening::dial_to_nobody "a dial without a listener is a retryable error, or silence on datagrams";
    listening::expectations_are_honoured_or_refused "a dial or redial that expects another peer never succeeds, and a conn that proves a node id is `secure`";
    listening::options_are_known_or_refused "an unknown option in an address is an error";
    listening::silent_dialers_hold_up_nobody "with 1,000 dialers that say nothing, others are accepted and served" alone;
    listening::taken_addresses_are_refused "a second listener is `InUse`, the first is untouched, and the address is free afterwards";

    redial::redials_work_beside_other_conns "`redial` opens a working conn for each fault, and earlier conns to the address go on";

    systems::refused_tuning_is_no_error "with buffers of 2 GiB in the options `recv_buffer` and `send_buffer`, if it has them, conns work";
    systems::resolved_addresses_keep_their_name "an address that was resolved to a socket is dialled there, and no other name than its own is proven";

    hostile::hostile_bytes_are_typed_errors "1,000 streams of random bytes end in typed errors, and other conns are not affected";
    hostile::hostile_headers_allocate_nothing "200 announcements of 4 GiB or the limit cost no memory" alone;
    hostile::split_streams_are_joined "messages cut at every byte of the stream arrive whole";
    hostile::truncated_messages_are_cuts "a stream that ends inside a message is `Cut`";

    resources::accept_survives_a_lack_of_descriptors "without descriptors `accept` neither spins nor ends, and goes on when there are some" alone;
    resources::conns_outlive_transport_and_listener "conns go on when the transport and the listener are dropped";
    resources::nothing_is_left "after everything is dropped there is no descriptor, task or file left" alone;
}
