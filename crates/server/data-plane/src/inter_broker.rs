//! Sends requests to other brokers on the inter-broker listener. Source: `InterBrokerSendThread`.
//!
//! A coordinator is the leader of a partition of its topic, so [`InterBrokerClient::leader`] finds
//! coordinators too. Partitions led by this broker are called directly, without this module.

pub(crate) mod batches;
// Not `cfg(test)`, because the tests of another crate use it too.
pub mod mock;

use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::conn::{ConnectionOptions, RequestError};
use ottla_client_core::nodes::{NodeConnections, NodeCredentials, NodeError, Purpose};
use ottla_client_core::outage_log::OutageLog;
use ottla_control_plane::config::BrokerConfig;
use ottla_log::metadata::cache::MetadataCache;
use ottla_log::metadata::image::MetadataImage;
use ottla_wire::protocol::codec::{Message as _, Request};
use ottla_wire::protocol::error_code::ErrorCode;

const SETUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum response size. A larger response closes the connection.
const MAX_RESPONSE_BYTES: usize = 100 << 20;

/// A client for the other brokers, with addresses from the metadata.
pub struct InterBrokerClient {
    broker_id: i32,
    listener_name: String,
    request_timeout: Duration,
    metadata: Arc<MetadataCache>,
    connections: NodeConnections,
    options: ConnectionOptions,
    credentials: NodeCredentials,
    outages: OutageLog,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderLocation {
    ThisBroker,
    Other(i32),
}

impl InterBrokerClient {
    pub fn new(
        config: &BrokerConfig,
        metadata: Arc<MetadataCache>,
        credentials: NodeCredentials,
    ) -> Arc<InterBrokerClient> {
        let request_timeout =
            Duration::from_millis(u64::try_from(config.request_timeout_ms).unwrap_or(0));
        let options = ConnectionOptions {
            client_id: format!("broker-{}", config.node_id),
            setup_timeout: SETUP_TIMEOUT,
            request_timeout,
            send_buffer: None,
            receive_buffer: None,
            max_response_bytes: MAX_RESPONSE_BYTES,
        };

        Arc::new(InterBrokerClient {
            broker_id: config.node_id,
            listener_name: config.inter_broker_listener_name.clone(),
            request_timeout,
            metadata,
            connections: NodeConnections::with_credentials(options.clone(), credentials.clone()),
            options,
            credentials,
            outages: OutageLog::default(),
        })
    }

    pub(crate) fn broker_id(&self) -> i32 {
        self.broker_id
    }

    /// Returns a partition's leader, or `None` if it is leaderless or unknown.
    pub fn leader(&self, topic: &str, partition: i32) -> Option<LeaderLocation> {
        match self
            .metadata
            .image()
            .topics
            .partition(topic, partition)?
            .leader
        {
            id if id == self.broker_id => Some(LeaderLocation::ThisBroker),
            id if id < 0 => None,
            id => Some(LeaderLocation::Other(id)),
        }
    }

    /// Sends a request to another broker in the highest common version. Returns NETWORK_EXCEPTION
    /// if no response arrives or the broker is fenced.
    pub async fn call<R: Request>(
        &self,
        broker: i32,
        request: &R,
    ) -> Result<R::Response, ErrorCode> {
        let image = self.metadata.image();
        let address = self
            .address(&image, broker)
            .ok_or(ErrorCode::NetworkException)?;
        let purpose = Purpose::Coordination(R::KEY);
        let timeout = self.request_timeout;

        let answer = tokio::select! {
            answer = self.connections.call(purpose, address, request, timeout) => answer,
            () = self.fenced(broker) => return Err(ErrorCode::NetworkException),
        };
        let response = answer.map_err(|error| self.report_failure(broker, address, &error))?;
        let mut is_denied = false;
        response.each_error_code(&mut |code| {
            is_denied |= code == ErrorCode::ClusterAuthorizationFailed.code()
        });
        if is_denied {
            self.warn_of_failure(broker, address, "it denies this node CLUSTER_ACTION");
        } else {
            self.outages.succeeded(address);
        }
        Ok(response)
    }

