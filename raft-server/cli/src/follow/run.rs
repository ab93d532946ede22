//! The three commands that reach both sides, and what they print.

use std::time::{Duration, Instant};

use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::process::signals::Signals;
use raft_server_operations::terminal::stderr::note;
use raft_server_store::etcd_types::Error;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::args::SidesArgs;
use super::compare::Extent;
use super::cut_over::Equal;
use super::fault::{Fault, Kind, again};
use super::lag::Samples;
use super::leases::Ttls;
use super::sides::Sides;
use crate::output::{Format, print_json, print_text};

/// The pause between two lines, and that after a fault.
const SECOND: Duration = Duration::from_secs(1);
/// The pause between two comparisons, and between two looks at what has no events.
const INTERVAL: Duration = Duration::from_secs(2);
/// The pause between two looks at whether the source has enabled authentication.
const CLOSING_INTERVAL: Duration = Duration::from_millis(200);
/// The shortest pause after reading every user and role of the source.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(10);
/// Copying users is work for the source. The pause after it is so many times as long, up to a limit.
const USERS_PAUSE_FACTOR: u32 = 10;
const USERS_PAUSE_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Task {
    Follow,
    Compare,
    Finish,
}

/// Runs until the task is done, or a signal arrives.
pub(crate) fn run(args: SidesArgs, task: Task, format: Format) -> Result<(), Failure> {
    let failed = |error| Failure::new(Exit::Failure, format!("cannot start the runtime: {error}"));
    let sides = args.load()?;
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(failed)?;
    runtime.block_on(async {
        let mut signals = Signals::install().map_err(failed)?;
        tokio::select! {
            done = work_and_close(&sides, task, format) => done.map_err(|fault| Failure::new(Exit::Failure, fault)),
            name = signals.next() => match task {
                Task::Follow => Ok(()),
                Task::Finish => {
                    let message = format!("interrupted by {name}, and the source may be fenced: repeat the command");
                    Err(Failure::new(Exit::Failure, message))
                }
                Task::Compare => {
                    Err(Failure::new(Exit::Failure, format!("interrupted by {name}: repeat the command")))
                }
            },
        }
    })
}

/// The work fails if the source has enabled authentication, and the command has no login for it.
async fn work_and_close(sides: &Sides, task: Task, format: Format) -> Result<(), Fault> {
    let Err(fault) = Box::pin(work(sides, task, format)).await else { return Ok(()) };
    if !matches!(fault.kind, Kind::Unreachable | Kind::Differs)
        && sides.state().await.is_ok()
        && let Err(unclosed) = again(async || sides.close_if_protected().await).await
    {
        note(unclosed);
    }
    Err(fault)
}

async fn work(sides: &Sides, task: Task, format: Format) -> Result<(), Fault> {
    again(async || sides.check().await).await?;
    match task {
        Task::Follow => {
            let fault = follow(sides, format).await;
            if !fault.is(&Error::not_following()) {
                return Err(fault);
            }
            sides.target.forget_keeper();
            note("the cut-over is finished");
            Ok(())
        }
        Task::Compare => {
            let compare =
                async || sides.count(&sides.catch_up(Extent::AllKeys, Ttls::OfAll).await?).await;
            print_equal(again(compare).await?, None, format)
        }
        Task::Finish => {
            let (equal, pause) = sides.cut_over().await?;
            sides.target.forget_keeper();
            print_equal(equal, Some(pause), format)
        }
    }
}

/// Each part goes on while another one waits or fails.
async fn follow(sides: &Sides, format: Format) -> Fault {
    let (mut compacted, mut samples, mut shown) = (1, Samples::default(), None);
    let mut first = None;
    let revisions = repeat(async || {
        // A restore of the source ends the watch.
        let reached = sides.state().await?.revision;
        if reached > *first.get_or_insert(reached) {
            sides.compare_copied(reached).await?;
        }
        sides.copy_revisions(i64::MAX).await.map(|()| SECOND)
    });
    let comparisons = repeat(async || sides.compare(Extent::Changes).await.map(|_| INTERVAL));
    let leases = repeat(async || sides.copy_leases(Ttls::OfNew).await.map(|_| INTERVAL));
    let compactions = repeat(async || {
        compacted = sides.copy_compaction(compacted).await?;
        Ok(INTERVAL)
    });
    let users = repeat(async || {
        let began = Instant::now();
        let shortest = if sides.copy_changed_users().await? { INTERVAL } else { RIGHTS_INTERVAL };
        let pause = (began.elapsed() * USERS_PAUSE_FACTOR).clamp(shortest, USERS_PAUSE_MAX);
        let _ = timeout(pause, sides.closed.notified()).await;
        Ok(Duration::ZERO)
    });
    let closing = repeat(async || sides.close_if_protected().await.map(|()| CLOSING_INTERVAL));
    let lines = repeat(async || {
        let (of_source, state) = (sides.source.revision().await?, sides.state().await?);
        if of_source < state.revision {
            sides.source_revision_from(state.revision).await?;
        }
        let lag = samples.add(Instant::now(), of_source, state.revision, state.compared_revision);
        if shown.replace(lag) != Some(lag) {
            print(&json!(lag), &lag.to_string(), format)?;
        }
        Ok(SECOND)
    });
    tokio::select! {
        fault = revisions => fault,
        fault = comparisons => fault,
        fault = leases => fault,
        fault = compactions => fault,
        fault = users => fault,
        fault = closing => fault,
        fault = lines => fault,
    }
}

/// Repeats work, which returns the pause after it, until a fault lasts.
async fn repeat(mut work: impl AsyncFnMut() -> Result<Duration, Fault>) -> Fault {
    loop {
        let pause = match work().await {
            Ok(pause) => pause,
            Err(fault) if fault.may_pass() || fault.kind == Kind::Unreachable => {
                note(format_args!("{fault}; trying again"));
                SECOND
            }
            Err(fault) => return fault,
        };
        sleep(pause).await;
    }
}

/// `pause`: that of the cut-over, if it is finished.
fn print_equal(equal: Equal, pause: Option<Duration>, format: Format) -> Result<(), Fault> {
    let Equal { revision, keys, leases, users, roles } = equal;
    let mut value = json!({ "revision": revision, "keys": keys, "leases": leases, "users": users, "roles": roles });
    let rest = format!("{leases} leases, {users} users and {roles} roles");
    let Some(pause) = pause else {
        let text = format!(
            "both sides have the same {keys} keys at revision {revision}; {rest} are copied"
        );
        return print(&value, &text, format);
    };
    value["seconds"] = pause.as_secs_f64().into();
    let text = format!(
        "the cut-over is finished after {:.2} s, at revision {revision} with {keys} keys, {rest}; give the URLs of \
         the new cluster to the clients, and stop the source",
        pause.as_secs_f64()
    );
    print(&value, &text, format)
}

fn print(value: &serde_json::Value, text: &str, format: Format) -> Result<(), Fault> {
    let printed = if format == Format::Json { print_json(value) } else { print_text(text) };
    printed.map_err(|failure| Fault::new(Kind::Lasting, failure))
}
