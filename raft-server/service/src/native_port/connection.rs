//! The key-value store as the application of a client port.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use raft_server_port::{Accepted, Application, ConnectionError};

use super::calls::Calls;
use super::in_flight;
use super::service::Service;
use crate::service::Caller;

pub(super) struct KeyValues(pub(super) Arc<Service>);

impl Application for KeyValues {
    fn serve<'a>(&'a self, accepted: Accepted<'a>) -> BoxFuture<'a, Result<(), ConnectionError>> {
        let (service, services) = (&*self.0, self.0.services());
        Box::pin(async move {
            let grants = service.access.grants(accepted.identity);
            let caller = Caller::new(grants.clone(), accepted.address.ip(), true);
            services.auth.log_if_unknown(&caller);
            let budget = services.replica.message_budgets().connection(&caller.identity(None));
            let calls = Calls { services, limits: &service.limits, caller, watches: 0.into() };
            let client = service.client(accepted.identity, &grants, &budget);
            let requests = in_flight::requests(service, &client);
            accepted.serve(&budget, requests, &calls).await
        })
    }
}
