//! Sends traces to a collector of OpenTelemetry. Each is sent once: those that it does not accept are lost.

use std::time::Duration;

use anyhow::{Context, ensure};
use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use raft_core::Identity;
use raft_server_service::service::Services;
use raft_server_service::timing::RequestReport;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::spans::export_request;

/// The name by which log filters select this file.
const TARGET: &str = "raft_server::telemetry::collector";

/// The traces of one request to the collector.
const BATCH_MAX: usize = 128;
/// The time that members get for an entry after its response, before they are asked for its times. It also limits
/// the traces of a second.
const DELAY: Duration = Duration::from_millis(250);
/// How long the collector may take.
const SEND_TIME_MAX: Duration = Duration::from_secs(5);

/// Sends the traces of these requests, until there are no more.
pub(super) async fn export(
    endpoint: &Uri,
    mut reports: mpsc::Receiver<RequestReport>,
    services: &Services,
    own: Identity,
) {
    let mut has_failed = false;
    loop {
        let mut batch = Vec::new();
        if reports.recv_many(&mut batch, usize::MAX).await == 0 {
            return;
        }
        // Of too many, the slowest are of most interest.
        batch.sort_by_key(|report| std::cmp::Reverse(report.time));
        batch.truncate(BATCH_MAX);
        sleep(DELAY).await;
        let entries: Vec<_> = batch.iter().filter_map(|report| report.entry).collect();
        let times =
            if entries.is_empty() { Vec::new() } else { services.entry_times(&entries).await };
        // This thread also drives Raft.
        let encode = move || export_request(own, &batch, &times).to_string();
        let Ok(body) = tokio::task::spawn_blocking(encode).await else { return };
        let sent = timeout(SEND_TIME_MAX, post(endpoint, body)).await;
        let sent = sent.context("it does not respond").and_then(|sent| sent);
        match (&sent, has_failed) {
            (Err(error), false) => tracing::warn!(
                target: TARGET, "traces are lost until the collector at {endpoint} accepts them: {error:#}; check \
                 trace_endpoint, which needs the port for OTLP over HTTP, usually 4318"
            ),
            (Ok(()), true) => {
                tracing::info!(target: TARGET, "the collector at {endpoint} accepts traces again")
            }
            (Err(_), true) | (Ok(()), false) => {}
        }
        has_failed = sent.is_err();
    }
}

async fn post(endpoint: &Uri, body: String) -> anyhow::Result<()> {
    let authority = endpoint.authority().map_or("", |authority| authority.as_str());
    let stream = TcpStream::connect(authority).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let request = Request::post(endpoint.path_and_query().map_or("/", |path| path.as_str()))
        .header(HOST, authority)
        .header(CONTENT_TYPE, "application/json")
        .body(Full::new(Bytes::from(body)))?;
    // The connection ends when the sender and the response are dropped.
    let status =
        async move { sender.send_request(request).await.map(|response| response.status()) };
    let status = tokio::join!(status, connection).0?;
    ensure!(status.is_success(), "it responds with {status}");
    Ok(())
}
