//! Checks merged settings and fills in the defaults.

use std::path::Path;

use raft_core::ClusterId;
use raft_server_node::{HistoryId, QueueLimits, Volume};

use super::findings::{Findings, Problem, Warning};
use super::listen::{families, json, listen};
use super::members::{members, node};
use super::memory;
use super::raft::raft;
use super::requests::requests;
use super::roles::access;
use super::witnesses::witnesses;
use super::{etcd, etcd_port, log, peers, recording, self_repair, tokens};
use crate::config::checked::{ClientSettings, Config};
use crate::config::defaults::{self, BATCH_DELAY_MAX, RUNTIME_THREADS_MAX};
use crate::config::memory::MemoryBudget;
use crate::config::quantity::{Size, Span};
use crate::config::settings::Settings;

/// Checks merged settings and fills in the defaults. Returns all problems, not only the first.
pub(in crate::config) fn check(
    mut settings: Settings,
) -> Result<(Config, Vec<Warning>), Vec<Problem>> {
    let mut findings = Findings::default();
    let witnesses = witnesses(&mut settings, &mut findings);
    let memory = memory::divide(&mut settings, &mut findings);
    let members = members(&settings, &mut findings);
    let node = node(&settings, &members, &mut findings);
    let own = members.iter().find(|member| Some(member.id) == settings.node_id).cloned();
    let listen = listen(&settings, own.as_ref(), &mut findings);
    let listen_json = json(&settings, &listen, &mut findings);
    families(listen.peer, &members, &mut findings);
    let raft = within(memory, raft(&settings, &mut findings));
    let (recording_bytes, recording_directory_bytes) = recording::sizes(&settings, &mut findings);
    let clients = clients(&settings, &mut findings);
    let etcd = etcd_port::port(&settings, &mut findings);
    let at = (etcd.as_ref(), own.as_ref());
    let mut services = etcd::services(&settings, at, raft.election_timeout_min, &mut findings);
    let token_keys = tokens::keys(&settings, &mut services, &mut findings);
    let requests = requests(&settings, &mut findings);
    let cluster = cluster(&settings, &mut findings);
    let confirmed_history = confirmed_history(&settings, &mut findings);
    let roles = access(settings.roles.take(), settings.client_identity, &mut findings);
    let (log, log_outputs) = log::checked(&settings, &mut findings);
    optional_files(&settings, &mut findings);
    let (peer_rules, tls) = peers::certificate(&settings, &mut findings);
    let self_repair = self_repair::probation(&mut settings, &peer_rules, &mut findings);
    let data_dir =
        findings.path("data_dir", settings.data_dir, "the directory for the log and the state");
    let config = Config {
        creates_member: false,
        is_forced: false,
        exits_if_left_behind: false,
        listen_json,
        program_table: None,
        file: None,
        self_repair,
        cluster,
        node,
        storage_reserve_bytes: reserve_bytes(settings.storage_reserve_bytes, &data_dir),
        data_dir,
        log_store: settings.log_store,
        memory,
        bootstrap: settings.bootstrap.unwrap_or_default(),
        ignores_bootstrap: findings.warnings.contains(&Warning::BootstrapIgnored),
        allows_rollback: settings.allow_rollback.unwrap_or_default(),
        cluster_token: settings.cluster_token,
        confirmed_history,
        members,
        witnesses,
        listen,
        etcd,
        services,
        token_keys,
        tls,
        dialling_files: settings.tls_dial_certificate.zip(settings.tls_dial_key),
        peer_rules,
        revocation_lists: settings.tls_crl,
        client_ca: settings.tls_client_ca,
        roles,
        raft,
        queues: queues(settings.batch_delay, &mut findings),
        snapshot_bytes_per_second_max: snapshot_rate(settings.snapshot_bytes_per_second),
        recording_bytes,
        recording_directory_bytes,
        clients,
        log,
        log_outputs,
        requests,
        runtime_threads: threads(settings.runtime_threads, &mut findings),
        shutdown_grace: settings.shutdown_grace.map_or(defaults::SHUTDOWN_GRACE, |span| span.0),
    };
    findings.problems.is_empty().then_some((config, findings.warnings)).ok_or(findings.problems)
}

/// What is applied together is copied twice, into a batch and into a write buffer.
fn within(memory: MemoryBudget, mut raft: raft_core::Settings) -> raft_core::Settings {
    raft.limits.apply_bytes_max = memory.share(raft.limits.apply_bytes_max).max(2 << 20);
    raft
}

/// By default the reserve fits the volume of the data directory.
fn reserve_bytes(set: Option<Size>, data_dir: &Path) -> u64 {
    let fitting =
        || Volume::of(data_dir).map_or(Volume::RESERVE_BYTES_MAX, |it| it.reserve_bytes());
    set.map_or_else(fitting, |size| size.0)
}

