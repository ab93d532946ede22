//! Runs a node from etcd's flags.

use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

use clap::{Args, FromArgMatches};
use raft_server_daemon::etcd_fence::kept_directory;
use raft_server_operations::config::{self, Config, Settings, Warning};
use raft_server_operations::data::node_record::NodeRecord;
use raft_server_operations::data::ownership::KeptOwner;
use raft_server_operations::process::exit::{Cause, Exit, Failure};
use raft_server_operations::process::supervisor::Readiness;
use raft_server_operations::server::{lacks_identity, open_failure};
use raft_server_operations::terminal::stderr::note;
use raft_server_program::{serve, variables};
use raft_storage::data_directory::{self, HeldDirectory};

use super::directory::{Directory, DirectoryFlags, Prepared};
use super::given::Given;
use super::place::{Initial, Place};
use super::translate::{Translated, translate};
use super::{copies, joining, reference, removal, witness, yaml};
use crate::output::print_text;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::cli::etcd";

/// The arguments of `etcd`.
#[derive(Args, Debug)]
#[command(disable_help_flag = true)]
pub(crate) struct EtcdArgs {
    /// The flags of etcd; --help lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) flags: Vec<OsString>,
}

/// Runs a node until it stops or receives a signal.
pub(crate) fn run(args: EtcdArgs) -> Result<ExitCode, Failure> {
    let usage = |error| Failure::with_code(2, error, Cause::Other);
    let flags = args.flags.into_iter().map(text).collect::<Result<Vec<_>, _>>().map_err(usage)?;
    let Some(mut given) = Given::of_arguments(&flags).map_err(usage)? else {
        return print_text(&reference::help()).map(|()| ExitCode::SUCCESS);
    };
    if given.is_on("version") {
        return print_text(&reference::version()).map(|()| ExitCode::SUCCESS);
    }
    let mut given = with_other_sources(given).map_err(invalid)?;
    let directory_flags = DirectoryFlags::take(&mut given);
    let translated = translate(given).map_err(invalid)?;
    let Err(failure) = serve(&translated, &directory_flags) else { return Ok(ExitCode::SUCCESS) };
    let code = failure.report(&[]);
    let origins = translated.settings.origins_in(&failure.to_string());
    if !origins.is_empty() {
        note(origins.join(", "));
    }
    Ok(code)
}

/// Adds the variables, or replaces everything by the file.
fn with_other_sources(mut given: Given) -> Result<Given, String> {
    let mut variables = Vec::new();
    for (name, value) in std::env::vars_os() {
        if let Some(name) = name.to_str().filter(|name| name.starts_with("ETCD_")) {
            variables
                .push((name.to_owned(), text(value).map_err(|_| format!("{name} is not UTF-8"))?));
        }
    }
    let of_variable = variables.extract_if(.., |(name, _)| name == "ETCD_CONFIG_FILE").last();
    let of_variable = of_variable.map(|(_, path)| path).filter(|path| !path.is_empty());
    let Some(path) = given.text("config-file").or(of_variable) else {
        return given.add_variables(&variables).map(|()| given);
    };
    let mut of_file = yaml::read(Path::new(&path))?;
    let flags = given.rest().into_iter().map(|(flag, _)| format!("--{}", flag.name));
    let unused: Vec<_> = flags.chain(variables.into_iter().map(|(name, _)| name)).collect();
    if !unused.is_empty() {
        of_file.notes.push(format!("as in etcd, the file {path} replaces {}", unused.join(", ")));
    }
    Ok(of_file)
}

fn serve(translated: &Translated, flags: &DirectoryFlags) -> Result<(), Failure> {
    let settings = translated.settings.settings().map_err(invalid)?.or(of_native_variables()?);
    let held = hold(&translated.data_dir)?;
    let path = held.path();
    let settings = Settings { data_dir: Some(path.to_owned()), ..settings };
    let (initial, mut notes) = (&translated.initial, translated.notes.clone());
    let configure =
        |place, record: Option<&NodeRecord>| configure(place, record, initial, &settings, flags);
    let mut directory = Directory { path, initial, flags, settings: &settings, notes: &mut notes };
    let ports = ports(initial, &settings, flags);
    // Such a member may wait for its place for ever.
    let ports = if repairs_itself(&settings) { Ok(ports?) } else { ports };
    let configured = joining::while_starting(ports.as_ref().ok(), || {
        let prepared = if repairs_itself(&settings) && !flags.is_forced && lacks_identity(path) {
            Prepared::Empty
        } else {
            directory.prepare(|place| Ok(configure(place, None)?.0))?
        };
        let record =
            if let Prepared::Node(record) = &prepared { Some(record.clone()) } else { None };
        configure(place(prepared, path, initial, &settings)?, record.as_deref())
    });
    let configured = held.check().map_err(Failure::from).and(configured);
    let (config, warnings) = configured.inspect_err(|_| {
        // The log has not begun, and the next start would not say where the earlier data is.
        notes.iter().skip(translated.notes.len()).for_each(note);
    })?;
    if let Some(auto_tls) = &translated.auto_tls {
        auto_tls.provide(path)?;
    }
    // After `etcdctl member update` neither the flag nor the data directory says where the member is.
    let warnings = warnings.iter().filter(|warning| !matches!(warning, Warning::EtcdPeerUrl(_)));
    let warnings = warnings.map(ToString::to_string);
    serve::run_node(
        crate::product::KeyValueServer,
        config,
        Readiness::Serving,
        notes.into_iter().chain(warnings),
        |node| {
            if let Some(kept) = kept_directory(path) {
                tracing::info!(
                    target: TARGET,
                    "etcd is fenced, until `raft-server unfence`. Its files are kept in {}, and have none of this node's writes: for a backup use `etcdctl snapshot save`",
                    kept.display()
                );
            }
            removal::wait(node)
        },
    )?;
    copies::after_stop(path);
    Ok(())
}

