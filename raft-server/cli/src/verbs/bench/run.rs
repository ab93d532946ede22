//! One run: the checks before the load, the load, and the deletion of its keys.

use std::cell::RefCell;
use std::pin::pin;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use raft_server_client::Client;
use raft_server_client::load::{Load, Request, Schedule};
use raft_server_operations::process::exit::Failure;
use raft_server_operations::server::start_conditions::raise_open_files;
use raft_server_operations::terminal::printable::printable;
use raft_server_operations::terminal::progress::{Progress, Reached};
use raft_server_operations::terminal::stderr;
use raft_server_operations::terminal::stderr::note;
use raft_server_program::verbs::{VerbError, clients};
use raft_server_protocol::commands::SessionLimit;
use raft_server_protocol::settings::SettingValue;

use super::args::BenchArgs;
use super::error::BenchError;
use super::generator::Generator;
use super::interrupts::Interrupts;
use super::key_space::KeySpace;
use super::observer::Observer;
use super::plan::Plan;
use super::report::Report;
use super::ticker::Ticker;
use super::{json, text};
use crate::output::{Format, print_json, print_text};

/// Runs the load, prints its report and returns the exit code.
pub(crate) fn bench(args: &BenchArgs) -> Result<ExitCode, Failure> {
    // Each connection has a socket.
    raise_open_files();
    let runtime = tokio::runtime::Runtime::new().map_err(VerbError::Runtime)?;
    let ended = runtime.block_on(async {
        let ended = run(args).await;
        clients::close_all().await;
        ended
    });
    runtime.shutdown_background();
    ended
}

async fn run(args: &BenchArgs) -> Result<ExitCode, Failure> {
    let mut bench = Bench::prepare(args).await?;
    // Nothing is written until here, so that a signal may end the process.
    let mut interrupts = Interrupts::install().map_err(VerbError::Runtime)?;
    let (load, stopped) = match bench.start(&mut interrupts).await {
        Ok(mut generator) => {
            let (own_delay_max, ended) = bench.follow(&mut generator, &mut interrupts).await;
            (Some((generator, own_delay_max)), ended.err())
        }
        Err(error) => (None, Some(error)),
    };
    if matches!(stopped, Some(BenchError::Interrupted(_))) {
        note("deleting the keys of the load; a second signal leaves them");
    }
    let finished = tokio::select! {
        finished = bench.finish(load, stopped.is_none()) => Ok(finished),
        name = interrupts.next_but_hangup() => Err(BenchError::Interrupted(name)),
    };
    let (report, deleted) = finished.unwrap_or_else(|error| (None, Err(error)));
    let history = bench.keys.history();
    let printed = match (&report, args.cluster.output) {
        (Some(report), Format::Json) => print_json(&json::report(report)),
        (Some(report), Format::Table | Format::Raw) => print_text(&text::report(report)),
        (None, _) if history.versions + history.unknown_writes == 0 => Ok(()),
        (None, _) => {
            let left = text::left_behind(bench.keys.prefix(), &history, deleted.is_ok());
            stderr::lines(left.trim_end());
            Ok(())
        }
    };
    if let (Some(stopped), Err(BenchError::NotDeleted { .. })) = (&stopped, &deleted) {
        note(stopped);
    }
    deleted?;
    stopped.map_or(Ok(()), Err)?;
    printed?;
    Ok(ExitCode::from(if report.is_some_and(|report| report.has_failed()) { 3 } else { 0 }))
}

/// A run whose checks have passed.
#[derive(Debug)]
struct Bench {
    plan: Plan,
    /// For all but the load, so that it does not queue behind that.
    client: Client,
    connections: Vec<Client>,
    keys: Arc<KeySpace>,
    observer: Observer,
}

impl Bench {
    /// Checks that the cluster can take the load, and connects to its leader. Writes nothing.
    async fn prepare(args: &BenchArgs) -> Result<Self, BenchError> {
        let plan = args.plan();
        let config = args.cluster.connection.client_config().map_err(VerbError::from)?;
        let client = clients::open(config.clone())?;
        let endpoints = config.endpoints.clone();
        let observer = Observer::of_led_cluster(&client, endpoints, config.timeout).await?;
        let keys = KeySpace::claim(&client, &args.prefix, plan.value_bytes).await?;
        observer.observed().check_room(plan.known_writes().saturating_mul(keys.version_bytes()))?;
        check_sessions(&client, plan.clients).await?;
        let connections = (0..plan.connections).map(|_| clients::open(config.clone()));
        let connections = connections.collect::<Result<Vec<_>, _>>()?;
        // Handshakes are no part of the measurement. All at once would delay the clients of others.
        for some in connections.chunks(32) {
            try_join_all(some.iter().map(|connection| keys.read(connection, 0))).await?;
        }
        Ok(Self { plan, client, connections, keys: Arc::new(keys), observer })
    }

