//! The arguments of `bench`.

use std::num::NonZeroU32;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use clap::{Args, value_parser};
use raft_server_client::load::Rate;
use raft_server_operations::config::{Size, Span};
use raft_server_program::verbs::ClusterArgs;
use raft_server_protocol::commands::Limits;

use super::plan::{LoadSize, Plan};

const HELP: &str = "\
Without --rate this is a check: writes of 1 KiB at a fixed rate, and a verdict. It passes with 90 %
of the rate, a p99 of at most 100 ms, no request above 500 ms, and no errors.

--timeout is the time limit of each request.

The keys are deleted at the end and after Ctrl-C. Their history stays until the store is compacted.

Exit codes:
    0  the check has passed; with --rate: no request has failed
    1  any other error, such as keys that could not be deleted
    2  invalid command line
    3  the check has failed; with --rate: requests have failed
    4  the load was not begun or was stopped: no leader, no rights, too little disk space
  130  interrupted by a signal";
const OWN_LOAD: &str = "A load of your own, without a verdict";
const DURATION_MIN: Duration = Duration::from_millis(100);
const DURATION_MAX: Duration = Duration::from_secs(86_400);
const RATE_MAX: u32 = 10_000_000;

#[derive(Args, Debug)]
#[command(after_help = HELP)]
pub(crate) struct BenchArgs {
    /// Size of the check
    #[arg(long, value_enum, default_value_t, value_name = "SIZE")]
    #[arg(conflicts_with_all = ["rate", "clients", "connections", "value_size", "keys", "reads"])]
    load: LoadSize,
    /// Length of the load, such as 10s or 5m
    #[arg(long, default_value = "60s", value_parser = duration)]
    duration: Duration,
    /// The keys begin with this, followed by a random part for each run
    #[arg(long, default_value = "raft-server-bench/")]
    pub(super) prefix: String,
    /// Requests a second of all clients together, or `unlimited`
    #[arg(long, value_name = "N", value_parser = rate, help_heading = OWN_LOAD)]
    rate: Option<Rate>,
    /// Clients, each with one request in flight at most
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = count(5000))]
    #[arg(requires = "rate", help_heading = OWN_LOAD)]
    clients: usize,
    /// Connections that the clients share; at most one for each client
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = count(1000))]
    #[arg(requires = "rate", help_heading = OWN_LOAD)]
    connections: usize,
    /// Size of each value, such as 256 or 4KiB
    #[arg(long, value_name = "SIZE", default_value = "1KiB", value_parser = value_bytes)]
    #[arg(requires = "rate", help_heading = OWN_LOAD)]
    value_size: usize,
    /// Keys, of which each request takes one at random
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    #[arg(value_parser = value_parser!(u64).range(1..=100_000_000))]
    #[arg(requires = "rate", help_heading = OWN_LOAD)]
    keys: u64,
    /// Percentage of linearizable reads. If there are any, all keys are written first
    #[arg(long, value_name = "PERCENT", default_value_t = 0)]
    #[arg(value_parser = value_parser!(u64).range(0..=100))]
    #[arg(requires = "rate", help_heading = OWN_LOAD)]
    reads: u64,
    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

impl BenchArgs {
    /// The load that the arguments describe.
    pub(super) fn plan(&self) -> Plan {
        self.rate.map_or_else(
            || Plan::check(self.load, self.duration),
            |rate| Plan {
                check: None,
                rate,
                duration: self.duration,
                clients: self.clients,
                connections: self.connections.min(self.clients),
                value_bytes: self.value_size,
                keys: self.keys,
                reads_percent: self.reads,
            },
        )
    }
}

fn count(count_max: u64) -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(1..=count_max)
}

fn duration(text: &str) -> Result<Duration, String> {
    match text.parse() {
        Ok(Span(duration)) if (DURATION_MIN..=DURATION_MAX).contains(&duration) => Ok(duration),
        Ok(_) => Err("the duration must be 100ms to 1440m".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

fn rate(text: &str) -> Result<Rate, String> {
    match text.parse::<NonZeroU32>() {
        Ok(rate) if rate.get() <= RATE_MAX => Ok(Rate::PerSecond(rate)),
        Err(_) if text == "unlimited" => Ok(Rate::Unlimited),
        Ok(_) | Err(_) => Err(format!("write a number from 1 to {RATE_MAX}, or `unlimited`")),
    }
}

fn value_bytes(text: &str) -> Result<usize, String> {
    let Size(bytes) = text.parse::<Size>().map_err(|error| error.to_string())?;
    let bytes_max = Limits::default().value_bytes_max;
    let bytes = usize::try_from(bytes).ok().filter(|bytes| *bytes <= bytes_max);
    bytes.ok_or_else(|| format!("a value has at most {bytes_max} bytes"))
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    fn plan(arguments: &str) -> Option<Plan> {
        let command = BenchArgs::augment_args(Command::new("bench").no_binary_name(true));
        let matches = command.try_get_matches_from(arguments.split_whitespace()).ok()?;
        Some(BenchArgs::from_arg_matches(&matches).unwrap().plan())
    }

    /// A cluster in production gets an unlimited load only on request, and no flag is ignored.
    #[test]
    fn load_of_the_user_needs_a_rate_and_is_no_check() {
        assert_eq!(plan("").unwrap().check, Some(LoadSize::S));
        let own = plan("--rate unlimited --clients 2").unwrap();
        assert_eq!((own.check, own.rate, own.connections), (None, Rate::Unlimited, 2));
        for wrong in [
            "--clients 2",
            "--load m --rate 5",
            "--load m --reads 5",
            "--rate 0",
            "--rate 5 --clients 0",
            "--rate 5 --keys 0",
            "--rate 5 --reads 101",
            "--rate 5 --value-size 2MiB",
            "--duration 0s",
        ] {
            assert!(plan(wrong).is_none(), "{wrong}");
        }
    }
}
