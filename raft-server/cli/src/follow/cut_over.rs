//! The last comparison, after which the new cluster takes writes.

use std::ops::RangeInclusive;
use std::time::Duration;

use raft_server_etcd_client::methods::ALARM;
use raft_server_operations::terminal::stderr::note;
use raft_server_store::etcd_types::Error;
use raft_server_store::etcd_types::etcd::alarm_request::AlarmAction;
use raft_server_store::etcd_types::etcd::{AlarmMember, AlarmRequest, AlarmType};
use raft_server_store::etcd_types::follow::Finish;
use raft_server_store::etcd_types::follow::step::Action;
use tokio::time::{Instant, timeout};

use super::client::Client;
use super::compare::Extent;
use super::fault::{Fault, Kind, again, again_unless_silent};
use super::leases::{Leases, Ttls};
use super::sides::Sides;
use super::users::Rights;

/// The fence waits until catching up takes less than this, or was done so often.
const ROUND_TIME_MAX: Duration = Duration::from_secs(1);
const ROUNDS_MAX: u32 = 4;
/// How long the look at the source after the cut-over may take.
const LAST_LOOK_TIME_MAX: Duration = Duration::from_secs(2);
/// The members that the alarms of fences name: "moved" in ASCII, and three random bytes. So a command that fails clears
/// neither the alarm of a real member, nor the fence behind which another command finishes.
const FENCE_MEMBERS: RangeInclusive<u64> = 0x6d6f_7665_6400_0000..=0x6d6f_7665_64ff_ffff;

/// What the source had, and the revision up to which the sides are compared.
pub(super) struct Seen {
    revision: i64,
    leases: Leases,
    rights: Rights,
}

/// What both sides have.
#[derive(Clone, Copy, Debug)]
pub(super) struct Equal {
    pub(super) revision: i64,
    pub(super) keys: i64,
    pub(super) leases: usize,
    pub(super) users: usize,
    pub(super) roles: usize,
}

impl Sides {
    /// Copies what the source has now, and compares the keys.
    pub(super) async fn catch_up(&self, extent: Extent, ttls: Ttls) -> Result<Seen, Fault> {
        let rights = self.copy_differing_users().await?;
        let reached = self.state().await?.revision;
        self.copy_revisions(self.source_revision_from(reached).await?).await?;
        let (revision, leases) = tokio::try_join!(self.compare(extent), self.copy_leases(ttls))?;
        Ok(Seen { revision, leases, rights })
    }

    /// Returns what has moved, and the time from the beginning of the last comparison.
    pub(super) async fn cut_over(&self) -> Result<(Equal, Duration), Fault> {
        if let Some(alarm) = alarms(&self.target).await?.first() {
            let message = format!(
                "the new cluster has the alarm {} of member {}: remove its cause, run `etcdctl alarm disarm` there, \
                 and repeat the command",
                alarm.alarm().as_str_name(),
                alarm.member_id
            );
            return Err(Fault::new(Kind::Lasting, message));
        }
        again(async || self.copy_uncounted_users().await).await?;
        for _ in 0..ROUNDS_MAX {
            let began = Instant::now();
            again(async || self.catch_up(Extent::Changes, Ttls::OfNew).await).await?;
            if began.elapsed() < ROUND_TIME_MAX {
                break;
            }
        }
        let began = Instant::now();
        let equal = self.finish_behind_fence().await?;
        let pause = began.elapsed();
        match timeout(LAST_LOOK_TIME_MAX, self.source.revision()).await {
            Ok(Ok(newest)) if newest != equal.revision => {
                let message = format!(
                    "the cut-over is finished at revision {}, but the source was written to since, up to revision \
                     {newest}: stop what writes there. The new cluster lacks these writes",
                    equal.revision
                );
                Err(Fault::new(Kind::Lasting, message))
            }
            Ok(_) | Err(_) => Ok((equal, pause)),
        }
    }