    /// Tries one write, writes the keys that reads need, and starts the load.
    async fn start(&mut self, interrupts: &mut Interrupts) -> Result<Generator, BenchError> {
        self.keys.write(&self.client, 0).await?;
        text::plan(&self.plan).lines().for_each(note);
        note(format_args!("the keys are below {}", printable(self.keys.prefix())));
        self.fill(interrupts).await?;
        let started = Generator::start(self.plan, Arc::clone(&self.keys), &self.connections);
        Ok(started.map_err(VerbError::Runtime)?)
    }

    /// Writes the keys after the first, as fast as the clients can.
    async fn fill(&mut self, interrupts: &mut Interrupts) -> Result<(), BenchError> {
        let count = self.plan.filled_keys();
        let progress = RefCell::new(Progress::new("filling"));
        if count > 0 && !progress.borrow().is_shown() {
            note(format_args!("writing {count} keys for the reads"));
        }
        let schedule = Schedule::counted(self.plan.clients, count.saturating_sub(1));
        let load = Load::start(schedule).map_err(VerbError::Runtime)?;
        let write = async |client: &Client, Request { number, .. }| {
            self.keys.write(client, number + 1).await?;
            progress.borrow_mut().update(Reached::Keys(number + 1, count));
            Ok(())
        };
        let mut writers = pin!(load.run(&self.connections, write));
        let error = tokio::select! {
            written = &mut writers => return written,
            error = self.observer.danger() => error,
            name = interrupts.next() => BenchError::Interrupted(name),
        };
        load.stop();
        let _ = writers.await;
        Err(error)
    }

    /// Shows the progress until the load has ended or must stop. Returns the longest delay of this process too.
    async fn follow(
        &mut self,
        generator: &mut Generator,
        interrupts: &mut Interrupts,
    ) -> (Duration, Result<(), BenchError>) {
        let mut ticker = Ticker::new(self.plan.duration);
        let mut danger = pin!(self.observer.danger());
        let ended = loop {
            tokio::select! {
                ended = generator.ended() => break ended.map_err(BenchError::from),
                error = &mut danger => break Err(error),
                name = interrupts.next() => break Err(BenchError::Interrupted(name)),
                () = ticker.tick() => ticker.show(generator),
            }
        };
        generator.stop();
        (ticker.finish(), ended)
    }

    /// Ends the load, if it has begun, and deletes the keys.
    async fn finish(
        &self,
        load: Option<(Generator, Duration)>,
        is_complete: bool,
    ) -> (Option<Report>, Result<(), BenchError>) {
        let load = match load {
            Some((generator, own_delay_max)) => Some((generator.finish().await, own_delay_max)),
            None => None,
        };
        let progress = RefCell::new(Progress::new("deleting"));
        let keys_max = self.plan.keys.min(self.keys.history().versions);
        let on_step = |keys| progress.borrow_mut().update(Reached::Keys(keys, keys_max));
        let deleted = self.keys.delete(&self.client, on_step).await;
        let report = load.map(|(measured, own_delay_max)| Report {
            plan: self.plan,
            prefix: self.keys.prefix().to_owned(),
            measured,
            observed: self.observer.observed().clone(),
            own_delay_max,
            is_complete,
            history: self.keys.history(),
            are_keys_deleted: deleted.is_ok(),
        });
        (report, deleted)
    }
}

/// Each client takes a session, and the store evicts those of others to make room.
async fn check_sessions(client: &Client, clients: usize) -> Result<(), BenchError> {
    let settings = client.settings().await?.settings;
    let limit = settings.iter().find(|setting| setting.name == SessionLimit::Sessions.name());
    match limit.map(|setting| setting.value) {
        Some(SettingValue::Number(limit)) if clients as u64 > limit / 2 => {
            Err(BenchError::TooManyClients { clients, limit })
        }
        Some(_) | None => Ok(()),
    }
}
