//! The methods of etcd's API, for programs that call the services without a port.

use futures_util::Stream;
use raft_core::LogIndex;
use raft_server_port::timing::MemberTimes;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::{
    AlarmRequest, AlarmResponse, AuthStatusResponse, AuthenticateRequest, AuthenticateResponse,
    CampaignRequest, CampaignResponse, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse,
    Empty, HashKvRequest, HashResponse, HeaderResponse, LeaderRequest, LeaderResponse,
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesResponse,
    LeaseRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, LockRequest, LockResponse,
    MemberAddRequest, MemberAddResponse, MemberListRequest, MemberRequest, MemberUpdateRequest,
    MembersResponse, MoveLeaderRequest, NameRequest, ProclaimRequest, PutRequest, PutResponse,
    RangeRequest, RangeResponse, ResignRequest, RoleGetResponse, RoleRequest, RolesResponse,
    SnapshotResponse, StatusResponse, TxnRequest, TxnResponse, UnlockRequest, UserListResponse,
    WatchRequest, WatchResponse,
};
use raft_server_store::etcd_types::store::auth_change::Change;

use super::auth::caller::Caller;
use super::handle::Services;
use super::keys::RangeParts;

/// Each row has a method with its request and its response, and the part whose method of that name serves it.
macro_rules! unary_methods {
    ($($(#[$doc:meta])+ $name:ident($input:ident: $request:ty) -> $response:ty => $($part:ident).+;)+) => {
        impl Services {$(
            $(#[$doc])+
            pub async fn $name(&self, caller: &Caller, $input: $request) -> Result<$response, Error> {
                self.parts.$($part).+.$name(caller, $input).await
            }
        )+}
    };
}

unary_methods! {
    /// Reads a range. The keys of a large one follow in parts.
    range(request: RangeRequest) -> (RangeResponse, Option<RangeParts>) => keys;
    /// Sets a key.
    put(request: PutRequest) -> PutResponse => keys;
    /// Deletes the keys of a range.
    delete_range(request: DeleteRangeRequest) -> DeleteRangeResponse => keys;
    /// Executes a transaction. One that has only ranges does not enter the log.
    txn(request: TxnRequest) -> TxnResponse => keys;
    /// Compacts the history.
    compact(request: CompactionRequest) -> HeaderResponse => keys;

    /// Grants a lease.
    lease_grant(request: LeaseGrantRequest) -> LeaseGrantResponse => leases;
    /// Ends a lease and deletes its keys.
    lease_revoke(request: LeaseRequest) -> HeaderResponse => leases;
    /// The time that a lease has left; -1 if it does not exist.
    lease_time_to_live(request: LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse => leases;
    /// Lists all leases, in the order of their grants.
    lease_leases(request: Empty) -> LeaseLeasesResponse => leases;

    /// Waits until the caller holds a lock.
    lock(request: LockRequest) -> LockResponse => locks;
    /// Releases a lock.
    unlock(request: UnlockRequest) -> HeaderResponse => locks;
    /// Waits until the caller leads an election.
    campaign(request: CampaignRequest) -> CampaignResponse => locks;
    /// Changes the value of the leader.
    proclaim(request: ProclaimRequest) -> HeaderResponse => locks;
    /// Gives up the leadership.
    resign(request: ResignRequest) -> HeaderResponse => locks;
    /// The key of the leader.
    leader(request: LeaderRequest) -> LeaderResponse => locks;

    /// Lists the members. The id of a member is that of its node. It needs no login: Patroni reads the list first.
    member_list(request: MemberListRequest) -> MembersResponse => shared.members;
    /// Adds a member with the next unused id. One that is to vote is a learner until it has caught up, so a member
    /// that never starts costs no quorum. The response has the requested role: the caller need not promote the member.
    member_add(request: MemberAddRequest) -> MemberAddResponse => shared.members;
    /// Removes a member.
    member_remove(request: MemberRequest) -> MembersResponse => shared.members;
    /// Changes the peer URLs of a member. The other members reach it at the first one.
    member_update(request: MemberUpdateRequest) -> MembersResponse => shared.members;
    /// Makes a learner a voter.
    member_promote(request: MemberRequest) -> MembersResponse => shared.members;

    /// The state of this member.
    status(request: Empty) -> StatusResponse => maintenance;
    /// Lists, raises or clears alarms.
    alarm(request: AlarmRequest) -> AlarmResponse => maintenance;
    /// Frees the space of all compacted versions and of old snapshots at this member, which serves its clients meanwhile.
    defragment(request: Empty) -> HeaderResponse => maintenance;
    /// A hash of the keys and their history, which is equal on all members.
    hash_store(request: Empty) -> HashResponse => maintenance;
    /// The same up to a revision.
    hash_kv(request: HashKvRequest) -> HashResponse => maintenance;
    /// Transfers the leadership of this member.
    move_leader(request: MoveLeaderRequest) -> HeaderResponse => maintenance;

    /// Checks a password, and returns a token that every member accepts.
    authenticate(request: AuthenticateRequest) -> AuthenticateResponse => accounts;
    /// Enables or disables authentication, or changes a user or a role.
    change_auth(change: Change) -> HeaderResponse => accounts;
    /// Whether authentication is enabled. It needs no login: scripts ask before they choose how to connect.
    auth_status(request: Empty) -> AuthStatusResponse => accounts;
    /// The roles of a user. Every user may read its own.
    user_get(request: NameRequest) -> RolesResponse => accounts;
    /// The names of all users.
    user_list(request: Empty) -> UserListResponse => accounts;
    /// The permissions of a role. Every user may read those of its own roles.
    role_get(request: RoleRequest) -> RoleGetResponse => accounts;
    /// The names of all roles.
    role_list(request: Empty) -> RolesResponse => accounts;
}

impl Services {
    /// Serves a stream of watches. It continues after the last request, until it is dropped or fails.
    pub fn watch<R>(
        &self,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<WatchResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        self.parts.watches.watch(caller, requests)
    }

    /// Renews the leases that a client names, and responds in the same order. An unknown lease has the time 0.
    pub fn lease_keep_alive<R>(
        &self,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<LeaseKeepAliveResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<LeaseRequest, Error>> + Send,
    {
        self.parts.leases.lease_keep_alive(caller, requests)
    }

    /// The key of the leader, now and after each change.
    pub fn observe(
        &self,
        caller: Caller,
        request: LeaderRequest,
    ) -> impl Stream<Item = Result<LeaderResponse, Error>> + Send + use<> {
        self.parts.locks.observe(caller, request)
    }

    /// The state of this member as a snapshot file of etcd, in parts. The first one follows once the whole file is
    /// on the disk of this node, and the last one is its hash. It needs no quorum.
    pub async fn snapshot(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<impl Stream<Item = Result<SnapshotResponse, Error>> + Send + use<>, Error> {
        self.parts.shared.backups.snapshot(caller, request).await
    }

    /// The times of up to 512 recent entries at each member. Members that do not reply soon are left out.
    pub async fn entry_times(&self, entries: &[LogIndex]) -> Vec<MemberTimes> {
        self.parts.peers.entry_times(entries).await
    }
}
