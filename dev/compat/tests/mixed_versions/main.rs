//! Nodes, brokers and clients of the last release work together with those of this commit.
//!
//! `.ci/run releases` builds the programs and runs these tests. `RUMORMILL_RELEASES` names another
//! folder with the released program, and `RUMORMILL` another current program.
#![cfg(target_os = "linux")]

mod admission;
mod brokers;
mod clients;
mod clusters;
mod codecs;
mod datagrams;
mod key_exchange;
mod long_messages;
mod protocols;
mod state;
mod topics;
mod upgrades;

mod node;
mod process;
mod programs;

use std::{error::Error, time::Duration};

use self::{
    programs::{Programs, Version},
    upgrades::Setup,
};

/// Declares tests, each of which calls a function with the programs and further arguments.
macro_rules! tests {
    ($($name:ident: $module:ident::$check:ident($($argument:expr),*);)+) => {
        $(#[test]
        fn $name() -> Outcome {
            $module::$check(&Programs::find()?, $($argument),*)
        })+
    };
}

tests! {
    a_cluster_is_upgraded_and_rolled_back_under_load:
        upgrades::check(Setup { listen: &[TCP, UDP], signing: "unless-secure" });
    a_cluster_is_upgraded_and_rolled_back_over_udp_alone:
        upgrades::check(Setup { listen: &[UDP], signing: "unless-secure" });
    a_cluster_that_always_signs_is_upgraded_and_rolled_back:
        upgrades::check(Setup { listen: &[TCP, UDP], signing: "always" });

    both_versions_form_one_cluster_over_quic: clusters::check("quic");
    both_versions_form_one_cluster_over_tcp: clusters::check("tcp");
    both_versions_form_one_cluster_over_udp: clusters::check("udp");
    both_versions_form_one_cluster_over_unix: clusters::check("unix");
    both_versions_form_one_cluster_over_ws: clusters::check("ws");
    the_key_exchange_with_a_released_node_is_post_quantum: key_exchange::check();
    long_messages_cross_a_cluster_in_which_a_node_is_rolled_back: long_messages::check(TCP);
    long_messages_cross_such_a_cluster_in_datagrams: long_messages::check(UDP);
    requests_of_all_sizes_go_on_when_a_node_is_rolled_back_under_load: datagrams::check();

    calls_fail_with_their_reason_when_a_node_is_rolled_back_under_load: protocols::check();
    a_released_node_calls_a_handler: protocols::check_handler();
    the_default_codec_crosses_between_the_versions: codecs::check();
    a_client_follows_through_a_member_of_either_version: clients::check();

    topics_work_beside_a_released_node: topics::check();
    topics_cross_between_the_versions: topics::check_both_directions();
    tags_cross_between_the_versions: state::check();
    tags_of_a_large_state_survive_a_rollback: state::check_large();

    a_secret_admits_both_versions: admission::check_secret();
    a_released_issuer_invites_and_removes: admission::check_invitations(Version::Released);
    released_nodes_are_invited_and_removed: admission::check_invitations(Version::Current);
    an_issuer_is_rolled_back_and_upgraded_again: admission::check_rollback();

    released_clients_use_this_broker: brokers::check(Version::Current);
    clients_use_a_released_broker: brokers::check(Version::Released);
    released_clients_get_in_with_an_account_or_as_members: brokers::check_access();
    commands_act_for_a_member_at_a_released_broker: brokers::check_released_host();
}

/// How a test ends.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The version of the released program.
const RELEASE: &str = "0.14";
/// The deadline of everything that is waited for.
const DEADLINE: Duration = Duration::from_secs(60);
const TCP: &str = "tcp://127.0.0.1:0";
const UDP: &str = "udp://127.0.0.1:0";
