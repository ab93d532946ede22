//! What a released command does never changes: nodes of several releases apply one log.
//!
//! Random commands of versions 2 and 3 are applied with bounds that many of them exceed. The checksums of all outputs
//! and of the captured state are fixed. A change of the code that alters one needs a new version of the rules.

use bytes::Bytes;
use raft_core::ports::StateMachine;
use raft_core::{LogId, LogIndex, Prng, Term};
use raft_server_protocol::commands as native;
use raft_server_protocol::commands::{Expected, KeyRange, Projection, Relation, Revision, Rules};

use super::context::Context;
use crate::etcd_types::etcd::compare::Operand;
use crate::etcd_types::etcd::request_op::Request;
use crate::etcd_types::store::command::Op;
use crate::etcd_types::{Code, etcd, store};
use crate::format::memory_bounds::MemoryBounds;
use crate::test_store::TestStore;

/// For each seed.
const CHECKSUMS: [u32; 4] = [1_869_521_021, 3_124_479_896, 2_393_994_722, 1_225_865_955];
const COMMANDS: u64 = 6_000;
const SMALL: [Rules; 2] = [small(Rules::CURRENT), small(Rules::V3)];

const fn small(mut rules: Rules) -> Rules {
    (rules.visited_keys_max, rules.staged_bytes_max, rules.output_bytes_max) = (9, 150, 190);
    rules
}

#[test]
fn released_commands_have_the_outputs_and_effects_of_their_release() {
    assert_eq!([0, 1, 2, 3].map(checksum), CHECKSUMS);
}

/// A member with little memory only counts an output that another one builds.
#[test]
fn refusals_and_effects_do_not_depend_on_how_much_of_an_output_is_kept() {
    let small = MemoryBounds { output_bytes_max: 400, work_bytes_max: 1_700 };
    for (seed, bounds) in [(0, MemoryBounds::NONE), (1, small)] {
        let context = Context { bounds, ..Context::of(&SMALL[1]) };
        let (all, state) = applied(seed, context);
        for kept_bytes_max in [0, 200] {
            let (outputs, other) = applied(seed, Context { kept_bytes_max, ..context });
            assert!(state == other, "seed {seed}, {kept_bytes_max} bytes");
            let mut different = all.iter().zip(&outputs).filter(|(a, b)| a != b).peekable();
            assert!(different.peek().is_some());
            for (built, counted) in different {
                assert!(store::Output::from_bytes(built).is_ok(), "seed {seed}");
                assert_eq!(store::Output::from_bytes(counted).unwrap_err().code(), Code::Unknown);
            }
        }
    }
}

fn checksum(seed: u64) -> u32 {
    let (outputs, state) = applied(seed, Context::of(&SMALL[1]));
    crc32c::crc32c(&[outputs.concat(), state].concat())
}

/// The outputs, and the captured state. The context is that of the commands of version 3.
fn applied(seed: u64, context: Context) -> (Vec<Bytes>, Vec<u8>) {
    let (mut machine, mut outputs) = (TestStore::new(), Vec::new());
    let machine = &mut machine.machine;
    let mut draws = Draws { prng: Prng::new(seed), revision: 0 };
    let id = |index| LogId::new(Term(1), LogIndex(index));
    let begin = store::Command { account: None, op: Some(Op::Begin(etcd::Empty {})) };
    machine.apply(id(1), &begin.to_bytes()).unwrap();
    for index in 2..COMMANDS {
        let store = machine.store_mut();
        draws.revision = store.state.revision.get();
        let output = if draws.prng.one_in(2) {
            let op = draws.native_op();
            if op.reads_the_past() {
                store.write_for_reads().unwrap();
            }
            let outcome =
                super::native::apply(store, id(index), &op, Context::of(&SMALL[0])).unwrap();
            native::Output { revision: store.state.revision, outcome }.encode()
        } else {
            let command = store::Command { account: None, op: Some(draws.etcd_op()) };
            let outcome = super::etcd::apply(store, id(index), command, context).unwrap();
            store::Output { revision: store.state.revision.field(), outcome }.to_bytes()
        };
        outputs.push(output);
        if draws.prng.one_in(10) {
            machine.flush(id(index)).unwrap();
        }
    }
    machine.flush(id(COMMANDS)).unwrap();
    (outputs, machine.capture().unwrap().read_to_end(usize::MAX).unwrap().to_vec())
}

/// Draws commands on few keys, for a store at a revision.
struct Draws {
    prng: Prng,
    revision: u64,
}

impl Draws {
    fn key(&mut self) -> Bytes {
        format!("{}{}", self.prng.pick(&['a', 'b', 'c']), self.prng.below(5)).into()
    }

    fn value(&mut self) -> Bytes {
        "v".repeat(*self.prng.pick(&[0, 1, 1, 2, 40, 100, 120])).into()
    }

    /// A version, a lease or a recent revision.
    fn number(&mut self) -> u64 {
        match self.prng.below(2) {
            0 => self.prng.below(4),
            _ => (self.revision + 1).saturating_sub(self.prng.below(12)),
        }
    }

    fn signed(&mut self) -> i64 {
        if self.prng.one_in(20) { -1 } else { Revision(self.number()).field() }
    }

    fn rarely(&mut self) -> i64 {
        if self.prng.one_in(6) { self.signed() } else { 0 }
    }

