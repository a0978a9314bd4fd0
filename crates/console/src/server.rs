//! The console's HTTP server, for the UI and its API.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, Response, StatusCode, Uri};
use ottla_client_core::ClientKind;
use ottla_security::secret::Secret;
use ottla_service::browsers::{AllowedHosts, Pages};
use ottla_service::colocated::{ReadyInfo, RunningService};
use ottla_service::endpoint::{self, MonitoredServer, Pending};
use ottla_service::exposition::{Exposition, Format};
use ottla_service::http_server::{self, Api, Limits, Options};
use ottla_service::routes::{NoRoute, READS, Rules};
use tokio::sync::oneshot;

use crate::clients::Clients;
use crate::dispatch::{Dispatcher, MAX_BODY_BYTES, error_response};
use crate::problem::{Cause, Problem, Result};
use crate::sessions::{self, Sessions};
use crate::settings::{Credentials, Login, Settings};
use crate::work::ThreadSpawner;
use crate::{assets, routes};

struct Console {
    dispatcher: Dispatcher,
}

/// Starts listening, even if the cluster is down. `others` are additional clusters, and `token` is
/// the login link's token, if one has been printed already.
pub(crate) async fn start(
    mut settings: Settings,
    others: Vec<Settings>,
    token: Option<Secret>,
) -> anyhow::Result<RunningService> {
    let listener = settings.endpoint.bind().await?;

    let settings = Arc::new(settings);
    let work = ThreadSpawner::default();
    let token = token
        .map_or_else(sessions::random_secret, Ok)
        .map_err(|problem| anyhow::Error::msg(problem.message))?;
    let sessions = create_sessions(&settings, others, &work, &token)?;
    let url = settings.endpoint.url();
    let line = match settings.login {
        Login::Token => format!("ui ready on {url}/#token={}", token.expose()),
        Login::Password => format!("ui ready on {url} (log in as a user of the cluster)"),
        Login::None => format!("ui ready on {url} (no login)"),
    };

    let options = options(&settings);
    let console = Arc::new(Console {
        dispatcher: Dispatcher::new(sessions, work.clone()),
    });
    let (stop, stopped) = oneshot::channel::<()>();
    let stopped = Box::pin(async move { _ = stopped.await });
    let serving = tokio::spawn(http_server::serve(
        console,
        options,
        vec![listener],
        stopped,
    ));
    let stop = Box::pin(async move {
        drop(stop);
        work.stop().await;
        let _ = serving.await;
    });

    Ok(RunningService::until_stopped(
        ReadyInfo {
            line,
            url,
            token: Some(token),
            ..ReadyInfo::default()
        },
        stop,
    ))
}

/// Returns the HTTP options. Other ports of localhost count as foreign origins.
fn options(
    Settings {
        endpoint,
        origins,
        login,
        ..
    }: &Settings,
) -> Options {
    let own = origins
        .iter()
        .filter_map(|origin| origin.parse::<Uri>().ok()?.host().map(str::to_owned))
        .chain([endpoint.host.clone()]);
    let pages = Pages {
        origins: origins.clone(),
        are_guarded: *login == Login::Password && endpoint.tls.is_some(),
    };
    let names = AllowedHosts {
        own: own.collect(),
        key: "--origin URL",
        include_private: false,
        pages: Some(pages),
    };
    let usual = Limits::with_fd_fraction(4);
    let limits = Limits {
        connections: usual.connections.min(1000),
        body_bytes: MAX_BODY_BYTES,
        all_bodies_bytes: 3 * MAX_BODY_BYTES,
        ..usual
    };
    Options {
        name: "ui",
        names,
        logins: None,
        cors: None,
        limits,
    }
}

