//! The settings that are in force at this node.

use super::effects::Effects;
use super::memberships::Memberships;
use crate::config::Config;
use crate::event::Event;
use crate::recorded::recorded;
use crate::types::LogIndex;

/// The node's own settings with those of the cluster in their place. They follow the configurations in the
/// log and the commit index.
#[derive(Clone, Debug)]
pub(crate) struct SettingsInForce {
    config: Config,
    /// Whether the configuration in force is not committed.
    uncommitted: bool,
    /// The settings in force differ from those before: timers begin again.
    changed: bool,
    /// The configuration whose contradictions are to be reported.
    unreported: Option<LogIndex>,
    /// Set by the host at any time.
    accepts_forwarded: bool,
}

recorded!(SettingsInForce { config, uncommitted, changed, unreported, accepts_forwarded });

impl SettingsInForce {
    /// The settings of a node that starts with these configurations.
    pub(super) fn new(config: Config, memberships: &Memberships, commit: LogIndex) -> Self {
        let mut settings = Self {
            config,
            uncommitted: false,
            changed: false,
            unreported: None,
            accepts_forwarded: true,
        };
        settings.on_membership(memberships, commit);
        settings
    }

    #[inline]
    pub(crate) const fn config(&self) -> &Config {
        &self.config
    }

    /// Sets whether proposals that followers forward are accepted.
    pub(crate) const fn accept_forwarded(&mut self, accepts: bool) {
        self.accepts_forwarded = accepts;
    }

    /// Whether proposals that followers forward are accepted.
    pub(crate) const fn accepts_forwarded(&self) -> bool {
        self.accepts_forwarded
    }

    /// The transport delivers messages of at most this length, in bytes.
    pub(crate) fn limit_messages(
        &mut self,
        message_bytes_max: u64,
        memberships: &Memberships,
        commit: LogIndex,
    ) {
        self.config.limit_messages(message_bytes_max);
        self.on_membership(memberships, commit);
    }

    /// Another configuration is in force: what contradicts it is reported at the end of the step.
    pub(super) fn on_membership(&mut self, memberships: &Memberships, commit: LogIndex) {
        self.refresh(memberships, commit);
        self.unreported = Some(memberships.version());
    }

    /// The commit index advanced.
    #[inline]
    pub(super) fn on_commit(&mut self, memberships: &Memberships, commit: LogIndex) {
        if self.uncommitted {
            self.refresh(memberships, commit);
        }
    }

    /// Whether the settings in force have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> bool {
        core::mem::take(&mut self.changed)
    }

    /// Reports the rules that the settings of the cluster break together with the node's own.
    #[inline]
    pub(super) fn report_contradictions(
        &mut self,
        memberships: &Memberships,
        effects: &mut Effects,
    ) {
        let Some(version) = self.unreported.take() else { return };
        for rule in self.config.contradictions(&memberships.current().settings) {
            effects.event(Event::SettingsContradicted { version, rule });
        }
    }

    fn refresh(&mut self, memberships: &Memberships, commit: LogIndex) {
        let before = self.config.clone();
        self.config.follow(memberships.since(commit).map(|membership| &*membership.settings));
        self.changed |= self.config != before;
        self.uncommitted = !memberships.is_committed(commit);
    }
}
