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

impl Services {
    /// Reads a range. The keys of a large one follow in parts.
    pub async fn range(
        &self,
        caller: &Caller,
        request: RangeRequest,
    ) -> Result<(RangeResponse, Option<RangeParts>), Error> {
        self.keys().range(caller, request).await
    }

    /// Sets a key.
    pub async fn put(&self, caller: &Caller, request: PutRequest) -> Result<PutResponse, Error> {
        self.keys().put(caller, request).await
    }

    /// Deletes the keys of a range.
    pub async fn delete_range(
        &self,
        caller: &Caller,
        request: DeleteRangeRequest,
    ) -> Result<DeleteRangeResponse, Error> {
        self.keys().delete_range(caller, request).await
    }

    /// Executes a transaction. One that has only ranges does not enter the log.
    pub async fn txn(&self, caller: &Caller, request: TxnRequest) -> Result<TxnResponse, Error> {
        self.keys().txn(caller, request).await
    }

    /// Compacts the history.
    pub async fn compact(
        &self,
        caller: &Caller,
        request: CompactionRequest,
    ) -> Result<HeaderResponse, Error> {
        self.keys().compact(caller, request).await
    }

    /// Serves a stream of watches. It continues after the last request, until it is dropped or fails.
    pub fn watch<R>(
        &self,
        caller: Caller,
        requests: R,
    ) -> impl Stream<Item = Result<WatchResponse, Error>> + Send + use<R>
    where
        R: Stream<Item = Result<WatchRequest, Error>> + Send,
    {
        self.watches().watch(caller, requests)
    }

    /// Grants a lease.
    pub async fn lease_grant(
        &self,
        caller: &Caller,
        request: LeaseGrantRequest,
    ) -> Result<LeaseGrantResponse, Error> {
        self.leases().lease_grant(caller, request).await
    }

    /// Ends a lease and deletes its keys.
    pub async fn lease_revoke(
        &self,
        caller: &Caller,
        request: LeaseRequest,
    ) -> Result<HeaderResponse, Error> {
        self.leases().lease_revoke(caller, request).await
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
        self.leases().lease_keep_alive(caller, requests)
    }

    /// The time that a lease has left; -1 if it does not exist.
    pub async fn lease_time_to_live(
        &self,
        caller: &Caller,
        request: LeaseTimeToLiveRequest,
    ) -> Result<LeaseTimeToLiveResponse, Error> {
        self.leases().lease_time_to_live(caller, request).await
    }