fn snapshot_rate(set: Option<Size>) -> u64 {
    set.map_or(defaults::SNAPSHOT_BYTES_PER_SECOND, |size| size.0)
}

fn queues(batch_delay: Option<Span>, findings: &mut Findings) -> QueueLimits {
    let mut queues = QueueLimits::default();
    queues.batch_delay_max = batch_delay.map_or(queues.batch_delay_max, |span| span.0);
    queues.apply_delay_max = queues.batch_delay_max;
    if queues.batch_delay_max > BATCH_DELAY_MAX {
        findings.problems.push(Problem::BatchDelay(queues.batch_delay_max));
    }
    queues
}

fn optional_files(settings: &Settings, findings: &mut Findings) {
    for (key, path, content) in [
        ("tls_crl", &settings.tls_crl, "the PEM file with the revocation lists"),
        ("tls_client_ca", &settings.tls_client_ca, "the PEM file with the authorities of clients"),
    ] {
        if path.as_ref().is_some_and(|path| path.as_os_str().is_empty()) {
            findings.problems.push(Problem::EmptyPath { key, content });
        }
    }
}

fn cluster(settings: &Settings, findings: &mut Findings) -> ClusterId {
    let Some(text) = &settings.cluster_id else {
        findings.missing("cluster_id", "32 hexadecimal digits, the same on every node");
        return ClusterId::default();
    };
    let digits = text.len() == 32 && text.chars().all(|c| c.is_ascii_hexdigit());
    match text.parse() {
        Ok(cluster) if digits => cluster,
        Ok(_) | Err(_) => {
            findings.problems.push(Problem::ClusterId(text.clone()));
            ClusterId::default()
        }
    }
}

fn confirmed_history(settings: &Settings, findings: &mut Findings) -> Option<HistoryId> {
    let text = settings.confirm_history.as_ref()?;
    let history = text.parse().ok().filter(|_| text.len() == 16);
    findings.problems.extend(history.is_none().then(|| Problem::History(text.clone())));
    history
}

fn clients(settings: &Settings, findings: &mut Findings) -> ClientSettings {
    let bytes = |size: Size| usize::try_from(size.0).unwrap_or(usize::MAX);
    let clients = ClientSettings {
        connections_max: settings.limit_connections,
        identity_request_bytes_max: settings.limit_identity_request_bytes.map(bytes),
        connection_response_bytes_max: settings.limit_connection_response_bytes.map(bytes),
        identity_response_bytes_max: settings.limit_identity_response_bytes.map(bytes),
        disk_reads_max: settings.limit_disk_reads,
    };
    for (key, value) in [
        ("limit_connections", clients.connections_max),
        ("limit_identity_request_bytes", clients.identity_request_bytes_max),
        ("limit_connection_response_bytes", clients.connection_response_bytes_max),
        ("limit_identity_response_bytes", clients.identity_response_bytes_max),
        ("limit_disk_reads", clients.disk_reads_max),
    ] {
        if value == Some(0) {
            findings.problems.push(Problem::Zero(key));
        }
    }
    clients
}

fn threads(threads: Option<usize>, findings: &mut Findings) -> usize {
    match threads {
        None => defaults::runtime_threads(),
        Some(0) => {
            findings.problems.push(Problem::Zero("runtime_threads"));
            1
        }
        Some(threads) if threads > RUNTIME_THREADS_MAX => {
            findings.problems.push(Problem::Threads(threads));
            1
        }
        Some(threads) => threads,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::*;

    #[test]
    fn batch_delay_may_be_zero_and_has_a_limit() {
        for (millis, problems) in [(0, 0), (100, 0), (101, 1)] {
            let (delay, mut findings) = (Duration::from_millis(millis), Findings::default());
            assert_eq!(queues(Some(Span(delay)), &mut findings).batch_delay_max, delay);
            assert_eq!(findings.problems.len(), problems, "{delay:?}");
        }
    }

    /// Relative to the configuration file, it would be the directory of that file.
    #[test]
    fn empty_path_of_a_file_is_refused_with_its_key() {
        let text = "tls_ca = ''\ntls_certificate = 'node.pem'\ntls_crl = ''\ntls_client_ca = ''";
        let settings: Settings = toml::from_str(text).unwrap();
        let problems = check(settings.relative_to(Path::new("/etc/node"))).err().unwrap();
        let names = |start: &str| problems.iter().any(|it| it.to_string().starts_with(start));
        for start in ["tls_ca is not set", "tls_crl is empty", "tls_client_ca is empty"] {
            assert!(names(start), "{start}: {problems:?}");
        }
        assert!(!names("tls_certificate"), "{problems:?}");
    }
}
