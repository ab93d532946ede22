//! The rules of a [`Transport`](raft_core::ports::Transport), as tests.
//!
//! The tests of a transport implement [`TransportFactory`] and call
//! [`transport_suite!`](crate::transport_suite). A transport may lose messages while it connects,
//! so each test first waits until its nodes are connected, and then for the messages that must
//! arrive. A rule fails when nothing arrives for [`TransportFactory::PATIENCE`].

mod factory;
pub mod group_rules;
mod inbox;
mod members;
mod messages;
pub mod peer_rules;
pub mod rules;
mod snapshot_host;
pub mod snapshot_rules;
mod wait;

pub use self::factory::{TestNode, TransportFactory};
pub use self::inbox::RecordingInbox;
pub use self::wait::WAIT_MAX;

/// Makes one test for each rule of [`suite::transport`](crate::suite::transport) in the named groups. The
/// expression makes the [`TransportFactory`](crate::suite::transport::TransportFactory) of one test.
///
/// A file of tests has `raft_testkit::transport_suite!(MyTransports::new(); messages, peers);` at its top level.
/// `raft-testkit/tcp-example` is a complete example.
///
/// | group | the transport |
/// | --- | --- |
/// | `messages` | delivers messages unaltered and in order, never blocks, and queues a bounded amount. Required |
/// | `peers` | follows the peer set, connects again, reports a loss, and responds to a leader that it does not know. Required |
/// | `host_messages` | has `send_to_host` |
/// | `snapshots` | has `send_snapshot` and `cancel_snapshot` |
/// | `bootstrap` | compares bootstrap fingerprints |
/// | `admission` | compares incarnations, and tells a refused node why |
/// | `priority` | lets votes overtake appends, also in a burst of 48 MiB |
/// | `incoming_limit` | refuses snapshots beyond `SNAPSHOTS_INCOMING_MAX` at a time |
/// | `many_groups` | carries the messages and snapshots of many Raft groups, and a steady flow of host messages. A `GroupHost` needs this and `snapshots` |
///
/// Without a list, as in `transport_suite!(MyTransports::new())`, all groups but the last run. The transport may then lack host
/// messages, and take its fingerprint from the factory alone.
#[macro_export]
macro_rules! transport_suite {
    ($factory:expr) => {
        $crate::transport_suite!($factory; messages, peers, snapshots, admission, priority, incoming_limit);
        $crate::transport_suite!(@rules rules, $factory;
            delivers_host_messages_once_if_it_supports_them
        );
        $crate::transport_suite!(@rules peer_rules, $factory;
            nodes_of_different_bootstraps_refuse_each_other
        );
    };
    ($factory:expr; $($group:ident),+ $(,)?) => {
        $($crate::transport_suite!(@group $group, $factory);)+
    };
    (@group messages, $factory:expr) => {
        $crate::transport_suite!(@rules rules, $factory;
            delivers_every_kind_of_message_unaltered
            delivers_to_the_receiver_only
            drops_messages_with_another_sender
            keeps_the_order_of_messages_of_a_kind
            carries_large_appends
            send_never_blocks_on_an_unreachable_peer
            queues_a_bounded_amount_for_an_unreachable_peer
        );
    };
    (@group peers, $factory:expr) => {
        $crate::transport_suite!(@rules rules, $factory;
            sends_nothing_to_a_removed_peer
            accepts_messages_only_from_configured_peers
            reports_an_unreachable_peer_once
            reaches_a_peer_that_starts_late
            reaches_a_peer_that_was_restarted
        );
        $crate::transport_suite!(@rules peer_rules, $factory;
            responds_to_a_leader_that_it_does_not_know
            follows_a_peer_to_its_new_address
        );
    };
    (@group host_messages, $factory:expr) => {
        $crate::transport_suite!(@rules rules, $factory;
            delivers_host_messages_once
        );
    };
    (@group snapshots, $factory:expr) => {
        $crate::transport_suite!(@rules snapshot_rules, $factory;
            snapshot_arrives_byte_for_byte
            broken_snapshot_resumes_at_an_offset
            altered_chunk_of_a_snapshot_is_refused
            slow_receiver_of_a_snapshot_bounds_memory_and_delays_no_message
            cancelled_snapshot_ends_at_both_hosts
            newer_snapshot_replaces_the_one_in_progress
            refusal_of_a_snapshot_reaches_the_sender
            snapshots_to_different_peers_are_independent
            rate_limit_of_a_snapshot_holds
            snapshot_reaches_no_host_after_shutdown
            snapshot_to_an_unreachable_peer_is_reported
        );
    };
    (@group bootstrap, $factory:expr) => {
        $crate::transport_suite!(@rules peer_rules, $factory;
            nodes_of_different_bootstraps_refuse_each_other
            takes_the_fingerprint_from_its_inbox
        );
    };
    (@group admission, $factory:expr) => {
        $crate::transport_suite!(@rules peer_rules, $factory;
            refuses_a_peer_of_another_incarnation
            disconnects_a_peer_whose_incarnation_is_no_longer_admitted
            reports_that_a_node_is_not_a_peer
            accepts_every_node_of_a_later_configuration
            accepts_every_leader_that_may_replace_the_configuration
            refuses_every_outsider_if_the_host_does
        );
    };
    (@group priority, $factory:expr) => {
        $crate::transport_suite!(@rules rules, $factory;
            large_appends_do_not_delay_votes
        );
    };
    (@group incoming_limit, $factory:expr) => {
        $crate::transport_suite!(@rules snapshot_rules, $factory;
            too_many_incoming_snapshots_are_refused
        );
    };
    (@group many_groups, $factory:expr) => {
        $crate::transport_suite!(@rules group_rules, $factory;
            keeps_the_messages_of_many_groups_apart
            sends_the_snapshots_of_many_groups_in_turn
            carries_host_messages_without_an_end
        );
    };
    (@group $other:ident, $factory:expr) => {
        compile_error!(concat!(
            "`", stringify!($other), "` is no group of the suite; choose from messages, peers, ",
            "host_messages, snapshots, bootstrap, admission, priority, incoming_limit and many_groups"
        ));
    };
    (@rules $module:ident, $factory:expr; $($rule:ident)*) => {
        $(
            #[test]
            fn $rule() {
                $crate::suite::transport::$module::$rule($factory);
            }
        )*
    };
}
