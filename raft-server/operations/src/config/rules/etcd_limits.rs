//! The rules for the size of requests of etcd's API.
//!
//! Only the member that receives a request checks these limits. Every release applies a committed command of any size.

use raft_server_port::options::ServiceOptions;

use super::findings::{Findings, Problem};
use crate::config::defaults::{ETCD_REQUEST_BYTES_MAX, ETCD_TXN_OPERATIONS_MAX};
use crate::config::settings::Settings;

/// What a session adds to a command, and more.
const SESSION_BYTES: u64 = 64;

/// Sets the limits of the services.
pub(super) fn limit(settings: &Settings, options: &mut ServiceOptions, findings: &mut Findings) {
    let mut within = |key, value: u64, value_max| {
        if !(1..=value_max).contains(&value) {
            findings.problems.push(Problem::OutOfRange { key, value, value_max });
        }
        usize::try_from(value.min(value_max)).unwrap_or(usize::MAX)
    };
    if let Some(operations) = settings.etcd_txn_operations_max {
        let operations_max = ETCD_TXN_OPERATIONS_MAX as u64;
        options.txn_operations_max =
            within("etcd_txn_operations_max", operations as u64, operations_max);
    }
    let Some(request) = settings.etcd_request_bytes_max else { return };
    options.request_bytes_max = within("etcd_request_bytes_max", request.0, ETCD_REQUEST_BYTES_MAX);
    let needed = command_bytes(settings);
    if settings.limit_command_bytes.is_some_and(|command| command.0 < needed) {
        findings.problems.push(Problem::RequestAboveCommand(needed));
    }
}

/// The `limit_command_bytes` that the longest request needs; zero if its limit is not set.
pub(super) fn command_bytes(settings: &Settings) -> u64 {
    settings.etcd_request_bytes_max.map_or(0, |it| it.0.min(ETCD_REQUEST_BYTES_MAX) + SESSION_BYTES)
}

#[cfg(test)]
mod tests {
    use super::super::raft::raft;
    use super::*;

    #[test]
    fn limits_are_bounded_and_fit_into_a_command() {
        for (text, problem) in [
            ("etcd_request_bytes_max = '15MiB'\netcd_txn_operations_max = 65536", ""),
            ("etcd_request_bytes_max = '32MiB'", "etcd_request_bytes_max is 33554432, but"),
            ("etcd_txn_operations_max = 0", "etcd_txn_operations_max is 0, but"),
            ("etcd_request_bytes_max = '4MiB'\nlimit_command_bytes = '4MiB'", "at least 4194368"),
        ] {
            let (settings, mut findings) = (toml::from_str(text).unwrap(), Findings::default());
            raft(&settings, &mut findings);
            limit(&settings, &mut ServiceOptions::default(), &mut findings);
            let found: Vec<_> = findings.problems.iter().map(ToString::to_string).collect();
            assert_eq!(found.len(), usize::from(!problem.is_empty()), "{found:?}");
            assert!(found.concat().contains(problem), "{found:?}");
        }
    }
}
