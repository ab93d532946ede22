//! The outputs of commands in both formats, and those that sessions keep.

use bytes::Bytes;
use raft_core::LogId;
use raft_server_protocol::commands::{Command, Outcome, Output, Rules, SessionSerial};

use super::context::Context;
use super::native;
use super::session::Lookup;
use super::store::Store;
use crate::error::ReadError;
use crate::etcd_types::Error;
use crate::etcd_types::store::{self, output};

impl Store {
    /// Applies a command of the native protocol, unless its session has.
    pub(crate) fn apply_command(
        &mut self,
        context: Context,
        id: LogId,
        command: &Command,
        permitted: Result<(), Error>,
    ) -> Result<Bytes, ReadError> {
        if command.op.reads_the_past() {
            self.write_for_reads()?;
        }
        if let Some(output) = self.output_in_session(context, id, command.session)? {
            return Ok(output);
        }
        // After the session: a retry of a command that was applied gets its output.
        if let Err(denied) = permitted.and_then(|()| native::admit(self, &command.op)) {
            return Ok(self.etcd_output(Some(output::Outcome::Failure(denied.into()))));
        }
        let outcome = native::apply(self, id, &command.op, context)?;
        let output = self.output(outcome, context.rules);
        if let Some(session) = command.session {
            let revision = self.state.revision;
            self.sessions.keep_output(session, id.index, &output, revision, context);
        }
        Ok(output)
    }

    /// The output of a command that its session has applied before, or refuses.
    pub(crate) fn output_in_session(
        &mut self,
        Context { rules, owner, .. }: Context,
        id: LogId,
        session: Option<SessionSerial>,
    ) -> Result<Option<Bytes>, ReadError> {
        self.expire_sessions(id.index);
        let Some(session) = session else { return Ok(None) };
        Ok(match self.sessions.look_up(&self.database, session, owner)? {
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
