//! Chooses between UDP and TCP for the connections that are dialled to one address.
//!
//! Only probes decide. What else arrives proves little: the other side may be heard and not hear, and a path may
//! carry small packets only. While neither protocol gets through, datagrams are sent over UDP.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::local::Local;
use super::probe;
use super::stream::Stream;

/// A check is due after so many sends over UDP. QUIC repeats what is lost, so a path that fails soon has that many.
const SENDS_PER_CHECK: u32 = 8;
/// The least and the most time between two checks of a route that is in use.
const INTERVAL_MIN: Duration = Duration::from_millis(500);
const INTERVAL_MAX: Duration = Duration::from_secs(10);
/// A route ends when nothing was sent on it for this long.
pub(super) const UNUSED_TIME_MAX: Duration = Duration::from_secs(30);
/// The limits of the wait for the response to a probe before TCP is tried. It is two round trips.
const PATIENCE_MIN: Duration = Duration::from_millis(100);
const PATIENCE_MAX: Duration = Duration::from_secs(1);
/// For the connection and the greetings. The system would repeat its first packet ever more rarely.
const DIAL_TIME_MAX: Duration = Duration::from_secs(2);
/// The probes after the greetings, and the least pause after each.
const LAST_PROBES: u32 = 4;
const LAST_PAUSE_MIN: Duration = Duration::from_millis(12);
/// So many probes in a row must get a response before a stream that works is given up.
const RESPONSES_TO_RETURN: u32 = 3;
/// A stream is given up after so many checks in a row without a byte. After a partition TCP would wait about as long
/// as that has lasted before it sends again.
const SILENT_CHECKS_MAX: u32 = 4;
/// How long a stream is read after the return to UDP. The other side uses it until a packet arrives over UDP.
const LINGER_TIME: Duration = Duration::from_secs(5);

/// The way to one address.
#[derive(Debug)]
pub(super) struct Route {
    remote: SocketAddr,
    token: u64,
    path: Mutex<Path>,
    /// Counts towards [`SENDS_PER_CHECK`].
    sends: AtomicU32,
    is_due: Notify,
    /// Whether something was sent since the last check.
    is_used: AtomicBool,
    responses: watch::Sender<()>,
}

/// What is known to get through. Without a stream, datagrams are sent over UDP.
#[derive(Debug)]
enum Path {
    /// Also before the first check.
    Udp,
    Tcp(Arc<Stream>),
    /// The stream has ended, and nothing has got through since.
    Lost,
    /// The same, and the last attempt to open another one was refused.
    Refused,
}

impl Route {
    pub(super) fn new(remote: SocketAddr) -> Self {
        Self {
            remote,
            token: fastrand::u64(..),
            path: Mutex::new(Path::Udp),
            sends: AtomicU32::new(0),
            is_due: Notify::new(),
            is_used: AtomicBool::new(false),
            responses: watch::Sender::new(()),
        }
    }

    pub(super) fn stream(&self) -> Option<Arc<Stream>> {
        match &*self.path() {
            Path::Tcp(stream) => Some(Arc::clone(stream)),
            Path::Udp | Path::Lost | Path::Refused => None,
        }
    }

    /// Whether the TCP port is closed; `None` unless TCP is the protocol that has got through last.
    pub(super) fn is_tcp_port_closed(&self) -> Option<bool> {
        match *self.path() {
            Path::Udp => None,
            Path::Tcp(_) | Path::Lost => Some(false),
            Path::Refused => Some(true),
        }
    }

    /// Counts a send, and returns the stream for it, if there is one.
    pub(super) fn on_send(&self, contents: &[u8]) -> Option<Arc<Stream>> {
        let stream = self.stream();
        let is_usual = stream.is_none() && probe::is_established(contents);
        let weight = if is_usual { 1 } else { SENDS_PER_CHECK };
        self.is_used.store(true, Ordering::Relaxed);
        let before = self.sends.fetch_add(weight, Ordering::Relaxed);
        if before < SENDS_PER_CHECK && before + weight >= SENDS_PER_CHECK {
            self.is_due.notify_one();
        }
        stream
    }

    /// Puts the next check off, up to the longest interval.
    pub(super) fn postpone_check(&self) {
        self.sends.store(0, Ordering::Relaxed);
    }

    pub(super) fn on_response(&self, token: u64) {
        if token == self.token {
            self.responses.send_replace(());
        }
    }

    /// Checks the route again and again. Returns when it is no longer used.
    pub(super) async fn keep(&self, local: &Local) {
        let mut checks =
            Checks { route: self, local, last_use: Instant::now(), patience: PATIENCE_MIN };
        let mut is_due = false;
        while is_due || checks.until_due().await {
            let began = Instant::now();
            is_due = false;
            match checks.search().await {
                Found::Udp => *self.path() = Path::Udp,
                Found::Nothing(error) => self.on_nothing_found(&error),
                Found::Tcp(stream) => match checks.use_stream(stream).await {
                    End::Unused => return,
                    End::UdpWorks => {}
                    End::Lost(_) => is_due = checks.last_use.elapsed() < INTERVAL_MAX,
                },
            }
            sleep_until(began + INTERVAL_MIN).await;
        }
    }

