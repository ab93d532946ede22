//! `top`: the figures of the dashboard in a terminal.

use std::time::Duration;

use clap::Args;
use raft_server_operations::overview::{ClusterOverview, Level, Survey};
use raft_server_operations::process::signals::Signals;
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::cluster_args::ClusterArgs;
use super::outcome::{Ended, VerbError};
use super::{clients, status_watch};
use crate::output::{Format, Printer, Screen, top_frame};

#[derive(Args, Debug)]
pub(crate) struct TopArgs {
    /// Time between two refreshes, which rates and percentiles cover: seconds, or a time such as 500ms
    #[arg(long, value_name = "TIME", default_value = "1", value_parser = status_watch::interval)]
    pub(super) interval: Duration,
    /// Measure for one interval, print the result and end; the default unless stdout is a terminal
    #[arg(long)]
    pub(super) once: bool,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

pub(crate) async fn run(args: TopArgs) -> Result<Ended, VerbError> {
    let config = args.cluster.connection.client_config()?;
    let endpoints = config.endpoints.clone();
    let survey = Survey::new(clients::open(config)?, endpoints, args.interval);
    let format = args.cluster.output;
    let Some(screen) = Screen::open().filter(|_| !args.once && format != Format::Json) else {
        return once(survey, args.interval, Printer::new(format)).await;
    };
    let mut signals = Signals::install().map_err(VerbError::Runtime)?;
    tokio::select! {
        error = refresh(survey, args.interval, screen) => Err(VerbError::Print(error)),
        _ = signals.next() => Ok(Ended::Done),
    }
}

async fn once(mut survey: Survey, time: Duration, printer: Printer) -> Result<Ended, VerbError> {
    let mut overview = survey.take(None).await;
    if responds(&overview) {
        sleep(time).await;
        overview = survey.take(None).await;
    }
    printer.top(&overview, &failures(&survey, &overview)).map_err(VerbError::Print)?;
    match overview.leader {
        Some(_) => Ok(Ended::Done),
        None if overview.groups.is_some() && overview.verdict.level != Level::Unavailable => {
            Ok(Ended::Done)
        }
        None if responds(&overview) => Err(VerbError::NoLeader),
        None => Err(VerbError::NoResponse),
    }
}

/// Draws frames until the terminal is gone.
async fn refresh(mut survey: Survey, time: Duration, mut screen: Screen) -> std::io::Error {
    let mut ticks = interval(time);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let overview = survey.take(None).await;
        let frame = top_frame(&overview, &failures(&survey, &overview), Some(screen.size()));
        if let Err(error) = screen.draw(&frame) {
            return error;
        }
    }
}

fn responds(overview: &ClusterOverview) -> bool {
    overview.members.iter().any(|member| member.overview.is_some())
}

/// Why the endpoints do not respond, while no member is known.
fn failures(survey: &Survey, overview: &ClusterOverview) -> Vec<String> {
    let failures = survey.failures().filter(|_| overview.members.is_empty());
    failures.map(|(address, error)| format!("{address}: {error}")).collect()
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    #[test]
    fn interval_is_in_seconds_or_has_a_unit() {
        for (text, millis) in [("2", 2000), ("0.1", 100), ("2s", 2000), ("500ms", 500)] {
            let command = TopArgs::augment_args(Command::new("top"));
            let matches = command.try_get_matches_from(["top", "--interval", text]).unwrap();
            let args = TopArgs::from_arg_matches(&matches).unwrap();
            assert_eq!(args.interval, Duration::from_millis(millis), "{text}");
        }
    }
}
