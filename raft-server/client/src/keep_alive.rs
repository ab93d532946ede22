//! Renews a lease, and knows until when it certainly exists.

use std::time::Duration;

use raft_server_protocol::wire::{Call, LeaseId};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::error::{Error, Loss};
use crate::handle::Client;
use crate::leases::Lease;

/// The least time from one attempt of a renewal to the next.
const ATTEMPT_TIME_MIN: Duration = Duration::from_millis(100);
/// The longest time that is relied on: a node may state any.
const TIME_MAX: Duration = Duration::from_secs(86_400);

/// Renews a lease after three tenths of its time, until this is dropped or the lease is lost.
///
/// The lease counts as lost once nine tenths of its time have passed since a successful renewal began. That is before
/// the cluster lets it expire. A loss is final.
#[derive(Debug)]
pub struct KeepAlive {
    lease: LeaseId,
    state: watch::Receiver<State>,
    _renewing: JoinSet<()>,
}

/// The last renewal, or why the lease is lost.
type State = Result<Lease, Loss>;

impl Client {
    /// Renews a lease in a task of its own. Needs a Tokio runtime.
    #[must_use]
    pub fn keep_alive(&self, lease: Lease) -> KeepAlive {
        let (sender, state) = watch::channel(Ok(lease));
        let (client, mut renewing) = (self.clone(), JoinSet::new());
        renewing.spawn(async move {
            let loss = renew(&client, lease, &sender).await;
            sender.send_modify(|state| *state = Err(loss));
        });
        KeepAlive { lease: lease.id, state, _renewing: renewing }
    }
}

impl KeepAlive {
    /// The lease.
    #[must_use]
    pub const fn lease(&self) -> LeaseId {
        self.lease
    }

    /// Whether the lease cannot have expired. It reads the clock, so it is right after a pause of the process too,
    /// and on Linux after a suspension of the machine.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.state.borrow().as_ref().is_ok_and(|lease| !lease.time_held().is_zero())
    }

    /// Waits until the lease is lost.
    pub async fn lost(&self) -> Loss {
        let mut state = self.state.clone();
        let lost = state.wait_for(Result::is_err).await.ok().and_then(|state| state.clone().err());
        lost.unwrap_or_else(|| Loss::NotRenewed { reason: "the runtime has shut down".to_owned() })
    }
}

impl Lease {
    fn tenths(&self, tenths: u32) -> Duration {
        self.time_to_live.min(TIME_MAX) * tenths / 10
    }

    /// For how long it still counts as held.
    fn time_held(&self) -> Duration {
        self.since.until_age(self.tenths(9))
    }
}

async fn renew(client: &Client, mut lease: Lease, state: &watch::Sender<State>) -> Loss {
    loop {
        let mut reason = "no node has responded, or this process was paused".to_owned();
        let renewal = async {
            sleep(lease.since.until_age(lease.tenths(3))).await;
            loop {
                // A node that does not get on with it must leave time for another one.
                let began = Instant::now();
                let deadline = client.caller.deadline().min(began + lease.tenths(2));
                match client.lease(Call::Renew(lease.id), deadline).await {
                    Ok(renewed) => return Some(renewed),
                    Err(Error::NoSuchLease(_)) => return None,
                    Err(error) => reason = error.to_string(),
                }
                sleep_until(began + ATTEMPT_TIME_MIN).await;
            }
        };
        let renewed = timeout(lease.time_held(), renewal).await;
        lease = match renewed {
            // Otherwise `is_held` may have been false meanwhile.
            Ok(Some(renewed)) if !lease.time_held().is_zero() => renewed,
            Ok(None) => return Loss::Ended,
            Ok(Some(_)) | Err(_) => return Loss::NotRenewed { reason },
        };
        state.send_modify(|state| *state = Ok(lease));
    }
}
