//! The replicated key-value store: its state machine, the client protocol, the ports that serve
//! it, and the client.
//!
//! `client_api` and [`client`] are the two sides of [`protocol`]. All but the client and what it exchanges need the
//! feature `server`.
//!
//! Each module names its items one by one: the crates below also export what only the other crates need.

/// Who may do what: the roles of clients, and the one check of them.
#[cfg(feature = "server")]
pub mod access {
    pub use raft_server_store::access::{Access, Denied, Grants, Right, Role};
}

/// A client of the store. It finds the leader, and retries where that is safe.
pub mod client {
    pub use raft_server_client::{
        Client, ClientConfig, Error, KeepAlive, Lease, Lock, Loss, Observer, Read, Retry,
        Revisioned, SnapshotDownload, Watch,
    };
}

/// The port of a node that serves the native [`protocol`].
#[cfg(feature = "server")]
pub mod client_api {
    pub use raft_server_service::native_port::{
        CONNECTION_RESPONSE_BYTES_MAX_DEFAULT, CONNECTIONS_MAX_DEFAULT, ClientApi, ClientApiConfig,
        ClientApiError, ClientApiMonitor, ClientApiStatus, Console,
        IDENTITY_REQUEST_BYTES_MAX_DEFAULT, IDENTITY_RESPONSE_BYTES_MAX_DEFAULT, MemberAddresses,
    };
}

/// The port for clients of etcd: gRPC and its JSON form.
#[cfg(feature = "server")]
pub mod etcd_api {
    pub use raft_server_service::etcd_port::{
        ClientNames, EtcdApi, EtcdApiConfig, MetricsPage, Security, Socket,
    };
}

/// The messages of etcd's API, and the commands of version 3, which contain them.
#[cfg(feature = "server")]
pub mod messages {
    pub use raft_server_store::etcd_types::{Code, Error, etcd};

    /// Commands of version 3, their outputs and their records, with the fields of release 0.1.1.
    pub mod store {
        pub use raft_server_store::etcd_types::released::{
            Call, Command, Member, PeerMessage, Status, call, command, peer_message,
        };
        pub use raft_server_store::etcd_types::store::{
            Account, AuthChange, Change, Changes, Entries, EntriesTimes, EntryTimes, Expire,
            Failure, Lease, Leases, Login, Output, Reply, Role, Time, Times, User, auth_change,
            change, output, reply,
        };
    }
}

/// The native protocol: messages, the hello exchange and frames, for both sides.
pub mod protocol {
    pub use raft_server_protocol::wire::{
        CALL_MARK, Call, ClientHello, Consistency, Event, EventKind, ExplanationReport, Extensions,
        FRAME_BYTES_MAX, FindingReport, FollowerReport, FrameError, FrameReader, HelloMismatch,
        LeaderHint, LeaseId, LogLevelChange, LogLevelReport, MemberChange, MemberReport,
        MemberRole, MembershipMember, MembershipReport, PROTOCOL_VERSION, REQUEST_BYTES_MAX,
        RecordedMoment, Refusal, Reply, Request, RequestBody, Response, ResponseBody, Role,
        SUPPORTED_VERSIONS, ServerHello, SettingReport, SettingsReport, SnapshotRequest,
        SnapshotResponse, StatusReport, TransferReport, WatchRequest, negotiate, read_extensible,
        read_message, write_frame,
    };
}

/// The methods of etcd's API, whatever port a call arrives at.
#[cfg(feature = "server")]
pub mod services {
    pub use raft_server_service::service::{
        Caller, MethodStatus, RangeParts, ServiceLimits, ServiceOptions, Services, ServicesMonitor,
        ServicesStatus, SignMethod, SignedTokens, TokenKeyError, TokenKeys,
    };
}

/// The settings that the cluster replicates, under their names in the configuration file.
pub mod settings {
    pub use raft_server_protocol::settings::{
        BrokenRule, ReplicatedSetting, Retention, SettingChange, SettingError, SettingValue, names,
        names_and_kinds, nearest, retention_settings, session_limit, settings, store_settings,
    };
}

/// The commands and queries of the store, and their results. The feature `server` adds the store.
pub mod state_machine {
    pub use raft_server_protocol::commands::{
        Command, Compare, DeleteRange, Deleted, Expected, FormatError, HashResult, KeyRange,
        KeyValue, LimitExceeded, Limits, Op, Outcome, Output, Projection, Put, Query, QueryResult,
        QueryResultBody, RangeBounds, RangeRequest, RangeResult, Relation, Revision, Rules,
        SessionId, SessionLimit, SessionLimitChange, SessionLimits, SessionSerial, StoreRefusal,
        Txn, TxnOp, TxnOpResult, TxnResult,
    };
    #[cfg(feature = "server")]
    pub use raft_server_store::{
        CapturedSummary, EtcdSnapshot, EtcdSnapshotError, ImportedState, ImportedSummary,
        KvOptions, KvReader, KvStateMachine, OpenError, OperationCounts, ReadError, StoreFigures,
    };
}

/// Where the time of requests goes: reports about slow and traced requests.
#[cfg(feature = "server")]
pub mod timing {
    pub use raft_server_service::timing::{
        MemberTimes, RequestReport, RequestReporter, Stage, StageTime, TraceParent,
    };
}
