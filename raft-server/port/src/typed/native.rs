//! The requests to a typed state machine in the native protocol.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use raft_server_node::typed::RequestTypes;
use raft_server_node::{CommandError, Position, ReadError};
use raft_server_protocol::commands::{
    Command, Op, Outcome, Output, Revision, SessionId, StoreRefusal,
};
use raft_server_protocol::wire::{
    AnyRequest, FrameError, NO_SESSIONS, Positioned, PositionedRequest, Refusal, Reply,
    RequestBody, ResponseBody, TypedRequest,
};

use super::Typed;
use super::client::{Client, Failure, Freshness, Produced};
use crate::admin::{Administration, invalid};
use crate::budgets::{Charge, Share};
use crate::calls::CallHandler;
use crate::connection::{Accepted, Application};
use crate::error::ConnectionError;
use crate::in_flight::{ChargedResponse, Requests, Served};

struct InFlight<'a, M: RequestTypes> {
    client: &'a Client<'a, M>,
    /// Each with whether it is a wait.
    requests: FuturesUnordered<BoxFuture<'a, (Served, bool)>>,
    /// The number and the bytes of the waits among them.
    waits: (usize, usize),
}

/// The result of a typed request.
type Charged = Result<(Bytes, Option<Charge>), Failure>;

impl<M: RequestTypes> Application for Typed<M> {
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>> {
        let client = Client::new(self, accepted.identity, accepted.stop.clone());
        Box::pin(async move {
            let requests = InFlight { client: &client, requests: <_>::default(), waits: (0, 0) };
            accepted.serve(&client.budget, requests, &client).await
        })
    }

    fn has_positions(&self) -> bool {
        true
    }
}

impl<'a, M: RequestTypes> InFlight<'a, M> {
    /// It takes a closure: a future that is passed in would be stored twice in the one that awaits it.
    fn push<F: Future<Output = Charged> + Send>(
        &mut self,
        (id, bytes, is_wait): (u64, usize, bool),
        space: Option<Share>,
        serve: impl FnOnce() -> F + Send + 'a,
    ) {
        let admin = &self.client.port.admin;
        self.requests.push(Box::pin(async move {
            let (result, response) = match serve().await {
                Ok((result, charge)) => (result, (ResponseBody::Pong, charge)),
                Err(failure) => (Bytes::new(), (failure.into_response(admin), None)),
            };
            drop(space);
            (Served { id, response, result, bytes }, is_wait)
        }));
    }
}

impl<M: RequestTypes> Requests for InFlight<'_, M> {
    fn add(&mut self, frame: &Bytes, bytes: usize, space: Option<Share>) -> Result<(), FrameError> {
        let client = self.client;
        match PositionedRequest::read(frame)? {
            Some((id, PositionedRequest::Wait { known, milliseconds, query })) => {
                self.waits = (self.waits.0 + 1, self.waits.1 + bytes);
                // A part of the frame would keep the whole buffer of the connection.
                let query = Bytes::copy_from_slice(&query);
                let wait = move || client.native_wait(query, known, milliseconds);
                self.push((id, bytes, true), space, wait);
            }
            Some((id, request)) => {
                self.push((id, bytes, false), space, || client.positioned(request))
            }
            None => match AnyRequest::read(frame)? {
                AnyRequest::Typed(id, request) => {
                    self.push((id, bytes, false), space, || client.typed(request));
                }
                AnyRequest::Native(request) => self.requests.push(Box::pin(async move {
                    let response = client.native(request.body).await;
                    drop(space);
                    (Served { id: request.id, response, result: Bytes::new(), bytes }, false)
                })),
            },
        }
        Ok(())
    }

    async fn advance(&mut self, served: &mut VecDeque<Served>) {
        let Some((next, is_wait)) = self.requests.next().await else {
            return std::future::pending().await;
        };
        if is_wait {
            self.waits = (self.waits.0 - 1, self.waits.1 - next.bytes);
        }
        served.push_back(next);
    }

    fn waits(&self) -> (usize, usize) {
        self.waits
    }
}

