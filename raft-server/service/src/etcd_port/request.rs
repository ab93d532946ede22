//! Tells gRPC, JSON and pages apart, and refuses web pages.

use std::pin::pin;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HOST, HeaderName, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use raft_server_port::budgets::within_callers_time;
use raft_server_port::timing::{TimedRequest, timed};
use raft_server_protocol::host_names;
use raft_server_store::etcd_types::{Code, Error};

use super::call::Call;
use super::config::ClientNames;
use super::encoding::Encoding;
use super::input::Input;
use super::output::{self, Response, TEXT};
use super::peer::Peer;
use super::request_body::RequestBody;
use super::{pages, routes, timing};
use crate::service::MethodCounters;

/// The headers that have each meaning, in gRPC and in JSON.
static REQUIRES_LEADER: [HeaderName; 2] =
    [HeaderName::from_static("hasleader"), HeaderName::from_static("grpc-metadata-hasleader")];
static TOKENS: [HeaderName; 2] = [HeaderName::from_static("token"), AUTHORIZATION];
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");

/// For each of [`routes::PATHS`].
static TRAITS: LazyLock<Vec<Traits>> = LazyLock::new(|| {
    let of = |path: &&str| Traits {
        is_about_the_member: is_about_the_member(path),
        timed_name: timing::method(path),
    };
    routes::PATHS.iter().map(of).collect()
});

/// What follows from the path of a method.
#[derive(Clone, Copy)]
struct Traits {
    is_about_the_member: bool,
    timed_name: Option<&'static str>,
}

pub(super) async fn respond(peer: &Arc<Peer>, head: &Parts, body: RequestBody) -> Response {
    let path = head.uri.path();
    // A web page cannot send this type without the consent of the server.
    let is_grpc = header(head, &CONTENT_TYPE).starts_with(b"application/grpc");
    if !is_grpc && let Some(reason) = sign_of_a_web_page(peer, head) {
        return output::page(
            StatusCode::FORBIDDEN,
            TEXT,
            format!("requests of web pages are refused: {reason}\n"),
        );
    }
    let (encoding, method) =
        match path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/")) {
            _ if is_grpc => (Encoding::Grpc, routes::method(Encoding::Grpc, path)),
            Some(path) => (Encoding::Json, routes::method(Encoding::Json, path)),
            None if !pages::exists(path) => return pages::absent(),
            None if !matches!(head.method, hyper::Method::GET | hyper::Method::HEAD) => {
                return plain(StatusCode::METHOD_NOT_ALLOWED);
            }
            None => {
                return Box::pin(pages::get(peer, head)).await.unwrap_or_else(pages::absent);
            }
        };
    match method {
        Some((place, method)) if head.method == hyper::Method::POST => {
            let (services, client) = (&peer.port.services, || peer.caller.identity(None));
            let bytes_max = services.replica.options().request_bytes_max;
            let Traits { is_about_the_member, timed_name } = TRAITS[place];
            let counters = &services.replica.method_counters(routes::PATHS)[place];
            let (counted, whole) = (services.replica.count_request(), counters.begin());
            let serve = || async {
                if let Some(reason) = &peer.lack_of_roles {
                    return Err(Error::unavailable(reason));
                }
                if !is_about_the_member {
                    services.shared.corruption.check_state().await?;
                }
                let call = call(Arc::clone(peer), head, encoding, counters)?;
                method(call, Input::new(body, encoding, peer.budget.request_space(), bytes_max))
                    .await
            };
            let reporter = services.replica.reporter().and_then(|reporter| {
                let parent = reporter.traces().then(|| timing::parent(head)).flatten();
                Some((reporter, TimedRequest { method: timed_name?, client: &client, parent }))
            });
            let failure =
                |served: &Result<_, Error>| Some(served.as_ref().err()?.text().to_owned());
            let served = pin!(timed(reporter, &services.node, serve, failure));
            let served = within_callers_time(served, || time_max(header(head, &TIMEOUT))).await;
            let served = served.unwrap_or_else(|| {
                Err(Error::new(Code::DeadlineExceeded, "context deadline exceeded"))
            });
            counted.end(served.as_ref().map_or_else(Error::code, |_| Code::Ok));
            output::counted(encoding, served, whole)
        }
        Some(_) => plain(StatusCode::METHOD_NOT_ALLOWED),
        None if is_grpc => output::failure(
            encoding,
            &Error::new(Code::Unimplemented, format!("unknown method {path}")),
        ),
        None => plain(StatusCode::NOT_FOUND),
    }
}

