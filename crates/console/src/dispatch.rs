//! Dispatches routes, enforcing sessions, limits, previews, confirmations and change logging.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{self, HeaderName, HeaderValue};
use hyper::{HeaderMap, Request, Response};
use ottla_cli::exit::excerpt;
use ottla_connect_cli::encode_segment;
use ottla_service::caller::Caller;
use ottla_service::cluster_users::LOGIN_CACHE_TTL;
use ottla_service::streamed::continue_body;
use ottla_wire::common::escape;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use crate::call::{ApiCall, EventStream};
use crate::fields::Fields;
use crate::permits::{PermitOwner, Permits};
use crate::pins;
use crate::plan::ChangePlan;
use crate::problem::{Cause, Problem, Result};
use crate::routes::{Handler, Route};
use crate::sessions::{SessionUser, Sessions};
use crate::settings::Login;
use crate::work::{LocalFuture, ThreadSpawner};

/// The maximum request body size. Leaves room for a 16 MB file escaped as a JSON string.
pub(crate) const MAX_BODY_BYTES: usize = 24 << 20;
/// The maximum number of JSON values in a request. Each takes far more memory than its text.
const MAX_JSON_VALUES: usize = 50_000;
const MAX_REQUESTS: usize = 32;
const MAX_STREAMS: usize = 16;
const QUEUE_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Dispatcher {
    /// The sessions of each cluster. The first cluster is the default.
    clusters: Vec<Sessions>,
    work: ThreadSpawner,
    requests: Permits,
    scans: Permits,
    /// Live views have a separate limit, because they never end by themselves.
    live_views: Permits,
}

