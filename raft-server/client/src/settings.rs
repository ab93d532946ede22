//! The settings of the cluster.

use raft_core::LogIndex;
use raft_server_protocol::commands::{Op, Outcome, SessionLimitChange, SessionLimits};
use raft_server_protocol::settings::SettingChange;
use raft_server_protocol::wire::{RequestBody, ResponseBody, SettingsReport};

use crate::error::Error;
use crate::handle::Client;
use crate::outputs::{mismatch, unexpected};
use crate::progress::RetrySafety;

impl Client {
    /// The settings that the cluster can replicate, with their values in force at one node: any
    /// that responds.
    ///
    /// # Errors
    /// When no node responds in time.
    pub async fn settings(&self) -> Result<SettingsReport, Error> {
        let response = self.caller.call_any(RequestBody::Settings).await?;
        let ResponseBody::Settings(report) = response else { return Err(unexpected(&response)) };
        Ok(report)
    }

    /// Changes settings for the whole cluster, all or none, and returns the version of the
    /// membership that has them, once it is committed. With `if_version` only if the membership has
    /// that version. Waits while another change is in progress.
    ///
    /// # Errors
    /// [`Error::Invalid`] and [`Error::MembershipNotChanged`] when the change is refused,
    /// [`Error::Unknown`] when the response was lost: [`Client::settings`] then shows whether it was
    /// made.
    pub async fn change_settings(
        &self,
        changes: Vec<SettingChange>,
        if_version: Option<LogIndex>,
    ) -> Result<LogIndex, Error> {
        let body = RequestBody::ChangeSettings { changes, if_version };
        let deadline = self.caller.deadline();
        let (response, _) = self.caller.call_leader(body, RetrySafety::Unsafe, deadline).await?;
        let ResponseBody::MembershipChanged { version } = response else {
            return Err(unexpected(&response));
        };
        Ok(version)
    }

    /// Changes limits of the sessions, and returns all of them. They hold from the same command on at
    /// every node. Sessions beyond the new limits are evicted at once.
    ///
    /// # Errors
    /// See [`Error`] for what each variant states about the outcome.
    pub async fn change_session_limits(
        &self,
        changes: Vec<SessionLimitChange>,
    ) -> Result<SessionLimits, Error> {
        let output = self.command(Op::ChangeSessionLimits(changes)).await?;
        let Outcome::SessionLimits(limits) = output.outcome else {
            return Err(mismatch(output.outcome));
        };
        Ok(limits)
    }
}
