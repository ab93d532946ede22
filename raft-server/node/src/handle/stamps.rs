//! Stamps the entries of a machine with a context, and proposes the ticks in which its timers fire.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;

use raft_core::ports::NotSent;
use raft_core::{NodeId, Refusal, Term};
use tokio::sync::oneshot::Receiver;
use tokio::time::{sleep, timeout};

use super::node_handle::NodeHandle;
use crate::clock::nanos;
use crate::error::ProposeError;
use crate::mailbox::{ClockReadings, HostMessage, LeaderRequest};
use crate::managed::clock::{Dates, Stamp, majority_dates};
use crate::managed::envelope::Timing;
use crate::managed::timekeeping::{LeaderTime, Survey, Timekeeping};

/// How long the response of a member is expected.
const RESPONSE_TIME_MAX: Duration = Duration::from_secs(1);

/// A survey waits no longer for further voters once a majority has responded without agreeing.
const DISAGREEMENT_WAIT: Duration = Duration::from_millis(200);

/// Dates that are this close agree.
const AGREEMENT: Duration = Duration::from_secs(1);

/// How long the result of a survey is used.
const SURVEY_LIFE: Duration = Duration::from_secs(5);

/// The least time between two ticks, and the time after a tick or a survey that has failed.
const TICK_PAUSE: Duration = Duration::from_millis(10);
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// `None` from a member of release 0.1.3.
type Response = Receiver<Option<ClockReadings>>;

impl NodeHandle {
    /// A time that the leader has had during this call. A timer that counts from it is not early for the caller.
    pub(crate) async fn stamp(&self, keeping: &Timekeeping) -> Result<Stamp, ProposeError> {
        if self.shared().mailbox.is_stopping() {
            return Err(ProposeError::Stopped);
        }
        let begun = keeping.now();
        self.leadership().leader.ok_or(Refusal::NoLeader)?;
        let survey = self.recent_survey(keeping).await;
        let (term, time) = self.time_of_leader(keeping, begun).await?;
        let age = keeping.now().saturating_sub(survey.begun);
        let dates = survey.dates.map(|dates| dates.map(|it| it.saturating_add(age)));
        let dates = dates.map(|[earliest, latest]| Dates { earliest, latest, age });
        if dates.is_none() && !keeping.has_date() {
            return Err(Refusal::NotReady.into());
        }
        Ok(Stamp { term, time, dates })
    }

    /// Proposes a tick whenever this node leads and one is due.
    pub(crate) fn tick_as_leader(&self) {
        let Some(view) = self.shared().managed.clone() else { return };
        let Some(host) = view.timekeeping().and_then(|it| it.host.get()).cloned() else { return };
        let (handle, shared) = (self.downgrade(), self.shared());
        let (mut leading, mut stopped) = (shared.leading.subscribe(), shared.stopped.subscribe());
        let tick = async move {
            while let Some(keeping) = view.timekeeping() {
                let term = *leading.borrow_and_update();
                let left = term.and_then(|term| keeping.until_tick(term));
                if let (Some(term), Some(Duration::ZERO)) = (term, left) {
                    let Some(node) = handle() else { return };
                    let pause =
                        node.tick(keeping, term).await.map_or(FAILURE_PAUSE, |()| TICK_PAUSE);
                    drop(node);
                    sleep(pause).await;
                    continue;
                }
                tokio::select! {
                    biased;
                    changed = leading.changed() => if changed.is_err() { return },
                    () = keeping.changed.notified(), if term.is_some() => {}
                    () = sleep(left.unwrap_or_default()), if left.is_some() => {}
                }
            }
        };
        host.spawn(async move {
            tokio::select! {
                biased;
                _ = stopped.wait_for(Option::is_some) => {}
                () = tick => {}
            }
        });
    }

    async fn tick(&self, keeping: &Timekeeping, term: Term) -> Result<(), ProposeError> {
        let timing = Timing { stamp: Some(self.stamp(keeping).await?), caller: None };
        self.propose_in_term(term, timing.around(&[])).await.map(drop)
    }

