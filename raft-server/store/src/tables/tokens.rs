//! The tokens of clients that have logged in.
//!
//! They are in memory only and decide no command: a client whose token is unknown logs in again.
//!
//! Each node counts the idle time with its own monotonic clock, from when it applies the login. A node that catches up
//! applies old logins, so it counts from when it was last up to date, and drops them if it has not been since its start.

use std::collections::{HashMap, VecDeque};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::etcd_types::store::{Account, Login};

/// The oldest tokens are forgotten beyond this.
const TOKENS_MAX: usize = 100_000;

/// The simple tokens of logins, in memory.
#[derive(Default, Debug)]
pub struct Tokens {
    /// With the time of the last use at this node.
    by_digest: HashMap<Bytes, (Account, Mutex<Instant>)>,
    by_age: VecDeque<Bytes>,
    current_until: Mutex<Option<Instant>>,
}

impl Tokens {
    /// Logins that are applied until this time are new ones.
    pub fn set_current_until(&self, until: Instant) {
        let mut current_until = lock(&self.current_until);
        *current_until = current_until.max(Some(until));
    }

    pub(crate) fn insert(&mut self, login: &Login, now: Instant) {
        let Some(account) = login.account.clone() else { return };
        let Some(current_until) = *lock(&self.current_until) else { return };
        let digest = Bytes::copy_from_slice(&login.digest);
        self.by_digest.insert(digest.clone(), (account, Mutex::new(now.min(current_until))));
        self.by_age.push_back(digest);
        if self.by_age.len() > TOKENS_MAX
            && let Some(oldest) = self.by_age.pop_front()
        {
            self.by_digest.remove(&oldest);
        }
    }

    pub(crate) fn clear(&mut self) {
        (self.by_digest, self.by_age) = Default::default();
    }

    /// Uses a token at the time `now`. `None` if it is unknown, or was idle for more than `idle_max`.
    pub fn use_at(&self, digest: &[u8], now: Instant, idle_max: Duration) -> Option<Account> {
        let (account, used_at) = self.by_digest.get(digest)?;
        let mut used_at = lock(used_at);
        if now.saturating_duration_since(*used_at) > idle_max {
            return None;
        }
        *used_at = now.max(*used_at);
        Some(account.clone())
    }
}

fn lock<T>(time: &Mutex<T>) -> MutexGuard<'_, T> {
    time.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDLE_MAX: Duration = Duration::from_secs(10);

    fn login(digest: &'static str, issued_at: u64) -> Login {
        let account = Some(Account { user: "web".into(), generation: 4 });
        Login { account, digest: digest.into(), issued_at }
    }

    #[test]
    fn token_lasts_from_its_last_use_whatever_the_time_of_day_of_its_issuer() {
        for issued_at in [0, u64::MAX] {
            let (mut tokens, begin) = (Tokens::default(), Instant::now());
            tokens.set_current_until(begin);
            tokens.insert(&login("d", issued_at), begin);
            let is_valid = |seconds| {
                tokens.use_at(b"d", begin + Duration::from_secs(seconds), IDLE_MAX).is_some()
            };
            assert_eq!(tokens.use_at(b"other", begin, IDLE_MAX), None);
            assert_eq!([10, 20, 31, 32].map(is_valid), [true, true, false, false]);
        }
    }

    /// A token that has run out at the other members must not become valid at this one.
    #[test]
    fn node_that_catches_up_does_not_take_old_logins_for_new_ones() {
        let (mut tokens, begin) = (Tokens::default(), Instant::now());
        let later = begin + 2 * IDLE_MAX;
        tokens.insert(&login("replayed", 0), begin);
        assert_eq!(tokens.use_at(b"replayed", begin, IDLE_MAX), None);
        tokens.set_current_until(begin);
        tokens.insert(&login("missed", 0), later);
        assert_eq!(tokens.use_at(b"missed", later, IDLE_MAX), None);
    }
}
