//! The explicit way to leave out a method on which a guard of the node depends.

/// Implements the listed methods of a [port](crate::ports) as a type that has nothing to do or to report in them.
///
/// Guards of the node depend on these methods, so they have no defaults: a wrapper that forgot one would lose its guard
/// silently. **A wrapper forwards them.** The documentation of each method says what it means to go without it.
///
/// | trait | methods |
/// | --- | --- |
/// | [`StateMachine`](crate::ports::StateMachine) | `replays_to`, `apply_membership`, `staged_bytes`, `state_digest`, `initial_digest`, `defer_digests`, `state_check` |
/// | [`Transport`](crate::ports::Transport) | `send_to_host`, `certificate_expiry`, `message_bytes_max`, `redial_time` |
/// | [`Inbox`](crate::ports::Inbox) | `deliver_from_host`, `bootstrap_fingerprint`, `introduction`, `deliver_introduction` |
/// | [`LogStore`](crate::ports::LogStore) | `directory` |
/// | [`SnapshotStore`](crate::ports::SnapshotStore) | `set_aside` |
///
/// ```
/// use raft_core::ports::Inbox;
/// use raft_core::{Message, NodeId};
///
/// struct Deaf;
///
/// impl Inbox for Deaf {
///     raft_core::without! { deliver_from_host bootstrap_fingerprint introduction deliver_introduction }
///
///     fn deliver(&self, _: Message) {}
///     fn peer_unreachable(&self, _: NodeId) {}
/// }
/// ```
///
/// The same type does not compile if it leaves one of them out:
///
/// ```compile_fail,E0046
/// use raft_core::ports::Inbox;
/// use raft_core::{Message, NodeId};
///
/// struct Deaf;
///
/// impl Inbox for Deaf {
///     raft_core::without! { deliver_from_host introduction deliver_introduction }
///
///     fn deliver(&self, _: Message) {}
///     fn peer_unreachable(&self, _: NodeId) {}
/// }
/// ```
#[macro_export]
macro_rules! without {
    ($($method:ident)+) => {
        $($crate::without!(@ $method);)+
    };
    (@ replays_to) => {
        fn replays_to(&self) -> $crate::LogIndex {
            $crate::LogIndex::ZERO
        }
    };
    (@ apply_membership) => {
        fn apply_membership(
            &mut self,
            _: $crate::LogId,
            _: &$crate::Membership,
        ) -> ::core::result::Result<(), $crate::ports::StorageFailure> {
            Ok(())
        }
    };
    (@ staged_bytes) => {
        fn staged_bytes(&self) -> u64 {
            0
        }
    };
    (@ state_digest) => {
        fn state_digest(&mut self) -> $crate::ports::for_macros::Digest {
            Ok(None)
        }
    };
    (@ initial_digest) => {
        fn initial_digest(&mut self) -> $crate::ports::for_macros::Digest {
            $crate::ports::StateMachine::state_digest(self)
        }
    };
    (@ defer_digests) => {
        fn defer_digests(
            &mut self,
            _: $crate::ports::for_macros::Arc<dyn $crate::ports::DigestSink>,
        ) {
        }
    };
    (@ state_check) => {
        fn state_check(&self) -> Option<$crate::ports::StateCheck> {
            None
        }
    };
    (@ send_to_host) => {
        fn send_to_host(
            &self,
            _: $crate::NodeId,
            _: $crate::ports::for_macros::Bytes,
        ) -> ::core::result::Result<(), $crate::ports::NotSent> {
            Err($crate::ports::NotSent::Unsupported)
        }
    };
    (@ certificate_expiry) => {
        fn certificate_expiry(&self) -> Option<u64> {
            None
        }
    };
    (@ message_bytes_max) => {
        fn message_bytes_max(&self) -> Option<u64> {
            None
        }
    };
    (@ redial_time) => {
        fn redial_time(&self) -> ::core::time::Duration {
            ::core::time::Duration::ZERO
        }
    };
    (@ deliver_from_host) => {
        fn deliver_from_host(&self, _: $crate::NodeId, _: $crate::ports::for_macros::Bytes) {}
    };
    (@ bootstrap_fingerprint) => {
        fn bootstrap_fingerprint(&self) -> Option<$crate::ports::BootstrapFingerprint> {
            None
        }
    };
    (@ introduction) => {
        fn introduction(&self, _: $crate::NodeId) -> Option<$crate::ports::for_macros::Bytes> {
            None
        }
    };
    (@ deliver_introduction) => {
        fn deliver_introduction(
            &self,
            _: $crate::NodeId,
            _: $crate::ports::for_macros::Bytes,
            _: $crate::ports::Dialler,
        ) {
        }
    };
    (@ directory) => {
        fn directory(&self) -> Option<&str> {
            None
        }
    };
    (@ set_aside) => {
        fn set_aside(
            &self,
            _: $crate::LogId,
        ) -> ::core::result::Result<
            Option<$crate::ports::for_macros::String>,
            $crate::ports::SnapshotError,
        > {
            Ok(None)
        }
    };
}

/// What [`without!`](crate::without) names in a crate that may not have it.
#[doc(hidden)]
pub mod for_macros {
    pub use alloc::string::String;
    pub use alloc::sync::Arc;

    pub use bytes::Bytes;

    use crate::ports::state_machine::{StateDigest, StorageFailure};

    pub type Digest = Result<Option<StateDigest>, StorageFailure>;
}
