//! The members of a stopped etcd elect the one with whose data the new cluster begins.
//!
//! A member promises itself only to a candidate whose log is at least as up to date as its own, so a candidate with the
//! promises of a majority of its voters has every acknowledged write (Raft §5.4.1). A promise is durable before it is
//! stated, and holds until its candidate has durably given up for a better one. A member that has a node takes no part
//! and so never gives up, nor does a winner that has lost its node. Hence at most one candidate creates a node, and only
//! once. The others join that node, which sends them its state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_server_daemon::server::Gathering;
use raft_server_operations::config::Config;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::server::etcd_ids;
use raft_server_operations::terminal::printable::printable;
use raft_server_operations::terminal::stderr::note;
use raft_storage::data_directory;
use raft_transport_quic::{ClusterMembers, MembersError};
use serde::{Deserialize, Serialize};

/// The file in the data directory with the statement of a member that has made a promise, or has won.
const PROMISE: &str = "etcd-promise";
const PROMISE_DRAFT: &str = "etcd-promise.new";
/// How long a member waits, from its start or from the last response of a winner that imports.
const TIME_MAX: Duration = Duration::from_secs(60);
/// What to do about a member of another cluster.
const FOREIGN: &str = "If that member has begun with an empty data directory, stop it, and start it on its directory of \
                       etcd. If a majority of those directories is lost, stop the other members, start this one with \
                       --force-new-cluster, and add the others with empty data directories";

/// The order of candidates: by their logs, and then by their ids in etcd.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(super) struct Rank {
    /// The term and the index of the last entry.
    pub(super) last: (u64, u64),
    pub(super) member: u64,
}

/// What a member tells the others, as JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Statement {
    /// The id of etcd's cluster.
    pub(super) cluster: u64,
    pub(super) own: Rank,
    /// The candidate that has its promise; a candidate names itself. It never falls.
    pub(super) choice: Option<Rank>,
    pub(super) has_won: bool,
}

/// The part of one member.
#[derive(Debug)]
pub(super) struct Election {
    pub(super) statement: Statement,
    /// The sets of voters in each of which it needs a majority; at least one.
    pub(super) voters: Vec<BTreeSet<u64>>,
    /// Where the other members may be.
    pub(super) addresses: Vec<String>,
}

/// How an election ends for a member.
#[derive(Debug)]
pub(super) enum Outcome {
    /// It imports its data.
    Won(Box<Winner>),
    /// A node of the new cluster has responded.
    Running(ClusterMembers),
    /// It has waited in vain, for this reason.
    Undecided(String),
}

/// The member that has won. The others wait while its port is open.
#[derive(Debug)]
pub(super) struct Winner {
    statement: Statement,
    _port: Option<Gathering>,
}

impl Election {
    /// Whether it is the only voter, and a candidate.
    pub(super) fn is_won_alone(&self) -> bool {
        self.is_won(&[])
    }

    /// Takes part, at the peer port of the configuration.
    pub(super) fn hold(self, config: &Config) -> Result<Outcome, Failure> {
        self.hold_for(config, TIME_MAX)
    }

    /// Wins without the others, and like any winner only once.
    pub(super) fn force(mut self, data_dir: &Path) -> Result<Box<Winner>, Failure> {
        self.resume(data_dir)?;
        let statement = Statement { choice: Some(self.statement.own), ..self.statement };
        Ok(Box::new(Winner { statement, _port: None }))
    }

    fn hold_for(mut self, config: &Config, time_max: Duration) -> Result<Outcome, Failure> {
        let failed = |error: io::Error| unusable(&config.data_dir, &error);
        self.resume(&config.data_dir)?;
        let mut port = Gathering::open(config, &self.addresses, self.statement.encode())?;
        note(format_args!(
            "{} holds data of etcd: waiting for its other members, to find the most up-to-date log",
            config.data_dir.display()
        ));
        let mut heard = BTreeMap::<String, Result<Statement, String>>::new();
        let (mut foreign, mut deadline) = (BTreeSet::new(), Instant::now() + time_max);
        while let Some(left) = deadline.checked_duration_since(Instant::now())
            && let Some((address, response)) = port.next_within(left)
        {
            data_directory::check(&config.data_dir)?;
            let is_foreign = response.as_ref().is_ok_and(|it| !self.has_id_of_etcd(it));
            if is_foreign && foreign.insert(address.clone()) {
                note(format_args!("{} belongs to another cluster. {FOREIGN}", printable(&address)));
            }
            let found = match response {
                Ok(node) if !is_foreign && node.version.get() > 0 => {
                    return Ok(Outcome::Running(node));
                }
                Ok(other) => serde_json::from_slice::<Statement>(&other.introduction)
                    .ok()
                    .filter(|it| it.cluster == self.statement.cluster)
                    .ok_or_else(|| format!("{address} belongs to another cluster")),
                Err(error) => Err(reason_of(&error)),
            };
            if found.as_ref().is_ok_and(|it| it.has_won) {
                deadline = Instant::now() + time_max;
            }
            heard.insert(address, found);
            let others: Vec<Statement> = heard.values().flatten().copied().collect();
            if self.is_won(&others) {
                let statement = Statement { has_won: true, ..self.statement };
                port.state(statement.encode());
                return Ok(Outcome::Won(Box::new(Winner { statement, _port: Some(port) })));
            }
            if let Some(better) = self.better_choice(&others) {
                self.statement.choice = Some(better);
                self.statement.write(&config.data_dir).map_err(failed)?;
                port.state(self.statement.encode());
            }
        }
        Ok(Outcome::Undecided(self.obstacle(&heard)))
    }

