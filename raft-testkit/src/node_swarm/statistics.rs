//! Counts of what happened in the runs.

use super::inputs::NodeInputs;
use crate::run_statistics::run_statistics;

run_statistics! {
    /// How often each kind of event happened in the runs of a [`NodeSwarm`](super::NodeSwarm).
    NodeStatistics {
        /// Seeds that ran to their end.
        runs,
        /// The virtual time of all runs.
        seconds,
        /// Messages delivered.
        messages,
        /// Messages lost.
        losses,
        /// Messages delivered twice.
        duplicates,
        /// Entries applied, over all nodes.
        applied,
        /// Steps that were recorded, and replayed with the same effects.
        replayed_steps,
        /// Writes acknowledged.
        writes,
        /// Writes that were refused, without an effect.
        refused_writes,
        /// Writes whose outcome the client does not know.
        unknown_writes,
        /// Writes that were refused because their term was over.
        fenced_writes,
        /// Commands that streams returned.
        streamed_commands,
        /// Linearizable reads.
        reads,
        /// Reads of a node's own state.
        local_reads,
        /// Processes that crashed between two events.
        crashes,
        /// Processes that crashed while they wrote to their log.
        crashes_in_writes,
        /// Processes that were paused.
        pauses,
        /// Writes to a log that failed.
        disk_failures,
        /// Commands at which a state machine failed.
        apply_failures,
        /// Disks that were slow for a while.
        slow_disks,
        /// Disks whose calls did not return for a while.
        hung_disks,
        /// State machines whose calls did not return for a while.
        hung_machines,
        /// Clocks that jumped or changed their rate.
        clock_changes,
        /// Nodes that lost their disks, and were replaced by new ones.
        lost_disks,
        /// Links that were cut, in one or both directions.
        cuts,
        /// Links that held messages back for a time.
        held_links,
        /// Nodes that became leader.
        leaders,
        /// Transfers of the leadership that succeeded.
        transfers,
        /// Changes of the membership that were committed.
        membership_changes,
        /// Snapshots that followers received.
        snapshots,
    }
    with {
        /// What was generated, by classes.
        inputs: NodeInputs,
    }
}
