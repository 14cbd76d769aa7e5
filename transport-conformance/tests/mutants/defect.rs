//! The defects of the test transport.

/// Lists defects, each with the check that must detect it.
macro_rules! defects {
    ($($(#[$doc:meta])* $defect:ident $check:ident;)*) => {
        /// A deliberate defect, as narrow as the check that must detect it.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Defect {
            $($(#[$doc])* $defect,)*
            /// The error of a dial without a listener hides its cause. The kit only reports that.
            RefusalHidden,
            /// A conn proves a node id, and is not secure. It fails the same check as `ExpectationIgnored`.
            ProofWithoutEncryption,
        }

        /// Each defect with the name of the check that must detect it.
        pub(crate) const DEFECTS: &[(Defect, &str)] = &[$((Defect::$defect, stringify!($check))),*];
    };
}

defects! {
    /// `accept` ends the listener if there is no free descriptor.
    AcceptEnds accept_survives_a_lack_of_descriptors;
    /// The dialer's remote address is the requested one, not the bound one.
    AddressUnresolved addresses_are_as_bound;
    /// `check_addr` refuses addresses that `dial` accepts.
    CheckTooStrict addresses_are_checked_as_they_are_used;
    /// `send` truncates a batch that is larger than any buffer.
    BatchCutShort batches_exceed_the_carriers_buffers;
    /// Conns end when their listener is dropped.
    ConnsEndWithListener conns_outlive_transport_and_listener;
    /// A dial without a listener fails with an address error.
    UnreachableIsPermanent dial_to_nobody;
    /// `accept` takes a conn and then awaits something else.
    AcceptLosesConn dropped_accepts_lose_no_conn;
    /// `close` moves the stream into its future.
    CloseLosesPending dropped_closes_lose_nothing;
    /// `dial` starts a task that remains if the future is dropped.
    DialLeavesTask dropped_dials_and_listens_leave_nothing;
    /// `recv` takes messages and then awaits something else.
    RecvLosesMessages dropped_recvs_lose_nothing;
    /// `send` keeps unsent messages in its future.
    SendLosesRest dropped_sends_lose_nothing;
    /// Both halves share a lock.
    HalvesShareLock each_half_lives_in_its_own_task;
    /// The message behind a hundred empty ones is not sent.
    DeafAfterEmpty empty_messages_hold_up_nothing;
    /// `listen` fails if a buffer is too large for the system.
    TuningIsFatal refused_tuning_is_no_error;
    /// `dial` verifies the IP address instead of the name that was resolved to it.
    NameLost resolved_addresses_keep_their_name;
    /// `dial` ignores the conditions in its target.
    ExpectationIgnored expectations_are_honoured_or_refused;
    /// A closed writer accepts messages.
    ClosedWriterSends finished_halves_stay_finished;
    /// Closing the writer ends the reader.
    CloseEndsReader half_close_leaves_the_other_direction;
    /// Protocol violations are reported as another error.
    UntypedError hostile_bytes_are_typed_errors;
    /// A buffer of the announced length is allocated before the message has arrived.
    AllocatesOnHeader hostile_headers_allocate_nothing;
    /// The last two messages of a very long batch arrive as one.
    MergesMessages many_small_messages_stay_apart;
    /// An empty message at the start of a batch of eight is not sent.
    EmptyLost messages_may_be_copied;
    /// Each part arrives as a message.
    PartsStayApart messages_may_have_parts;
    /// A writer that is dropped while it sends leaves a task.
    DropLeavesTask nothing_is_left;
    /// Options in addresses are ignored.
    OptionsIgnored options_are_known_or_refused;
    /// Two messages of a longer batch swap places.
    SwapsMessages order_is_kept;
    /// The end after many messages looks like a cut.
    CloseLooksLikeCut polite_close_delivers_everything;
    /// `recv_batch` returns its messages in the wrong order.
    BatchReversed recv_and_recv_batch_agree;
    /// `recv` appends all available messages.
    RecvUnbounded recv_is_bounded;
    /// `redial` after a stall returns a conn that is not connected to the listener.
    RedialIsDead redials_work_beside_other_conns;
    /// A message stays in a buffer until the next one is sent.
    NotFlushed send_flushes;
    /// `accept` waits for the first message of each conn.
    HandshakeInLine silent_dialers_hold_up_nobody;
    /// A message of the maximum length loses its last byte, in a batch of more than eight.
    LastByteLost sizes_from_nothing_to_the_limit;
    /// The first bytes of a header are lost if they arrive separately.
    SplitHeaderLost split_streams_are_joined;
    /// The writer accepts any number of messages without waiting.
    NeverWaits stopped_readers_stop_writers;
    /// A second listener takes the address from the first.
    AddressStolen taken_addresses_are_refused;
    /// The 700th conn is not served.
    ThousandthLost a_thousand_conns_echo;
    /// A message that is too long ends the writer.
    TooLargeEnds too_large_ends_nothing;
    /// A partial message at the end of a stream is reported as a clean end.
    TruncationLooksPolite truncated_messages_are_cuts;
    /// A dropped writer leaves its stream open.
    DropUnnoticed vanished_peers_are_noticed;
}
