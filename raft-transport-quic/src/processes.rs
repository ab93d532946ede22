//! Detects two processes that run as the same node at the same time, as with a copy of a data directory.

use std::net::SocketAddr;

use raft_core::NodeId;

/// Processes of a peer that are remembered.
const SEEN_MAX: usize = 8;
/// How often an earlier process has to return. One that has ended may have left two connections whose hello is read
/// late: one that it dialled, and one that it accepted.
const RETURNS: u32 = 3;

/// A process that has sent its hello.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Process {
    /// The random number in its hello.
    pub(crate) instance: u64,
    pub(crate) address: SocketAddr,
    /// Whether it is on the machine to which the address of the node leads.
    pub(crate) is_expected: bool,
}

/// The processes of a peer that have connected.
///
/// A process that connects for the first time replaces the one before: the peer was restarted. A process that
/// connects again although a later one has replaced it still runs, so there are two. One of them is refused from then
/// on, until it is started again: not the one at the address of the node, or else the later one.
#[derive(Default, Debug)]
pub(crate) struct Processes {
    /// The latest one first.
    seen: Vec<u64>,
    /// How often an earlier process has replaced the latest one.
    returns: u32,
    /// Those that are refused, each with the address of the other one.
    refused: Vec<(u64, SocketAddr)>,
}

impl Processes {
    /// Decides on a process of `node` that connects, while `current` is connected.
    ///
    /// # Errors
    /// The address of another process because of which this one is refused.
    pub(crate) fn admit(
        &mut self,
        node: NodeId,
        new: Process,
        current: Option<Process>,
    ) -> Result<(), SocketAddr> {
        if let Some((_, other)) = self.refused.iter().find(|(refused, _)| *refused == new.instance)
        {
            return Err(*other);
        }
        let age = |process: Process| self.seen.iter().position(|seen| *seen == process.instance);
        let later = current.filter(|current| age(new) > age(*current));
        if !self.seen.contains(&new.instance) {
            self.seen.truncate(SEEN_MAX - 1);
            self.seen.insert(0, new.instance);
            self.returns = 0;
        }
        let Some(later) = later else { return Ok(()) };
        self.returns += 1;
        if self.returns < RETURNS {
            return Ok(());
        }
        self.returns = 0;
        // Every peer must keep the same one.
        let is_new_refused = later.is_expected && !new.is_expected;
        let (kept, refused) = if is_new_refused { (later, new) } else { (new, later) };
        tracing::error!(
            "two processes run as node {node}, at {} and at {}, with the same data or a copy of it: stop the one at \
             {}, which is refused, and move its data away",
            kept.address,
            refused.address,
            refused.address
        );
        self.refused.truncate(SEEN_MAX - 1);
        self.refused.insert(0, (refused.instance, kept.address));
        if is_new_refused { Err(kept.address) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn process(instance: u64, is_expected: bool) -> Process {
        let address = SocketAddr::from(([127, 0, 0, 1], u16::try_from(instance).unwrap()));
        Process { instance, address, is_expected }
    }

    /// Whether each process is admitted that connects while the one before it is connected.
    fn admitted(order: &[Process]) -> Vec<bool> {
        let mut processes = Processes::default();
        let mut current = None;
        let admit = |new: &Process| {
            let is_admitted = processes.admit(NodeId(2), *new, current).is_ok();
            current = if is_admitted { Some(*new) } else { current };
            is_admitted
        };
        order.iter().map(admit).collect()
    }

    /// Otherwise both would replace each other without an end, and a node would accept the votes of both.
    #[test]
    fn later_one_of_two_processes_is_refused() {
        let [first, second] = [1, 2].map(|instance| process(instance, true));
        let order = [first, second, first, second, first, second, first, second, second];
        assert_eq!(admitted(&order), [true, true, true, true, true, true, true, false, false]);
        // It is refused without the first one as well: it lacks what that one has acknowledged.
        let mut processes = Processes::default();
        let mut current = None;
        for new in &order[..7] {
            processes.admit(NodeId(2), *new, current).unwrap();
            current = Some(*new);
        }
        assert_eq!(processes.admit(NodeId(2), second, None), Err(first.address));
        assert_eq!(processes.admit(NodeId(2), process(3, true), None), Ok(()), "one is restarted");
    }

    /// The peers may have seen them in another order.
    #[test]
    fn process_at_the_address_of_the_node_is_kept() {
        let (copy, member) = (process(1, false), process(2, true));
        let order = [copy, member, copy, member, copy, member, copy, member];
        assert_eq!(admitted(&order), [true, true, true, true, true, true, false, true]);
    }

    #[test]
    fn restarted_process_replaces_the_one_before_it_however_often() {
        // Two hellos of the earlier one are read late.
        let restarts =
            (1..100).flat_map(|before| [before + 1, before, before + 1, before, before + 1]);
        let order: Vec<_> = [1].into_iter().chain(restarts).map(|it| process(it, true)).collect();
        assert!(admitted(&order).into_iter().all(|is_admitted| is_admitted));
    }
}
