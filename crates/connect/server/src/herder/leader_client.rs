//! Internal requests to the leader, to store task configs or fence old tasks.
//!
//! Source: `InternalClusterResource`, `InternalRequestSignature`; KIP-507.

use async_trait::async_trait;
use bytes::Bytes;

/// The headers that prove that a request comes from a worker of the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Signature {
    /// `X-Connect-Request-Signature-Algorithm`, such as `HmacSHA256`.
    pub(crate) algorithm: String,
    /// `X-Connect-Authorization`, which is in Base64.
    pub(crate) authorization: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeaderCall {
    /// `POST /connectors/NAME/tasks`
    TaskConfigs,
    /// `PUT /connectors/NAME/fence`
    Fence,
}

pub(crate) struct LeaderRequest<'a> {
    /// The leader's advertised URL, such as `http://host:8083/`.
    pub(crate) leader_url: &'a str,
    pub(crate) call: LeaderCall,
    pub(crate) connector: &'a str,
    /// JSON, or nothing. The signature covers exactly these bytes.
    pub(crate) body: Bytes,
    pub(crate) signature: Option<Signature>,
}

#[async_trait]
pub(crate) trait LeaderClient: Send + Sync {
    /// Sends the request once, with a timeout. A non-2xx status fails with the leader's message.
    async fn send(&self, request: LeaderRequest<'_>) -> Result<(), String>;
}
