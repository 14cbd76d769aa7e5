//! The test kit of the transport contract: one macro runs all checks against any transport.
//!
//! ```text
//! // tests/conformance.rs of a transport
//! use rumormill_transport_conformance::{Fixture, suite};
//!
//! suite!(Fixture::new(Tcp::default(), "tcp://127.0.0.1:0"));
//! ```
//!
//! No other dependency is needed. The checks move a lot of data. In your own workspace, compile
//! this crate with optimizations to keep them fast:
//!
//! ```toml
//! [profile.dev.package.rumormill-transport-conformance]
//! opt-level = 2
//! ```
//!
//! The macro generates a `#[test]` for each entry of [`CHECKS`]. A check skips what a transport
//! does not promise by its [`Caps`](rumormill_transport_api::Caps): a datagram may get lost, but
//! must not be altered, and a transport that cannot signal the end of a connection needs no clean
//! close. A check that does not apply says so on standard output and passes.
//!
//! A transport that cannot dial itself needs [a second instance](Fixture::dial_from) in its fixture.
//!
//! If the fixture has a [raw dialer](Fixture::raw), the checks also send hostile bytes. Checks that
//! cannot run because the fixture lacks something are listed once on standard error, together with
//! what you need to add. The list is printed even if the test harness captures output.
//! `cargo test checks_that_cannot_run` prints the list alone.
//!
//! The same list warns you if your transport notices a missing listener, but does not report it
//! with [`Error::no_listener`](rumormill_transport_api::Error::no_listener). No test fails for
//! that, since such a transport works: nodes only take longer to detect a crash.
//!
//! Checks that count file descriptors or memory or need a thousand connections run in a separate
//! process: the test starts the test binary again, and runs only itself there.
//!
//! The tests of this crate show that each check detects its defect: for each check there is a
//! transport with one deliberate defect that fails exactly this check.
//!
//! [`Faulty`] adds programmed faults to any transport. It is in a crate of its own,
//! `rumormill-transport-faulty`, for programs that need no tests.

mod fixture;
mod run;

mod checks;
mod no_listener;
mod pair;
mod process;
mod unrun;

pub use checks::{Applicable, CHECKS, Check};
pub use fixture::{Fixture, RawStream};
pub use rumormill_transport_faulty::{
    Faults, Faulty, FaultyListener, FaultyReader, FaultyWriter, Tally, Traffic,
};
pub use run::{run, run_alone};
#[doc(hidden)]
pub use unrun::{NEED_RAW, report_unrun_checks};

/// Runs all checks of the contract: one `#[test]` for each check, each with a fixture of its own.
///
/// The argument is an expression of type [`Fixture`], evaluated inside the runtime of each test. To
/// run several suites in one file, put each into a module.
#[macro_export]
macro_rules! suite {
    ($fixture:expr) => {
        $crate::suite! { @tests || $fixture;
            accept_survives_a_lack_of_descriptors
            addresses_are_as_bound
            addresses_are_checked_as_they_are_used
            batches_exceed_the_carriers_buffers
            conns_outlive_transport_and_listener
            dial_to_nobody
            dropped_accepts_lose_no_conn
            dropped_closes_lose_nothing
            dropped_dials_and_listens_leave_nothing
            dropped_recvs_lose_nothing
            dropped_sends_lose_nothing
            each_half_lives_in_its_own_task
            empty_messages_hold_up_nothing
            expectations_are_honoured_or_refused
            finished_halves_stay_finished
            half_close_leaves_the_other_direction
            hostile_bytes_are_typed_errors
            hostile_headers_allocate_nothing
            many_small_messages_stay_apart
            messages_may_be_copied
            messages_may_have_parts
            nothing_is_left
            options_are_known_or_refused
            order_is_kept
            polite_close_delivers_everything
            recv_and_recv_batch_agree
            recv_is_bounded
            redials_work_beside_other_conns
            refused_tuning_is_no_error
            resolved_addresses_keep_their_name
            send_flushes
            silent_dialers_hold_up_nobody
            sizes_from_nothing_to_the_limit
            split_streams_are_joined
            stopped_readers_stop_writers
            taken_addresses_are_refused
            a_thousand_conns_echo
            too_large_ends_nothing
            truncated_messages_are_cuts
            vanished_peers_are_noticed
        }
    };
    (@tests $fixture:expr; $($check:ident)*) => {
        $(
            #[test]
            fn $check() {
                $crate::run(stringify!($check), concat!(module_path!(), "::", stringify!($check)), $fixture);
            }
        )*
        #[test]
        fn every_check_is_asked() {
            $crate::every_check_is_asked(&[$(stringify!($check)),*]);
        }
        #[test]
        fn checks_that_cannot_run_are_reported() {
            $crate::report_unrun_checks($fixture);
        }
    };
}

/// Panics unless `asked` names each of [`CHECKS`]: the macro cannot read the table.
#[doc(hidden)]
pub fn every_check_is_asked(asked: &[&str]) {
    let mut asked = asked.to_vec();
    let mut known = CHECKS.iter().map(|check| check.name).collect::<Vec<_>>();
    asked.sort_unstable();
    known.sort_unstable();
    assert_eq!(asked, known, "the macro `suite!` and the table CHECKS differ");
}
