//! Methods of etcd's API. [`Method::new`] names any other.

use std::marker::PhantomData;

use crate::messages::*;

/// A method with requests of type `Q` and responses of type `A`.
#[derive(Debug)]
pub struct Method<Q, A> {
    pub(crate) path: &'static str,
    messages: PhantomData<fn(Q) -> A>,
}

impl<Q, A> Method<Q, A> {
    /// The method with a path of the form `/package.Service/Method`. A call panics if the path is not valid in a URL.
    pub const fn new(path: &'static str) -> Self {
        Self { path, messages: PhantomData }
    }
}

macro_rules! methods {
    ($($name:ident: $path:literal, $request:ty => $response:ty;)+) => {$(
        #[doc = concat!("`", $path, "`")]
        pub const $name: &Method<$request, $response> = &Method::new($path);
    )+};
}

methods! {
    RANGE: "/etcdserverpb.KV/Range", RangeRequest => RangeResponse;
    RANGE_STREAM: "/etcdserverpb.KV/RangeStream", RangeRequest => RangeStreamResponse;
    PUT: "/etcdserverpb.KV/Put", PutRequest => PutResponse;
    TXN: "/etcdserverpb.KV/Txn", TxnRequest => TxnResponse;
    COMPACT: "/etcdserverpb.KV/Compact", CompactionRequest => HeaderResponse;
    WATCH: "/etcdserverpb.Watch/Watch", WatchRequest => WatchResponse;
    LEASE_GRANT: "/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest => LeaseGrantResponse;
    LEASE_REVOKE: "/etcdserverpb.Lease/LeaseRevoke", LeaseRequest => HeaderResponse;
    LEASE_KEEP_ALIVE: "/etcdserverpb.Lease/LeaseKeepAlive", LeaseRequest => LeaseKeepAliveResponse;
    LEASE_TIME_TO_LIVE: "/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest => LeaseTimeToLiveResponse;
    LEASE_LEASES: "/etcdserverpb.Lease/LeaseLeases", Empty => LeaseLeasesResponse;
    ALARM: "/etcdserverpb.Maintenance/Alarm", AlarmRequest => AlarmResponse;
    STATUS: "/etcdserverpb.Maintenance/Status", Empty => FullStatusResponse;
    DEFRAGMENT: "/etcdserverpb.Maintenance/Defragment", Empty => HeaderResponse;
    SNAPSHOT: "/etcdserverpb.Maintenance/Snapshot", Empty => FullSnapshotResponse;
    AUTH_STATUS: "/etcdserverpb.Auth/AuthStatus", Empty => AuthStatusResponse;
    AUTHENTICATE: "/etcdserverpb.Auth/Authenticate", AuthenticateRequest => AuthenticateResponse;
    USER_GET: "/etcdserverpb.Auth/UserGet", NameRequest => RolesResponse;
    USER_LIST: "/etcdserverpb.Auth/UserList", Empty => UserListResponse;
    ROLE_GET: "/etcdserverpb.Auth/RoleGet", RoleRequest => RoleGetResponse;
    ROLE_LIST: "/etcdserverpb.Auth/RoleList", Empty => RolesResponse;
    OBSERVE: "/v3electionpb.Election/Observe", LeaderRequest => LeaderResponse;
    HEALTH_WATCH: "/grpc.health.v1.Health/Watch", HealthCheckRequest => HealthCheckResponse;
}