    fn on_nothing_found(&self, error: &io::Error) {
        // The next send begins the next search.
        self.sends.fetch_max(SENDS_PER_CHECK - 1, Ordering::Relaxed);
        let mut path = self.path();
        // A node that was reached over UDP may have no TCP port at all.
        if !matches!(*path, Path::Udp) {
            let is_refused = error.kind() == io::ErrorKind::ConnectionRefused;
            *path = if is_refused { Path::Refused } else { Path::Lost };
        }
    }

    fn path(&self) -> MutexGuard<'_, Path> {
        self.path.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The state of the task of a route.
struct Checks<'a> {
    route: &'a Route,
    local: &'a Local,
    last_use: Instant,
    patience: Duration,
}

/// What gets through.
enum Found {
    Udp,
    Tcp(Arc<Stream>),
    /// With the error of TCP.
    Nothing(io::Error),
}

/// Why a stream is no longer used.
enum End {
    UdpWorks,
    Lost(io::Error),
    Unused,
}

impl Checks<'_> {
    /// Waits until a check is due. Returns false if the route is no longer used.
    async fn until_due(&mut self) -> bool {
        let Route { sends, is_due, is_used, .. } = self.route;
        loop {
            let enough_sends = async {
                while sends.load(Ordering::Relaxed) < SENDS_PER_CHECK {
                    is_due.notified().await;
                }
            };
            let _ = timeout(INTERVAL_MAX, enough_sends).await;
            sends.store(0, Ordering::Relaxed);
            if is_used.swap(false, Ordering::Relaxed) {
                self.last_use = Instant::now();
                return true;
            }
            if self.last_use.elapsed() >= UNUSED_TIME_MAX {
                return false;
            }
        }
    }

    async fn search(&mut self) -> Found {
        let (mut responses, began) = (self.route.responses.subscribe(), Instant::now());
        let found = tokio::select! {
            biased;
            _ = responses.changed() => Found::Udp,
            stream = self.probe_and_dial() => stream.map_or_else(Found::Nothing, Found::Tcp),
        };
        if matches!(found, Found::Udp) {
            self.patience = (2 * began.elapsed()).clamp(PATIENCE_MIN, PATIENCE_MAX);
        }
        found
    }

    /// Returns a stream once the probes have had their time.
    async fn probe_and_dial(&self) -> io::Result<Arc<Stream>> {
        // Only one: those of many clients would fill the buffer of a node that has paused.
        self.probe();
        sleep(self.patience).await;
        let began = Instant::now();
        let greeted = async {
            let stream = Stream::dial(self.local.ip, self.route.remote).await?;
            stream.greet().await.map(|()| stream)
        };
        let stream = timeout(DIAL_TIME_MAX, greeted).await??;
        // The probe may have been lost, or a partition has just ended. The dial took two round trips or more.
        let pause = (began.elapsed() / LAST_PROBES).clamp(LAST_PAUSE_MIN, PATIENCE_MIN);
        for _ in 0..LAST_PROBES {
            self.probe();
            sleep(pause).await;
        }
        Ok(Arc::new(stream))
    }

    async fn use_stream(&mut self, stream: Arc<Stream>) -> End {
        let address = self.route.remote;
        tracing::warn!(
            %address, "using TCP: UDP is blocked, or the MTU of the path is too small"
        );
        let (carried, arrivals) = (Arc::clone(&stream), self.local.arrivals.clone());
        let mut running = Box::pin(async move { carried.run(&arrivals).await });
        self.set_path(Path::Tcp(Arc::clone(&stream)));
        let end = tokio::select! {
            error = &mut running => End::Lost(error),
            end = self.watch(&stream) => end,
        };
        self.set_path(if matches!(end, End::Lost(_)) { Path::Lost } else { Path::Udp });
        match &end {
            End::UdpWorks => {
                tracing::info!(%address, "using UDP again");
                self.local.spawn(async { drop(timeout(LINGER_TIME, running).await) });
            }
            End::Lost(error) => tracing::info!(%address, %error, "the TCP connection has ended"),
            End::Unused => {}
        }
        end
    }

    /// Checks both protocols while a stream is in use.
    async fn watch(&mut self, stream: &Stream) -> End {
        let mut responses = self.route.responses.subscribe();
        let (mut responded, mut silent) = (0, 0);
        loop {
            if responded + silent == 0 && !self.until_due().await {
                return End::Unused;
            }
            let reads = stream.reads();
            self.probe();
            stream.ping();
            sleep(INTERVAL_MIN).await;
            responded = if responses.borrow_and_update().has_changed() { responded + 1 } else { 0 };
            silent = if stream.reads() == reads { silent + 1 } else { 0 };
            if responded >= RESPONSES_TO_RETURN || responded > 0 && silent > 0 {
                return End::UdpWorks;
            }
            if silent >= SILENT_CHECKS_MAX {
                return End::Lost(io::ErrorKind::TimedOut.into());
            }
        }
    }

    fn probe(&self) {
        self.local.send(&probe::new(self.route.token), self.route.remote, None);
    }

    fn set_path(&self, path: Path) {
        *self.route.path() = path;
        self.local.route_changes.send_replace(());
    }
}
