//! The REST API. This file runs a request: it catches up with the topic, takes the turn to write or
//! forwards to the leader, and moves slow work off the threads that serve connections.

mod bodies;
mod call;
mod changes;
mod media;
mod reads;
mod routes;
#[cfg(test)]
mod tests;

use std::num::NonZero;
use std::sync::{Arc, PoisonError};

use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use bytes::Bytes;
use http_body_util::LengthLimitError;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_schema::limits;
use serde_json::json;
use tokio::sync::Semaphore;

use self::call::Call;
use self::routes::{Change, Route};
use crate::backend::{Backend, WriteError};
use crate::rules::error::{ApiError, Result};
use crate::rules::parser::{Cache, Schemas};
use crate::rules::plan::Plan;
use crate::store::Store;

/// Marks a request that an instance has forwarded, so that no other one forwards it again.
const FORWARDED: &str = "x-forward";
/// Up to this size, a body is read and hashed on the thread of its connection.
const QUICK_BODY_BYTES: usize = 64 << 10;

pub(crate) fn router(backend: Arc<dyn Backend<Store>>) -> Router {
    let cache = Cache::new(backend.store().read().unwrap_or_else(PoisonError::into_inner).settings().cache_size);
    // With at least two, one slow schema does not hold up all others.
    let workers = Arc::new(Semaphore::new(std::thread::available_parallelism().map_or(2, NonZero::get).clamp(2, 8)));
    // The prefix `/contexts/NAME` may come before any path, so `routes` matches them, not axum.
    Router::new().fallback(handle).with_state(Arc::new(Api { backend, cache, workers }))
}

struct Api {
    backend: Arc<dyn Backend<Store>>,
    cache: Cache,
    /// Bounds the slow work that runs at once, and with it the memory of the parsers.
    workers: Arc<Semaphore>,
}

async fn handle(State(api): State<Arc<Api>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let media_type = media::negotiate(&head.headers);
    let mut response = match &media_type {
        Ok(_) => api.answer(head, body).await.unwrap_or_else(|error| refusal(&error)),
        Err(error) => refusal(error),
    };
    if response.status() != StatusCode::NO_CONTENT {
        response.headers_mut().entry(CONTENT_TYPE).or_insert(HeaderValue::from_static(media_type.unwrap_or(media::TYPES[0])));
    }
    response
}

fn response(status: StatusCode, body: String) -> Response {
    let mut response = Response::new(Body::from(body));
    *response.status_mut() = status;
    response
}

fn success(body: String) -> Response {
    response(if body.is_empty() { StatusCode::NO_CONTENT } else { StatusCode::OK }, body)
}

fn refusal(error: &ApiError) -> Response {
    let status = StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    response(status, json!({"error_code": error.code, "message": error.message}).to_string())
}

/// Answers OPTIONS, and refuses any other method that the path does not have.
fn list_methods(method: &Method, routes: &[(&str, Route)]) -> Response {
    let methods = routes.iter().map(|(name, _)| if *name == "GET" { "HEAD, GET" } else { name });
    let methods = methods.chain(["OPTIONS"]).collect::<Vec<_>>().join(", ");
    let mut response = if method == Method::OPTIONS {
        let mut response = success(methods.clone());
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        response
    } else {
        refusal(&ApiError::new(405, "HTTP 405 Method Not Allowed"))
    };
    response.headers_mut().extend(HeaderValue::from_str(&methods).ok().map(|methods| (ALLOW, methods)));
    response
}

async fn read_body(body: Body) -> Result<Bytes> {
    axum::body::to_bytes(body, limits::TOTAL_BYTES).await.map_err(|error| {
        let mut causes = std::iter::successors(Some(&error as &dyn std::error::Error), |cause| cause.source());
        ApiError::new(if causes.any(|cause| cause.is::<LengthLimitError>()) { 413 } else { 400 }, format!("Cannot read the body: {error}"))
    })
}