    /// Continues with the recorded statement. Refuses a winner that has lost its node.
    fn resume(&mut self, data_dir: &Path) -> Result<(), Failure> {
        self.recall(&data_dir.join(PROMISE)).map_err(|error| unusable(data_dir, &error))?;
        if self.statement.has_won {
            let message = format!(
                "a cluster has begun with etcd's data in {}, and the node that has the later writes is missing there. \
                 Put IDENTITY, log, store and snapshots back. If they are lost, run `etcdctl member remove` and \
                 `etcdctl member add`, and start with an empty data directory. To give up the later writes, stop all \
                 members, and move those files and {PROMISE} out of all data directories",
                data_dir.display()
            );
            return Err(Failure::new(Exit::Config, message));
        }
        Ok(())
    }

    /// A promise or a win is void once etcd has added to the log.
    fn recall(&mut self, path: &Path) -> io::Result<()> {
        let earlier: Statement = match fs::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            read => serde_json::from_slice(&read?).map_err(io::Error::other)?,
        };
        if (earlier.cluster, earlier.own) == (self.statement.cluster, self.statement.own) {
            self.statement = earlier;
        }
        Ok(())
    }

    /// Whether the cluster that has responded has etcd's id, as clients see it.
    fn has_id_of_etcd(&self, found: &ClusterMembers) -> bool {
        etcd_ids::seen_by_clients(found.cluster) == u128::from(self.statement.cluster)
    }

    fn is_won(&self, others: &[Statement]) -> bool {
        let all = others.iter().chain([&self.statement]);
        let promised = all.filter(|it| it.choice == Some(self.statement.own));
        let promised: BTreeSet<_> = promised.map(|it| it.own.member).collect();
        let has_majority =
            |voters: &BTreeSet<u64>| voters.intersection(&promised).count() > voters.len() / 2;
        self.statement.is_candidate() && self.voters.iter().all(has_majority)
    }

    fn better_choice(&self, others: &[Statement]) -> Option<Rank> {
        let Statement { own, choice, .. } = self.statement;
        let is_free = choice.is_none_or(|chosen| {
            let has_given_up =
                |it: &Statement| it.own.member == chosen.member && it.choice > choice;
            chosen == own || others.iter().any(has_given_up)
        });
        let best = others.iter().filter(|it| it.is_candidate()).map(|it| it.own).max()?;
        (is_free && best.last >= own.last && Some(best) > choice).then_some(best)
    }

    fn obstacle(&self, heard: &BTreeMap<String, Result<Statement, String>>) -> String {
        let reasons = heard.values().filter_map(|it| it.as_ref().err());
        let reasons: String =
            reasons.flat_map(|reason| ["\n  ".into(), printable(reason)]).collect();
        let promise = self.statement.choice.filter(|_| !self.statement.is_candidate());
        let promise = promise.map_or_else(String::new, |chosen| {
            format!(
                "\nThis member waits for the data of member {:x}. If that is lost for good, stop all members, and \
                 delete the file {PROMISE} in their data directories.",
                chosen.member
            )
        });
        format!(
            "no majority of etcd's voters has agreed on the most up-to-date log within {} seconds.{reasons}\n\
             Stop etcd on all members, and start this program on a majority of them at the same time.{promise}\n\
             If a majority is lost, make sure that it cannot start with its old data, and start one member with \
             --force-new-cluster",
            TIME_MAX.as_secs()
        )
    }
}

impl Winner {
    /// Records that it is about to create its node. Until [`record_node`] it may still give up, or win again.
    pub(super) fn record(&self, data_dir: &Path) -> Result<(), Failure> {
        let statement = Statement { has_won: false, ..self.statement };
        statement.write(data_dir).map_err(|error| unusable(data_dir, &error))
    }
}

/// Records that a winner has its node, before that node serves. Without the node it would win again, with members that
/// have not started.
pub(super) fn record_node(data_dir: &Path) -> Result<(), Failure> {
    // A node does not need the file.
    let bytes = fs::read(data_dir.join(PROMISE)).unwrap_or_default();
    match serde_json::from_slice::<Statement>(&bytes) {
        Ok(earlier) if earlier.is_candidate() && !earlier.has_won => {
            let statement = Statement { has_won: true, ..earlier };
            statement.write(data_dir).map_err(|error| unusable(data_dir, &error))
        }
        Ok(_) | Err(_) => Ok(()),
    }
}

impl Statement {
    fn is_candidate(&self) -> bool {
        self.choice == Some(self.own)
    }