    async fn time_of_leader(
        &self,
        keeping: &Timekeeping,
        begun: u64,
    ) -> Result<(Term, u64), Refusal> {
        if let Some(term) = self.shared().leading.get() {
            return Ok((term, keeping.time_as_leader(term).ok_or(Refusal::NotReady)?));
        }
        let mut last = keeping.leader_time.lock().await;
        // Only a question that was sent after the call began tells a time within it.
        if last.is_none_or(|it| it.asked <= begun) {
            let (asked, mut leadership) = (keeping.now(), self.subscribe());
            let leader = leadership.borrow_and_update().leader.ok_or(Refusal::NoLeader)?;
            let response = match self.ask_for_clocks(keeping, leader) {
                Ok(response) => timeout(RESPONSE_TIME_MAX, response),
                Err(NotSent::Unsupported) => return Err(Refusal::NotLeader { leader }),
                Err(NotSent::Unreachable) => return Err(Refusal::NotReady),
            };
            let time = tokio::select! {
                biased;
                response = response => response.ok().and_then(|it| it.ok()??.time),
                _ = leadership.changed() => None,
            };
            *last = Some(LeaderTime { asked, time });
        }
        last.and_then(|it| it.time).ok_or(Refusal::NotReady)
    }

    async fn recent_survey(&self, keeping: &Timekeeping) -> Survey {
        let mut last = keeping.survey.lock().await;
        if let Some(survey) = last.filter(|it| keeping.now() < it.expires) {
            return survey;
        }
        let begun = keeping.now();
        let dates = self.survey(keeping, begun).await;
        let life = if dates.is_some() || keeping.has_date() { SURVEY_LIFE } else { FAILURE_PAUSE };
        *last.insert(Survey { begun, expires: keeping.now().saturating_add(nanos(life)), dates })
    }

    /// The earliest and the latest date that a majority of the voters had at the reading `begun`. A voter that cannot be
    /// asked, because of its release or its transport, does not count.
    async fn survey(&self, keeping: &Timekeeping, begun: u64) -> Option<[u64; 2]> {
        let (members, own) = (self.committed_membership(), self.identity().node);
        let own_date = nanos(keeping.host.get()?.date());
        let (mut voters, mut dates, mut responses) = (members.voters.len(), Vec::new(), Vec::new());
        for &voter in &members.voters {
            match (voter != own).then(|| self.ask_for_clocks(keeping, voter)) {
                None => dates.push(own_date),
                Some(Ok(response)) => responses.push(response),
                Some(Err(NotSent::Unsupported)) => voters -= 1,
                Some(Err(NotSent::Unreachable)) => {}
            }
        }
        loop {
            let bounds = majority_dates(&mut dates, voters);
            let wait_max = match bounds {
                Some([earliest, latest]) if latest - earliest <= nanos(AGREEMENT) => return bounds,
                // Those that do not count have responded, too.
                _ if dates.len() + members.voters.len() - voters > members.voters.len() / 2 => {
                    DISAGREEMENT_WAIT
                }
                Some(_) | None => RESPONSE_TIME_MAX,
            };
            let waited = || keeping.now().saturating_sub(begun);
            let left = wait_max.saturating_sub(Duration::from_nanos(waited()));
            match timeout(left, next_response(&mut responses)).await {
                // After a pause of this process, nobody knows when the response was made.
                Ok(Some(_)) if waited() > nanos(RESPONSE_TIME_MAX) => return bounds,
                Ok(Some(Some(readings))) => dates.push(readings.date.saturating_sub(waited() / 2)),
                Ok(Some(None)) => voters -= 1,
                Ok(None) | Err(_) => return bounds,
            }
        }
    }

    fn ask_for_clocks(&self, keeping: &Timekeeping, member: NodeId) -> Result<Response, NotSent> {
        let (term, identity) = (self.leadership().term, self.identity());
        let begun = (member != identity.node).then(|| keeping.questions.begin(member));
        let (id, response) = begun.flatten().ok_or(NotSent::Unreachable)?;
        let (incarnation, request) = (identity.incarnation, LeaderRequest::Clocks);
        let message = HostMessage::Request { id, term, incarnation, request };
        self.shared().service_messages.send_message(member, &message).map(|()| response)
    }
}

/// Removes the first response that arrives. `None` if none is expected.
async fn next_response(responses: &mut Vec<Response>) -> Option<Option<ClockReadings>> {
    poll_fn(|context| {
        for at in 0..responses.len() {
            if let Poll::Ready(response) = Pin::new(&mut responses[at]).poll(context) {
                responses.remove(at);
                return Poll::Ready(response.ok());
            }
        }
        if responses.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    })
    .await
}