/// Creates a session store for each cluster. All clusters use the port of `first`.
fn create_sessions(
    first: &Arc<Settings>,
    others: Vec<Settings>,
    work: &ThreadSpawner,
    token: &Secret,
) -> anyhow::Result<Vec<Sessions>> {
    let mut all = Vec::new();
    let is_alone = others.is_empty();
    let others = others.into_iter().map(|mut other| {
        other.endpoint.port = first.endpoint.port;
        Arc::new(other)
    });

    for settings in [Arc::clone(first)].into_iter().chain(others) {
        let sessions = check_client(&settings).and_then(|()| {
            Sessions::new(
                Arc::clone(&settings),
                work.clone(),
                token.clone(),
                all.len(),
            )
        });

        let profile = if is_alone {
            String::new()
        } else {
            format!("profile '{}': ", settings.name())
        };
        all.push(sessions.map_err(|problem| anyhow::anyhow!("{profile}{}", problem.message))?);
    }

    Ok(all)
}

fn check_client(settings: &Arc<Settings>) -> Result<()> {
    let anybody = Credentials {
        user: "user".to_owned(),
        password: Secret::new("password"),
    };
    let clients = if settings.login == Login::Password {
        Clients::from_credentials(settings, &anybody, "PLAIN")?
    } else {
        Clients::new_for_console(settings)
    };
    clients.config(ClientKind::Admin, &[]).map(drop)
}

impl Console {
    async fn route(&self, request: Request<Bytes>) -> Result<Response<Bytes>> {
        let path = request.uri().path();
        let media_type = request
            .headers()
            .get(header::CONTENT_TYPE)
            .and_then(|value| value.to_str().ok()?.split(';').next());

        match routes::find(request.method(), path) {
            Ok(route) if media_type == Some("application/json") => {
                return self.dispatcher.answer(route.handler, request).await;
            }
            Ok(_) | Err(NoRoute::Method(_)) => {
                return Err(Cause::Invalid.because("the API takes only POST with application/json"));
            }
            Err(NoRoute::Path) => {}
        }

        let (media_type, content) = assets::file(path)
            .filter(|_| matches!(*request.method(), Method::GET | Method::HEAD))
            .ok_or_else(not_found)?;
        let mut response = Response::new(content);
        response
            .headers_mut()
            .insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
        Ok(response)
    }
}

fn not_found() -> Problem {
    Cause::NotFound
        .because("the console has nothing at this path")
        .advise("open the console's home page")
}

fn with_security_headers(mut response: Response<Bytes>) -> Response<Bytes> {
    let is_page = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|value| value.as_bytes().starts_with(b"text/html"));
    let policy = HeaderValue::try_from(assets::content_security_policy(if is_page {
        &response.body()[..]
    } else {
        &[]
    }));
    let headers = response.headers_mut();
    headers.insert(
        header::CONTENT_SECURITY_POLICY,
        policy.unwrap_or(HeaderValue::from_static("default-src 'none'")),
    );

    for (name, value) in [
        ("cache-control", "no-store"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
        ("referrer-policy", "same-origin"),
        ("x-content-type-options", "nosniff"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }

    response
}

impl Api for Console {
    fn answer(&self, request: Request<Bytes>) -> Pending<'_, Response<Bytes>> {
        Box::pin(async move {
            with_security_headers(
                self.route(request)
                    .await
                    .unwrap_or_else(|problem| error_response(&problem)),
            )
        })
    }

    fn refusal(&self, status: StatusCode, message: &str) -> Response<Bytes> {
        let cause = match status.as_u16() {
            403 => Cause::Denied,
            413 | 429 | 503 => Cause::Limit,
            _ => Cause::Failed,
        };
        let mut response = error_response(&cause.because(message));
        *response.status_mut() = status;
        with_security_headers(response)
    }

    /// Returns a path's route rules. The metrics path is not special here: the console has no
    /// metrics.
    fn rules(&self, method: &Method, path: &str) -> Option<Rules> {
        (!endpoint::is_probe(path))
            .then(|| routes::find(method, path).map_or(READS, |route| route.rules))
    }

    fn streams(&self) -> bool {
        true
    }
}

impl MonitoredServer for Console {
    fn metrics(&self, format: Format) -> Pending<'_, String> {
        Box::pin(async move { Exposition::new(format).into_text() })
    }

    fn unhealthy(&self) -> Option<&'static str> {
        None
    }

    fn not_serving(&self) -> Option<&'static str> {
        None
    }

    fn unready(&self) -> Option<String> {
        None
    }
}