    /// Logs why a request to another broker has failed, and returns the error code for it.
    fn report_failure(&self, broker: i32, address: (&str, u16), error: &NodeError) -> ErrorCode {
        self.warn_of_failure(broker, address, &error.to_string());
        match error {
            NodeError::Request(
                RequestError::UnsupportedVersion { .. } | RequestError::Encode { .. },
            ) => ErrorCode::UnsupportedVersion,
            _ => ErrorCode::NetworkException,
        }
    }

    fn warn_of_failure(&self, broker: i32, address: (&str, u16), cause: &str) {
        self.outages.failed(
            address,
            format!("this broker cannot work with broker {broker}: {cause}"),
        );
    }

    /// Waits until a broker is fenced or has no address any more.
    async fn fenced(&self, broker: i32) {
        self.metadata
            .wait_for(|image| self.address(image, broker).is_none())
            .await;
    }

    /// Sends a request even to a fenced broker. For use when this node's metadata may be stale.
    pub async fn call_even_if_fenced<R: Request>(
        &self,
        broker: i32,
        request: &R,
    ) -> Option<R::Response> {
        let image = self.metadata.image();
        let endpoint = image
            .cluster
            .broker(broker)?
            .listener(&self.listener_name)?;
        self.connections
            .call(
                Purpose::Coordination(R::KEY),
                (&endpoint.host, endpoint.port),
                request,
                self.request_timeout,
            )
            .await
            .ok()
    }

    /// Sends a slow request, which would delay others on a shared connection.
    pub async fn call_on_new_connection<R: Request>(
        &self,
        broker: i32,
        request: &R,
    ) -> Option<R::Response> {
        let image = self.metadata.image();
        let connections =
            NodeConnections::with_credentials(self.options.clone(), self.credentials.clone());
        connections
            .call(
                Purpose::Coordination(R::KEY),
                self.address(&image, broker)?,
                request,
                self.request_timeout,
            )
            .await
            .ok()
    }

    /// Returns a broker's host and port, or `None` if it is fenced.
    fn address<'a>(&self, image: &'a MetadataImage, broker: i32) -> Option<(&'a str, u16)> {
        let endpoint = image
            .cluster
            .broker(broker)
            .filter(|broker| !broker.fenced)?
            .listener(&self.listener_name)?;
        Some((endpoint.host.as_str(), endpoint.port))
    }
}

#[cfg(test)]
mod tests {
    use super::mock::{MockBroker, PEER_BROKER_ID};
    use super::*;
    use ottla_wire::protocol::messages::{ListGroupsRequest, ListGroupsResponse};

    #[tokio::test]
    async fn a_broker_is_called_at_its_registered_address() {
        let mock = MockBroker::start(|_: ListGroupsRequest| async {
            ListGroupsResponse {
                error_code: 7,
                ..Default::default()
            }
        })
        .await;
        let response = mock
            .brokers
            .call(PEER_BROKER_ID, &ListGroupsRequest::default())
            .await;
        assert_eq!(response.expect("an answer").error_code, 7);
        assert_eq!(
            mock.brokers
                .call(PEER_BROKER_ID + 1, &ListGroupsRequest::default())
                .await
                .err(),
            Some(ErrorCode::NetworkException)
        );
    }

    #[tokio::test]
    async fn a_call_ends_when_its_broker_is_fenced() {
        let (asked, mut has_asked) = tokio::sync::mpsc::unbounded_channel();
        let mock = MockBroker::start(move |_: ListGroupsRequest| {
            asked.send(()).expect("the test runs");
            std::future::pending()
        })
        .await;
        let brokers = Arc::clone(&mock.brokers);
        let call = tokio::spawn(async move {
            brokers
                .call(PEER_BROKER_ID, &ListGroupsRequest::default())
                .await
        });
        has_asked.recv().await.expect("a request");
        mock.register(true);
        assert_eq!(
            call.await.expect("no panic").err(),
            Some(ErrorCode::NetworkException)
        );
    }
}
