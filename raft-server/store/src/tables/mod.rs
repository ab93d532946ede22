//! What an upgraded store contains besides keys, in memory: leases, members, alarms, users, roles and tokens.

pub(crate) mod lease_table;
pub(crate) mod table_set;
pub(crate) mod tokens;
