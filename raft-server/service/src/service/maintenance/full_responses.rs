//! The responses of Maintenance with the fields that etcd has from 3.6 on.

use raft_server_store::etcd_types::etcd::{
    DowngradeInfo, Empty, FullHashResponse, FullStatusResponse, HashKvRequest, HashResponse,
};
use raft_server_store::etcd_types::{ETCD_CLUSTER_VERSION, Error};

use super::Maintenance;
use crate::service::auth::caller::Caller;

impl Maintenance {
    pub(crate) async fn full_status(
        &self,
        caller: &Caller,
        request: Empty,
    ) -> Result<FullStatusResponse, Error> {
        let status = self.status(caller, request).await?;
        Ok(FullStatusResponse {
            header: status.header,
            version: status.version,
            db_size: status.db_size,
            leader: status.leader,
            raft_index: status.raft_index,
            raft_term: status.raft_term,
            raft_applied_index: status.raft_applied_index,
            errors: status.errors,
            db_size_in_use: status.db_size_in_use,
            is_learner: status.is_learner,
            storage_version: ETCD_CLUSTER_VERSION.to_owned(),
            db_size_quota: self.quota.size_bytes_max(status.db_size.unsigned_abs()).cast_signed(),
            downgrade_info: Some(DowngradeInfo::default()),
        })
    }

    pub(crate) async fn full_hash_kv(
        &self,
        caller: &Caller,
        request: HashKvRequest,
    ) -> Result<FullHashResponse, Error> {
        let HashResponse { header, hash, compact_revision } = self.hash_kv(caller, request).await?;
        let newest = header.unwrap_or_default().revision;
        let hash_revision = if request.revision > 0 { request.revision } else { newest };
        Ok(FullHashResponse { header, hash, compact_revision, hash_revision })
    }
}
