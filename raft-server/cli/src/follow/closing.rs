//! Closes the new cluster when its source enables authentication.
//!
//! The users of the source come from a snapshot, which takes time and needs a login. Those that the new cluster has
//! may be out of date, or lack `root`. So it gets its own users, with which the command delivers the others.

use raft_server_operations::terminal::stderr::note;
use raft_server_store::access::ROOT;
use raft_server_store::etcd_types::follow::Users;
use raft_server_store::etcd_types::follow::step::Action;
use raft_server_store::etcd_types::store::User;

use super::fault::{Fault, Kind};
use super::sides::Sides;
use super::users::status;

/// The cost with which etcd hashes passwords.
const COST: u32 = 10;

impl Sides {
    /// Afterwards the new cluster demands a login, or the source has demanded none at some time during the call.
    pub(super) async fn close_if_protected(&self) -> Result<(), Fault> {
        if self.open_revision().await?.is_none() || !self.source_is_protected().await? {
            return Ok(());
        }
        self.close().await.map_err(|fault| {
            let message = format!(
                "the source has enabled authentication, but the new cluster may still be open to all: {fault}"
            );
            Fault { message, ..fault }
        })
    }

    async fn close(&self) -> Result<(), Fault> {
        let _turn = self.users_step.lock().await;
        // With the same revision, every later snapshot of the source replaces these users.
        let Some(revision) = self.open_revision().await? else { return Ok(()) };
        note(
            "the source has enabled authentication: closing the new cluster until it has the users of the source",
        );
        let mut users = Vec::new();
        for (name, password) in self.target.keepers()? {
            let password_hash =
                bcrypt::hash(password, COST).map_err(|error| Fault::new(Kind::Lasting, error))?;
            let (name, roles) = (name.to_owned(), vec![ROOT.to_owned()]);
            users.push(User { name, password_hash, roles, generation: 0 });
        }
        let users = Users { is_enabled: true, revision, users, roles: Vec::new() };
        self.step(Action::Users(users)).await?;
        if self.open_revision().await?.is_some() {
            return Err(Fault::new(Kind::Raced, "another command has changed its users"));
        }
        self.closed.notify_one();
        Ok(())
    }

    /// The revision of the users in the store of the new cluster, if that demands no login. The API shows one more.
    async fn open_revision(&self) -> Result<Option<u64>, Fault> {
        let open = status(&self.target).await?.filter(|(is_enabled, _)| !is_enabled);
        Ok(open.map(|(_, revision)| revision.saturating_sub(1)))
    }
}
