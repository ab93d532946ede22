//! The rules for the time and the date that the library gives a state machine with a context.

use std::time::{Duration, UNIX_EPOCH};

use raft_server_node::typed::Context;

use super::finding::{Broken, Finding};
use super::history::deadline;
use super::ledger::{Entry, Ledger};
use super::subject::Subject;
use crate::simulation::FIRST_DATE;

/// Far more than a run lasts, and far less than a wrong clock is off.
const DATE_ERROR_MAX: Duration = Duration::from_secs(24 * 3_600);

pub(super) fn check(subject: &Subject, ledger: &Ledger) -> Result<(), Finding> {
    let (percent, jumps) = ledger.clock_gain;
    let counted = |real: Duration| real.mul_f64(f64::from(percent.max(100)) / 100.0);
    let mut last = None::<&Context>;
    // The command after which the least time may pass, and when its client began.
    let mut strictest = None::<(&Entry, Duration, Duration)>;
    for (entry, context) in ledger.log.values().filter_map(|it| Some((it, it.context.as_ref()?))) {
        let (time, index) = (context.time(), entry.id.index);
        let broken =
            |rule: &str, observed| Err(Finding::new(Broken::Run(rule.into()), observed, entry.at));
        if let Some(last) = last.replace(context).filter(|last| last.time() > time) {
            return broken(
                "the time never falls",
                format!("{:?}, and {time:?} at entry {index}", last.time()),
            );
        }
        let limit = |(_, time, sent): (_, Duration, Duration)| {
            time + counted(entry.at.time.saturating_sub(sent)) + jumps + Duration::from_millis(1)
        };
        if let Some((earlier, earlier_time, sent)) = strictest.filter(|&it| time > limit(it)) {
            let observed = format!(
                "the time rose by {:?} from entry {} to entry {index}, whose client had begun {:?} before",
                time - earlier_time,
                earlier.id.index,
                entry.at.time.saturating_sub(sent),
            );
            return broken("no timer is early", observed);
        }
        let own = first_sent(subject, ledger, entry).map(|sent| (entry, time, sent));
        strictest = strictest.into_iter().chain(own).min_by_key(|&it| limit(it));
        let date = context.date().duration_since(UNIX_EPOCH).unwrap_or_default();
        // If the voters disagree about the first date, the earlier one counts. After an upgrade a clock may be wrong by then.
        let is_behind = date + DATE_ERROR_MAX < FIRST_DATE && subject.old.is_none();
        if date > FIRST_DATE + DATE_ERROR_MAX || is_behind {
            let observed =
                format!("entry {index} is dated {date:?} after the epoch, and not {FIRST_DATE:?}");
            return broken("one wrong clock does not change the date", observed);
        }
    }
    Ok(())
}

/// When the first call began that may have caused this entry. `None` if other code may have, or it is part of the setup.
fn first_sent(subject: &Subject, ledger: &Ledger, entry: &Entry) -> Option<Duration> {
    let command =
        entry.command.as_ref().filter(|_| subject.tasks.is_empty() && subject.propose.is_none())?;
    let calls =
        ledger.calls.iter().filter(|it| it.command() == Some(command) && deadline(it) > entry.at);
    calls.map(|call| call.begun.time).min().filter(|sent| !sent.is_zero())
}
