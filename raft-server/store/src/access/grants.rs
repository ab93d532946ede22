//! The check of rights.

use std::sync::Arc;

use bytes::Bytes;
use raft_server_protocol::commands::{
    KeyRange, KeyValue, Op, Outcome, Output, Projection, RangeRequest, TxnOp, TxnOpResult,
};
use raft_server_protocol::roles::{ADMINISTRATOR, Role, administers_without_roles, name_of};
use raft_server_protocol::wire::{RequestBody, SnapshotRequest};
use raft_transport_quic::tls::PeerIdentity;

use super::denied::{CONFIGURATION, Denied, NO_ROLES, Right, USERS};
use super::role::permits;
use super::user_rights::UserRights;

/// Clients read whether this key exists to learn the newest revision, which is no secret.
const REVISION_PROBE: &[u8] = b"\0";

/// What the clients of a node may do. The default has no roles, and the administrator `admin`.
#[derive(Clone, Debug)]
pub struct Access(Rules);

#[derive(Clone, Debug)]
enum Rules {
    Roles(Arc<[Role]>),
    NoRoles { administrator: String },
}

impl Default for Access {
    fn default() -> Self {
        Self::without_roles(ADMINISTRATOR)
    }
}

impl Access {
    /// Certificates have the rights of the roles that name them, and no others.
    #[must_use]
    pub fn of_roles(roles: Vec<Role>) -> Self {
        Self(Rules::Roles(roles.into()))
    }

    /// Every client may read and write. Of the cluster's certificates, only the client with this name and the members may
    /// administer, until authentication is enabled and the users decide.
    #[must_use]
    pub fn without_roles(administrator: &str) -> Self {
        Self(Rules::NoRoles { administrator: administrator.to_owned() })
    }

    /// The rights of the holder of a certificate of the cluster.
    #[must_use]
    pub fn grants(&self, holder: &PeerIdentity) -> Grants {
        let is_application = match &self.0 {
            Rules::Roles(_) => false,
            Rules::NoRoles { administrator } => !administers_without_roles(holder, administrator),
        };
        Grants { is_application, ..self.grants_by_name(name_of(holder)) }
    }

    /// The rights of a client without a certificate: none if the node has roles, and otherwise all, as in etcd.
    #[must_use]
    pub fn grants_without_certificate(&self) -> Grants {
        Grants { roles: self.roles().map(|_| Arc::default()), ..Grants::of_user(None) }
    }

    /// The rights of the holder of a certificate with this common name, which is not empty. Without roles it has all rights,
    /// as in etcd.
    pub fn grants_by_name(&self, client: String) -> Grants {
        let applies = |role: &&Role| role.applies_to(&client);
        let roles = self.roles().map(|roles| roles.iter().filter(applies).cloned().collect());
        Grants { client, roles, ..Grants::of_user(None) }
    }

    fn roles(&self) -> Option<&[Role]> {
        match &self.0 {
            Rules::Roles(roles) => Some(roles),
            Rules::NoRoles { .. } => None,
        }
    }
}

/// The rights of one client. Each method that permits a request returns the first right that the client
/// lacks.
#[derive(Clone, Debug)]
pub struct Grants {
    client: String,
    /// The roles that name the client; `None` if the node has no roles.
    roles: Option<Arc<[Role]>>,
    /// Whether the node has no roles, and the certificate was issued only to read and write.
    is_application: bool,
    /// The rights of its user; `None` while authentication is disabled.
    user: Option<Arc<UserRights>>,
}

impl Grants {
    /// The rights of a user alone, for the store: the configuration of a node decides no command.
    pub const fn of_user(user: Option<Arc<UserRights>>) -> Self {
        Self { client: String::new(), roles: None, is_application: false, user }
    }

    /// These rights, as far as a user has them too.
    pub fn with_user(&self, user: Option<Arc<UserRights>>) -> Self {
        Self { user, ..self.clone() }
    }

    /// The name in the certificate of the client.
    pub fn certificate(&self) -> Option<&str> {
        Some(self.client.as_str()).filter(|name| !name.is_empty())
    }

    /// Whether no check can fail.
    pub fn is_unrestricted(&self) -> bool {
        self.has_all_keys() && !self.only_reads_and_writes()
    }

    /// Whether the client may read and write every key.
    pub fn has_all_keys(&self) -> bool {
        self.roles.is_none() && self.user.as_ref().is_none_or(|user| user.is_root())
    }

    /// With authentication, the user decides who may administer.
    const fn only_reads_and_writes(&self) -> bool {
        self.is_application && self.user.is_none()
    }

