//! The inventory under random faults, and the size of its program.

use inventory_example::v1::{self, Answer, Query};
use inventory_example::v2::{Command, Inventory};
use raft_server::typed::{InMemory, Upgrade};
use raft_testkit::service::{Prng, Request, ServiceTest};

fn request(random: &mut Prng) -> Request<Command, Query> {
    let (sku, id) = ((*random.pick(&["chair", "desk"])).to_owned(), random.below(8));
    let ttl_ms = *random.pick(&[0, 300, 2_500, u64::MAX]);
    Request::Command(match random.below(10) {
        0 | 1 => Command::Restock { sku, units: 3 },
        2..5 => Command::Reserve { sku, units: 2, ttl_ms },
        5 => Command::Confirm { id },
        6 => Command::Release { id },
        7 => Command::Extend { id, ttl_ms },
        8 => return Request::Query(Query::Available { sku }),
        _ => return Request::Query(Query::Changes { after: id }),
    })
}

#[test]
fn every_unit_is_available_held_or_sold_through_faults_and_the_upgrade() {
    let open = |_: &_| Ok(Upgrade::<_, Inventory>::new(v1::Inventory::default()));
    ServiceTest::new(open, request)
        .upgrade_from(|_| Ok(InMemory(v1::Inventory::default())))
        .invariant("no unit is lost", |state| {
            match (state.answer(&Query::Stock), state.answer(&Query::Totals)) {
                (Answer::Stock { available, .. }, Answer::Totals(it)) => {
                    available.values().sum::<u64>() + it.held + it.sold == it.restocked
                }
                _ => false,
            }
        })
        .seeds(0..8)
        .run();
}

#[test]
fn program_has_at_most_60_lines_beside_its_state_machine_and_its_subcommands() {
    let lines = [include_str!("../src/main.rs"), include_str!("../src/lib.rs")].map(str::lines);
    let code = lines.into_iter().flatten().map(str::trim);
    assert!(code.filter(|line| !line.is_empty() && !line.starts_with("//")).count() <= 60);
}
