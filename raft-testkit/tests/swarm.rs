//! Random schedules keep the rules, are repeatable, and find known bugs.

use raft_testkit::Rules;
use raft_testkit::swarm::{KnownBug, Swarm};

/// Each known bug is found within this many seeds.
const KNOWN_BUG_SEEDS: u64 = 200;

#[test]
fn every_seed_keeps_the_rules_and_converges() {
    let swarm = Swarm::of_seeds(0..3_000);
    let statistics = swarm.run();
    println!("{statistics}");
    if statistics.runs >= 1_000 {
        assert_eq!(statistics.missing(), Vec::<&str>::new(), "each fault happens");
        let missing = statistics.inputs.unexpectedly_missing();
        assert_eq!(missing, Vec::<String>::new(), "each class of inputs is generated");
    }
}

#[test]
fn seeds_with_witnesses_keep_the_rules_and_converge() {
    let first = raft_testkit::WITNESS_SEEDS.start;
    println!("{}", Swarm::of_seeds(first..first + tidy::usual_or_thorough(150, 500)).run());
}

#[test]
fn seeds_whose_founders_bootstrap_keep_the_rules_and_converge() {
    let first = raft_testkit::BOOTSTRAP_SEEDS.start;
    println!("{}", Swarm::of_seeds(first..first + tidy::usual_or_thorough(150, 500)).run());
}

/// With the same number of inputs to nodes: whole runs against fewer runs and copies of them.
#[test]
fn steered_schedules_reach_more_situations() {
    let (whole, fewer) = tidy::usual_or_thorough((550, 100), (1_600, 425));
    let unsteered = Swarm::of_seeds(10_000..10_000 + whole).steer(0);
    let steered = Swarm::of_seeds(10_000..10_000 + fewer).steer(2);
    for search in [&unsteered, &steered] {
        assert_eq!(search.failure, None);
        let (runs, events) = (search.statistics.runs, search.statistics.events);
        let (copies, situations) = (search.copies, search.situations);
        println!("{runs} runs, {copies} copies, {events} inputs to nodes: {situations} situations");
    }
    // `RAFT_SWARM_SEEDS` gives both the same number of seeds.
    if unsteered.statistics.runs > steered.statistics.runs {
        assert!(steered.statistics.events <= unsteered.statistics.events);
        assert!(steered.situations > unsteered.situations * tidy::usual_or_thorough(23, 25) / 20);
    }
}

#[test]
fn a_seed_gives_the_same_trace_byte_for_byte() {
    let swarm = Swarm::of_seeds(0..1);
    for seed in [1, 2, 3, 77, 1_234] {
        let records = |seed| {
            let mut bytes = Vec::new();
            swarm.replay(seed).trace().write(&mut bytes).unwrap();
            bytes
        };
        assert!(records(seed) == records(seed), "seed {seed}");
    }
}

#[test]
fn known_bugs_are_found_and_reported_in_forty_lines() {
    for known_bug in KnownBug::ALL {
        let rules: &[&str] = match known_bug {
            KnownBug::PersistReportedBeforeWrite => &["persist before send"],
            KnownBug::RefusedVotesArriveGranted => {
                &["election safety", "leader completeness", "leaders are elected by a quorum"]
            }
            KnownBug::AcknowledgesOneEntryTooMany => &["leaders count what followers hold"],
            KnownBug::VoteLostAtRestart => &["durable state survives a restart"],
            KnownBug::SnapshotsLackACommand => &["snapshots equal the committed prefix"],
            KnownBug::ReportsMemoryAsDurable => &["compacted after it is durably applied"],
            KnownBug::CommitsOlderTermsByCounting => &["leaders commit entries of their own term"],
            KnownBug::CountsByAnEarlierMembership => {
                &["leaders commit entries of their own term", "committed entries"]
            }
            KnownBug::WipedNodesKeepTheirIncarnation => &[
                "leaders count what followers hold",
                "leader completeness",
                "committed entries are durable on a quorum",
                "leaders are elected by a quorum",
                "one vote",
                "election safety",
                "leadership is transferred to a voter with the whole log",
            ],
            KnownBug::RespondsToUnconfirmedReads
            | KnownBug::AcceptsAcknowledgementsOfOlderRounds
            | KnownBug::ReturnsUnconfirmedReadIndexes => &["reads are confirmed by a quorum"],
            KnownBug::TakesContactForAnUpToDateState => &["local reads are as recent as stated"],
            KnownBug::TakesRepeatedCommandsForNewOnes => &["proposals are applied once"],
            KnownBug::ClocksDriftBeyondTheBound => &["a lease excludes other leaders"],
            other => panic!("{other:?} has no expected rule"),
        };
        // The rule that names the contradiction has to find it, not the model.
        let swarm = Swarm::of_seeds(0..KNOWN_BUG_SEEDS).rules(Rules::WithoutModel);
        let (_, failure) = swarm.known_bug(known_bug).search();
        let failure = failure
            .unwrap_or_else(|| panic!("{known_bug:?} is not found in {KNOWN_BUG_SEEDS} seeds"));
        let report = failure.report;
        println!("{known_bug:?}, seed {}\n{report}\n", failure.seed);
        assert!(rules.iter().any(|rule| report.contains(rule)), "{known_bug:?}:\n{report}");
        assert!(report.lines().count() <= 40, "{known_bug:?}:\n{report}");
        assert!(report.contains("RAFT_SWARM_SEED="), "{known_bug:?}:\n{report}");
        let has_source = report.contains("(Raft ") || report.contains("(thesis ");
        assert!(has_source, "{known_bug:?}:\n{report}");
    }
}

/// The model alone finds all known bugs, except for those that concern the content of snapshots and time.
#[test]
fn the_model_alone_finds_known_bugs() {
    let mut missed = Vec::new();
    for known_bug in KnownBug::ALL {
        let swarm = Swarm::of_seeds(0..KNOWN_BUG_SEEDS).known_bug(known_bug);
        let (_, failure) = swarm.rules(Rules::OnlyModel).search();
        let rule = "FAILED: steps are permitted by the model";
        match failure.filter(|failure| failure.report.starts_with(rule)) {
            Some(failure) => {
                println!("{known_bug:?}, seed {}\n{}\n", failure.seed, failure.report);
            }
            None => missed.push(known_bug),
        }
    }
    assert_eq!(
        missed,
        [KnownBug::SnapshotsLackACommand, KnownBug::ClocksDriftBeyondTheBound],
        "these and no others are not covered by the model"
    );
}