fn response(body: impl Into<Bytes>, headers: &[(HeaderName, &str)]) -> Response<Bytes> {
    let mut response = Response::new(body.into());
    response.headers_mut().insert(
        header::CONTENT_TYPE,
        HeaderValue::from_static("application/json"),
    );
    for (name, value) in headers {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

pub(crate) fn error_response(problem: &Problem) -> Response<Bytes> {
    let mut response = response(json!({"problem": problem.to_json()}).to_string(), &[]);
    *response.status_mut() = problem.status();
    response
}

/// Returns the number of commas and brackets outside strings.
fn count_json_items(json: &[u8]) -> usize {
    let mut items = 0;
    let mut in_string = false;
    let mut is_escaped = false;
    for &byte in json {
        items += usize::from(!in_string && matches!(byte, b',' | b'[' | b'{'));
        in_string ^= byte == b'"' && !is_escaped;
        is_escaped = in_string && byte == b'\\' && !is_escaped;
    }
    items
}

/// Parses a request body. It must be a JSON object within the size limits, with only the route's
/// fields.
fn parse(route: &Route, body: &[u8]) -> Result<Value> {
    if body.len() > route.body_bytes || count_json_items(body) > MAX_JSON_VALUES {
        return Err(Cause::Limit.because(format!(
            "the request has more than {} bytes or {MAX_JSON_VALUES} items",
            route.body_bytes
        )));
    }

    let body: Value = serde_json::from_slice(body)
        .map_err(|error| Cause::Invalid.because(format!("the request is not JSON: {error}")))?;
    let fields = body
        .as_object()
        .ok_or_else(|| Cause::Invalid.because("the request is not an object"))?;

    match fields
        .keys()
        .find(|field| !route.fields().any(|known| known == *field))
    {
        Some(field) => Err(Cause::Invalid.because(format!(
            "this route does not accept the field '{}'",
            excerpt(field)
        ))),
        None => Ok(body),
    }
}

impl Dispatcher {
    pub(crate) fn new(clusters: Vec<Sessions>, work: ThreadSpawner) -> Dispatcher {
        let scans = Permits::new(MAX_STREAMS, "scans");
        let live_views = Permits::new(MAX_STREAMS, "live views and SQL queries");
        Dispatcher {
            clusters,
            work,
            requests: Permits::new(MAX_REQUESTS, "requests"),
            scans,
            live_views,
        }
    }

    fn cluster(&self, headers: &HeaderMap) -> Result<&Sessions> {
        let named = headers
            .get("x-ottla-cluster")
            .filter(|name| !name.is_empty());
        let found = self.clusters.iter().find(|cluster| {
            named.is_none_or(|named| *named == encode_segment(cluster.settings.name()))
        });
        found.ok_or_else(|| {
            Cause::NotFound
                .because("this console has no such cluster")
                .advise("open its address without ?cluster=")
        })
    }

    /// Checks the caller's login and limits, and runs the route as a stream or as a single request.
    pub(crate) async fn answer(
        &self,
        route: &'static Route,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>> {
        let sessions = self.cluster(request.headers())?;
        let visitor = sessions.visitor(request.headers());
        let caller = Caller::from_request(&request);
        if let Some(login) = visitor
            .as_ref()
            .and_then(|visitor| visitor.sampler.clients.login.as_ref())
        {
            caller.set_user(&login.user);
        }

        if let Handler::Entry = route.handler {
            return self.entry(sessions, route, &request, visitor).await;
        }

        let visitor = visitor.ok_or_else(|| not_logged_in(sessions))?;
        visitor.sampler.clients.check_login().await?;
        let call = ApiCall::new(parse(route, request.body())?, visitor.sampler);
        let owner = permit_owner(&call, &caller, request.headers());
        drop(request);

        if let Handler::Stream(stream) = route.handler {
            let permits = if call.body["from"] == "live" || route.name == "sql/query" {
                &self.live_views
            } else {
                &self.scans
            };
            let permit = permits.take(&owner).map_err(|problem| {
                problem.advise("stop one of yours or close its tab, and try again")
            })?;
            let mut response = response(
                "",
                &[
                    (header::CONTENT_TYPE, "text/event-stream"),
                    (HeaderName::from_static("x-accel-buffering"), "no"),
                ],
            );

            let events = EventStream(continue_body(&mut response));
            self.work.start(Box::new(move || {
                Box::pin(async move {
                    let _permit = permit;
                    let logged_out = async { visitor.session?.changed().await.err() };
                    let revoked = async {
                        loop {
                            tokio::time::sleep(LOGIN_CACHE_TTL / 4).await;
                            call.clients().check_login().await?;
                        }
                    };
                    let ended = tokio::select! {
                        ended = revoked => ended,
                        ended = stream(&call, &events) => ended,
                        () = events.0.closed() => Ok(()),
                        Some(_) = logged_out => Err(Cause::Login.because("the session has ended")),
                    };

                    if let Err(mut problem) = ended {
                        // The brokers close a removed user's connections, and deny the next one.
                        if problem.cause == Cause::Denied {
                            let login = call.clients().check_login_if_older(Duration::ZERO).await;
                            problem = login.err().unwrap_or(problem);
                        }
                        let _ = events.send(json!({"problem": problem.to_json()})).await;
                    }
                })
            }));

            return Ok(response);
        }

        // After the timeout, `take` either succeeds or explains which limit is reached.
        let permit = tokio::time::timeout(QUEUE_TIMEOUT, self.requests.wait_for(&owner)).await;
        let permit = permit
            .or_else(|_| self.requests.take(&owner))
            .map_err(|problem| problem.advise("try again"))?;
        let (mut answer, answered) = oneshot::channel();
        let is_change = matches!(route.handler, Handler::Change(_));

        let make_future = Box::new(move || -> LocalFuture<'static, ()> {
            Box::pin(async move {
                let _permit = permit;
                // A read stops when the browser disconnects, but a change always runs to its end.
                let result = tokio::select! {
                    result = run(route, &call, &caller) => result,
                    () = answer.closed(), if !is_change => return,
                };
                let _ = answer.send(result);
            })
        });

        if is_change {
            self.work.start_uncancellable(make_future)
        } else {
            self.work.start(make_future)
        }

        answered.await.unwrap_or_else(|_| {
            Err(Cause::Failed
                .because("the console has cancelled the request")
                .advise("read its log"))
        })
    }

    /// Handles the routes that need no session: login, logout and the session's description.
    async fn entry(
        &self,
        sessions: &Sessions,
        route: &Route,
        request: &Request<Bytes>,
        visitor: Option<SessionUser>,
    ) -> Result<Response<Bytes>> {
        let body = parse(route, request.body())?;
        Ok(match route.name {
            "login" => {
                let ticket = sessions
                    .log_in(&body, &Caller::from_request(request))
                    .await?;
                let mut session = self.session(sessions, Some(&ticket.visitor));
                session["key"] = ticket.key.into();
                response(
                    session.to_string(),
                    &[(header::SET_COOKIE, &ticket.set_cookie)],
                )
            }
            "logout" => response(
                "{}",
                &[(header::SET_COOKIE, &sessions.log_out(request.headers()))],
            ),
            _ => response(self.session(sessions, visitor.as_ref()).to_string(), &[]),
        })
    }

    /// Describes the session. An unauthenticated user gets only the cluster names.
    fn session(&self, sessions: &Sessions, visitor: Option<&SessionUser>) -> Value {
        let settings = &sessions.settings;
        let is_logged_in = visitor.is_some();
        let has_choice = self.clusters.len() > 1;
        let if_logged_in = |text: &str| {
            if is_logged_in {
                text.to_owned()
            } else {
                String::new()
            }
        };

        let login = match settings.login {
            Login::Token => "token",
            Login::Password => "password",
            Login::None => "none",
        };

        json!({
            "login": login,
            "isLoggedIn": is_logged_in,
            "user": visitor
                .and_then(|visitor| visitor.sampler.clients.login.as_ref())
                .map(|login| &login.user),
            "cluster": if is_logged_in || has_choice { settings.name() } else { "" },
            "clusters": self
                .clusters
                .iter()
                .filter(|_| has_choice)
                .map(|cluster| cluster.settings.name())
                .collect::<Value>(),
            "bootstrap": if_logged_in(settings.bootstrap_servers()),
            "cliFlags": visitor.map(|visitor| visitor.sampler.clients.cli_flags()),
            "version": if_logged_in(env!("CARGO_PKG_VERSION")),
            "isReadOnly": is_logged_in && settings.is_read_only,
            "allowsConnectors": is_logged_in
                && settings.allows_connectors
                && !settings.is_read_only,
            "startup": {
                "isColocated": is_logged_in && settings.is_colocated,
                "isProfileReadOnly": is_logged_in && settings.is_profile_read_only,
                "allowsConnectors": is_logged_in && settings.allows_connectors,
            },
            "services": {
                "registry": is_logged_in && settings.registry.is_some(),
                "connect": is_logged_in && settings.connect.is_some(),
                "sql": is_logged_in && settings.sql.is_some(),
            },
        })
    }
}

fn not_logged_in(sessions: &Sessions) -> Problem {
    let problem = Cause::Login.because("you are not logged in");
    if sessions.settings.login == Login::Token {
        problem.advise("open the link that ottla printed at its start")
    } else {
        problem
    }
}

/// Returns whose limit a request counts against: the user, else the session, else the address.
fn permit_owner(call: &ApiCall, caller: &Caller, headers: &HeaderMap) -> PermitOwner {
    let settings = &call.clients().settings;
    // The session key is verified only in token mode.
    let key = headers
        .get("x-ottla-key")
        .filter(|_| settings.login == Login::Token)
        .and_then(|key| key.to_str().ok());
    match &call.clients().login {
        Some(login) => PermitOwner::User(settings.name().to_owned(), login.user.clone()),
        None => key.map_or_else(
            || PermitOwner::Anybody(caller.address()),
            |key| PermitOwner::Session(key.to_owned()),
        ),
    }
}

async fn run(route: &Route, call: &ApiCall, caller: &Caller) -> Result<Response<Bytes>> {
    match route.handler {
        Handler::Read(read) => Ok(response(read(call).await?.to_string(), &[])),
        Handler::Download(download) => {
            let file = download(call).await?;
            let headers = [
                (header::CONTENT_TYPE, "application/octet-stream"),
                (
                    header::CONTENT_DISPOSITION,
                    &format!("attachment; filename=\"{}\"", file.name),
                ),
                (
                    HeaderName::from_static("x-ottla-records"),
                    &file.records.to_string(),
                ),
                (
                    HeaderName::from_static("x-ottla-undecoded"),
                    &file.undecoded.to_string(),
                ),
                (
                    HeaderName::from_static("x-ottla-cut"),
                    &file.is_cut.to_string(),
                ),
            ];

            Ok(response(file.content, &headers))
        }
        Handler::Change(plan) => {
            call.clients().require_writable()?;
            pins::check_cluster(call).await?;
            Ok(response(
                preview_or_apply(route, call, caller, plan(call).await?)
                    .await?
                    .to_string(),
                &[],
            ))
        }
        Handler::Entry | Handler::Stream(_) => {
            Err(Cause::Failed.because("this route has no JSON response"))
        }
    }
}

/// Returns a plan's preview, or checks its confirmation, applies it and logs the outcome.
async fn preview_or_apply(
    route: &Route,
    call: &ApiCall,
    caller: &Caller,
    mut plan: ChangePlan<'_>,
) -> Result<Value> {
    let settings = &call.clients().settings;
    plan.confirm = plan
        .confirm
        .or_else(|| settings.profile.clone().filter(|_| settings.asks_first));
    let mut effect = plan.to_json();
    if call.flag("preview")? {
        pins::add(call, &plan.topics, &mut effect["pinned"]).await?;
        return Ok(effect);
    }

    pins::check_topics(call, &plan.topics).await?;
    if let Some(name) = plan.confirm.filter(|name| call.body["confirm"] != **name) {
        return Err(Cause::Invalid
            .because("this change needs a confirmation")
            .advise(format!("type '{name}'")));
    }

    let done = plan.apply.await;
    let principal = call.clients().login.as_ref().map_or_else(
        || "the console's principal".to_owned(),
        |login| format!("User:{}", login.user),
    );

    // Log only the plan's description, as commands and errors may contain records or secrets.
    let outcome = done.as_ref().map_or_else(
        |problem| format!("failed ({:?})", problem.cause),
        |_| "done".to_owned(),
    );
    let profile = settings
        .profile
        .as_ref()
        .map(|name| format!("[{name}] "))
        .unwrap_or_default();
    let line = format!(
        "{profile}{} by {principal}, {outcome}: {} (from {})",
        route.name,
        excerpt(plan.sentences.join(" ")),
        caller.address()
    );
    tracing::info!("{}", escape::line(&line));

    call.sampler.mark_changed().await;
    effect["sentences"] = json!([done?]);
    effect["warnings"] = json!([]);
    effect["isDone"] = true.into();
    Ok(effect)
}
