//! A socket in the place of systemd's.

use std::os::unix::net::UnixDatagram;
use std::path::Path;

use super::poll::PATIENCE;

/// What a node sends to its `NOTIFY_SOCKET`.
pub(crate) struct Notifications(UnixDatagram);

impl Notifications {
    pub(crate) fn bind(path: &Path) -> Self {
        let socket = UnixDatagram::bind(path).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        Self(socket)
    }

    pub(crate) fn next(&self) -> String {
        self.receive().expect("a further notification")
    }

    /// The next notification that is wanted.
    pub(crate) fn until(&self, wanted: impl Fn(&str) -> bool) -> String {
        (0..100).map(|_| self.next()).find(|message| wanted(message)).unwrap()
    }

    /// The unread notifications of a node that has ended.
    pub(crate) fn rest(self) -> String {
        self.0.set_nonblocking(true).unwrap();
        std::iter::from_fn(|| self.receive()).collect()
    }

    fn receive(&self) -> Option<String> {
        let mut message = [0; 512];
        let length = self.0.recv(&mut message).ok()?;
        Some(String::from_utf8(message[..length].to_vec()).unwrap())
    }
}
