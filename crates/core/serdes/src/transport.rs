//! Sends registry requests with failover between instances, and parses the JSON responses.
//!
//! Invariant: a DELETE that may have reached the server is never retried, because deleting `latest`
//! twice would remove two versions.

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderMap, LOCATION, USER_AGENT};
use hyper::{Method, Request, Response};
use ottla_security::http::{HttpClient, HttpError, Instances};
use ottla_wire::common::backoff::Backoff;
use ottla_wire::common::random::Random;
use ottla_wire::common::retries::{RetryKind, report_retry};
use serde_json::Value;

use crate::config::{RegistryConfig, prefix_property_names};
use crate::error::{BoxedFuture, Result, SerdesError, bounded};
use crate::url::RegistryUrl;

const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";

#[derive(Debug)]
pub(crate) struct Transport {
    pub(crate) config: RegistryConfig,
    pub(crate) instances: Instances,
}

impl Transport {
    pub(crate) fn new(config: RegistryConfig) -> Transport {
        let http = HttpClient::with_proxy(config.proxy.clone(), config.tls.clone(), config.limits);
        let urls: Vec<String> = config
            .instances
            .iter()
            .map(|instance| instance.0.to_string())
            .collect();
        Transport {
            instances: Instances::new(http, &urls.join(",")),
            config,
        }
    }

    pub(crate) fn url(&self) -> &RegistryUrl {
        &self.config.instances[self.instances.current()].0
    }

    #[inline(never)]
    pub(crate) fn call(
        &self,
        method: Method,
        path: String,
        body: Option<Value>,
    ) -> BoxedFuture<'_, Result<Value>> {
        Box::pin(async move {
            let body = body.map(|body| Bytes::from(body.to_string()));
            let limit = self.config.call_limit.unwrap_or(std::time::Duration::MAX);
            tokio::time::timeout(limit, self.call_with_retries(&method, &path, body))
                .await
                .unwrap_or_else(|_| {
                    Err(SerdesError::Unavailable(format!(
                        "the schema registry at {} gave no answer within {} ms",
                        self.url(),
                        limit.as_millis()
                    )))
                })
        })
    }

    async fn call_with_retries(
        &self,
        method: &Method,
        path: &str,
        body: Option<Bytes>,
    ) -> Result<Value> {
        let RegistryConfig {
            instances,
            max_retries,
            first_wait,
            longest_wait,
            ..
        } = &self.config;

        let pauses = Backoff::new(*first_wait, *longest_wait);
        let mut retries = 0;
        let began = tokio::time::Instant::now();

        let mut instances = instances.clone();
        if let Some(tokens) = &self.config.oauth {
            let authorization = tokens.authorization().await?;
            for (_, headers) in &mut instances {
                headers.insert(AUTHORIZATION, authorization.clone());
            }
        }

        let mut requests = Vec::new();
        for (url, login) in &instances {
            requests.push(build_request(method, url, path, login, body.clone())?);
        }

        // Registering a schema or setting a config again has no further effect.
        let is_repeatable = method != Method::DELETE;
        loop {
            let outcomes = self
                .instances
                .try_each(HttpClient::send, &requests, is_repeatable);
            let mut failures = Vec::new();
            for (index, outcome) in outcomes.await {
                let (url, login) = &instances[index];
                let (error, may_have_arrived) = match outcome {
                    Ok(response) => match parse_response(&response, url, login) {
                        Err(error) if error.is_retriable() => (error, response.status() != 429),
                        answer => return answer,
                    },
                    Err(error) => (
                        unreachable_error(&error, url),
                        error.kind.may_have_arrived(),
                    ),
                };
                if may_have_arrived && !is_repeatable {
                    return Err(error.about("the deletion may have happened"));
                }
                failures.push(error);
            }

            if retries == *max_retries || !failures.iter().any(SerdesError::is_retriable) {
                return Err(combine_errors(failures));
            }

            let pause = pauses.spread(retries, &mut Random::from_entropy());
            report_retry(
                RetryKind::Other,
                &combine_errors(failures),
                began.elapsed().saturating_add(pause),
            );
            tokio::time::sleep(pause).await;
            retries += 1;
        }
    }
}

