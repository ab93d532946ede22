//! Every deployment under the same faults, in virtual time.
#![allow(clippy::unwrap_used, reason = "tests stop at the first surprise")]

use raft_testkit::node_swarm::{
    Deployment, GroupSwarm, NodeSwarm, OperatorSwarm, Runner, ShardSwarm, WorldPlan, WorldSwarm,
};
use raft_testkit::swarm::Swarm;

fn text_of(plan: &WorldPlan) -> String {
    let mut text = Vec::new();
    plan.write(&mut text).unwrap();
    String::from_utf8(text).unwrap()
}

#[test]
fn every_deployment_keeps_the_rules_during_the_faults() {
    let statistics = WorldSwarm::of_seeds(0..32).run();
    for kind in [
        "admissions of successors",
        "commands repeated at another shard",
        "damaged logs that were refused",
        "deletions on advice",
        "machines of earlier clusters",
        "merges",
        "moves",
        "questions after a fault",
        "recoveries from a disaster",
        "refused recoveries",
        "repeated commands",
        "replacements by a healthy quorum",
        "reports of members in trouble",
        "restored backups",
        "restored salvages",
        "splits",
        "upgrades",
    ] {
        assert!(statistics.count(kind) > 0, "no {kind} in\n{statistics}");
    }
    // An excuse must not take the place of a rule.
    assert!(statistics.count("replacements by a healthy quorum") >= 26, "{statistics}");
    assert!(statistics.count("settled runs") >= 29, "{statistics}");
}

/// Only about one run in a hundred drops a shard, because most shards are in an operation then.
#[test]
fn keys_are_recovered_beside_a_dropped_shard() {
    let statistics = WorldSwarm::of_seeds(111..120).run();
    assert!(statistics.count("dropped shards") > 0, "{statistics}");
}

#[test]
fn followers_answer_while_a_slow_leader_is_overloaded() {
    let plan = WorldPlan::read(&mut &include_bytes!("slow_leader.plan")[..]).unwrap();
    assert!(WorldSwarm::carry_out(plan).unwrap().count("writes past a slow leader") > 0);
}

