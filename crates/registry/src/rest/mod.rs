//! The REST API. This file dispatches requests: it catches up with the topic, takes the write lock
//! or forwards to the leader, and moves slow work off the connection threads.

mod authorization;
mod bodies;
mod call;
mod changes;
mod media;
mod reads;
mod record_subjects;
mod routes;
#[cfg(test)]
mod tests;

use std::num::NonZero;
use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Request, StatusCode};
use ottla_schema::limits;
use ottla_service::caller::{AclOperation, Caller};
use ottla_service::routes::list_methods;
use ottla_service::shares::FairSemaphore;
use serde_json::json;

use self::authorization::Permission;
use self::call::ApiRequest;
pub(crate) use self::routes::rules;
use self::routes::{Handler, RouteMatch, WriteHandler};
use crate::backend::{Backend, WriteError};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::{Cache, Schemas};
use crate::rules::plan::WritePlan;
use crate::store::Store;

/// The header that marks a forwarded request, to prevent forwarding loops.
const FORWARDED_HEADER: &str = "x-forward";
/// The maximum size of a body that is parsed and hashed inline on the connection thread.
const MAX_FAST_PATH_BYTES: usize = 64 << 10;

type Response = hyper::Response<Bytes>;

#[derive(Clone)]
pub(crate) struct Router(Arc<Api>);

struct Api {
    backend: Arc<dyn Backend<Store>>,
    cache: Cache,
    /// Limits concurrent slow requests, which also bounds parser memory.
    workers: FairSemaphore,
    /// Queues changes fairly, so that one busy client cannot starve others.
    changes: FairSemaphore,
}

impl Router {
    pub(crate) fn new(backend: Arc<dyn Backend<Store>>) -> Router {
        let cache = Cache::new(backend.store().read().settings().cache_size);
        // Use at least two workers, so that one slow schema cannot block all others.
        let workers = std::thread::available_parallelism()
            .map_or(2, NonZero::get)
            .clamp(2, 8);
        Router(Arc::new(Api {
            backend,
            cache,
            workers: FairSemaphore::new(workers, workers),
            changes: FairSemaphore::new(usize::from(u16::MAX), 2),
        }))
    }

    pub(crate) async fn answer(&self, request: Request<Bytes>) -> Response {
        let caller = Caller::from_request(&request);
        let (head, body) = request.into_parts();
        let media_type = media::negotiate(&head.headers);
        let mut response = match &media_type {
            Ok(_) => self
                .0
                .answer(head, body, caller)
                .await
                .unwrap_or_else(|error| error_response(&error)),
            Err(error) => error_response(error),
        };

        if response.status() != StatusCode::NO_CONTENT {
            response
                .headers_mut()
                .entry(CONTENT_TYPE)
                .or_insert(HeaderValue::from_static(
                    media_type.unwrap_or(media::TYPES[0]),
                ));
        }

        response
    }
}

fn response(status: StatusCode, body: String) -> Response {
    let mut response = Response::new(Bytes::from(body));
    *response.status_mut() = status;
    response
}

fn success(body: String) -> Response {
    response(
        if body.is_empty() {
            StatusCode::NO_CONTENT
        } else {
            StatusCode::OK
        },
        body,
    )
}

fn error_response(error: &ApiError) -> Response {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response(
        status,
        json!({"error_code": error.code, "message": error.message}).to_string(),
    )
}