fn build_request(
    method: &Method,
    url: &RegistryUrl,
    path: &str,
    login: &HeaderMap,
    body: Option<Bytes>,
) -> Result<Request<Bytes>> {
    let mut request = Request::builder()
        .method(method)
        .uri(format!("{url}{path}"))
        .header(USER_AGENT, "ottla")
        .header(
            ACCEPT,
            "application/vnd.schemaregistry.v1+json, application/json",
        )
        // Without this header, Confluent's registry omits newer fields such as the GUID.
        .header("confluent-accept-unknown-properties", "true");
    if body.is_some() {
        request = request.header(CONTENT_TYPE, MEDIA_TYPE);
    }
    let request = login.iter().fold(request, |request, (name, value)| {
        request.header(name, value)
    });
    request
        .body(body.unwrap_or_default())
        .map_err(|error| SerdesError::Config(format!("cannot ask {url}: {error}")))
}

fn unreachable_error(error: &HttpError, url: &RegistryUrl) -> SerdesError {
    let message = format!(
        "cannot reach the schema registry at {url}: {}",
        prefix_property_names(&error.message)
    );
    if error.kind.may_pass() {
        SerdesError::Unavailable(message)
    } else {
        SerdesError::Protocol(message)
    }
}

/// Merges several failures into one error, which is retriable if any of them is.
fn combine_errors(mut failures: Vec<SerdesError>) -> SerdesError {
    if failures.len() == 1 {
        return failures.remove(0);
    }
    let message = failures
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ");
    if failures.iter().any(SerdesError::is_retriable) {
        SerdesError::Unavailable(message)
    } else {
        SerdesError::Protocol(message)
    }
}

/// Returns a successful response's JSON, or else an error. `login` has the request's credentials.
fn parse_response(
    response: &Response<Bytes>,
    url: &RegistryUrl,
    login: &HeaderMap,
) -> Result<Value> {
    let status = response.status();
    let json = serde_json::from_slice::<Value>(response.body());
    if status.is_success() {
        let not_json = |_| {
            SerdesError::Protocol(format!(
                "{url} does not answer with JSON; check that this is the URL of a schema registry"
            ))
        };
        return if response.body().is_empty() {
            Ok(Value::Null)
        } else {
            json.map_err(not_json)
        };
    }

    if status.is_redirection() {
        // Strip the query string, because a login redirect may contain a token.
        let target = response
            .headers()
            .get(LOCATION)
            .and_then(|target| target.to_str().ok()?.split('?').next())
            .unwrap_or("elsewhere");
        return Err(SerdesError::Protocol(format!(
            "{url} redirects to {}; give the URL of the registry itself",
            bounded(target)
        )));
    }

    let json = json.unwrap_or_default();
    let error_code = json["error_code"]
        .as_i64()
        .and_then(|code| i32::try_from(code).ok());
    let message = match (status.as_u16(), json["message"].as_str()) {
        (401, _) if login.contains_key(AUTHORIZATION) => {
            format!("the schema registry at {url} refuses the login; check the password or token")
        }
        (401, _) => format!(
            "the schema registry at {url} asks for a login; set basic.auth.user.info=USER:PASSWORD \
             or bearer.auth.token"
        ),
        (404, _) if error_code.is_none() => {
            return Err(SerdesError::Protocol(format!(
                "{url} returned {status}; check that this is the URL of a schema registry"
            )));
        }
        (_, Some(message)) => bounded(message),
        (_, None) => format!("the schema registry at {url} returned {status}"),
    };

    Err(SerdesError::Registry {
        status: status.as_u16(),
        error_code: error_code.unwrap_or(status.as_u16().into()),
        message,
    })
}
