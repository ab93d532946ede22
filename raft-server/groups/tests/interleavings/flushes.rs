//! The shared flush covers each group that it reports to.

use std::sync::Arc;

use loom::thread;
use raft_server_node::hosted::SharedFlush;

use crate::flusher::Flusher;
use crate::system::{Mutex, block_on, check, lock};

#[test]
fn group_that_joins_during_a_write_waits_for_the_next_one() {
    check(3, || {
        let batch = Arc::new(Mutex::new(Vec::new()));
        let written = Arc::clone(&batch);
        let write = move || {
            lock(&written).clear();
            Ok(())
        };
        let flusher = Flusher::new(Box::new(write), |job| drop(thread::spawn(|| block_on(job))));
        let joined = [1, 2].map(|group| {
            lock(&batch).push(group);
            (group, Arc::clone(&flusher).join())
        });
        for (group, flushing) in joined {
            block_on(flushing).unwrap();
            assert!(!lock(&batch).contains(&group));
        }
    });
}
