//! Starts an instance from its configuration, serves it over HTTP, and stops it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::bail;
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use ottla_client_core::Cluster;
use ottla_security::http::HttpClient;
use ottla_service::colocated::child::report_bound;
use ottla_service::colocated::{ReadyInfo, RunningService};
use ottla_service::endpoint::{Failure, MonitoredServer, Pending};
use ottla_service::exposition::{Exposition, Format, Labels};
use ottla_service::http_server::{self, Api};
use ottla_service::rest_config::listeners::Endpoint;
use ottla_service::routes::Rules;
use serde_json::json;
use tokio::sync::{Mutex, oneshot, watch};
use tokio::time::{Instant, sleep};
use tracing::warn;

use crate::config::{BOOTSTRAP_SERVERS, Config};
use crate::election::{Candidate, ELECTION_PENDING_REASON, Identity, Leader};
use crate::instance::Instance;
use crate::rest;
use crate::topic::Topic;
use crate::writer::Writer;

const CONNECT_BACKOFF: Duration = Duration::from_millis(250);

/// Starts an instance. Returns once it serves lookups, possibly before a leader is elected.
pub(crate) async fn start(mut config: Config) -> anyhow::Result<RunningService> {
    config
        .warnings
        .iter()
        .for_each(|warning| warn!("{warning}"));

    // Bind the ports first, so that a failed start creates no topic.
    let mut listeners = Vec::new();
    for endpoint in &mut config.listeners {
        let listener = endpoint.bind().await?;
        if config.http.logins.is_none()
            && !endpoint.requires_certificates()
            && !listener.is_loopback()
        {
            warn!(
                "{} has no login, so all who reach it can change and delete schemas; set \
                 authentication.password.file",
                endpoint.url()
            );
        }

        listeners.push(listener);
    }

    let urls: Vec<String> = config.listeners.iter().map(Endpoint::url).collect();
    let topics = BTreeMap::from([(config.topic.name.clone(), "kafkastore.topic".to_owned())]);
    report_bound(&urls[0], topics.clone());

    let cluster = connect(&config).await?;
    let (topic, position) = Topic::load(cluster.clone(), &config).await?;
    let own = &config.listeners[config.inter_instance];
    let identity = Identity {
        scheme: own.scheme().to_owned(),
        host: config.host_name.clone(),
        port: config.host_port.unwrap_or(own.port),
        is_eligible: config.is_eligible,
        is_leader: false,
    };

    let schemas = topic.store.read().counts().schemas;
    let plural = if schemas == 1 { "" } else { "s" };
    let line = format!(
        "schema-registry ready on {} ({schemas} schema{plural} in the topic {})",
        urls.join(","),
        topic.name()
    );
    let ready = ReadyInfo {
        line,
        url: urls[0].clone(),
        topics,
        token: None,
    };

    let (elected, leader) = watch::channel(Leader::Pending);
    let instance = Arc::new(Instance {
        topic,
        leader,
        writer: Mutex::new(Writer::new(config.write_timeout)),
        last_caught_up: parking_lot::Mutex::new(None),
        client: HttpClient::new(config.forwarding_tls, config.forwarding),
        url: identity.url(),
        cluster_id: cluster.metadata().cluster_id.clone().unwrap_or_default(),
    });

    let candidate = Candidate::new(identity, config.group, config.is_sticky, elected);
    let api = Arc::new(Registry {
        router: rest::Router::new(instance.clone()),
        instance: Arc::clone(&instance),
        responses: Default::default(),
    });
    let (stop_serving, stopped_serving) = oneshot::channel::<()>();
    let serving = tokio::spawn(http_server::serve(
        api,
        config.http,
        listeners,
        Box::pin(async { _ = stopped_serving.await }),
    ));
    let (leave, left) = oneshot::channel::<()>();
    let electing = tokio::spawn(candidate.run(cluster.clone(), Box::pin(async { _ = left.await })));

    // If this task fails, the instance leaves the group so that another can become leader.
    let following = tokio::spawn(async move {
        let _leave = leave;
        tokio::select! {
            () = instance.topic.follow(position) => {}
            () = instance.renew() => {}
        }
    });

    let stop = Box::pin(async move {
        drop(stop_serving);
        let _ = serving.await;
        following.abort();
        let _ = electing.await;
        cluster.close();
    });
    Ok(RunningService::until_stopped(ready, stop))
}