    /// Checks a request of the client protocol. Requests about the state of the nodes need no right: they
    /// contain no keys, and the HTTP port shows the same.
    ///
    /// # Errors
    /// When the client lacks a right.
    pub fn permit(&self, request: &RequestBody) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        match (request, request.administration()) {
            (RequestBody::Command(command), _) => self.permit_op(&command.op),
            (RequestBody::Range { request, .. }, _) => self.permit_range(request),
            (RequestBody::Snapshot(it), _) if *it != SnapshotRequest::CompactLog => {
                self.permit_snapshot()
            }
            (_, action) => action.map_or(Ok(()), |action| self.permit_administration(action)),
        }
    }

    /// Checks an operation of the store. In a transaction both branches count, and a comparison reads its
    /// key.
    ///
    /// # Errors
    /// When the client lacks a right.
    pub fn permit_op(&self, op: &Op) -> Result<(), Denied> {
        if self.is_unrestricted() {
            return Ok(());
        }
        match op {
            Op::Put(put) => self.permit_write(&KeyRange::Key(put.key.clone()), put.prev_kv),
            Op::DeleteRange(delete) => self.permit_write(&delete.range, delete.prev_kv),
            Op::Txn(txn) => {
                for compare in &txn.compare {
                    self.require(Right::Read(KeyRange::Key(compare.key.clone())))?;
                }
                txn.then.iter().chain(&txn.otherwise).try_for_each(|op| match op {
                    TxnOp::Put(put) => {
                        self.permit_write(&KeyRange::Key(put.key.clone()), put.prev_kv)
                    }
                    TxnOp::DeleteRange(delete) => self.permit_write(&delete.range, delete.prev_kv),
                    TxnOp::Range(request) => self.permit_range(request),
                })
            }
            Op::Compact(_) => self.permit_administration("compact the history of the store"),
            Op::OpenSession => self.require(Right::WriteSome),
            Op::ChangeSessionLimits(_) => self.permit_administration("change settings"),
        }
    }

    /// Checks a read.
    ///
    /// # Errors
    /// When the client may not read every key of the range.
    pub fn permit_range(&self, request: &RangeRequest) -> Result<(), Denied> {
        let is_probe = request.projection != Projection::KeysAndValues
            && matches!(&request.range, KeyRange::Key(key) if key == REVISION_PROBE);
        if is_probe { Ok(()) } else { self.require(Right::Read(request.range.clone())) }
    }

    /// Checks the output of a command. The output is that of another client's command if the command has
    /// the number of that client's session.
    ///
    /// # Errors
    /// When the output has a key that the client may not read.
    pub fn permit_output(&self, output: &Output) -> Result<(), Denied> {
        if self.has_all_keys() {
            return Ok(());
        }
        let read = |kv: &KeyValue| self.require(Right::Read(KeyRange::Key(kv.key.clone())));
        match &output.outcome {
            Outcome::Put { prev_kv } => prev_kv.iter().try_for_each(read),
            Outcome::DeleteRange(deleted) => deleted.prev_kvs.iter().try_for_each(read),
            Outcome::Txn(txn) => txn.results.iter().try_for_each(|result| match result {
                TxnOpResult::Put { prev_kv } => prev_kv.iter().try_for_each(read),
                TxnOpResult::DeleteRange(deleted) => deleted.prev_kvs.iter().try_for_each(read),
                TxnOpResult::Range(range) => range.kvs.iter().try_for_each(read),
            }),
            Outcome::Compact
            | Outcome::SessionOpened { .. }
            | Outcome::OutputNotKept
            | Outcome::Refused(_)
            | Outcome::SessionLimits(_) => Ok(()),
        }
    }

    /// Checks the download of the whole store.
    ///
    /// # Errors
    /// When the client may not read every key, may only read and write, or is a user without the role `root`: the store
    /// has the hashes of all passwords.
    pub fn permit_snapshot(&self) -> Result<(), Denied> {
        let of_user = Self { roles: None, ..self.clone() };
        of_user.permit_administration("save a snapshot")?;
        self.require(Right::Read(KeyRange::all()))
    }

    /// Checks a request that concerns the cluster rather than keys. `purpose` completes "needed to ...".
    ///
    /// # Errors
    /// When the client may not administer the cluster.
    pub fn permit_administration(&self, purpose: &'static str) -> Result<(), Denied> {
        self.require(Right::Administer(purpose))
    }

    /// Checks a write of a key. Returns a later key up to which all may be written; `None` if all later ones may.
    pub(crate) fn writable_from(&self, key: &Bytes) -> Result<Option<Bytes>, Denied> {
        self.require(Right::Write(KeyRange::Key(key.clone())))?;
        let of_user = self.user.as_ref().and_then(|user| user.end_of_writable(key));
        let prefixes =
            self.roles.iter().flat_map(|roles| roles.iter()).flat_map(|role| &role.write);
        let shortest =
            prefixes.filter(|it| key.starts_with(it.as_bytes())).min_by_key(|it| it.len());
        let of_roles = shortest.and_then(|prefix| KeyRange::Prefix(prefix.clone().into()).end());
        Ok(of_user.into_iter().chain(of_roles).min())
    }

    /// The next key after this one from which keys may be writable; `None` if no later one is.
    pub(crate) fn next_writable(&self, key: &[u8]) -> Option<Bytes> {
        let of_user = self.user.as_ref().and_then(|user| user.next_writable(key));
        let prefixes =
            self.roles.iter().flat_map(|roles| roles.iter()).flat_map(|role| &role.write);
        let of_roles = prefixes.filter(|prefix| prefix.as_bytes() > key).min();
        of_user.into_iter().chain(of_roles.map(|prefix| prefix.clone().into())).min()
    }

    /// An output with the previous version of a key reads it.
    pub(crate) fn permit_write(
        &self,
        keys: &KeyRange,
        returns_previous: bool,
    ) -> Result<(), Denied> {
        self.require(Right::Write(keys.clone()))?;
        if returns_previous { self.require(Right::Read(keys.clone())) } else { Ok(()) }
    }

    /// Fails unless the client has this right.
    pub fn require(&self, right: Right) -> Result<(), Denied> {
        if self.user.as_ref().is_some_and(|user| !user.has(&right)) {
            return Err(Denied { client: self.client.clone(), right, source_of_rights: USERS });
        }
        if self.only_reads_and_writes() && matches!(right, Right::Administer(_)) {
            return Err(Denied { client: self.client.clone(), right, source_of_rights: NO_ROLES });
        }
        let Some(roles) = &self.roles else { return Ok(()) };
        let has = |role: &Role| match &right {
            Right::Read(keys) => permits(&role.read, keys),
            Right::Write(keys) => permits(&role.write, keys),
            Right::WriteSome => role.administer || !role.write.is_empty(),
            Right::Administer(_) => role.administer,
        };
        if roles.iter().any(has) {
            return Ok(());
        }
        Err(Denied { client: self.client.clone(), right, source_of_rights: CONFIGURATION })
    }
}

