//! A service with timers and topics, and its earlier version without them.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::Prng;
use raft_server_node::typed::{Context, Timers, Topic, TypedMachine};
use serde::{Deserialize, Serialize};

use crate::node_swarm::service::Request;

/// A key, a number that no other command has, and for how many milliseconds the key holds that number.
type Hold = (u8, u64, u64);

/// Its holds never end.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct LastingHolds(BTreeMap<u8, u64>);

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Holds {
    held: LastingHolds,
    timers: Timers<u8>,
}

pub(super) fn request(prng: &mut Prng) -> Request<Hold, u8> {
    let key = *prng.pick(&[0, 1, 2]);
    if prng.one_in(3) {
        return Request::Query(key);
    }
    Request::Command((key, prng.next_u64(), *prng.pick(&[0, 30, 700, 1_900, 6_000, u64::MAX])))
}

impl TypedMachine for LastingHolds {
    type Command = Hold;
    type Output = Option<u64>;
    type Query = u8;
    type Answer = Option<u64>;

    fn execute(&mut self, (key, number, _): Hold) -> Option<u64> {
        self.0.insert(key, number)
    }

    fn answer(&self, key: u8) -> Option<u64> {
        self.0.get(&key).copied()
    }
}

impl From<LastingHolds> for Holds {
    fn from(held: LastingHolds) -> Self {
        Self { held, timers: Timers::default() }
    }
}

impl TypedMachine for Holds {
    const STATE_VERSION: u32 = 2;
    const HAS_CONTEXT: bool = true;

    type Command = Hold;
    type Output = Option<u64>;
    type Query = u8;
    type Answer = Option<u64>;

    fn execute_in(&mut self, context: &mut Context, hold @ (key, _, millis): Hold) -> Option<u64> {
        self.timers.set(key, context.after(Duration::from_millis(millis)));
        context.notify(Topic::of(&key));
        self.held.execute(hold)
    }

    fn next_timer(&self) -> Option<Duration> {
        self.timers.next()
    }

    fn on_timers(&mut self, context: &mut Context) {
        for key in self.timers.take_due(context) {
            self.held.0.remove(&key);
            context.notify(Topic::of(&key));
        }
    }

    fn topic(key: &u8) -> Option<Topic> {
        (*key > 0).then(|| Topic::of(key))
    }

    fn answer(&self, key: u8) -> Option<u64> {
        self.held.answer(key)
    }
}