    fn encode(&self) -> Bytes {
        serde_json::to_vec(self).expect("numbers have a form in JSON").into()
    }

    /// Durable on return.
    fn write(&self, data_dir: &Path) -> io::Result<()> {
        let mut file = data_directory::create_file(&data_dir.join(PROMISE_DRAFT))?;
        file.write_all(&self.encode())?;
        file.sync_all()?;
        fs::rename(data_dir.join(PROMISE_DRAFT), data_dir.join(PROMISE))?;
        File::open(data_dir)?.sync_all()
    }
}

/// Why one address has sent no statement.
fn reason_of(error: &MembersError) -> String {
    if let MembersError::NoResponse(reasons) = error {
        reasons.join("; ")
    } else {
        error.to_string()
    }
}

fn unusable(data_dir: &Path, error: &io::Error) -> Failure {
    let path = data_dir.join(PROMISE);
    Failure::new(Exit::Storage, format!("{} cannot be used: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use raft_core::ClusterId;
    use raft_server_daemon::loopback::ports::LoopbackPorts;
    use raft_server_operations::config;

    use super::*;

    fn candidate(member: u64, last: (u64, u64), count: u64) -> Election {
        let own = Rank { last, member };
        let statement = Statement { cluster: 7, own, choice: Some(own), has_won: false };
        Election { statement, voters: vec![(1..=count).collect()], addresses: Vec::new() }
    }

    /// Members hear any statements that were ever made, in any order.
    #[test]
    fn exactly_one_member_wins_and_its_log_is_as_late_as_that_of_a_majority() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut members: Vec<_> =
                (1..=5).map(|id| candidate(id, (rng.u64(..3), rng.u64(..3)), 5)).collect();
            let mut made: Vec<_> = members.iter().map(|it| vec![it.statement]).collect();
            let mut winners = BTreeSet::new();
            for step in 0..200 {
                let (at, is_calm) = (step % 5, step >= 100);
                let heard = |made: &Vec<Statement>| {
                    let place = if is_calm { made.len() - 1 } else { rng.usize(..4 * made.len()) };
                    made.get(place).copied()
                };
                let others: Vec<_> = made.iter().filter_map(heard).collect();
                let member = &mut members[at];
                if winners.contains(&member.statement.own) || member.is_won(&others) {
                    winners.insert(member.statement.own);
                } else if let Some(better) = member.better_choice(&others) {
                    member.statement.choice = Some(better);
                    made[at].push(member.statement);
                }
            }
            assert_eq!(winners.len(), 1, "seed {seed}");
            let last = winners.first().unwrap().last;
            let later = members.iter().filter(|it| it.statement.own.last > last);
            assert!(later.count() <= 2, "seed {seed}");
        }
    }

    /// Nobody listens at the other address, so the outcome does not depend on the time limit.
    #[test]
    fn member_without_a_majority_gives_up_and_says_what_to_do() {
        let (directory, ports) =
            (tempfile::tempdir().unwrap(), LoopbackPorts::reserve(3, 0).unwrap());
        let addresses: Vec<_> = ports.udp().map(|address| address.to_string()).collect();
        let text = format!(
            "cluster_id = '{}'\nnode_id = 1\ndata_dir = {:?}\npeer_identity = 'none'\n\
             members = [{{ id = 1, peer = '{}', client = '{}' }}]",
            ClusterId(7),
            directory.path(),
            addresses[0],
            addresses[1],
        );
        let (config, _) = config::load(toml::from_str(&text).unwrap(), None).unwrap();
        let election = Election { addresses: addresses[2..].to_vec(), ..candidate(1, (2, 5), 2) };
        let outcome = election.hold_for(&config, Duration::from_millis(50)).unwrap();
        let Outcome::Undecided(reason) = outcome else { panic!("{outcome:?}") };
        assert!(
            reason.contains("no majority") && reason.contains("--force-new-cluster"),
            "{reason}"
        );
    }

    #[test]
    fn each_silent_member_has_a_line_of_its_own() {
        let heard = ["a:1", "b:1"].map(|address| {
            let error = MembersError::NoResponse(vec![format!("at {address}: silent")]);
            (address.to_owned(), Err(reason_of(&error)))
        });
        let text = candidate(1, (2, 5), 3).obstacle(&BTreeMap::from(heard));
        assert!(text.contains(".\n  at a:1: silent\n  at b:1: silent\nStop etcd"), "{text}");
    }

    #[test]
    fn promise_outlasts_a_restart_but_not_a_further_entry_of_etcd() {
        let directory = tempfile::tempdir().unwrap();
        let choice = candidate(2, (2, 9), 3).statement.choice;
        Statement { choice, ..candidate(1, (2, 5), 3).statement }.write(directory.path()).unwrap();
        for (last, is_kept) in [((2, 5), true), ((3, 6), false)] {
            let mut restarted = candidate(1, last, 3);
            restarted.recall(&directory.path().join(PROMISE)).unwrap();
            assert_eq!(restarted.statement.choice == choice, is_kept);
        }
    }
}
