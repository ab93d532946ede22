//! Linearizable reads without a log entry (thesis §6.4).

use std::cmp::Reverse;

use raft_core::{LogIndex, ReadIndexId, Round};

use super::action::{Action, Possible};
use super::server::{Confirmation, Peer, Read, Reader, Server, State};

impl Server {
    /// A read arrives, or another server requests the read index.
    pub(super) fn begin_read(&mut self, reader: Reader, may_use_lease: bool) {
        let confirmation = match self.state {
            State::Leader { round, .. } => {
                Confirmation::Round { after: round, acknowledged_by: Vec::new() }
            }
            State::Follower { .. } | State::Candidate { .. } => {
                Confirmation::Request { sent: Vec::new() }
            }
        };
        let (term, read_index) = (self.current_term, self.commit_index);
        let is_after_commit = !self.is_leader() || self.log.term_at(read_index) == Some(term);
        self.reads.push(Read {
            reader,
            term,
            read_index,
            confirmation,
            is_after_commit,
            may_use_lease: may_use_lease && self.is_leader(),
        });
    }

    /// The request that began the last read is of this term. Its sender was in this term after its own reads had begun.
    pub(super) fn count_request(&mut self, sender: Peer) {
        if let Some(Read { confirmation: Confirmation::Round { acknowledged_by, .. }, .. }) =
            self.reads.last_mut()
        {
            acknowledged_by.push(sender);
        }
    }

    /// A server responds to an append of the leader.
    pub(super) fn count_round(&mut self, follower: Peer, round: Round) {
        let term = self.current_term;
        for read in self.reads.iter_mut().filter(|read| read.term == term) {
            if let Confirmation::Round { after, acknowledged_by } = &mut read.confirmation
                && *after < round
            {
                acknowledged_by.push(follower);
            }
        }
    }

    /// The leader confirms the reads for which a quorum has responded.
    pub(super) fn confirm_reads(&mut self) {
        let mut reads = std::mem::take(&mut self.reads);
        for read in reads.iter_mut().filter(|read| read.term == self.current_term) {
            if let Confirmation::Round { acknowledged_by, .. } = &read.confirmation
                && self.is_quorum(true, acknowledged_by.iter())
            {
                read.confirmation = Confirmation::Done;
            }
        }
        self.reads = reads;
    }

    /// A follower requests the read index from the leader, for all reads that wait.
    pub(super) fn request_read_index(&mut self, id: ReadIndexId) {
        for read in &mut self.reads {
            if let Confirmation::Request { sent } = &mut read.confirmation {
                sent.push(id);
            }
        }
    }

    /// The leader returned the read index to a follower.
    pub(super) fn receive_read_index(&mut self, id: ReadIndexId, read_index: LogIndex) {
        for read in &mut self.reads {
            if let Confirmation::Request { sent } = &read.confirmation
                && sent.contains(&id)
            {
                (read.read_index, read.confirmation) = (read_index, Confirmation::Done);
            }
        }
    }

    /// A read may be served at this index, or the index is returned to another server.
    pub(super) fn end_read(&mut self, reader: Reader, read_index: LogIndex) -> Possible {
        let action = Action::new("Read", "thesis §6.4");
        // The network may repeat the request of another server. Any copy may be the one that is served.
        let copies = self.reads.iter().enumerate().filter(|(_, read)| read.reader == reader);
        let served = copies.max_by_key(|(_, read)| {
            (read.is_after_commit && read.is_confirmed(), Reverse(read.read_index))
        });
        let Some((at, _)) = served else {
            return action.requires("the read is in progress", false);
        };
        let read = self.reads.remove(at);
        action
            .requires("a quorum confirms the leader after the read arrived", read.is_confirmed())?;
        action.requires("the read index is not an earlier one", read_index >= read.read_index)?;
        action.requires("the leader had committed an entry of its term", read.is_after_commit)?;
        match reader {
            Reader::Client(_) => {
                action.requires("the read index is applied", read_index <= self.last_applied)
            }
            Reader::Server(..) => Ok(()),
        }
    }

    /// A read ended without a result, or was served from an old state.
    pub(super) fn abandon_read(&mut self, reader: Reader) {
        self.reads.retain(|read| read.reader != reader);
    }
}