/// Whether a member serves a method although its store differs. Operators need these to find and end the alarm.
fn is_about_the_member(path: &str) -> bool {
    const ENDS: [&str; 5] = [
        "Maintenance/Status",
        "Maintenance/Alarm",
        "Maintenance/HashKV",
        "Cluster/MemberList",
        "Auth/Authenticate",
    ];
    path.starts_with("/raftserver.Admin/") || ENDS.iter().any(|end| path.ends_with(end))
}

fn call(
    peer: Arc<Peer>,
    head: &Parts,
    encoding: Encoding,
    counters: &Arc<MethodCounters>,
) -> Result<Call, Error> {
    let share = peer.calls.take(1).ok_or(Error::TOO_MANY_REQUESTS)?;
    let requires_leader = REQUIRES_LEADER.iter().any(|name| header(head, name) == b"true");
    if requires_leader && !peer.port.services.readiness.has_leader() {
        return Err(Error::NO_LEADER);
    }
    let token = TOKENS.each_ref().map(|name| header(head, name));
    let caller = match token.into_iter().find(|token| !token.is_empty()) {
        Some(token) => {
            Some(peer.caller.with_token(token.strip_prefix(b"Bearer ").unwrap_or(token)).into())
        }
        None if encoding == Encoding::Json
            && peer.port.config.client_names == ClientNames::CommonName =>
        {
            Some(peer.caller.clone().without_named_user().into())
        }
        None => None,
    };
    Ok(Call {
        peer,
        caller,
        encoding,
        requires_leader,
        counters: Arc::clone(counters),
        _share: share,
    })
}

/// Any page that a developer visits can send requests to a port on that machine, and read the responses once its
/// name resolves to a loopback address.
fn sign_of_a_web_page(peer: &Peer, head: &Parts) -> Option<&'static str> {
    if head.headers.contains_key(ORIGIN) {
        return Some("the request has the header Origin");
    }
    if !peer.is_local_plain_text {
        return None;
    }
    // The third type of forms is that of `curl -d`. Browsers send it with an origin.
    let content_type = header(head, &CONTENT_TYPE).to_ascii_lowercase();
    if content_type.starts_with(b"text/plain") || content_type.starts_with(b"multipart/") {
        return Some("send the content type application/json");
    }
    // Probes send any host, and these pages say only whether the node works.
    if pages::is_for_probes(head.uri.path()) {
        return None;
    }
    let named = Authority::try_from(header(head, &HOST)).ok();
    let host = head.uri.host().or_else(|| named.as_ref().map(Authority::host))?;
    let clients = &peer.port.config.clients;
    let own = clients.members.get(&clients.node).map(|own| [&own.peer, &own.client]);
    let addresses = clients.services.client_urls.iter().chain(own.into_iter().flatten());
    let is_own = host_names::names_this_node(host, addresses, &clients.tls)
        || peer.port.config.tls().is_some_and(|it| it.is_valid_for_host(host));
    (!is_own).then_some(host_names::REMEDY)
}

/// The value of `grpc-timeout`: a number and its unit.
fn time_max(value: &[u8]) -> Option<Duration> {
    let (unit, digits) = value.split_last()?;
    let unit = match unit {
        b'H' => Duration::from_secs(3600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(str::from_utf8(digits).ok()?.parse().ok()?)
}

fn header<'a>(head: &'a Parts, name: &HeaderName) -> &'a [u8] {
    head.headers.get(name).map_or(&[], HeaderValue::as_bytes)
}

fn plain(status: StatusCode) -> Response {
    output::page(status, TEXT, format!("{}\n", status.canonical_reason().unwrap_or_default()))
}
