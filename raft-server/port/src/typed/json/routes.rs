//! The requests and the responses of the JSON port.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{CONTENT_TYPE, EXPECT, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::{Method, Request, Response, StatusCode};
use raft_server_node::Position;
use raft_server_node::typed::{RequestTypes, decode, encode};
use raft_server_protocol::commands::{SessionId, SessionSerial};
use raft_server_protocol::wire::{Consistency, Refusal};
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::body;
use super::problem::Problem;
use crate::budgets::{Charge, Class};
use crate::rights::Right;
use crate::typed::client::{Client, Freshness, Produced, of_program};

const JSON: &str = "application/json";

/// Below the time after which proxies commonly give up.
const WAIT_MILLISECONDS: u64 = 25_000;

#[derive(Clone, Copy)]
enum Route {
    Sessions,
    Commands,
    Queries,
    Waits,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandRequest<C> {
    /// A string, since JavaScript rounds numbers of 64 bits.
    session: Option<String>,
    serial: Option<NonZeroU64>,
    command: C,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct QueryRequest<Q> {
    query: Q,
    at_least: Option<Position>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct WaitRequest<Q> {
    query: Q,
    /// The token of the last answer.
    after: Option<String>,
    timeout_ms: Option<u64>,
}

#[derive(Serialize)]
struct Executed<O> {
    output: O,
    position: Position,
}

#[derive(Serialize)]
struct Answered<A> {
    answer: A,
    position: Position,
    #[serde(flatten)]
    waited: Option<Waited>,
}

#[derive(Serialize)]
struct Waited {
    changed: bool,
    token: String,
}

/// The body of a response, which counts for the budgets until it is written.
struct Charged(Vec<u8>, #[expect(dead_code, reason = "it is held")] Option<Charge>);

/// The same with what tells its connection that it is not written yet.
struct Unwritten(Charged, #[expect(dead_code, reason = "it is held")] Arc<()>);

pub(super) async fn respond<M: RequestTypes>(
    client: &Client<'_, M>,
    request: Request<Incoming>,
    unwritten: Arc<()>,
) -> Response<Full<Bytes>> {
    let (head, mut body) = request.into_parts();
    let (status, text) = match serve(client, &head, &mut body).await {
        Ok(text) => (StatusCode::OK, Bytes::from_owner(Unwritten(text, unwritten))),
        Err(problem) => {
            // A client that asks first sends no body after a refusal.
            if !head.headers.contains_key(EXPECT) {
                body::discard(&mut body).await;
            }
            (problem.status, format!("{}\n", json!(problem)).into())
        }
    };
    let mut response = Response::new(Full::new(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    response
}

async fn serve<M: RequestTypes>(
    client: &Client<'_, M>,
    head: &Parts,
    body: &mut Incoming,
) -> Result<Charged, Problem> {
    let route = Route::of(head)?;
    if let Some(reason) = client.port.admin.admission.lack_of_roles() {
        return Err(Problem::unavailable(reason));
    }
    let right = match route {
        Route::Sessions | Route::Commands => Right::Command,
        Route::Queries | Route::Waits => Right::Query,
    };
    let denied = |reason| Problem::refusal(StatusCode::FORBIDDEN, "denied", reason);
    client.check_role(right).map_err(denied)?;
    let (text, _space) = body::receive(client, body).await?;
    match route {
        Route::Sessions => {
            if !text.is_empty() {
                read::<IgnoredAny>(&text)?;
            }
            let session = client.open_session().await.map_err(|it| Problem::of(it, client))?;
            Ok(Charged(format!("{}\n", json!({ "session": session.to_string() })).into(), None))
        }
        Route::Commands => command(client, text).await,
        Route::Queries => query(client, text).await,
        Route::Waits => wait(client, text).await,
    }
}

impl Route {
    fn of(head: &Parts) -> Result<Self, Problem> {
        // A browser adds the client's certificate to the requests of any page, and this header too.
        if head.headers.contains_key(ORIGIN) {
            let message = "this port serves no web pages: a request must have no `Origin`";
            return Err(Problem::refusal(StatusCode::FORBIDDEN, "denied", message));
        }
        let routes = "POST to /v1/sessions, /v1/commands, /v1/queries or /v1/waits";
        let route = match head.uri.path() {
            "/v1/sessions" => Self::Sessions,
            "/v1/commands" => Self::Commands,
            "/v1/queries" => Self::Queries,
            "/v1/waits" => Self::Waits,
            _ => return Err(Problem::refusal(StatusCode::NOT_FOUND, "invalid", routes)),
        };
        if head.method != Method::POST {
            return Err(Problem::refusal(StatusCode::METHOD_NOT_ALLOWED, "invalid", routes));
        }
        // A form cannot have this type, also in a browser that sends no `Origin`.
        let kind =
            head.headers.get(CONTENT_TYPE).and_then(|it| it.to_str().ok()?.split(';').next());
        if !kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case(JSON)) {
            let message = "send the header `Content-Type: application/json`";
            return Err(Problem::refusal(StatusCode::UNSUPPORTED_MEDIA_TYPE, "invalid", message));
        }
        Ok(route)
    }
}

async fn command<M: RequestTypes>(
    client: &Client<'_, M>,
    text: Vec<u8>,
) -> Result<Charged, Problem> {
    let (id, command) = read::<CommandRequest<M::Command>>(&text)
        .and_then(|it| Ok(((it.session, it.serial), encoded(&it.command)?)))?;
    drop(text);
    let session = match id {
        (Some(session), Some(serial)) => {
            let unknown = |_| Problem::invalid("session: pass on the string from /v1/sessions");
            let session = SessionId(session.parse().map_err(unknown)?);
            Some(SessionSerial { session, serial: serial.get() })
        }
        (None, None) => None,
        _ => return Err(Problem::invalid("give both `session` and `serial`, or neither")),
    };
    let output = client.command(session, &command).await.map_err(|it| Problem::of(it, client))?;
    written(client, output, |output: M::Output, position| Executed { output, position })
        .map_err(|reason| Problem::unwritable(&reason, true))
}

async fn query<M: RequestTypes>(client: &Client<'_, M>, text: Vec<u8>) -> Result<Charged, Problem> {
    let (at_least, query) = read::<QueryRequest<M::Query>>(&text)
        .and_then(|it| Ok((it.at_least, encoded(&it.query)?)))?;
    drop(text);
    let freshness = at_least.map_or(Freshness::Of(Consistency::Linearizable), Freshness::AtLeast);
    let answer = client.query(freshness, &query).await.map_err(|it| Problem::of(it, client))?;
    answered(client, answer, None)
}

async fn wait<M: RequestTypes>(client: &Client<'_, M>, text: Vec<u8>) -> Result<Charged, Problem> {
    let (after, milliseconds, query) = read::<WaitRequest<M::Query>>(&text)
        .and_then(|it| Ok((it.after, it.timeout_ms, encoded(&it.query)?)))?;
    drop(text);
    let unknown = || Problem::invalid("after: pass on the `token` of the last response");
    let known = after.map(|token| in_token(&token).ok_or_else(unknown)).transpose()?;
    let time_max = Duration::from_millis(milliseconds.unwrap_or(WAIT_MILLISECONDS));
    let waited = client.wait(&query, known, time_max).await;
    let (answer, digest) = waited.map_err(|it| Problem::of(it, client))?;
    let changed = known.is_none_or(|(known, _)| known != digest);
    let token = format!("{digest:x}@{}", answer.position);
    answered(client, answer, Some(Waited { changed, token }))
}

fn in_token(token: &str) -> Option<(u64, Position)> {
    let (digest, position) = token.split_once('@')?;
    u64::from_str_radix(digest, 16).ok().zip(position.parse().ok())
}

/// An error names the field and the reason.
fn read<T: DeserializeOwned>(text: &[u8]) -> Result<T, Problem> {
    let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
    let read = of_program(|| {
        let mut deserializer = serde_json::Deserializer::from_slice(text);
        let request = serde_path_to_error::deserialize(&mut deserializer)?;
        Ok(deserializer.end().map(|()| request)?)
    });
    read.map_err(Problem::invalid)
}

fn encoded(request: &impl Serialize) -> Result<Bytes, Problem> {
    of_program(|| Ok(encode(request)?)).map_err(Problem::invalid)
}

fn answered<M: RequestTypes>(
    client: &Client<'_, M>,
    answer: Produced,
    waited: Option<Waited>,
) -> Result<Charged, Problem> {
    written(client, answer, |answer: M::Answer, position| Answered { answer, position, waited })
        .map_err(|reason| Problem::unwritable(&reason, false))
}

fn written<M: RequestTypes, T: DeserializeOwned, R: Serialize>(
    client: &Client<'_, M>,
    Produced { bytes, position, charge }: Produced,
    response: impl FnOnce(T, Position) -> R,
) -> Result<Charged, Refusal> {
    let mut text = of_program(|| Ok(serde_json::to_vec(&response(decode(&bytes)?, position))?))?;
    text.push(b'\n');
    // The text may be many times as long as the encoding that has waited for room.
    let mut charge = charge.unwrap_or_else(|| client.budget.overdraw(Class::Call, 0));
    charge.resize(text.len());
    Ok(Charged(text, Some(charge)))
}

impl AsRef<[u8]> for Unwritten {
    fn as_ref(&self) -> &[u8] {
        &self.0.0
    }
}
