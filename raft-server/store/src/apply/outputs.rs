//! The outputs of commands in both formats.

use bytes::Bytes;
use raft_core::LogId;
use raft_server_protocol::commands::{Outcome, Output, Rules, SessionSerial};

use super::session::Lookup;
use super::store::Store;
use crate::error::ReadError;
use crate::etcd_types::store::{self, output};

impl Store {
    /// The output of a command that its session has applied before, or refuses.
    pub(crate) fn output_in_session(
        &mut self,
        rules: &Rules,
        id: LogId,
        session: Option<SessionSerial>,
    ) -> Result<Option<Bytes>, ReadError> {
        self.expire_sessions(id.index);
        let Some(session) = session else { return Ok(None) };
        Ok(match self.sessions.look_up(&self.database, session)? {
            Lookup::New => None,
            Lookup::Applied(output) => Some(output),
            Lookup::Refused(refusal) => Some(self.output(Outcome::Refused(refusal), rules)),
        })
    }

    pub(crate) fn etcd_output(&self, outcome: Option<output::Outcome>) -> Bytes {
        store::Output { revision: self.state.revision.field(), outcome }.to_bytes()
    }

    pub(crate) fn output(&self, outcome: Outcome, rules: &Rules) -> Bytes {
        Output { revision: self.state.revision, outcome }.encode_by(rules)
    }
}
