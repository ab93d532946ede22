//! Takes surveys of the cluster for all browsers together, and only while one of them asks.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use raft_server_client::{Client, ClientConfig};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use crate::http::node_overview;
use crate::http::started::STARTING;
use crate::http::watched::Watched;
use crate::overview::{NodeOverview, Observed, Survey};
use crate::terminal::printable::{one_line, printable_json};

/// How long the result of a survey is served. A page asks once a second.
const AGE_MAX: Duration = Duration::from_millis(800);
/// The time without a request after which the connections to the other members are closed.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);

/// Where the overview is to go, as JSON, or why there is none.
type Request = oneshot::Sender<Result<Bytes, String>>;

/// The node or the host that serves a dashboard.
pub(crate) trait Surveyed: Send + Sync + 'static {
    fn own_overview(&self) -> impl Future<Output = NodeOverview> + Send;

    /// How to reach the client ports of the others, or else what asks them as peers.
    fn client_config(&self) -> Result<ClientConfig, Arc<dyn Observed>>;
}

impl Surveyed for Watched {
    async fn own_overview(&self) -> NodeOverview {
        node_overview(self).await
    }

    fn client_config(&self) -> Result<ClientConfig, Arc<dyn Observed>> {
        let about = &self.about;
        // Native ports accept only the certificate of a node that names it, and a member may have no such port.
        if !about.certificate.names_its_holder()
            || about.members.iter().any(|it| it.client.is_empty())
        {
            return Err(Arc::clone(&self.services));
        }
        // The client needs an endpoint. The addresses that it is used with come from the membership.
        let endpoints = about.members.iter().map(|member| member.client.clone()).collect();
        Ok(ClientConfig::new(endpoints, about.certificate.clone()))
    }
}

/// The handle of the task that takes the surveys. The task ends with the last handle.
#[derive(Clone, Debug)]
pub(super) struct Surveyor(mpsc::Sender<Request>);

impl Surveyor {
    pub(super) fn start(started: Arc<OnceLock<impl Surveyed>>) -> Self {
        let (sender, requests) = mpsc::channel(1);
        tokio::spawn(run(started, requests));
        Self(sender)
    }

    /// A recent overview of the cluster as JSON, or why there is none.
    pub(super) async fn overview(&self) -> Result<Bytes, String> {
        let (request, response) = oneshot::channel();
        // A request that is not sent is dropped, which ends the wait for its response.
        let _ = self.0.send(request).await;
        response.await.unwrap_or_else(|_| Err("the node shuts down".to_owned()))
    }
}

async fn run(started: Arc<OnceLock<impl Surveyed>>, mut requests: mpsc::Receiver<Request>) {
    while let Some(first) = requests.recv().await {
        let Some(watched) = started.get() else {
            let _ = first.send(Err(STARTING.to_owned()));
            continue;
        };
        let config = match watched.client_config() {
            Ok(config) => config,
            Err(peers) => {
                serve_until_idle(watched, Survey::of_peers(peers, AGE_MAX), first, &mut requests)
                    .await;
                continue;
            }
        };
        match Client::new(config) {
            Ok(client) => {
                let survey = Survey::new(client.clone(), Vec::new(), AGE_MAX);
                serve_until_idle(watched, survey, first, &mut requests).await;
                client.close().await;
            }
            Err(error) => drop(first.send(Err(one_line(error)))),
        }
    }
}

async fn serve_until_idle(
    watched: &impl Surveyed,
    mut survey: Survey,
    first: Request,
    requests: &mut mpsc::Receiver<Request>,
) {
    let mut latest: Option<(Instant, Result<Bytes, String>)> = None;
    let mut next = Some(first);
    while let Some(request) = next {
        let (at, json) = match latest.filter(|(at, _)| at.elapsed() < AGE_MAX) {
            Some(recent) => recent,
            None => {
                let overview = survey.take(Some(watched.own_overview().await)).await;
                let json = serde_json::to_string(&overview).map_err(one_line);
                (Instant::now(), json.map(|json| printable_json(&json).into_owned().into()))
            }
        };
        // The browser may be gone.
        let _ = request.send(json.clone());
        latest = Some((at, json));
        next = timeout(IDLE_TIME_MAX, requests.recv()).await.ok().flatten();
    }
}