/// Connects to the brokers, retrying while they start up. Authentication errors are not retried.
async fn connect(config: &Config) -> anyhow::Result<Cluster> {
    let began = Instant::now();
    let mut has_warned = false;
    loop {
        match Cluster::connect(&config.client, "schema-registry").await {
            Ok(cluster) => return Ok(cluster),
            Err(error) if error.authentication().is_some() => return Err(error.into()),
            Err(error) if began.elapsed() >= config.init_timeout => {
                bail!("{error}; name the brokers with --bootstrap-server or {BOOTSTRAP_SERVERS}")
            }
            Err(error) if !std::mem::replace(&mut has_warned, true) => {
                warn!(
                    "{error}; trying again for up to {} ms",
                    config.init_timeout.as_millis()
                );
            }
            Err(_) => sleep(CONNECT_BACKOFF).await,
        }
    }
}

struct Registry {
    instance: Arc<Instance>,
    router: rest::Router,
    /// The response counts per HTTP status class: 2xx, 3xx, 4xx and 5xx.
    responses: [AtomicU64; 4],
}

impl Registry {
    fn count(&self, status: StatusCode) {
        self.responses[usize::from(status.as_u16() / 100).clamp(2, 5) - 2]
            .fetch_add(1, Ordering::Relaxed);
    }
}

impl Api for Registry {
    fn rules(&self, method: &Method, path: &str) -> Option<Rules> {
        rest::rules(method, path)
    }

    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        Box::pin(async move {
            if self.instance.is_from_other_registry(&request) {
                let message = "The leader keeps its schemas in another topic; give each registry \
                               its own schema.registry.group.id, and each instance its own \
                               host.name";
                return self.refusal(StatusCode::INTERNAL_SERVER_ERROR, message);
            }
            let response = self.router.answer(request).await;
            self.count(response.status());
            response
        })
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        self.count(status);
        let mut response = Response::new(
            json!({"error_code": status.as_u16(), "message": message})
                .to_string()
                .into(),
        );
        *response.status_mut() = status;
        response.headers_mut().insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/vnd.schemaregistry.v1+json"),
        );
        response
    }
}

impl MonitoredServer for Registry {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        let topic = &self.instance.topic;
        let counts = topic.store.read().counts();
        let is_leader = matches!(*self.instance.leader.borrow(), Leader::This { .. });
        let (offset, is_readable) = {
            let progress = topic.progress.borrow();
            (progress.offset, progress.fetch_error.is_none())
        };
        let mut out = Exposition::new(format);
        out.value(
            "schema_registry_leader",
            "1 if this instance is the one that writes.",
            f64::from(is_leader),
        );
        out.value(
            "schema_registry_schemas",
            "The schema ids in all contexts.",
            counts.schemas as f64,
        );

        out.value(
            "schema_registry_subjects",
            "The subjects, with soft-deleted ones.",
            counts.subjects as f64,
        );
        out.value(
            "schema_registry_versions",
            "The versions of all subjects, with soft-deleted ones.",
            counts.versions as f64,
        );
        out.value(
            "schema_registry_topic_readable",
            "1 if the last fetch from the topic has succeeded.",
            f64::from(is_readable),
        );

        out.value(
            "schema_registry_topic_offset",
            "The offset up to which this instance has read the topic.",
            offset as f64,
        );

        let skipped = topic.skipped.load(Ordering::Relaxed) as f64;
        out.count(
            "schema_registry_skipped_records",
            "The records of the topic that could not be applied.",
            skipped,
        );

        let responses = ["2xx", "3xx", "4xx", "5xx"]
            .into_iter()
            .zip(&self.responses);
        let responses = responses.map(|(status, count)| {
            (
                Labels::one("status", status),
                count.load(Ordering::Relaxed) as f64,
            )
        });
        out.counter(
            "schema_registry_responses",
            "The responses of the REST API.",
            responses,
        );
        Box::pin(std::future::ready(out.into_text()))
    }

    // Always report healthy: a restart fixes nothing, and could lose the last copy of the schemas.
    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        None
    }

    fn unready(&self) -> Option<String> {
        let fetch_error = self.instance.topic.progress.borrow().fetch_error.clone();
        fetch_error.or_else(|| match &*self.instance.leader.borrow() {
            Leader::Pending => Some(ELECTION_PENDING_REASON.to_owned()),
            Leader::Nobody(reason) => Some(reason.clone()),
            Leader::This { .. } | Leader::Other { .. } => None,
        })
    }

    fn report(&self, failure: Failure) {
        match failure {
            Failure::Handshake(..) => tracing::info!("{failure}"),
            _ => failure.log(),
        }
    }
}
