//! Connections for messages.

use std::io::{self, BufReader};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use raft_core::{NodeId, wire};

use crate::frame::{self, Head, Purpose};
use crate::handshake;
use crate::peers::{Connection, Shared};
use crate::queue::Writer;

/// Several intervals of the pings.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
pub(crate) const DIAL_PAUSE: Duration = Duration::from_millis(50);

/// Dials a peer whenever there is no connection to it, while it is in the set.
pub(crate) fn keep_connected(shared: &Arc<Shared>, node: NodeId, in_set: &Weak<()>) {
    while in_set.strong_count() > 0 {
        if !shared.peers().is_connected(node) {
            match handshake::dial(shared, node, Purpose::Messages) {
                // However the connection ends, the next dial shows whether the peer is lost.
                Ok(Ok((connection, writer))) => drop(serve(&connection, writer)),
                Ok(Err(refusal)) => shared.report(node, Some(refusal)),
                Err(_) => shared.report(node, None),
            }
        }
        thread::sleep(DIAL_PAUSE);
    }
}

/// Starts a thread that writes, and delivers what arrives until the connection ends.
pub(crate) fn serve(connection: &Connection, writer: Writer) -> io::Result<()> {
    let Connection { shared, hello, stream } = connection;
    handshake::set_timeouts(stream, IDLE_TIMEOUT)?;
    let written = Arc::clone(stream);
    thread::Builder::new().spawn(move || writer.run(&written))?;
    let mut reader = BufReader::new(&**stream);
    loop {
        match frame::read(&mut reader)? {
            _ if !connection.is_open() => return Ok(()),
            (Head::Ping, _) => {}
            (Head::Message, payload) => {
                let message = wire::decode(&payload).map_err(io::Error::other)?;
                // The core relies on this field.
                if message.from == hello.node {
                    shared.inbox.deliver(message);
                }
            }
            (Head::ForHost, payload) => shared.inbox.deliver_from_host(hello.node, payload),
            (other, _) => return Err(frame::unexpected(&other)),
        }
    }
}
