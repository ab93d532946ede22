//! The service Maintenance, and the health of a member.

use raft_core::{NodeId, Refusal};
use raft_server_node::TransferError;
use raft_server_protocol::commands::{HashResult, QueryResultBody, Revision};
use raft_server_store::CallError;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::{
    AlarmMember, AlarmRequest, AlarmResponse, AlarmType, Empty, HashKvRequest, HashResponse,
    HeaderResponse, MoveLeaderRequest, StatusResponse,
};
use raft_server_store::etcd_types::store::command::Op;
use raft_server_store::etcd_types::store::output::Outcome;
use raft_server_store::etcd_types::{ETCD_VERSION, Error, revision_of};
use tokio::time::{Instant, timeout};

use super::caller::Caller;
use super::keys::{SWEEP_TIME_MAX, other_outcome};
use super::read_threads::ReadKind;
use super::state::Services;

impl Services {
    /// The state of this member.
    pub async fn status(&self, caller: &Caller, _: Empty) -> Result<StatusResponse, Error> {
        self.permit_health_check(caller).await?;
        let raft = self.0.node.status().await.raft;
        let store = self.read(ReadKind::Key, |reader, _| Ok::<_, Error>(reader.figures())).await?;
        let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX).max(1);
        let alarm = |it: AlarmMember| {
            format!("memberID:{} alarm:{} ", it.member_id, it.alarm().as_str_name())
        };
        let no_leader = raft.leader.is_none().then(|| Error::NO_LEADER.to_string());
        Ok(StatusResponse {
            header: self.header(),
            version: ETCD_VERSION.to_owned(),
            db_size: size(store.size_bytes),
            leader: raft.leader.map_or(0, NodeId::get),
            raft_index: raft.commit_index.get(),
            raft_term: raft.term.get(),
            raft_applied_index: raft.applied_index.get(),
            errors: no_leader.into_iter().chain(self.all_alarms().into_iter().map(alarm)).collect(),
            db_size_in_use: size(store.used_bytes),
            is_learner: self.is_learner(),
        })
    }

    /// Lists, raises or clears alarms.
    pub async fn alarm(
        &self,
        caller: &Caller,
        request: AlarmRequest,
    ) -> Result<AlarmResponse, Error> {
        if request.action() == AlarmAction::Get {
            self.prepare_read(false).await?;
            self.permit_health_check(caller).await?;
            // Any alarm fails a health check, so that gets only the alarms that concern this member.
            let mut alarms =
                if caller.end_health_check() { self.alarms() } else { self.all_alarms() };
            alarms.retain(|it| request.alarm() == AlarmType::None || it.alarm == request.alarm);
            return Ok(AlarmResponse { header: self.header(), alarms });
        }
        let output = self.execute(caller, Op::Alarm(request)).await?;
        let Some(Outcome::Alarm(response)) = output.outcome else { return Err(other_outcome()) };
        Ok(AlarmResponse { header: self.header_at(output.revision), ..response })
    }

    /// Frees the space of all compacted versions and of old snapshots at this member, which serves its clients meanwhile.
    pub async fn defragment(&self, caller: &Caller, _: Empty) -> Result<HeaderResponse, Error> {
        self.permit_administration(caller, "defragment the store").await?;
        // Another member may have served the compaction. Without a quorum this one frees what it can.
        let _ = timeout(self.election_timeout(), self.read_barrier()).await;
        timeout(SWEEP_TIME_MAX, self.0.reader.sweep_fully()).await.map_err(|_| Error::TIMED_OUT)?;
        // A snapshot stays until the log is compacted past it, and may now be all that holds the replaced files.
        if !self.0.node.status().await.snapshots.is_empty() {
            self.0.node.compact().await.map_err(|error| Error::unavailable(&error))?;
        }
        Ok(HeaderResponse::default())
    }

    /// A hash of the keys and their history, which is equal on all members.
    pub async fn hash_store(&self, caller: &Caller, _: Empty) -> Result<HashResponse, Error> {
        let response = self.hash_kv(caller, HashKvRequest::default()).await?;
        Ok(HashResponse { compact_revision: 0, ..response })
    }

    /// The same up to a revision.
    pub async fn hash_kv(
        &self,
        caller: &Caller,
        request: HashKvRequest,
    ) -> Result<HashResponse, Error> {
        self.prepare_read(true).await?;
        self.permit_administration(caller, "hash the store").await?;
        let revision = revision_of(request.revision);
        if revision.is_some() {
            // Another member may have served the write or the compaction. Without a quorum this one hashes what it has.
            let _ = timeout(self.election_timeout(), self.read_barrier()).await;
        }
        let mut result =
            self.read(ReadKind::LongRange, move |reader, _| reader.hash(revision)).await?;
        if revision.is_some()
            && let QueryResultBody::Hash(hash) = &mut result.body
        {
            *hash = self.hash_before_compaction(*hash);
        }
        match result.body {
            QueryResultBody::Hash(hash) => Ok(HashResponse {
                header: self.header_at(result.revision.field()),
                hash: hash.hash,
                compact_revision: Some(hash.compact_revision)
                    .filter(|it| *it > Revision::ZERO)
                    .map_or(-1, Revision::field),
            }),
            QueryResultBody::Refused(refusal) => Err(CallError::from(refusal).into()),
            QueryResultBody::Range(_) => Err(other_outcome()),
        }
    }

    /// A compaction leaves no history below its revision to hash. So etcd responds for that revision with the hash and
    /// the compact revision from before the compaction, until it restarts. This member does if it was asked before.
    fn hash_before_compaction(&self, current: HashResult) -> HashResult {
        if current.compact_revision < current.revision {
            self.0.last_hash.send_replace(Some(current));
            return current;
        }
        let last = *self.0.last_hash.borrow();
        last.filter(|it| it.revision == current.revision).unwrap_or(current)
    }

    /// Transfers the leadership of this member.
    pub async fn move_leader(
        &self,
        caller: &Caller,
        request: MoveLeaderRequest,
    ) -> Result<HeaderResponse, Error> {
        self.permit_administration(caller, "transfer the leadership").await?;
        if !self.leads() {
            return Err(Error::NOT_LEADER);
        }
        let time_max = self.deadline() - Instant::now();
        match self
            .0
            .node
            .transfer_leadership_within(Some(NodeId(request.target_id)), time_max)
            .await
        {
            Ok(_) => Ok(HeaderResponse::default()),
            Err(TransferError::Refused(Refusal::InvalidTarget { .. })) => {
                Err(Error::BAD_TRANSFEREE)
            }
            Err(error) => Err(Error::unavailable(&error)),
        }
    }

    /// Why this member is not healthy, in the words of etcd. `excluded` names alarms that do not count.
    pub(crate) async fn health(
        &self,
        is_serializable: bool,
        excluded: &[&str],
    ) -> Result<(), String> {
        let mut alarms = self.alarms().into_iter().map(|alarm| alarm.alarm().as_str_name());
        if let Some(alarm) = alarms.find(|alarm| !excluded.contains(alarm)) {
            return Err(format!("ALARM {alarm}"));
        }
        if !is_serializable && self.0.is_checking_at_start() {
            return Err("the corruption check at the start has not ended".to_owned());
        }
        if !is_serializable && !self.has_leader() {
            return Err("RAFT NO LEADER".to_owned());
        }
        if is_serializable {
            return self
                .0
                .node
                .contradiction()
                .map_or(Ok(()), |found| Err(format!("RANGE ERROR:{found}")));
        }
        let barrier = timeout(4 * self.election_timeout(), self.read_barrier()).await;
        barrier.unwrap_or(Err(Error::TIMED_OUT)).map_err(|error| format!("RANGE ERROR:{error}"))
    }

    /// The alarms that concern this member. It is healthy although the corruption check has named another one.
    fn alarms(&self) -> Vec<AlarmMember> {
        self.alarms_with(|member| [0, self.0.config.node.get()].contains(&member))
    }

    fn all_alarms(&self) -> Vec<AlarmMember> {
        self.alarms_with(|_| true)
    }

    /// The alarms of the store, with those of some members that differ. While the disk of this member is short of space,
    /// it reports that as one.
    fn alarms_with(&self, counts: impl Fn(u64) -> bool) -> Vec<AlarmMember> {
        let mut alarms: Vec<_> = self.0.reader.tables(|tables| {
            let corrupt = |member_id| AlarmMember { member_id, alarm: AlarmType::Corrupt.into() };
            let differing = tables.differing().filter(|member| counts(*member)).map(corrupt);
            tables
                .alarms()
                .chain(differing.filter(|it| tables.alarms().all(|other| other != *it)))
                .collect()
        });
        let own =
            AlarmMember { member_id: self.0.config.node.get(), alarm: AlarmType::Nospace.into() };
        if self.is_short_of_space() && !alarms.contains(&own) {
            alarms.push(own);
        }
        alarms
    }
}
