//! What a host states about the histories of all its groups.

use std::time::Duration;

use raft_server_node::NodeBuilder;

use crate::builder::GroupHostBuilder;

/// The histories of the groups.
impl GroupHostBuilder {
    /// As [`NodeBuilder::token`], for every group.
    #[must_use]
    pub fn token(self, token: &str) -> Self {
        let token = token.to_owned();
        self.for_each_group(move |group| group.token(&token))
    }

    /// As [`NodeBuilder::established_after`], for every group.
    #[must_use]
    pub fn established_after(self, time: Duration) -> Self {
        self.for_each_group(move |group| group.established_after(time))
    }

    /// As [`NodeBuilder::supports`]. Each group has an agreement of its own.
    #[must_use]
    pub fn supports(self, name: &str, version: u64) -> Self {
        let name = name.to_owned();
        self.for_each_group(move |group| group.supports(&name, version))
    }

    /// As [`NodeBuilder::allow_rollback`], for every group.
    #[must_use]
    pub fn allow_rollback(self, allows: bool) -> Self {
        self.for_each_group(move |group| group.allow_rollback(allows))
    }

    fn for_each_group(
        mut self,
        adjust: impl Fn(NodeBuilder) -> NodeBuilder + Send + Sync + 'static,
    ) -> Self {
        self.history_options.push(Box::new(adjust));
        self
    }
}