/// Opens the data directory, and creates it if it is missing. A start may wait for other members, and what it has decided
/// about one directory must not be done to a volume that arrives meanwhile.
fn hold(data_dir: &Path) -> Result<HeldDirectory, Failure> {
    if data_dir.as_os_str().is_empty() {
        return Err(invalid(
            "--data-dir is empty: name a directory, or remove the flag".to_owned(),
        ));
    }
    let _kept = KeptOwner::of(data_dir);
    data_directory::hold(data_dir).map_err(|error| open_failure(&error.into()))
}

/// A configuration with the ports of the member, which do not depend on its place. The start reports settings that are invalid.
fn ports(
    initial: &Initial,
    settings: &Settings,
    flags: &DirectoryFlags,
) -> Result<Config, Failure> {
    let settings = Settings { witnesses: Some(Vec::new()), ..settings.clone() };
    let (mut config, _) = configure(Place::alone(initial), None, initial, &settings, flags)?;
    config.etcd.take_if(|_| initial.is_witness());
    Ok(config)
}

fn repairs_itself(settings: &Settings) -> bool {
    settings.self_repair == Some(true)
}

fn configure(
    place: Place,
    record: Option<&NodeRecord>,
    initial: &Initial,
    settings: &Settings,
    flags: &DirectoryFlags,
) -> Result<(Config, Vec<Warning>), Failure> {
    // A member that has joined, or was imported, has flags with a token that its cluster may never have had.
    let has_token =
        initial.listed().is_ok_and(|it| Place::first(&it, &initial.token).cluster == place.cluster);
    let defaults = Settings {
        // A founder that is not pinned yet could not be told from its successor.
        majority_bootstrap: Some(!repairs_itself(settings)),
        witnesses: Some(witness::ids(&place, initial, record)),
        cluster_token: has_token.then(|| initial.token.clone()),
        ..Settings::default()
    };
    // With self-repair only an operator's order leads to a place that bootstraps, and the setting would be ignored.
    let (bootstrap, place) = (place.bootstrap, Place { bootstrap: false, ..place });
    let settings = place.settings().or(settings.clone()).or(defaults);
    let (mut config, warnings) =
        config::load(settings, None).map_err(|error| Failure::new(Exit::Config, error))?;
    (config.creates_member, config.is_forced) = (true, flags.is_forced);
    (config.bootstrap, config.exits_if_left_behind) = (bootstrap, true);
    config.services.founder_names = initial.names_by_address();
    Ok((config, warnings))
}

/// A data directory that has a node decides, whatever the initial flags say.
fn place(
    prepared: Prepared,
    data_dir: &Path,
    initial: &Initial,
    settings: &Settings,
) -> Result<Place, Failure> {
    match prepared {
        Prepared::Node(record) => return Ok(Place::recorded(*record, initial)),
        Prepared::Joining(place) => return Ok(place),
        Prepared::Empty => {}
    }
    let listed = initial.listed().map_err(invalid)?;
    if repairs_itself(settings) {
        joining::wait_for_cluster(&listed, data_dir, initial, settings)
    } else if initial.is_new {
        joining::begin(&listed, &initial.token, settings)
    } else {
        joining::join(&listed, settings)
    }
}

/// The variables `RAFT_SERVER_*`, for the settings that etcd has no flag for.
fn of_native_variables() -> Result<Settings, Failure> {
    let command = variables::without_empty(Settings::augment_args(clap::Command::new("etcd")));
    let parsed = command.clone().try_get_matches_from(["etcd"]);
    parsed.and_then(|matches| Settings::from_arg_matches(&matches)).map_err(|error| {
        let variable = variables::blamed(&command, &error, &[]).unwrap_or_default();
        let message = error.to_string();
        invalid(format!("{variable}: {}", message.lines().next().unwrap_or_default()))
    })
}

fn text(word: OsString) -> Result<String, String> {
    word.into_string().map_err(|word| format!("`{}` is not UTF-8", word.display()))
}

fn invalid(message: String) -> Failure {
    Failure::new(Exit::Config, message)
}
