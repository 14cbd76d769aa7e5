//! Nodes, brokers and clients of each release work together with those of this commit.
//!
//! `.ci/run releases other-releases` builds the programs and runs these tests, which it selects by the
//! version at the end of their module's name. `RUMORMILL_RELEASES` names another
//! folder with `rumormill-0.1` and the later ones, and `RUMORMILL` another current program.
#![cfg(target_os = "linux")]

mod admission;
mod brokers;
mod clients;
mod clusters;
mod codecs;
mod compression;
mod datagrams;
mod long_messages;
mod protocols;
mod state;
mod topics;

mod node;
mod process;
mod programs;

use std::{error::Error, time::Duration};

/// Declares the tests with one release. Each further argument is the test of a cluster, and its scheme.
macro_rules! tests {
    ($module:ident, $release:literal, $($cluster:ident: $scheme:literal),+) => {
        mod $module {
            use crate::{Outcome, brokers, clusters, long_messages, programs::{Programs, Version}, topics};

            $(#[test]
            fn $cluster() -> Outcome {
                clusters::check(&Programs::of($release)?, $scheme)
            })+

            #[test]
            fn long_messages_cross_a_cluster_in_which_a_node_is_rolled_back() -> Outcome {
                long_messages::check(&Programs::of($release)?, $release)
            }

            #[test]
            fn calls_fail_with_their_reason_when_a_node_is_rolled_back_under_load() -> Outcome {
                crate::protocols::check(&Programs::of($release)?, $release)
            }

            #[test]
            fn a_client_follows_through_a_current_member_or_says_that_it_needs_one() -> Outcome {
                crate::clients::check(&Programs::of($release)?, $release)
            }

            #[test]
            fn topics_work_beside_a_released_node() -> Outcome {
                topics::check(&Programs::of($release)?)
            }

            #[test]
            fn released_clients_use_this_broker() -> Outcome {
                brokers::check(&Programs::of($release)?, Version::Current)
            }

            #[test]
            fn clients_use_a_released_broker() -> Outcome {
                brokers::check(&Programs::of($release)?, Version::Released)
            }
        }
    };
}

tests!(v0_1, "0.1",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix"
);
tests!(v0_2, "0.2",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_3, "0.3",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_4, "0.4",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_5, "0.5",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_6, "0.6",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_7, "0.7",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_8, "0.8",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_9, "0.9",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_10, "0.10",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_11, "0.11",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);
tests!(v0_12, "0.12",
    both_versions_form_one_cluster_over_quic: "quic",
    both_versions_form_one_cluster_over_tcp: "tcp",
    both_versions_form_one_cluster_over_udp: "udp",
    both_versions_form_one_cluster_over_unix: "unix",
    both_versions_form_one_cluster_over_ws: "ws"
);

/// Declares the tests of what the releases before 0.3 cannot do.
macro_rules! service_tests {
    ($module:ident, $release:literal) => {
        mod $module {
            use crate::{
                Outcome, admission,
                programs::{Programs, Version},
                protocols, state, topics,
            };

            #[test]
            fn a_released_node_calls_a_handler() -> Outcome {
                protocols::check_handler(&Programs::of($release)?)
            }

            #[test]
            fn topics_cross_between_the_versions() -> Outcome {
                topics::check_both_directions(&Programs::of($release)?)
            }

            #[test]
            fn an_origin_keeps_the_quota_of_a_member_that_is_rolled_back_under_load() -> Outcome {
                topics::check_quota(&Programs::of($release)?, $release)
            }

            #[test]
            fn tags_cross_between_the_versions() -> Outcome {
                state::check(&Programs::of($release)?, $release)
            }

            #[test]
            fn tags_of_a_large_state_survive_a_rollback() -> Outcome {
                state::check_large(&Programs::of($release)?)
            }

            #[test]
            fn a_secret_admits_both_versions() -> Outcome {
                admission::check_secret(&Programs::of($release)?)
            }

            #[test]
            fn a_released_issuer_invites_and_removes() -> Outcome {
                admission::check_invitations(&Programs::of($release)?, Version::Released)
            }

            #[test]
            fn released_nodes_are_invited_and_removed() -> Outcome {
                admission::check_invitations(&Programs::of($release)?, Version::Current)
            }

            #[test]
            fn an_issuer_is_rolled_back_and_upgraded_again() -> Outcome {
                admission::check_rollback(&Programs::of($release)?, $release)
            }
        }
    };
}

service_tests!(services_v0_3, "0.3");
service_tests!(services_v0_4, "0.4");
service_tests!(services_v0_5, "0.5");
service_tests!(services_v0_6, "0.6");
service_tests!(services_v0_7, "0.7");
service_tests!(services_v0_8, "0.8");
service_tests!(services_v0_9, "0.9");
service_tests!(services_v0_10, "0.10");
service_tests!(services_v0_11, "0.11");
service_tests!(services_v0_12, "0.12");

mod datagrams_v0_10 {
    use crate::{Outcome, long_messages, programs::Programs};

    #[test]
    fn large_messages_cross_a_cluster_in_which_a_node_is_rolled_back() -> Outcome {
        long_messages::check_datagrams(&Programs::of("0.10")?, "0.10")
    }
}

mod datagrams_v0_11 {
    use crate::{Outcome, datagrams, long_messages, programs::Programs};

    #[test]
    fn large_messages_cross_a_cluster_in_which_a_node_is_rolled_back() -> Outcome {
        long_messages::check_datagrams(&Programs::of("0.11")?, "0.11")
    }

    #[test]
    fn requests_of_all_sizes_go_on_when_a_node_is_rolled_back_under_load() -> Outcome {
        datagrams::check(&Programs::of("0.11")?, "0.11")
    }
}

mod datagrams_v0_12 {
    use crate::{Outcome, datagrams, long_messages, programs::Programs};

    #[test]
    fn large_messages_cross_a_cluster_in_which_a_node_is_rolled_back() -> Outcome {
        long_messages::check_datagrams(&Programs::of("0.12")?, "0.12")
    }

    #[test]
    fn requests_of_all_sizes_go_on_when_a_node_is_rolled_back_under_load() -> Outcome {
        datagrams::check(&Programs::of("0.12")?, "0.12")
    }
}

mod codecs_v0_12 {
    use crate::{Outcome, codecs, programs::Programs};

    #[test]
    fn the_default_codec_is_refused_in_both_directions_with_the_upgrade_step() -> Outcome {
        codecs::check(&Programs::of("0.12")?)
    }
}

mod broker_access_v0_12 {
    use crate::{Outcome, brokers, programs::Programs};

    #[test]
    fn released_clients_get_in_with_an_account_or_as_members() -> Outcome {
        brokers::check_access(&Programs::of("0.12")?)
    }

    #[test]
    fn commands_act_for_a_member_at_a_released_broker() -> Outcome {
        brokers::check_released_host(&Programs::of("0.12")?)
    }
}

mod compression_v0_11 {
    use crate::{Outcome, compression, programs::Programs};

    #[test]
    fn it_is_turned_on_node_by_node_and_a_node_is_rolled_back_under_load() -> Outcome {
        compression::check(&Programs::of("0.11")?)
    }
}

/// How a test ends.
type Outcome<T = ()> = Result<T, Box<dyn Error>>;

/// The deadline of everything that is waited for.
const DEADLINE: Duration = Duration::from_secs(60);
