//! Login sessions.
//!
//! A session has two secrets. The cookie is hidden from scripts, but leaks to other local servers,
//! because browsers send localhost cookies to every port. The key is sent in a header, which only
//! same-origin pages can do. Invariant: neither secret grants access alone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hyper::HeaderMap;
use hyper::header::COOKIE;
use ottla_security::secret::Secret;
use ottla_service::caller::Caller;
use ottla_service::throttle::Throttle;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::watch;

use crate::clients::Clients;
use crate::fields::Fields;
use crate::problem::{Cause, Result};
use crate::settings::{Credentials, Login, Settings};
use crate::snapshot::Sampler;
use crate::work::ThreadSpawner;

const MAX_SESSIONS: usize = 256;
/// The session limit per principal. Another login evicts the least recently used session.
const MAX_SESSIONS_PER_USER: usize = 32;
/// The maximum number of logged-in users. Each holds a cluster snapshot in memory.
const MAX_USERS: usize = 32;
const SESSION_TTL: Duration = Duration::from_secs(12 * 3600);

#[derive(Clone)]
pub(crate) struct SessionUser {
    pub(crate) sampler: Arc<Sampler>,
    /// A channel that closes when the session ends.
    pub(crate) session: Option<watch::Receiver<()>>,
}

struct Session {
    cookie: Secret,
    key: Secret,
    used: Instant,
    sampler: Arc<Sampler>,
    alive: watch::Sender<()>,
}

impl Session {
    /// Returns the user name. One user can have several samplers, one for each password.
    fn user(&self) -> Option<&str> {
        self.sampler
            .clients
            .login
            .as_ref()
            .map(|login| login.user.as_str())
    }

    fn holds(&self) -> bool {
        self.used.elapsed() < SESSION_TTL && !self.sampler.clients.is_revoked()
    }
}

/// The session secrets returned to the browser after login.
pub(crate) struct LoginTokens {
    pub(crate) set_cookie: String,
    pub(crate) key: String,
    pub(crate) visitor: SessionUser,
}

pub(crate) struct Sessions {
    pub(crate) settings: Arc<Settings>,
    token: Secret,
    work: ThreadSpawner,
    /// The cookie name. It includes the port, so that two consoles on one host do not conflict.
    cookie_name: String,
    /// The sampler that uses the console's own credentials, or `None` in password mode.
    own: Option<Arc<Sampler>>,
    open: Mutex<Vec<Session>>,
    throttle: Throttle,
}

pub(crate) fn random_secret() -> Result<Secret> {
    let mut bytes = [0; 20];
    getrandom::fill(&mut bytes).map_err(|error| {
        Cause::Failed.because(format!(
            "failed to get random bytes from the system: {error}"
        ))
    })?;
    Ok(Secret::new(
        bytes
            .iter()
            .map(|byte| format!("{byte:02x}"))
            .collect::<String>(),
    ))
}

impl Sessions {
    /// `number` is the cluster's index in this console. Clusters share only the token.
    pub(crate) fn new(
        settings: Arc<Settings>,
        work: ThreadSpawner,
        token: Secret,
        number: usize,
    ) -> Result<Sessions> {
        let number = if number == 0 {
            String::new()
        } else {
            format!("-{number}")
        };
        Ok(Sessions {
            token,
            cookie_name: format!("ottla-session-{}{number}", settings.endpoint.port),
            own: (settings.login != Login::Password)
                .then(|| Sampler::new(Clients::new_for_console(&settings), work.clone())),
            open: Mutex::default(),
            throttle: Throttle::default(),
            settings,
            work,
        })
    }

    /// Returns whether a request has both secrets of `session`: the key header and the cookie.
    fn matches_headers(&self, session: &Session, headers: &HeaderMap) -> bool {
        let cookies = headers
            .get_all(COOKIE)
            .into_iter()
            .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut cookie_values = cookies.filter_map(|cookie| {
            cookie
                .trim_ascii()
                .strip_prefix(self.cookie_name.as_bytes())?
                .strip_prefix(b"=")
        });
        headers
            .get("x-ottla-key")
            .is_some_and(|key| session.key.matches(key.as_bytes()))
            && cookie_values.any(|cookie| session.cookie.matches(cookie))
    }

