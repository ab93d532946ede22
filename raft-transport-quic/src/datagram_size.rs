//! The size of datagrams, between nodes and with clients.

use quinn::{EndpointConfig, MtuDiscoveryConfig};

/// The search for the largest datagram that a path allows. With jumbo frames, and within a machine, it finds more
/// than quinn tries by default. A datagram costs about the same whatever its size.
#[must_use]
pub fn mtu_discovery() -> MtuDiscoveryConfig {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(UDP_PAYLOAD_BYTES_MAX);
    discovery
}

/// The settings of an endpoint that receives the datagrams of [`mtu_discovery`].
#[must_use]
#[expect(clippy::missing_panics_doc, reason = "the size is a constant")]
pub fn endpoint_config() -> EndpointConfig {
    let mut endpoint_config = EndpointConfig::default();
    endpoint_config.max_udp_payload_size(UDP_PAYLOAD_BYTES_MAX).expect("QUIC permits this size");
    endpoint_config
}

/// The largest UDP payload that is sent if the path allows it. A full batch of datagrams of that
/// size must fit in one send: the system refuses a larger batch, and quinn then treats every packet
/// in it as lost.
const UDP_PAYLOAD_BYTES_MAX: u16 = SEND_BYTES_MAX / SEND_DATAGRAMS_MAX;
/// The largest payload of one send on an IPv4 socket, segmentation offload included.
const SEND_BYTES_MAX: u16 = 65_507;
/// The most datagrams that quinn passes to the system at a time.
const SEND_DATAGRAMS_MAX: u16 = 10;
