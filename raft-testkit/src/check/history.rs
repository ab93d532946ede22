//! What the rules remember of earlier events.

use std::fmt;

use super::checker::Checker;

/// What the verdict on later events depends on, besides the nodes, their disks and the messages in
/// flight: votes, leaders, entries and commitments, also those that no node knows any more. Two equal
/// histories have equal text, except for the order within `{}`.
///
/// Numbers of records are left out, and so is what only reads, leases, snapshots and wiped disks
/// concern.
pub(crate) struct History<'a>(&'a Checker);

impl Checker {
    pub(crate) const fn history(&self) -> History<'_> {
        History(self)
    }
}

impl fmt::Debug for History<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Checker {
            registry,
            leaders,
            committed,
            proposed,
            votes,
            campaigns_requested,
            memberships,
            // The logs, terms and roles that were observed are those of the nodes and their disks.
            nodes: _,
            membership: _,
            forged_votes: _,
            client_seen: _,
            seen_at: _,
            confirmations: _,
            now: _,
            leased_reads: _,
            wiped: _,
            // The servers of the model are in the states of the nodes and their disks.
            model: _,
            glimpses: _,
            rules: _,
            witnesses: _,
            position: _,
            violation: _,
        } = self.0;
        let entries = registry.iter().map(|(index, known)| {
            let digest = known.digest;
            (index, digest.term, known.term_before, digest.is_command.then_some(digest.payload))
        });
        f.debug_set().entries(entries).finish()?;
        let memberships = memberships.iter().map(|(entry, membership)| {
            (entry, (&membership.voters, &membership.outgoing, &membership.learners))
        });
        f.debug_map().entries(memberships).finish()?;
        let committed = committed.entries.iter().map(|entry| (entry.digest.term, entry.in_term));
        f.debug_list().entries(committed).finish()?;
        let leaders = leaders.iter().map(|(term, (leader, _))| (term, leader));
        f.debug_map().entries(leaders).finish()?;
        let votes = votes.iter().map(|(vote, (candidate, _))| (vote, candidate));
        f.debug_map().entries(votes).finish()?;
        f.debug_set().entries(campaigns_requested).finish()?;
        let proposed = proposed.counts.iter();
        let proposed =
            proposed.map(|(command, counts)| (command, counts.proposed, counts.committed));
        f.debug_set().entries(proposed).finish()
    }
}