    /// Returns the user of the request's session, if any, and marks that session as used.
    pub(crate) fn visitor(&self, headers: &HeaderMap) -> Option<SessionUser> {
        if self.settings.login == Login::None {
            return self.own.clone().map(|sampler| SessionUser {
                sampler,
                session: None,
            });
        }
        let mut open = self.open.lock();
        open.retain(Session::holds);
        let session = open
            .iter_mut()
            .find(|session| self.matches_headers(session, headers))?;
        session.used = Instant::now();
        Some(SessionUser {
            sampler: Arc::clone(&session.sampler),
            session: Some(session.alive.subscribe()),
        })
    }

    /// Checks the credentials and opens a session. At a session limit, the user's least recently
    /// used session is closed, and a user who has none is refused.
    pub(crate) async fn log_in(&self, request: &Value, caller: &Caller) -> Result<LoginTokens> {
        let text = |name: &str| request[name].as_str().unwrap_or_default();

        // Ignore `user` in token mode, or varying it would bypass the login throttle.
        let (user, secret) = if self.own.is_some() {
            ("", text("token"))
        } else {
            (text("user"), text("password"))
        };
        if !user.is_empty() {
            caller.set_user(user);
        }

        let admitted = self
            .throttle
            .attempt(
                caller.address(),
                (user.as_bytes(), secret.as_bytes()),
                self.admit(request),
            )
            .await;

        let sampler = admitted.inspect_err(|problem| caller.refused(&problem.message))?;
        let session = Session {
            cookie: random_secret()?,
            key: random_secret()?,
            used: Instant::now(),
            sampler,
            alive: watch::Sender::new(()),
        };

        let ticket = LoginTokens {
            set_cookie: self.cookie(session.cookie.expose()),
            key: session.key.expose().to_owned(),
            visitor: SessionUser {
                sampler: Arc::clone(&session.sampler),
                session: Some(session.alive.subscribe()),
            },
        };

        let mut open = self.open.lock();
        open.retain(Session::holds);
        open.sort_by_key(|session| session.used);

        let own: Vec<usize> = (0..open.len())
            .filter(|at| open[*at].user() == session.user())
            .collect();
        let distinct_users = (0..open.len())
            .filter(|at| {
                !open[..*at]
                    .iter()
                    .any(|session| session.user() == open[*at].user())
            })
            .count();
        match own.first() {
            Some(oldest) if own.len() >= MAX_SESSIONS_PER_USER || open.len() >= MAX_SESSIONS => {
                open.remove(*oldest);
            }
            None if distinct_users >= MAX_USERS || open.len() >= MAX_SESSIONS => {
                return Err(Cause::Limit
                    .because("too many users are logged in")
                    .advise("wait until one logs out, or start another console"));
            }
            _ => {}
        }

        open.push(session);
        Ok(ticket)
    }

    /// Verifies a login request's token or password, and returns the sampler for the new session.
    async fn admit(&self, request: &Value) -> Result<Arc<Sampler>> {
        // The console has a sampler of its own unless users log in with passwords.
        if let Some(own) = &self.own {
            if self.settings.login == Login::None
                || self.token.matches(request.text("token")?.as_bytes())
            {
                return Ok(Arc::clone(own));
            }
            return Err(Cause::Login
                .because("this link's token is not valid for this console")
                .advise("open the link that ottla printed at its last start"));
        }

        let login = Credentials {
            user: request.name("user")?.to_owned(),
            password: Secret::new(request.name("password")?),
        };
        let clients = Clients::log_in(&self.settings, &login).await?;

        // Sessions with the same credentials share a sampler.
        let is_same = |other: &Credentials| {
            other.user == login.user && other.password.matches(login.password.expose().as_bytes())
        };
        let known = self
            .open
            .lock()
            .iter()
            .filter(|session| session.holds())
            .map(|session| &session.sampler)
            .find(|sampler| sampler.clients.login.as_ref().is_some_and(is_same))
            .cloned();
        Ok(known.unwrap_or_else(|| Sampler::new(clients, self.work.clone())))
    }

    /// Ends a session, and returns the `Set-Cookie` that removes its cookie.
    pub(crate) fn log_out(&self, headers: &HeaderMap) -> String {
        self.open
            .lock()
            .retain(|session| !self.matches_headers(session, headers));
        self.cookie("; Max-Age=0")
    }

    /// Formats the cookie. Omitting `Path` scopes it to the API path, even behind a proxy prefix.
    fn cookie(&self, value: &str) -> String {
        let secure = if self.settings.is_reached_by_https() {
            "; Secure"
        } else {
            ""
        };
        format!(
            "{}={value}; HttpOnly; SameSite=Strict{secure}",
            self.cookie_name
        )
    }
}