    async fn finish_behind_fence(&self) -> Result<Equal, Fault> {
        note(
            "stopping the writes at the source, whose clients get `corrupt cluster`; `etcdctl alarm disarm` there \
             would permit them again",
        );
        let (member, mut may_be_finished) = (fastrand::u64(FENCE_MEMBERS), false);
        // The next run waits for a slow member before its fence, while clients can write.
        self.source.stalls.end_patience();
        self.target.stalls.end_patience();
        let finished = async {
            self.fence(AlarmAction::Activate, member).await?;
            again_unless_silent(async || self.finish(&mut may_be_finished).await).await
        };
        let fault = match finished.await {
            Ok(equal) => return Ok(equal),
            Err(fault) => fault,
        };
        // Never may both sides take writes.
        let source = if may_be_finished || fault.is(&Error::not_following()) {
            "the source stays fenced".to_owned()
        } else {
            self.lift_fence(member).await.map_or_else(
                |fault| format!("the source may still be fenced, so run `etcdctl alarm disarm` there: {fault}"),
                str::to_owned,
            )
        };
        Err(Fault::new(Kind::Lasting, format!("{fault}; {source}")))
    }

    /// Returns what holds for the source afterwards.
    async fn lift_fence(&self, member: u64) -> Result<&'static str, Fault> {
        self.fence(AlarmAction::Deactivate, member).await?;
        let others = alarms(&self.source).await?;
        Ok(if others.iter().any(|it| FENCE_MEMBERS.contains(&it.member_id)) {
            "the source stays fenced by another run of this command"
        } else {
            "the source takes writes again"
        })
    }

    async fn fence(&self, action: AlarmAction, member_id: u64) -> Result<(), Fault> {
        let (action, alarm) = (action.into(), AlarmType::Corrupt.into());
        let request = AlarmRequest { action, member_id, alarm };
        self.source.call(ALARM, &request).await.map(drop)
    }

    async fn finish(&self, may_be_finished: &mut bool) -> Result<Equal, Fault> {
        let seen = self.catch_up(Extent::Changes, Ttls::OfAll).await?;
        // The step fails if the new cluster changes after this state, so the state is read before its users.
        let (state, leases) = self.state_and_leases().await?;
        let rights = Rights::of(&self.target).await?;
        let equal = self.count(&seen).await?;
        self.check_unchanged(&seen).await?;
        if leases != seen.leases || !seen.rights.are_in(&rights) {
            return Err(Fault::new(Kind::Raced, "the leases or the users of the two sides differ"));
        }
        let finish = Finish { revision: seen.revision, generation: state.generation };
        match self.step(Action::Finish(finish)).await {
            Ok(()) => Ok(equal),
            // An earlier attempt of the call has taken effect.
            Err(fault) if fault.is(&Error::not_following()) => Ok(equal),
            Err(fault) if fault.kind == Kind::Raced => Err(fault),
            Err(fault) => {
                *may_be_finished = true;
                let message =
                    format!("the cut-over may be finished or not, so repeat the command: {fault}");
                Err(Fault::new(Kind::Lasting, message))
            }
        }
    }

    /// Compares the numbers of keys.
    pub(super) async fn count(&self, seen: &Seen) -> Result<Equal, Fault> {
        Ok(Equal {
            revision: seen.revision,
            keys: self.compare_counts(seen.revision).await?,
            leases: seen.leases.len(),
            users: seen.rights.users.len(),
            roles: seen.rights.roles.len(),
        })
    }

    async fn check_unchanged(&self, seen: &Seen) -> Result<(), Fault> {
        let (rights, leases) = tokio::try_join!(Rights::of(&self.source), self.source_leases())?;
        let newest = self.source.revision().await?;
        let change = if newest != seen.revision {
            format!("it is at revision {newest}, not {}", seen.revision)
        } else if !leases.iter().eq(seen.leases.keys()) {
            "a lease was granted or has ended".to_owned()
        } else if rights != seen.rights {
            "its users or roles have changed".to_owned()
        } else {
            return Ok(());
        };
        let message = format!(
            "the source was written to after the last comparison: {change}. The new cluster still follows: find \
             what has disarmed the source's alarm, and repeat the command"
        );
        Err(Fault::new(Kind::Lasting, message))
    }
}

async fn alarms(client: &Client) -> Result<Vec<AlarmMember>, Fault> {
    let request = AlarmRequest { action: AlarmAction::Get.into(), ..AlarmRequest::default() };
    Ok(client.call(ALARM, &request).await?.alarms)
}