impl Api {
    fn schemas(&self) -> Schemas<'_> {
        Schemas { store: self.backend.store(), cache: &self.cache }
    }

    async fn answer(self: &Arc<Api>, head: Parts, body: Body) -> Result<Response> {
        let call = Arc::new(Call::new(&head.uri, read_body(body).await?)?);
        let routes = routes::routes(&call)?;
        let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
        let Some(&(_, route)) = routes.iter().find(|(name, _)| *name == method) else { return Ok(list_methods(&head.method, routes)) };
        if matches!(method, "POST" | "PUT") {
            media::check_content_type(&head.headers)?;
        }
        let needs_latest = match route {
            Route::Constant(_) | Route::ClusterId | Route::Change(_) => false,
            Route::ById(_) => !reads::is_known(&self.schemas().read(), &call),
            Route::Read(_) | Route::SlowRead(_) | Route::LookUp | Route::Register => true,
        };
        if needs_latest {
            self.backend.catch_up().await;
        }
        let is_small = call.body.len() <= QUICK_BODY_BYTES;
        let quickly = |answer: fn(&Store, &Call) -> Option<String>| is_small.then(|| answer(&self.schemas().read(), &call)).flatten();
        Ok(success(match route {
            Route::Constant(body) => body.to_owned(),
            Route::ClusterId => self.cluster_id(),
            Route::ById(read) | Route::Read(read) if call.format().is_none() => read(self.schemas(), &call)?,
            Route::ById(read) | Route::Read(read) | Route::SlowRead(read) => self.in_worker(&call, read).await?,
            Route::LookUp => match quickly(reads::look_up_quickly) {
                Some(body) => body,
                None => self.in_worker(&call, reads::look_up).await?,
            },
            Route::Register => match quickly(changes::register_quickly) {
                Some(body) => body,
                None => match self.in_worker(&call, changes::register_again).await? {
                    Some(body) => body,
                    None => return self.change(head, &call, changes::register).await,
                },
            },
            Route::Change(change) => return self.change(head, &call, change).await,
        }))
    }

    fn cluster_id(&self) -> String {
        let group_id = self.schemas().read().settings().group_id.clone();
        let clusters = json!({"kafka-cluster": self.backend.kafka_cluster_id(), "schema-registry-cluster": group_id});
        json!({"scope": {"path": [], "clusters": clusters}}).to_string()
    }

    async fn in_worker<T: Send + 'static>(
        self: &Arc<Api>,
        call: &Arc<Call>,
        work: impl FnOnce(Schemas<'_>, &Call) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        // The work goes on if its client leaves, so it holds the permit itself.
        let permit = self.workers.clone().acquire_owned().await;
        let (api, call) = (self.clone(), call.clone());
        let task = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(api.schemas(), &call)
        });
        task.await.unwrap_or_else(|error| {
            tracing::error!("a request to the registry failed: {error}");
            Err(ApiError::new(500, "Internal Server Error"))
        })
    }

    async fn change(self: &Arc<Api>, head: Parts, call: &Arc<Call>, change: Change) -> Result<Response> {
        let error = match self.backend.turn().await {
            Ok(mut turn) => {
                let planned = self.in_worker(call, move |schemas, call| {
                    let mut plan = Plan::default();
                    let body = change(schemas, call, &mut plan)?;
                    Ok((body, plan.into_records(&schemas.read())))
                });
                let (body, records) = planned.await?;
                match if records.is_empty() { Ok(()) } else { turn.write(records).await } {
                    Ok(()) => return Ok(success(body)),
                    Err(error) => error,
                }
            }
            Err(error) => error,
        };
        Err(match error {
            WriteError::NotLeader(url) if !head.headers.contains_key(FORWARDED) => {
                return self.forward(&url, head, call.body.clone()).await;
            }
            WriteError::NotLeader(_) | WriteError::UnknownLeader => ApiError::new(50004, "Leader not known."),
            WriteError::Timeout => ApiError::new(50002, "The operation timed out, and may still take effect"),
            WriteError::TooLarge(cause) => ApiError::new(42209, format!("Register operation failed because schema is too large: {cause}")),
            WriteError::Failed(cause) => ApiError::new(50001, format!("The operation failed while writing to the Kafka store: {cause}")),
        })
    }

    async fn forward(&self, url: &str, mut head: Parts, body: Bytes) -> Result<Response> {
        head.headers.insert(FORWARDED, HeaderValue::from_static("true"));
        let response = self.backend.forward(url, Request::from_parts(head, body)).await;
        let response =
            response.map_err(|cause| ApiError::new(50003, format!("Error while forwarding the request to the leader: {cause}")))?;
        // The client's next request may be for an id that it has just deleted.
        if response.status().is_success() {
            self.backend.catch_up().await;
        }
        Ok(response.map(Body::from))
    }
}