/// The leader changes after the successor has caught up, and the new one has not heard from it.
#[test]
fn decommission_gives_no_vote_to_a_successor_that_is_not_pinned() {
    let plan = WorldPlan::read(&mut &include_bytes!("unpinned_successor.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The only permit of a host is taken by a snapshot of a leader that is then paused for good.
#[test]
fn snapshot_of_a_paused_sender_does_not_keep_the_next_one_out() {
    let plan = WorldPlan::read(&mut &include_bytes!("paused_sender.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// A new leader has an agreement to raise, and a member that it has to ask is silent.
#[test]
fn group_skips_no_review_while_an_agreement_is_due() {
    let plan = WorldPlan::read(&mut &include_bytes!("due_agreement.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// A new leader may raise an agreement only once it has applied its first entry.
#[test]
fn group_skips_no_review_before_its_versions_are_agreed() {
    let plan = WorldPlan::read(&mut &include_bytes!("agreement_after_replay.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The state machine of the leader hangs, and the only voter in its reach needs a snapshot.
#[test]
fn leader_that_cannot_send_a_snapshot_withdraws() {
    let plan = WorldPlan::read(&mut &include_bytes!("leader_without_snapshot.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The machine lacks a shard of its own cluster, and an operator adds it to a shard with those keys.
#[test]
fn machine_of_an_earlier_cluster_is_judged_with_the_shard_that_it_joins() {
    let plan = WorldPlan::read(&mut &include_bytes!("earlier_machine_joins.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The founder has only the first entry of the earlier cluster, and the later one tells it of the removal of its node.
#[test]
fn founder_without_an_identity_is_judged_with_the_cluster_that_it_follows() {
    let plan = WorldPlan::read(&mut &include_bytes!("earlier_founder.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The leader of a managed shard has restarted with an old commit index, and its only follower needs a snapshot.
#[test]
fn leader_replays_what_its_engine_has_applied_without_a_quorum() {
    let plan = WorldPlan::read(&mut &include_bytes!("replaying_leader.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// Node 5 lacks the addition of node 6, the only full member in its reach, and the witness has dropped that entry.
#[test]
fn member_accepts_an_unknown_voter_although_a_witness_keeps_leading() {
    let plan = WorldPlan::read(&mut &include_bytes!("leading_witness.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The leader is low on space, reaches only the witness, and has never heard the other full member, which is up to date.
#[test]
fn leader_without_space_makes_room_for_a_voter_whose_log_it_does_not_know() {
    let plan = WorldPlan::read(&mut &include_bytes!("unheard_voter.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The founder has learned neither the identity of its shard nor of the split, and the child needs its host for a quorum.
#[test]
fn child_gets_its_voter_once_a_removed_founder_is_destroyed() {
    let plan = WorldPlan::read(&mut &include_bytes!("removed_founder.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// Several groups of a host that is cut off want to campaign early, and its disk hangs.
#[test]
fn groups_that_cannot_campaign_wait_for_their_timeouts() {
    let plan = WorldPlan::read(&mut &include_bytes!("declined_campaigns.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// An operator promotes the destination of a move, and the old member is then cut off for good.
#[test]
fn abort_of_a_move_ends_although_its_destination_is_needed() {
    let plan = WorldPlan::read(&mut &include_bytes!("promoted_destination.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// An operator removes the destination of a move, which adds it again. Its host learns only of the removal, and deletes it.
#[test]
fn destination_gets_no_vote_before_it_has_stored_its_addition() {
    let plan = WorldPlan::read(&mut &include_bytes!("readded_destination.plan")[..]).unwrap();
    WorldSwarm::carry_out(plan).unwrap();
}

/// The old shard makes the host of a founder join again as soon as its member is destroyed.
#[test]
fn restore_takes_its_keys_from_an_empty_member() {
    let plan = WorldPlan::read(&mut &include_bytes!("rejoining_founder.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("recoveries from a disaster"), 1);
}

/// The only voter has applied a membership in which it is a quorum, and its log has a later one.
#[test]
fn shard_is_recovered_whose_survivor_waits_for_a_lost_voter() {
    let plan = WorldPlan::read(&mut &include_bytes!("joint_survivor.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("recoveries from a disaster"), 1);
}

/// One survivor has a frozen source, and another one a child that the target has split off after that merge.
#[test]
fn survivors_from_before_and_after_a_merge_are_salvaged_together() {
    let plan = WorldPlan::read(&mut &include_bytes!("outdated_source.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("recoveries from a disaster"), 1);
}

/// A read waits behind the commands of the clients for many election timeouts.
#[test]
fn overloaded_shard_is_found_and_backed_up() {
    let plan = WorldPlan::read(&mut &include_bytes!("overloaded_backup.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("recoveries from a disaster"), 1);
}

#[test]
fn pairs_are_those_that_have_a_meaning_and_count_what_has_happened() {
    let pairs = WorldSwarm::of_seeds(0..4).deployment(Deployment::Nodes).run().pairs();
    let count = |name: &str| pairs.iter().find(|it| it.0 == name).map(|it| it.1);
    assert!(count("single nodes: Crash") > Some(0));
    assert_eq!(count("shards: Split"), Some(0));
    assert_eq!((count("single nodes: Split"), count("leases: ClockJump")), (None, None));
}

#[test]
fn plan_names_its_features_and_its_kinds_as_the_pairs_do() {
    let (plan, run) = (WorldPlan::of_seed(3), WorldSwarm::of_seeds(3..4).run());
    let occurred = Vec::from_iter(run.pairs().into_iter().filter(|it| it.1 > 0).map(|it| it.0));
    assert!(!occurred.is_empty());
    assert!(occurred.iter().flat_map(|it| it.split(": ")).all(|name| plan.has(name)));
    assert!(!plan.has("single nodes") && !WorldPlan::of_seed(0).has("Split"));
}

/// The messages of the run that the world gives to a runner, read from its text: without the steps, and with them.
fn messages_of(runner: Runner, seed: u64) -> [u64; 2] {
    let text = text_of(&WorldSwarm::of_seeds(0..0).runner(runner).plan(seed));
    [text.lines().next().unwrap(), &text].map(|text| {
        let plan = WorldPlan::read(&mut text.as_bytes()).unwrap();
        WorldSwarm::carry_out(plan).unwrap().count("messages")
    })
}

#[test]
fn runner_of_nodes_is_a_choice_of_the_world() {
    let own = NodeSwarm::of_seeds(1..2);
    let messages = [own.run().messages, own.in_world().run().messages];
    assert_eq!(messages_of(Runner::Nodes, 1), messages);
    assert_ne!(messages[0], messages[1]);
}

#[test]
fn runner_of_groups_is_a_choice_of_the_world() {
    let own = GroupSwarm::of_seeds(1..2);
    let messages = [own.run(), own.in_world().run()].map(|it| it.count("messages"));
    assert_eq!(messages_of(Runner::Groups, 1), messages);
    assert_ne!(messages[0], messages[1]);
}

#[test]
fn runner_with_an_operator_is_a_choice_of_the_world() {
    let own = OperatorSwarm::of_seeds(1..2);
    let messages = [own.run(), own.in_world().run()].map(|it| it.count("messages"));
    assert_eq!(messages_of(Runner::Operator, 1), messages);
    assert_ne!(messages[0], messages[1]);
}

#[test]
fn runners_of_services_cores_and_shards_are_choices_of_the_world() {
    let [without_steps, with_steps] = messages_of(Runner::Service, 1);
    assert!(without_steps > 0 && without_steps != with_steps);
    let chosen = |runner| WorldSwarm::of_seeds(1..2).runner(runner).run();
    assert_eq!(chosen(Runner::Cores).count("events"), Swarm::of_seeds(1..2).run().events);
    assert_eq!(
        chosen(Runner::Shards).to_string(),
        ShardSwarm::of_seeds(1..2).search().0.to_string()
    );
}

#[test]
fn written_plan_repeats_its_run() {
    for plan in (0..4).map(WorldPlan::of_seed) {
        let as_windows_saves_it = format!("\u{feff}{}\r\n", text_of(&plan).replace('\n', "\r\n"));
        let read = WorldPlan::read(&mut as_windows_saves_it.as_bytes()).unwrap();
        assert_eq!(read, plan);
        assert_eq!(WorldSwarm::carry_out(read).unwrap(), WorldSwarm::carry_out(plan).unwrap());
    }
}

#[test]
fn plan_of_every_seed_can_be_read() {
    let of_runner = |seed| WorldPlan::of_runner(seed, Runner::Operator);
    for plan in (0..2_000).map(WorldPlan::of_seed).chain((0..200).map(of_runner)) {
        let read = WorldPlan::read(&mut text_of(&plan).as_bytes());
        assert_eq!(read.unwrap_or_else(|error| panic!("seed {}: {error}", plan.seed())), plan);
    }
}

#[test]
#[cfg(feature = "cli")]
fn program_prints_the_plan_of_a_seed() {
    let of = |runner| WorldPlan::of_runner(7, runner);
    for (flags, plan) in [
        ("--world", WorldPlan::of_seed(7)),
        ("--in-world", of(Runner::Nodes)),
        ("--in-world --cores", of(Runner::Cores)),
        ("--in-world --groups", of(Runner::Groups)),
        ("--in-world --operator", of(Runner::Operator)),
        ("--in-world --service", of(Runner::Service)),
        ("--in-world --shards", of(Runner::Shards)),
    ] {
        let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_raft-testkit"));
        program.args(["swarm", "--seeds", "7..8", "--plan"]).args(flags.split(' '));
        assert_eq!(String::from_utf8(program.output().unwrap().stdout).unwrap(), text_of(&plan));
    }
}

#[test]
#[cfg(feature = "cli")]
fn program_seeks_missing_pairs_in_later_seeds_and_fails_if_some_remain() {
    let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_raft-testkit"));
    let printed =
        program.args(["swarm", "--world", "--seeds", "0..10", "--pairs"]).output().unwrap();
    let error = String::from_utf8(printed.stderr).unwrap();
    assert!(!printed.status.success() && error.contains("pairs did not occur"), "{error}");
    let lines = String::from_utf8(printed.stdout).unwrap();
    let pairs = lines.lines().filter_map(|it| it.trim_start().split_once(' '));
    let mut occurred = pairs.filter(|it| it.0 != "0").filter_map(|it| it.1.split_once(": "));
    let plans = Vec::from_iter((0..10).map(WorldPlan::of_seed));
    assert!(
        occurred.any(|(feature, kind)| !plans.iter().any(|it| it.has(feature) && it.has(kind)))
    );
}

#[test]
#[cfg(feature = "cli")]
fn program_refuses_flags_that_it_would_ignore() {
    for flags in [
        "--pairs --cores",
        "--pairs --in-world",
        "--shrink --groups",
        "--plan",
        "--service",
        "--world --in-world",
    ] {
        let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_raft-testkit"));
        program.args(["swarm", "--seeds", "0..1"]).args(flags.split(' '));
        assert_eq!(program.output().unwrap().status.code(), Some(2), "{flags}");
    }
}

#[test]
#[cfg(feature = "cli")]
fn program_repeats_the_plan_of_a_runner_whatever_the_environment_says() {
    let (directory, plan) = (tempfile::tempdir().unwrap(), WorldPlan::of_runner(1, Runner::Cores));
    let path = directory.path().join("cores.plan");
    std::fs::write(&path, text_of(&plan)).unwrap();
    let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_raft-testkit"));
    let printed = program.arg("repeat").arg(path).env("RAFT_SWARM_SEED", "5").output().unwrap();
    let expected = WorldSwarm::carry_out(plan).unwrap().to_string();
    assert_eq!(String::from_utf8(printed.stdout).unwrap(), expected);
}

#[test]
#[cfg(feature = "cli")]
fn program_names_the_misspelt_field_of_a_plan() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("misspelt.plan");
    std::fs::write(&path, text_of(&WorldPlan::of_seed(0)).replace("setup", "setpu")).unwrap();
    let mut program = std::process::Command::new(env!("CARGO_BIN_EXE_raft-testkit"));
    let error =
        String::from_utf8(program.arg("repeat").arg(path).output().unwrap().stderr).unwrap();
    assert!(error.contains("line 1: unknown field `setpu`"), "{error}");
}

#[test]
fn wrong_plan_is_refused_with_its_line() {
    let text = text_of(&WorldPlan::of_seed(0));
    let first = text.lines().next().unwrap();
    let after = |first: &str, kind: &str, node: u64| {
        format!(
            r#"{first}
{{"at_millis":0,"kind":"{kind}","node":{node},"at_leader":false,"other":1,"key":0,"millis":1,"details":0}}"#
        )
    };
    let step = |kind, node| after(first, kind, node);
    let runner = |name: &str| format!(r#"{{"seed":1,"millis":9,"runner":"{name}"}}"#);
    assert!(WorldPlan::read(&mut step("crash", 1).as_bytes()).is_ok());
    assert!(WorldPlan::read(&mut after(&runner("groups"), "pause", 5).as_bytes()).is_ok());
    for (text, expected) in [
        (String::new(), "at least one line"),
        (first.replace(r#""groups":1"#, r#""groups":0"#), "line 1: `groups` is 0"),
        (step("crash", 9), "line 2: `node` is 9"),
        (step("split", 1), r#"line 2: this setup has no "split""#),
        (step("flood", 1), "line 2: unknown variant"),
        (r#"{"seed":1,"millis":9}"#.to_owned(), "line 1: a plan needs a `setup` or a `runner`"),
        (first.replacen('{', r#"{"runner":"nodes","#, 1), "line 1: beside a `runner`"),
        (
            after(&runner("groups"), "crash", 1),
            r#"line 2: a runner takes no "crash", only "pause""#,
        ),
        (after(&runner("groups"), "pause", 1).replace("false", "true"), "`at_leader` to be false"),
        (after(&runner("groups").replace('9', "0"), "pause", 1), "`at_millis` below"),
        (runner("service").replace('9', "30000"), "line 1: `millis` is 30000"),
        (after(&runner("cores"), "pause", 1), "line 2: remove the step"),
    ] {
        let error = WorldPlan::read(&mut text.as_bytes()).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// The successor stops between the delivery of its snapshot and its acknowledgement.
#[test]
fn repair_of_a_successor_that_stops_in_its_snapshot_gives_up_its_turn() {
    let plan = WorldPlan::read(&mut &include_bytes!("silent_successor.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("repairs after a stalled one"), 1);
}

/// The witness cannot bring it up to date, so the only other full member must not lose its disk.
#[test]
fn founder_that_no_leader_has_met_is_no_full_copy() {
    let plan = WorldPlan::read(&mut &include_bytes!("unmet_founder.plan")[..]).unwrap();
    assert_eq!(WorldSwarm::carry_out(plan).unwrap().count("healthy quorums"), 1);
}