impl<M: RequestTypes> CallHandler for Client<'_, M> {
    fn permit(&self, action: &'static str) -> Result<String, Reply> {
        self.may_administer(action).map_err(Reply::Invalid)?;
        Ok(format!("certificate {}", self.name))
    }
}

impl<M: RequestTypes> Client<'_, M> {
    async fn native(&self, body: RequestBody) -> ChargedResponse {
        let admin = &self.port.admin;
        if body == RequestBody::Command(Command::without_session(Op::OpenSession)) {
            let opened = |id| about_session(Outcome::SessionOpened { session: SessionId(id) });
            return (
                self.open_session().await.map_or_else(|it| it.into_response(admin), opened),
                None,
            );
        }
        match body.administration().map_or(Ok(()), |action| self.may_administer(action)) {
            Ok(()) => admin.respond(&body, self.identity, &self.budget).await,
            Err(denied) => (invalid(&denied), None),
        }
    }

    async fn typed(&self, request: TypedRequest) -> Charged {
        let Produced { bytes, charge, .. } = match request {
            TypedRequest::Command(session, command) => self.command(session, &command).await?,
            TypedRequest::Query(consistency, query) => {
                self.query(Freshness::Of(consistency), &query).await?
            }
            TypedRequest::Upgrade => return Ok((Box::pin(self.upgrade()).await?, None)),
        };
        Ok((bytes, charge))
    }

    async fn positioned(&self, request: PositionedRequest) -> Charged {
        let produced = match request {
            PositionedRequest::Command(session, command) => self.command(session, &command).await?,
            PositionedRequest::Query(position, query) => {
                self.query(Freshness::AtLeast(parsed(&position)?), &query).await?
            }
            PositionedRequest::Wait { .. } | _ => {
                return Err(Refusal::Invalid {
                    reason: "this node does not serve that request".into(),
                }
                .into());
            }
        };
        Ok(with_position(produced, None))
    }

    async fn native_wait(
        &self,
        query: Bytes,
        known: Option<(u64, String)>,
        milliseconds: u32,
    ) -> Charged {
        let known = known.map(|(digest, text)| parsed(&text).map(|it| (digest, it))).transpose()?;
        let time_max = Duration::from_millis(milliseconds.into());
        let (mut answer, digest) = self.wait(&query, known, time_max).await?;
        if known.is_some_and(|(known, _)| known == digest) {
            (answer.bytes, answer.charge) = (Bytes::new(), None);
        }
        Ok(with_position(answer, Some(digest)))
    }
}

impl Failure {
    pub(super) fn into_response(self, admin: &Administration) -> ResponseBody {
        match self {
            Self::Denied(reason) => invalid(&reason),
            Self::TooLarge(refusal) => invalid(&refusal),
            Self::Refused(refusal) => ResponseBody::Refused(refusal),
            Self::Read(
                error @ (ReadError::Query(_) | ReadError::OtherHistory | ReadError::NotManaged),
            ) => invalid(&error),
            Self::Read(error) => ResponseBody::Refused(admin.refusal_of_read(error)),
            Self::Command(CommandError::Node(error)) => admin.without_output(&error),
            Self::Command(CommandError::SessionEnded) => {
                about_session(Outcome::Refused(StoreRefusal::SessionExpired))
            }
            Self::Command(CommandError::OutputNotKept) => about_session(Outcome::OutputNotKept),
            Self::Command(CommandError::NotManaged) => invalid(&NO_SESSIONS),
            Self::Command(
                error @ (CommandError::Undecodable(_)
                | CommandError::NotUpgraded(_)
                | CommandError::IdReused),
            ) => invalid(&error),
            Self::Command(_) | Self::OutputUnsent => ResponseBody::Unknown { leader: None },
        }
    }
}

fn parsed(position: &str) -> Result<Position, Failure> {
    position.parse().map_err(|error| Refusal::Invalid { reason: format!("{error}") }.into())
}

fn with_position(produced: Produced, digest: Option<u64>) -> (Bytes, Option<Charge>) {
    let head = Positioned::new(produced.position.to_string(), digest);
    (head.before(&produced.bytes), produced.charge)
}

const fn about_session(outcome: Outcome) -> ResponseBody {
    ResponseBody::Output(Output { revision: Revision::ZERO, outcome })
}
