//! Hashes and verifies passwords, on another thread and one at a time.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bcrypt::{HashParts, Version};
use raft_server_port::budgets::{ByIdentity, Fit};
use raft_server_store::access::LOCKED;
use raft_server_store::etcd_types::{Code, Error};
use tokio::sync::Semaphore;

use crate::service::read_threads::ReadThreads;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::kv::services::passwords";

/// The cost of new hashes: about 70 ms.
const COST: u32 = 10;
/// The highest cost of a hash that a client provides. Each step doubles the time of a login.
const COST_MAX: u32 = 14;
/// Passwords of one identity that are ahead of that of another identity. Further ones wait behind these.
const WAITING_MAX: usize = 2;
/// Verified for an unknown user, so that the time of a refusal does not show which users exist.
const NO_HASH: &str = "$2a$10$......................F0XAZ5RHt5UsX7NC5KmrtQK2bX4yXpK";

pub(crate) struct Passwords {
    threads: ReadThreads,
    turn: Arc<Semaphore>,
    waiting: ByIdentity,
}

impl Passwords {
    pub(crate) fn new(threads: ReadThreads) -> Self {
        Self { threads, turn: Arc::new(Semaphore::new(1)), waiting: ByIdentity::new(WAITING_MAX) }
    }

    pub(crate) async fn hash(&self, identity: &str, password: String) -> Result<String, Error> {
        let version = if is_blank(&password) { Version::TwoB } else { Version::TwoA };
        let hashed = self.run(identity, || bcrypt::hash_with_result(password, COST)).await?;
        Ok(hashed.map_err(|error| Error::unavailable(&error))?.format_for_version(version))
    }

    /// No password matches an empty hash, or that of a locked account.
    ///
    /// Releases up to 0.1.2 store an emptied password as its hash of version 2a, which looks like that of a user who
    /// was added with an empty password. So only a hash of another version admits an empty password.
    pub(crate) async fn verify(
        &self,
        identity: &str,
        user: &str,
        password: String,
        hash: String,
    ) -> Result<bool, Error> {
        let has_hash = !hash.is_empty() && hash != LOCKED;
        let may_be_emptied = is_blank(&password) && hash.starts_with("$2a$");
        let verify = move || bcrypt::verify(password, if has_hash { &hash } else { NO_HASH });
        let is_right = self.run(identity, verify).await?.unwrap_or(false) && has_hash;
        if is_right && may_be_emptied {
            tracing::warn!(
                target: TARGET,
                user,
                "refused an empty password that etcd or a release up to 0.1.2 has stored: set another password. To \
                 log in for that, start one member with its earlier release"
            );
        }
        Ok(is_right && !may_be_emptied)
    }

    async fn run<T: Send + 'static>(
        &self,
        identity: &str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let _place = self.waiting.of(identity).wait(1, Fit::Whole).await;
        let turn = Arc::clone(&self.turn).acquire_owned().await.map_err(|_| Error::STOPPED)?;
        // The turn lasts as long as the work, even if the caller leaves.
        self.threads.block_on(move || (work(), turn).0).await.ok_or(Error::STOPPED)
    }
}

/// Whether bcrypt takes a password for the empty one: it repeats the password and a zero up to 72 bytes.
fn is_blank(password: &str) -> bool {
    password.bytes().take(72).all(|byte| byte == 0)
}

/// The hash that a client has computed and encoded in base64.
pub(crate) fn provided_hash(encoded: &str) -> Result<String, Error> {
    let decoded = BASE64_STANDARD.decode(encoded);
    let hash = decoded.ok().and_then(|decoded| String::from_utf8(decoded).ok());
    let is_usable =
        |hash: &String| hash.parse().is_ok_and(|it: HashParts| it.get_cost() <= COST_MAX);
    hash.filter(is_usable).ok_or_else(|| {
        let text = format!(
            "hashedPassword must be a bcrypt hash in base64, with a cost of at most {COST_MAX}"
        );
        Error::new(Code::InvalidArgument, text)
    })
}
