//! The rules for etcd's API, watches and leases.

use std::time::Duration;

use raft_server_port::options::ServiceOptions;

use super::findings::{Findings, Problem};
use super::history::history;
use super::member_urls;
use crate::config::etcd::{EtcdListener, EtcdPort};
use crate::config::member::Member;
use crate::config::settings::Settings;

/// The options of the services.
pub(super) fn services(
    settings: &Settings,
    (port, own): (Option<&EtcdPort>, Option<&Member>),
    election_timeout: Duration,
    findings: &mut Findings,
) -> ServiceOptions {
    let mut options = ServiceOptions::default();
    options.name = settings.etcd_name.clone().unwrap_or_default();
    if let Some(port) = port {
        options.client_urls = member_urls::for_clients(settings, findings);
        if options.client_urls.is_empty() {
            options.client_urls.push(default_url(port, own));
        }
        options.peer_urls = member_urls::for_peers(settings, own, findings);
    }
    options.election_timeout = election_timeout;
    options.corruption_check_interval =
        settings.corruption_check_interval.map(|span| span.0).filter(|time| !time.is_zero());
    options.corruption_check_at_start = settings.corruption_check_at_start.unwrap_or_default();
    let checks = options.corruption_check_at_start || options.corruption_check_interval.is_some();
    findings.problems.extend((checks && port.is_none()).then_some(Problem::CheckWithoutEtcd));
    for (key, set, time) in [
        ("etcd_progress_interval", settings.etcd_progress_interval, &mut options.progress_interval),
        ("etcd_token_idle_time", settings.etcd_token_idle_time, &mut options.token_idle_time_max),
    ] {
        *time = set.map_or(*time, |span| span.0.min(Duration::from_secs(u32::MAX.into())));
        findings.problems.extend(time.is_zero().then_some(Problem::Zero(key)));
    }
    let event_bytes =
        settings.limit_event_bytes.map(|it| usize::try_from(it.0).unwrap_or(usize::MAX));
    let limits = &mut options.limits;
    for (key, set, limit) in [
        ("limit_watches", settings.limit_watches, &mut limits.watches_max),
        ("limit_event_bytes", event_bytes, &mut limits.event_bytes_max),
        ("limit_leases", settings.limit_leases, &mut limits.leases_max),
        ("limit_keep_alives", settings.limit_keep_alives, &mut limits.keep_alives_max),
    ] {
        *limit = set.unwrap_or(*limit);
        findings.problems.extend((*limit == 0).then_some(Problem::Zero(key)));
    }
    options.is_readiness_strict = settings.strict_readiness.unwrap_or_default();
    super::etcd_limits::limit(settings, &mut options, findings);
    history(settings, &mut options, findings);
    options
}

/// Where clients reach the port.
fn default_url(port: &EtcdPort, own: Option<&Member>) -> String {
    let host = own
        .and_then(|own| Some(own.client.rsplit_once(':').or_else(|| own.peer.rsplit_once(':'))?.0));
    // The first socket that other machines reach, if there is one.
    let distance =
        |it: &&EtcdListener| it.tcp_address().map_or(2, |it| u8::from(it.ip().is_loopback()));
    let listener = port.listeners.iter().min_by_key(distance).expect("a port has a socket");
    let scheme = if listener.has_tls { "https" } else { "http" };
    match host.zip(listener.tcp_address().filter(|it| it.ip().is_unspecified())) {
        Some((host, address)) => format!("{scheme}://{host}:{}", address.port()),
        None => listener.to_string(),
    }
}