impl Api {
    fn schemas(&self) -> Schemas<'_> {
        Schemas {
            store: self.backend.store(),
            cache: &self.cache,
        }
    }

    async fn answer(self: &Arc<Api>, head: Parts, body: Bytes, caller: Caller) -> Result<Response> {
        if body.len() > limits::TOTAL_BYTES {
            return Err(ApiError::new(
                413,
                format!(
                    "The body of the request is larger than {} bytes",
                    limits::TOTAL_BYTES
                ),
            ));
        }

        let call = Arc::new(ApiRequest::new(&head.uri, body, caller)?);
        let (route, need) = match routes::find(&head.method, &call)? {
            RouteMatch::Route(route) => route,
            RouteMatch::Methods(methods) => {
                return Ok(list_methods(&head.method, &methods, || {
                    error_response(&ApiError::new(405, "HTTP 405 Method Not Allowed"))
                }));
            }
        };

        if matches!(head.method.as_str(), "POST" | "PUT") {
            media::check_content_type(&head.headers)?;
        }

        let needs_latest = match route {
            Handler::Constant(_) | Handler::ClusterId | Handler::Change(_) => false,
            Handler::ById(_) => !reads::has_requested_id(&self.schemas().read(), &call),
            Handler::Read(_) | Handler::SlowRead(_) | Handler::LookUp | Handler::Register => true,
        };
        if needs_latest {
            self.backend.catch_up().await;
        }

        self.authorize_first(&call, route, need)?;
        let is_small = call.body.len() <= MAX_FAST_PATH_BYTES;
        let try_fast_path = |answer: fn(&Store, &ApiRequest) -> Option<String>| {
            is_small
                .then(|| answer(&self.schemas().read(), &call))
                .flatten()
        };

        Ok(success(match route {
            Handler::Constant(body) => body.to_owned(),
            Handler::ClusterId => self.cluster_id(),
            Handler::ById(read) | Handler::Read(read) if !call.needs_parser() => {
                read(self.schemas(), &call)?
            }
            Handler::ById(read) | Handler::Read(read) | Handler::SlowRead(read) => {
                self.run_blocking(&call, read).await?
            }
            Handler::LookUp => match try_fast_path(reads::look_up_fast_path) {
                Some(body) => body,
                None => self.run_blocking(&call, reads::look_up).await?,
            },
            Handler::Register => match try_fast_path(changes::register_fast_path) {
                Some(body) => body,
                None => match self
                    .run_blocking(&call, changes::register_if_existing)
                    .await?
                {
                    Some(body) => body,
                    None => {
                        authorization::check(&self.schemas().read(), &call, need)?;
                        let response = self.change(head, &call, changes::register, need).await;
                        let outcome = response.as_ref().map_or_else(
                            |error| error.status(),
                            |response| response.status().as_u16(),
                        );
                        let what = format!(
                            "POST a new version of {}: {outcome}",
                            call.subject(&self.schemas().read())
                        );

                        if (400..500).contains(&outcome) {
                            call.caller.refused(&outcome.to_string())
                        } else {
                            call.caller.changed(&what)
                        }
                        return response;
                    }
                },
            },
            Handler::Change(change) => return self.change(head, &call, change, need).await,
        }))
    }

    /// Authorizes a request before its handler runs. A registration counts as a read until it turns
    /// out to be new, because serializers register their imports at every start.
    fn authorize_first(&self, call: &ApiRequest, route: Handler, need: Permission) -> Result<()> {
        let store = self.schemas().read();
        let may_be_read = matches!(route, Handler::Register)
            && authorization::can_see_subject(&store, call, &call.subject(&store));
        let need = if may_be_read {
            Permission::Subject(AclOperation::Describe)
        } else {
            need
        };
        authorization::check(&store, call, need)
    }

    fn cluster_id(&self) -> String {
        let group_id = self.schemas().read().settings().group_id.clone();
        let clusters = json!({
            "kafka-cluster": self.backend.kafka_cluster_id(),
            "schema-registry-cluster": group_id,
        });
        json!({"scope": {"path": [], "clusters": clusters}}).to_string()
    }

    /// Runs `work` on a blocking thread, after waiting for a worker permit.
    async fn run_blocking<T: Send + 'static>(
        self: &Arc<Api>,
        call: &Arc<ApiRequest>,
        work: impl FnOnce(Schemas<'_>, &ApiRequest) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // The blocking task owns the permit, because it keeps running if the client disconnects.
        let permit = self.workers.take(call.caller.holder()).await;
        let api = self.clone();
        let call = call.clone();
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(api.schemas(), &call)
        });
        task.await.unwrap_or_else(|error| {
            tracing::error!("a request to the registry failed: {error}");
            Err(ApiError::new(500, "Internal Server Error"))
        })
    }

    /// Plans and writes a change under the write lock, or forwards the request to the leader.
    async fn change(
        self: &Arc<Api>,
        head: Parts,
        call: &Arc<ApiRequest>,
        change: WriteHandler,
        need: Permission,
    ) -> Result<Response> {
        let permit = self.changes.take(call.caller.holder()).await;
        let error = match self.backend.turn().await {
            Ok(mut turn) => {
                let planned = self.run_blocking(call, move |schemas, call| {
                    // Authorize again: an alias may have been retargeted while this request waited.
                    authorization::check(&schemas.read(), call, need)?;
                    let mut plan = WritePlan::default();
                    let body = change(schemas, call, &mut plan)?;
                    Ok((body, plan.into_records(&schemas.read())))
                });

                let (body, records) = planned.await?;
                let written = if records.is_empty() {
                    Ok(())
                } else {
                    turn.write(records).await
                };
                match written {
                    Ok(()) => return Ok(success(body)),
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };

        // Release the permit first: the request comes back here if this instance becomes leader.
        drop(permit);

        Err(match error {
            WriteError::NotLeader(url) if !head.headers.contains_key(FORWARDED_HEADER) => {
                return self.forward(&url, head, call.body.clone()).await;
            }
            WriteError::NotLeader(_) | WriteError::UnknownLeader => {
                ApiError::new(50004, "Leader not known.")
            }
            WriteError::Timeout => {
                ApiError::new(50002, "The operation timed out, and may still take effect")
            }
            WriteError::TooLarge(cause) => ApiError::new(
                42209,
                format!("Register operation failed because schema is too large: {cause}"),
            ),
            WriteError::Failed(cause) => ApiError::new(
                50001,
                format!("The operation failed while writing to the Kafka store: {cause}"),
            ),
        })
    }

    /// Forwards a request to the leader at `url`.
    async fn forward(&self, url: &str, mut head: Parts, body: Bytes) -> Result<Response> {
        head.headers
            .insert(FORWARDED_HEADER, HeaderValue::from_static("true"));
        let response = self
            .backend
            .forward(url, Request::from_parts(head, body))
            .await;
        let response = response.map_err(|cause| {
            ApiError::new(
                50003,
                format!("Error while forwarding the request to the leader: {cause}"),
            )
        })?;
        // Catch up after a forwarded write, so that the client cannot read an id it just deleted.
        if response.status().is_success() {
            self.backend.catch_up().await;
        }
        Ok(response)
    }
}