    /// Lists all leases, in the order of their grants.
    pub async fn lease_leases(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<LeaseLeasesResponse, Error> {
        self.leases().lease_leases(caller, request).await
    }

    /// Waits until the caller holds a lock.
    pub async fn lock(&self, caller: &Caller, request: LockRequest) -> Result<LockResponse, Error> {
        self.locks().lock(caller, request).await
    }

    /// Releases a lock.
    pub async fn unlock(
        &self,
        caller: &Caller,
        request: UnlockRequest,
    ) -> Result<HeaderResponse, Error> {
        self.locks().unlock(caller, request).await
    }

    /// Waits until the caller leads an election.
    pub async fn campaign(
        &self,
        caller: &Caller,
        request: CampaignRequest,
    ) -> Result<CampaignResponse, Error> {
        self.locks().campaign(caller, request).await
    }

    /// Changes the value of the leader.
    pub async fn proclaim(
        &self,
        caller: &Caller,
        request: ProclaimRequest,
    ) -> Result<HeaderResponse, Error> {
        self.locks().proclaim(caller, request).await
    }

    /// Gives up the leadership.
    pub async fn resign(
        &self,
        caller: &Caller,
        request: ResignRequest,
    ) -> Result<HeaderResponse, Error> {
        self.locks().resign(caller, request).await
    }

    /// The key of the leader.
    pub async fn leader(
        &self,
        caller: &Caller,
        request: LeaderRequest,
    ) -> Result<LeaderResponse, Error> {
        self.locks().leader(caller, request).await
    }

    /// The key of the leader, now and after each change.
    pub fn observe(
        &self,
        caller: Caller,
        request: LeaderRequest,
    ) -> impl Stream<Item = Result<LeaderResponse, Error>> + Send + use<> {
        self.locks().observe(caller, request)
    }

    /// Lists the members. The id of a member is that of its node. It needs no login: Patroni reads the list first.
    pub async fn member_list(
        &self,
        caller: &Caller,
        request: MemberListRequest,
    ) -> Result<MembersResponse, Error> {
        self.members().member_list(caller, request).await
    }

    /// Adds a member with the next unused id. One that is to vote is a learner until it has caught up, so a member
    /// that never starts costs no quorum. The response has the requested role: the caller need not promote the member.
    pub async fn member_add(
        &self,
        caller: &Caller,
        request: MemberAddRequest,
    ) -> Result<MemberAddResponse, Error> {
        self.members().member_add(caller, request).await
    }

    /// Removes a member.
    pub async fn member_remove(
        &self,
        caller: &Caller,
        request: MemberRequest,
    ) -> Result<MembersResponse, Error> {
        self.members().member_remove(caller, request).await
    }

    /// Changes the peer URLs of a member. The other members reach it at the first one.
    pub async fn member_update(
        &self,
        caller: &Caller,
        request: MemberUpdateRequest,
    ) -> Result<MembersResponse, Error> {
        self.members().member_update(caller, request).await
    }

    /// Makes a learner a voter.
    pub async fn member_promote(
        &self,
        caller: &Caller,
        request: MemberRequest,
    ) -> Result<MembersResponse, Error> {
        self.members().member_promote(caller, request).await
    }

    /// The state of this member.
    pub async fn status(&self, caller: &Caller, request: Empty) -> Result<StatusResponse, Error> {
        self.maintenance().status(caller, request).await
    }

    /// Lists, raises or clears alarms.
    pub async fn alarm(
        &self,
        caller: &Caller,
        request: AlarmRequest,
    ) -> Result<AlarmResponse, Error> {
        self.maintenance().alarm(caller, request).await
    }

    /// Frees the space of all compacted versions and of old snapshots at this member, which serves its clients meanwhile.
    pub async fn defragment(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<HeaderResponse, Error> {
        self.maintenance().defragment(caller, request).await
    }

    /// A hash of the keys and their history, which is equal on all members.
    pub async fn hash_store(&self, caller: &Caller, request: Empty) -> Result<HashResponse, Error> {
        self.maintenance().hash_store(caller, request).await
    }

    /// The same up to a revision.
    pub async fn hash_kv(
        &self,
        caller: &Caller,
        request: HashKvRequest,
    ) -> Result<HashResponse, Error> {
        self.maintenance().hash_kv(caller, request).await
    }

    /// Transfers the leadership of this member.
    pub async fn move_leader(
        &self,
        caller: &Caller,
        request: MoveLeaderRequest,
    ) -> Result<HeaderResponse, Error> {
        self.maintenance().move_leader(caller, request).await
    }

    /// The state of this member as a snapshot file of etcd, in parts. The first one follows once the whole file is
    /// on the disk of this node, and the last one is its hash. It needs no quorum.
    pub async fn snapshot(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<impl Stream<Item = Result<SnapshotResponse, Error>> + Send + use<>, Error> {
        self.backups().snapshot(caller, request).await
    }

    /// Checks a password, and returns a token that every member accepts.
    pub async fn authenticate(
        &self,
        caller: &Caller,
        request: AuthenticateRequest,
    ) -> Result<AuthenticateResponse, Error> {
        self.accounts().authenticate(caller, request).await
    }

    /// Enables or disables authentication, or changes a user or a role.
    pub async fn change_auth(
        &self,
        caller: &Caller,
        change: Change,
    ) -> Result<HeaderResponse, Error> {
        self.accounts().change_auth(caller, change).await
    }

    /// Whether authentication is enabled. It needs no login: scripts ask before they choose how to connect.
    pub async fn auth_status(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<AuthStatusResponse, Error> {
        self.accounts().auth_status(caller, request).await
    }

    /// The roles of a user. Every user may read its own.
    pub async fn user_get(
        &self,
        caller: &Caller,
        request: NameRequest,
    ) -> Result<RolesResponse, Error> {
        self.accounts().user_get(caller, request).await
    }

    /// The names of all users.
    pub async fn user_list(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<UserListResponse, Error> {
        self.accounts().user_list(caller, request).await
    }

    /// The permissions of a role. Every user may read those of its own roles.
    pub async fn role_get(
        &self,
        caller: &Caller,
        request: RoleRequest,
    ) -> Result<RoleGetResponse, Error> {
        self.accounts().role_get(caller, request).await
    }

    /// The names of all roles.
    pub async fn role_list(&self, caller: &Caller, request: Empty) -> Result<RolesResponse, Error> {
        self.accounts().role_list(caller, request).await
    }

    /// The times of up to 512 recent entries at each member. Members that do not reply soon are left out.
    pub async fn entry_times(&self, entries: &[LogIndex]) -> Vec<MemberTimes> {
        self.peers().entry_times(entries).await
    }
}
