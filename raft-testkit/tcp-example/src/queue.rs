//! The frames that wait for a connection.

use std::io::Write;
use std::net::{Shutdown, TcpStream};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use raft_core::ports::NotSent;

use crate::frame::{self, Head};

const BYTES_MAX: usize = 64 << 20;
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// The end for the node. It never blocks.
pub(crate) struct Queue {
    frames: mpsc::Sender<Vec<u8>>,
    bytes: Arc<AtomicUsize>,
}

/// The end for the thread that writes.
pub(crate) struct Writer {
    frames: mpsc::Receiver<Vec<u8>>,
    bytes: Arc<AtomicUsize>,
}

impl Queue {
    pub(crate) fn new() -> (Self, Writer) {
        let ((sender, receiver), bytes) = (mpsc::channel(), Arc::default());
        (Self { frames: sender, bytes: Arc::clone(&bytes) }, Writer { frames: receiver, bytes })
    }

    pub(crate) fn push(&self, frame: Vec<u8>) -> Result<(), NotSent> {
        if self.bytes.load(Ordering::Relaxed) >= BYTES_MAX {
            return Err(NotSent::Unreachable);
        }
        self.bytes.fetch_add(frame.len(), Ordering::Relaxed);
        self.frames.send(frame).map_err(|_| NotSent::Unreachable)
    }
}

impl Writer {
    /// Writes until the queue is dropped or the connection fails.
    pub(crate) fn run(self, mut stream: &TcpStream) {
        loop {
            let written = match self.frames.recv_timeout(PING_INTERVAL) {
                Ok(frame) => {
                    self.bytes.fetch_sub(frame.len(), Ordering::Relaxed);
                    stream.write_all(&frame)
                }
                Err(mpsc::RecvTimeoutError::Timeout) => frame::write(stream, &Head::Ping, &[]),
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            };
            if written.is_err() {
                // Ends the reader. The connection may be closed already.
                let _ = stream.shutdown(Shutdown::Both);
                return;
            }
        }
    }
}
