//! Settings of quinn.
//!
//! They suit many small messages, most of which are responses to each other, on paths that rarely
//! lose packets.

use std::sync::Arc;
use std::time::Duration;

use quinn::{AckFrequencyConfig, IdleTimeout, ServerConfig, TransportConfig, VarInt};

use crate::config::QuicConfig;
use crate::congestion::{ACK_EVERY_PACKETS, ShortQueues};
use crate::datagram_size::mtu_discovery;
use crate::delay_limit::PACKET_BYTES_MAX;
use crate::error::TransportError;
use crate::tls::{self, Protocol};

/// The settings of a connection.
pub(crate) fn transport_config(
    config: &QuicConfig,
) -> Result<Arc<TransportConfig>, TransportError> {
    let idle = IdleTimeout::try_from(config.idle_timeout)
        .map_err(|_| TransportError::Setting("idle_timeout is too long".to_owned()))?;
    let mut discovery = mtu_discovery();
    discovery.upper_bound(PACKET_BYTES_MAX);
    let mut transport = TransportConfig::default();
    transport
        .max_idle_timeout(Some(idle))
        .keep_alive_interval(Some(config.keep_alive))
        .max_concurrent_bidi_streams(VarInt::from_u32(BIDI_STREAMS_MAX))
        .max_concurrent_uni_streams(VarInt::from_u32(UNI_STREAMS_MAX + HOST_MESSAGE_STREAMS_MAX))
        .datagram_receive_buffer_size(None)
        // One stream can fill its own window; all streams together cannot fill the window of the
        // connection. So a stream that is not read never blocks another one.
        .stream_receive_window(VarInt::from_u32(STREAM_WINDOW_BYTES))
        .receive_window(VarInt::from_u32(RECEIVE_WINDOW_BYTES))
        .send_window(u64::from(RECEIVE_WINDOW_BYTES))
        // Without fairness, quinn sends all pending data of a stream that it has begun before data
        // of a stream with a higher priority.
        .send_fairness(true)
        .initial_rtt(INITIAL_RTT)
        .congestion_controller_factory(Arc::new(ShortQueues))
        .mtu_discovery_config(Some(discovery))
        // Responses carry acknowledgements, so fewer packets of acknowledgements alone are needed.
        .ack_frequency_config(Some(ack_frequency()));
    Ok(Arc::new(transport))
}

/// The settings of accepted connections. Few incoming connections wait for a decision, since each
/// one is decided on as soon as it arrives.
pub(crate) fn server_config(
    config: &QuicConfig,
    transport: Arc<TransportConfig>,
) -> Result<ServerConfig, TransportError> {
    let mut server_config =
        tls::server_config_under(&config.tls, Protocol::Peer, &config.peer_rules)?;
    server_config
        .transport_config(transport)
        .max_incoming(INCOMING_MAX)
        .incoming_buffer_size(INCOMING_BYTES_MAX)
        .incoming_buffer_size_total(INCOMING_BYTES_TOTAL_MAX);
    Ok(server_config)
}

fn ack_frequency() -> AckFrequencyConfig {
    let mut frequency = AckFrequencyConfig::default();
    frequency.ack_eliciting_threshold(VarInt::from_u32(ACK_EVERY_PACKETS));
    frequency
}

/// The most incoming connections that wait for a decision, and the most bytes of their packets that
/// are kept: of one, and of all.
const INCOMING_MAX: usize = 1024;
const INCOMING_BYTES_MAX: u64 = 16 * 1024;
const INCOMING_BYTES_TOTAL_MAX: u64 = 1024 * 1024;
/// The two streams of this version, and two that a later version may add.
const UNI_STREAMS_MAX: u32 = 4;
/// Further ones, so that hosts of many groups can send more than two host messages in a round trip. These are small and are
/// read at once, so they need no part of the window.
const HOST_MESSAGE_STREAMS_MAX: u32 = 28;
/// The stream of a snapshot, and the one that replaces it.
const BIDI_STREAMS_MAX: u32 = 2;
const STREAMS_MAX: u32 = UNI_STREAMS_MAX + BIDI_STREAMS_MAX;
const STREAM_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// For all streams of a connection together.
pub(crate) const RECEIVE_WINDOW_BYTES: u32 = STREAM_WINDOW_BYTES * STREAMS_MAX;
/// The assumed round-trip time before one is measured, for local networks: a lost first packet is
/// sent again after 150 ms. The default of QUIC leads to one second.
const INITIAL_RTT: Duration = Duration::from_millis(50);