#[cfg(test)]
mod tests {
    use raft_core::ClusterId;
    use raft_server_protocol::commands::{
        Compare, DeleteRange, Expected, Put, RangeResult, Relation, Revision, Txn, TxnResult,
    };

    use super::*;
    use crate::etcd_types::etcd::Permission;

    fn holder(name: &str) -> PeerIdentity {
        PeerIdentity::Client { cluster: ClusterId(1), name: name.to_owned() }
    }

    fn texts(texts: &[&str]) -> Vec<String> {
        texts.iter().copied().map(str::to_owned).collect()
    }

    /// `web` reads `a/` and `shared/`, and writes `a/`. `operator` administers. Everyone reads `shared/`.
    fn access() -> Access {
        let [mut web, mut operator, mut all] = <[Role; 3]>::default();
        (web.clients, web.read, web.write) = (texts(&["web"]), texts(&["a/"]), texts(&["a/"]));
        (operator.clients, operator.administer) = (texts(&["operator"]), true);
        (all.clients, all.read) = (texts(&["*"]), texts(&["shared/"]));
        Access::of_roles(vec![web, operator, all])
    }

    fn put(key: &'static str, prev_kv: bool) -> Put {
        Put { key: key.into(), value: "v".into(), prev_kv }
    }

    fn denied(name: &str, op: &Op) -> Option<Right> {
        access().grants(&holder(name)).permit_op(op).err().map(|denied| denied.right)
    }

    #[test]
    fn operations_need_the_rights_of_all_their_parts() {
        let key = |key: &'static str| KeyRange::Key(key.into());
        assert_eq!(denied("web", &Op::Put(put("a/1", true))), None);
        let written = Some(Right::Write(key("shared/1")));
        assert_eq!(denied("web", &Op::Put(put("shared/1", false))), written);
        assert_eq!(denied("other", &Op::OpenSession), Some(Right::WriteSome));
        assert_eq!(["web", "operator"].map(|name| denied(name, &Op::OpenSession)), [None, None]);
        let delete = DeleteRange { range: KeyRange::all(), prev_kv: false };
        assert_eq!(denied("web", &Op::DeleteRange(delete)), Some(Right::Write(KeyRange::all())));

        let expected = Expected::Version(0);
        let compare = Compare { key: "b/1".into(), relation: Relation::Equal, expected };
        let txn = |compare, then, otherwise| Op::Txn(Txn { compare, then, otherwise });
        let hidden = Some(Right::Read(key("b/1")));
        assert_eq!(denied("web", &txn(vec![compare], vec![], vec![])), hidden);
        let read = TxnOp::Range(RangeRequest::new(key("b/1")));
        assert_eq!(denied("web", &txn(vec![], vec![], vec![read])), hidden);
        let write = TxnOp::Put(put("shared/1", false));
        assert_eq!(denied("web", &txn(vec![], vec![write], vec![])), written);

        let compact = Op::Compact(Revision(1));
        assert!(matches!(denied("web", &compact), Some(Right::Administer(_))));
        assert_eq!(denied("operator", &compact), None);
    }

