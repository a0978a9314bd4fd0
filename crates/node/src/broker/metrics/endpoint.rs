//! What a node answers on the HTTP endpoint of `metrics.listener`, from the beginning of its start.
//! [`ottla_service::endpoint`] is the server.

use std::sync::{Arc, OnceLock};

use ottla_service::endpoint::{self, Failure, Pending};
use ottla_service::exposition::Format;
use tracing::{debug, warn};

use super::scrape;
use crate::broker::context::{Broker, Node};

/// The parts of a node that the endpoint reports on. Each is set once it has started.
#[derive(Default)]
pub(crate) struct Observed {
    pub(crate) node: OnceLock<Arc<Node>>,
    pub(crate) broker: OnceLock<Arc<Broker>>,
}

impl endpoint::Observed for Observed {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(async move {
            match self.broker.get() {
                Some(broker) => scrape::scrape(broker, format).await,
                None => scrape::of_process(format),
            }
        })
    }

    fn unhealthy(&self) -> Option<&'static str> {
        if self.broker.get().is_some_and(|broker| broker.replicas.log_dirs().directories().iter().all(|dir| !dir.online)) {
            return Some("every log directory has failed");
        }
        self.node.get()?.controller.has_failed().then_some("the controller has failed")
    }

    fn unready(&self) -> Option<&'static str> {
        let Some(node) = self.node.get() else { return Some("starting: loading the logs") };
        if node.is_stopping() {
            return Some("shutting down");
        }
        if !node.config().is_broker() {
            let leader = node.controller.leader().borrow().id;
            return (leader < 0).then_some("no active controller is known");
        }
        if self.broker.get().is_none() {
            return Some("starting: waiting for the active controller");
        }
        (!node.image().cluster.is_active(node.node_id())).then_some("fenced: not registered with the controller")
    }

    fn report(&self, failure: Failure) {
        match failure {
            Failure::Accept(failure) => warn!("accepting a metrics connection failed: {failure}"),
            Failure::Connection(address, failure) => debug!(%address, "a metrics connection failed: {failure}"),
            Failure::TooLong(address) => debug!(%address, "a metrics connection took too long"),
        }
    }
}