    fn several<T>(&mut self, most: u64, draw: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.prng.below(most + 1)).map(|_| draw(self)).collect()
    }

    fn native_op(&mut self) -> native::Op {
        match self.prng.below(10) {
            0..4 => native::Op::Put(self.native_put()),
            4 => native::Op::DeleteRange(self.native_delete()),
            _ => native::Op::Txn(native::Txn {
                compare: self.several(2, Self::native_compare),
                then: self.several(4, Self::native_txn_op),
                otherwise: self.several(4, Self::native_txn_op),
            }),
        }
    }

    fn native_put(&mut self) -> native::Put {
        native::Put { key: self.key(), value: self.value(), prev_kv: self.prng.one_in(2) }
    }

    fn native_delete(&mut self) -> native::DeleteRange {
        native::DeleteRange { range: self.native_range(), prev_kv: self.prng.one_in(2) }
    }

    fn native_range(&mut self) -> KeyRange {
        match self.prng.below(5) {
            0 => KeyRange::Prefix(self.key().slice(..1)),
            1 => KeyRange::Span { start: self.key(), end: self.key() },
            2 => KeyRange::From(self.key()),
            _ => KeyRange::Key(self.key()),
        }
    }

    fn native_compare(&mut self) -> native::Compare {
        let number = if self.prng.one_in(20) { u64::MAX } else { self.number() };
        let expected = match self.prng.below(4) {
            0 => Expected::Value(self.value()),
            1 => Expected::Version(number),
            2 => Expected::CreateRevision(Revision(number)),
            _ => Expected::ModRevision(Revision(number)),
        };
        let relations = [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];
        native::Compare { key: self.key(), relation: *self.prng.pick(&relations), expected }
    }

    fn native_txn_op(&mut self) -> native::TxnOp {
        let projections = [Projection::KeysAndValues, Projection::KeysOnly, Projection::CountOnly];
        match self.prng.below(4) {
            0 => native::TxnOp::DeleteRange(self.native_delete()),
            1 => native::TxnOp::Range(native::RangeRequest {
                range: self.native_range(),
                revision: self.prng.one_in(4).then(|| Revision(self.number())),
                limit: self.prng.one_in(2).then(|| self.prng.below(3)),
                projection: *self.prng.pick(&projections),
            }),
            _ => native::TxnOp::Put(self.native_put()),
        }
    }

    fn etcd_op(&mut self) -> Op {
        let id = Revision(1 + self.prng.below(3)).field();
        match self.prng.below(60) {
            0..3 => Op::Grant(store::Lease { id, ttl: 5, ..Default::default() }),
            3 => Op::Revoke(etcd::LeaseRequest { id }),
            4 => Op::Compact(etcd::CompactionRequest { revision: self.signed(), physical: false }),
            5..10 => Op::DeleteRange(self.etcd_delete()),
            10..30 => Op::Put(self.etcd_put()),
            _ => Op::Txn(self.etcd_txn()),
        }
    }

    fn etcd_put(&mut self) -> etcd::PutRequest {
        etcd::PutRequest {
            key: self.key(),
            value: self.value(),
            lease: *self.prng.pick(&[0, 0, 0, 1, 2, 3]),
            prev_kv: self.prng.one_in(2),
            ignore_value: self.prng.one_in(8),
            ignore_lease: self.prng.one_in(8),
        }
    }

    fn etcd_delete(&mut self) -> etcd::DeleteRangeRequest {
        let (key, range_end) = (self.key(), self.range_end());
        etcd::DeleteRangeRequest { key, range_end, prev_kv: self.prng.one_in(2) }
    }

    fn range_end(&mut self) -> Bytes {
        match self.prng.below(5) {
            0 => "\0".into(),
            1 | 2 => self.key(),
            _ => Bytes::new(),
        }
    }

    fn etcd_txn(&mut self) -> etcd::TxnRequest {
        etcd::TxnRequest {
            compare: self.several(2, Self::etcd_compare),
            success: self.several(3, Self::etcd_txn_op),
            failure: self.several(3, Self::etcd_txn_op),
        }
    }

    /// The operand may be of another target, and the numbers of the enums may be unknown.
    fn etcd_compare(&mut self) -> etcd::Compare {
        let (target, number) = (*self.prng.pick(&[0, 1, 2, 3, 4, 5]), self.signed());
        let operand = match if self.prng.one_in(8) { *self.prng.pick(&[0, 3, 4]) } else { target } {
            0 => Some(Operand::Version(number)),
            1 => Some(Operand::CreateRevision(number)),
            2 => Some(Operand::ModRevision(number)),
            3 => Some(Operand::Value(self.value())),
            4 => Some(Operand::Lease(number)),
            _ => None,
        };
        let result = *self.prng.pick(&[0, 1, 2, 3, 4]);
        etcd::Compare { result, target, key: self.key(), operand, range_end: self.range_end() }
    }

    fn etcd_txn_op(&mut self) -> etcd::RequestOp {
        let request = match self.prng.below(9) {
            0 => Request::RequestTxn(self.etcd_txn()),
            1 | 2 => Request::RequestDeleteRange(self.etcd_delete()),
            3 | 4 => Request::RequestRange(etcd::RangeRequest {
                key: self.key(),
                range_end: self.range_end(),
                limit: self.rarely(),
                revision: self.rarely(),
                sort_order: *self.prng.pick(&[0, 0, 1, 2]),
                sort_target: *self.prng.pick(&[0, 0, 1, 2, 3, 4]),
                keys_only: self.prng.one_in(4),
                count_only: self.prng.one_in(8),
                min_mod_revision: self.rarely(),
                max_create_revision: self.rarely(),
                ..Default::default()
            }),
            _ => Request::RequestPut(self.etcd_put()),
        };
        etcd::RequestOp { request: Some(request) }
    }
}
