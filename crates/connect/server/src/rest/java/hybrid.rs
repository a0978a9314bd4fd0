//! The request context and shared helpers for a worker that also fronts Java workers.

use bytes::Bytes;
use hyper::{Response, StatusCode};
use ottla_connect_core::config::WorkerConfig;
use ottla_connect_core::plugins::Plugins;
use ottla_connect_rest::encode_segment;
use serde_json::Value;

use crate::herder::{ConnectorInfo, Herder, HerderError};
use crate::java::{JavaWorkers, Unavailable};
use crate::rest::call::Call;
use crate::rest::connectors::Connectors;
use crate::rest::error::{RestError, Result, empty, json_response};
use crate::rest::forward::Peers;

pub(in crate::rest) struct HybridRequest<'a> {
    pub(in crate::rest) herder: &'a Herder,
    pub(in crate::rest) java: &'a JavaWorkers,
    pub(in crate::rest) worker: &'a WorkerConfig,
    pub(in crate::rest) worker_id: &'a str,
    pub(in crate::rest) cluster_id: Option<String>,
    pub(in crate::rest) plugins: &'a Plugins,
    pub(in crate::rest) peers: &'a Peers,
    pub(in crate::rest) call: &'a Call<'a>,
}

impl From<Unavailable> for RestError {
    fn from(reason: Unavailable) -> RestError {
        RestError::Status(StatusCode::SERVICE_UNAVAILABLE, reason.0)
    }
}

impl HybridRequest<'_> {
    pub(super) fn native(&self) -> Connectors<'_> {
        Connectors {
            herder: self.herder,
            worker: self.worker,
            plugins: self.plugins,
            call: self.call,
        }
    }

    pub(super) async fn native_connector(&self, name: &str) -> Result<Option<ConnectorInfo>> {
        match self.herder.connector_info(name).await {
            Err(HerderError::NotFound(_)) => Ok(None),
            found => Ok(Some(found?)),
        }
    }

    /// Returns the leader's URL if another worker is the leader and hosts the child JVM.
    pub(super) fn host(&self) -> Option<String> {
        self.herder
            .remote_leader_url()
            .filter(|_| self.java.is_child())
    }

    /// Returns a forward error unless this worker can reach the Java worker.
    pub(super) fn require_java_host(&self) -> Result<()> {
        self.host()
            .map_or(Ok(()), |url| Err(RestError::Forward(url)))
    }

    /// Re-encodes the request path for Java, because Jetty treats `;` as the end of a name.
    pub(super) fn path(&self) -> String {
        self.call
            .path
            .iter()
            .map(|segment| format!("/{}", encode_segment(segment)))
            .collect()
    }
}

pub(super) fn connector_path(name: &str, below: &str) -> String {
    format!("/connectors/{}{below}", encode_segment(name))
}

pub(super) fn parse_json_body(response: &Response<Bytes>) -> Value {
    serde_json::from_slice(response.body()).unwrap_or_default()
}

pub(super) fn response(status: StatusCode, body: &Value) -> Response<Bytes> {
    if body.is_null() {
        empty(status)
    } else {
        json_response(status, body)
    }
}
