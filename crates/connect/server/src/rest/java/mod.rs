//! Serves Java connectors through this worker's REST API, together with the native ones.
//!
//! `hybrid` holds the request context. `reads` merges lists and statuses, `changes` decides where a
//! connector runs, `moving` moves one, and `sanitize` sanitizes every response from Java.
//!
//! Invariant: only the leader allocates connector names, after checking both groups.

mod changes;
mod hybrid;
mod metrics;
mod moving;
mod reads;
mod sanitize;

use bytes::Bytes;
use hyper::{Response, StatusCode};

pub(super) use self::hybrid::HybridRequest;
pub(super) use self::metrics::metrics;
use super::error::{RestError, Result};
use super::routes::{ConnectorRoute, Route};
use crate::java::FORWARDED_HEADER;

impl HybridRequest<'_> {
    /// Returns `None` for a request that does not concern Java's workers.
    pub(super) async fn answer(&self, route: Route) -> Result<Option<Response<Bytes>>> {
        if self.call.header(FORWARDED_HEADER).is_some() {
            return Err(RestError::from_status(StatusCode::LOOP_DETECTED));
        }
        match route {
            Route::List => self.list().await.map(Some),
            Route::Create => self.create().await.map(Some),
            Route::Connector(ConnectorRoute::Move) => self.move_connector().await.map(Some),
            Route::Connector(route) if self.call.request.method().is_safe() => {
                self.read(route).await.map(Some)
            }
            Route::Connector(route) => self.change(route).await.map(Some),
            Route::Plugins => self.list_plugins().await.map(Some),
            Route::PluginConfig => self.describe_plugin().await,
            Route::Validate => self.validate().await,
            _ => Ok(None),
        }
    }
}
