//! The tokens of clients that have logged in.
//!
//! They are in memory only and decide no command: a client whose token is unknown logs in again.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;

use crate::etcd_types::store::{Account, Login};

/// The oldest tokens are forgotten beyond this.
const TOKENS_MAX: usize = 100_000;

#[derive(Default, Debug)]
#[doc(hidden)]
pub struct Tokens {
    /// With the time of the last use at this node, in seconds since 1970.
    by_digest: HashMap<Bytes, (Account, AtomicU64)>,
    by_age: VecDeque<Bytes>,
}

impl Tokens {
    pub(crate) fn insert(&mut self, login: &Login) {
        let Some(account) = login.account.clone() else { return };
        let digest = Bytes::copy_from_slice(&login.digest);
        self.by_digest.insert(digest.clone(), (account, AtomicU64::new(login.issued_at)));
        self.by_age.push_back(digest);
        if self.by_age.len() > TOKENS_MAX
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.by_digest.remove(&oldest);
        }
    }

    /// Uses a token at the time `now`. `None` if it is unknown, or was idle for more than `idle_max` seconds.
    pub fn use_at(&self, digest: &[u8], now: u64, idle_max: u64) -> Option<Account> {
        let (account, used_at) = self.by_digest.get(digest)?;
        if now.saturating_sub(used_at.load(Ordering::Relaxed)) > idle_max {
            return None;
        }
        used_at.fetch_max(now, Ordering::Relaxed);
        Some(account.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn token_lasts_from_its_last_use() {
        let mut tokens = Tokens::default();
        let account = Some(Account { user: "web".into(), generation: 4 });
        tokens.insert(&Login { account: account.clone(), digest: "d".into(), issued_at: 100 });
        assert_eq!(tokens.use_at(b"other", 100, 10), None);
        assert_eq!(tokens.use_at(b"d", 110, 10), account);
        assert_eq!(tokens.use_at(b"d", 120, 10), account);
        assert_eq!(tokens.use_at(b"d", 131, 10), None);
        assert_eq!(tokens.use_at(b"d", 132, 10), None, "a refused use does not renew it");
    }
}
