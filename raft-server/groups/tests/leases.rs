//! Groups whose leaders have leases.

use raft_core::{GroupId, LeaseSettings};
use raft_server_groups::{GroupHost, Start};
use raft_transport_mem::Hub;

use crate::cluster::{PATIENCE, three_hosts, voters, write};
use crate::machine::Text;

/// Its term is above zero, as after a restart, but no lease can depend on a founder.
#[tokio::test]
async fn group_with_a_first_state_elects_before_an_election_timeout() {
    let mut settings = GroupHost::settings();
    settings.election_timeout_min = 2 * PATIENCE;
    settings.lease = Some(LeaseSettings { clock_drift_max: settings.heartbeat_interval });
    let hosts = three_hosts(&Hub::new(), |builder| builder.settings(settings.clone())).await;
    for host in &hosts {
        let start = Start::from_state(voters(1..=3), |machine| machine.capture());
        host.create(GroupId(1), start, Text::default()).await.unwrap();
    }
    write(&hosts[0], 1, "a").await;
}