    /// An administrator without a right to read has no way to the keys.
    #[test]
    fn download_of_the_store_needs_the_right_to_read_all_keys() {
        let request = RequestBody::Snapshot(SnapshotRequest::Begin);
        let all = Right::Read(KeyRange::all());
        for name in ["operator", "web"] {
            let denied = access().grants(&holder(name)).permit(&request).unwrap_err();
            assert_eq!(denied.right, all);
        }
        assert_eq!(access().grants(&holder("x")).permit(&RequestBody::Status), Ok(()));
        assert_eq!(Access::default().grants(&holder("admin")).permit(&request), Ok(()));
        let all = Permission { range_end: "\0".into(), ..Default::default() };
        let user =
            |is_root| Grants::of_user(Some(UserRights::new(is_root, [&all].into_iter()).into()));
        assert_eq!([false, true].map(|it| user(it).permit(&request).is_ok()), [false, true]);
    }

    #[test]
    fn without_roles_only_the_administrator_the_members_and_the_clients_of_etcd_administer() {
        let access = Access::default();
        let administers = |grants: &Grants| {
            let compact = grants.permit_op(&Op::Compact(Revision(1))).is_ok();
            let backup = grants.permit(&RequestBody::Snapshot(SnapshotRequest::Begin)).is_ok();
            assert_eq!(compact, backup);
            assert_eq!(grants.permit_op(&Op::Put(put("a", true))), Ok(()));
            backup
        };
        let member = PeerIdentity::Node { cluster: ClusterId(1), node: raft_core::NodeId(2) };
        let holders = [holder("web"), holder("dev"), holder("admin"), member];
        assert_eq!(holders.map(|it| administers(&access.grants(&it))), [false, false, true, true]);
        assert!(administers(&access.grants_without_certificate()));
        assert!(administers(&access.grants_by_name("web".to_owned())));
        let root = UserRights::new(true, std::iter::empty::<&Permission>());
        assert!(administers(&access.grants(&holder("web")).with_user(Some(root.into()))));
    }

    /// Sessions are numbered by the log, so a client can guess those of others, and a node returns the
    /// output of the last command of a session again.
    #[test]
    fn output_of_another_client_is_not_returned() {
        let kv = |key: &'static str| KeyValue {
            key: key.into(),
            value: "v".into(),
            create_revision: Revision(1),
            mod_revision: Revision(1),
            version: 1,
        };
        let read = |key| {
            let range = RangeResult { kvs: vec![kv("a/1"), kv(key)], ..RangeResult::default() };
            let results = vec![TxnOpResult::Range(range)];
            let outcome = Outcome::Txn(TxnResult { succeeded: true, results });
            access()
                .grants(&holder("web"))
                .permit_output(&Output { revision: Revision(1), outcome })
        };
        assert_eq!(read("shared/1"), Ok(()));
        assert_eq!(read("b/1").unwrap_err().right, Right::Read(KeyRange::Key("b/1".into())));
    }

    /// Clients of release 0.1.0 do so before they read or delete a long range.
    #[test]
    fn every_client_may_learn_the_newest_revision() {
        let mut request = RangeRequest::new(KeyRange::Key("\0".into()));
        let permitted =
            |request: &RangeRequest| access().grants(&holder("web")).permit_range(request).is_ok();
        assert!(!permitted(&request), "the value of a key");
        request.projection = Projection::KeysOnly;
        assert!(permitted(&request));
    }

    #[test]
    fn refusal_names_the_client_the_right_and_where_to_grant_it() {
        let denied = access().grants(&holder("web")).permit_op(&Op::Put(put("b/1", false)));
        assert_eq!(
            denied.unwrap_err().to_string(),
            "permission denied: client `web` lacks the right `write` for the key `b/1`; grant it in \
             [[roles]] of the configuration of every node"
        );
    }
}
