//! The JSON lines between a node and a service process. Unversioned, as both are the same binary.
//!
//! Invariant: secrets are passed only here, because other users can read process arguments.

use std::collections::BTreeMap;

use ottla_security::secret::Secret;
use ottla_wire::internal::Collect;
use serde_json::{Value, json};

use super::{Ready, Security, ServiceContext};

pub enum ServiceCommand {
    Start(Box<ServiceContext>),
    /// The log levels that an operator has set on the node. `None` unsets one.
    Levels(BTreeMap<String, Option<String>>),
    /// Asks for [`Report::Alive`].
    Ping,
    /// Stops the service. Also acknowledged with [`Report::Alive`].
    Stop,
}

pub enum Report {
    Ready(Ready),
    /// A heartbeat, with the process's logger names if there are new ones.
    Alive(Vec<String>),
    /// The process has got a signal to stop. The node decides when it does.
    Signalled,
    /// The process ends for this reason.
    Failed(String),
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn list(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().map(text).collect()
}

fn map<T>(value: &Value, read: fn(&Value) -> T) -> BTreeMap<String, T> {
    value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), read(value))).collect_map()
}

fn line(kind: &str, content: &Value) -> String {
    format!("{kind} {content}\n")
}

fn parts(line: &str) -> Option<(&str, Value)> {
    let (kind, content) = line.split_once(' ')?;
    Some((kind, serde_json::from_str(content).ok()?))
}

impl ServiceCommand {
    pub fn to_line(&self) -> String {
        match self {
            ServiceCommand::Start(context) => {
                let ServiceContext { bootstrap_servers, listen, security, properties, in_container, siblings, sibling_topics, token } =
                    &**context;
                let security = security.as_ref().map(|Security { client, tls, rules, user, password }| {
                    json!({ "client": client, "tls": tls, "rules": rules, "user": user, "password": password.expose() })
                });
                let content = json!({
                    "bootstrapServers": bootstrap_servers, "listen": listen, "security": security, "properties": properties,
                    "inContainer": in_container, "siblings": siblings, "siblingTopics": sibling_topics,
                    "token": token.as_ref().map(Secret::expose),
                });
                line("start", &content)
            }
            ServiceCommand::Levels(levels) => line("levels", &json!(levels)),
            ServiceCommand::Ping => line("ping", &Value::Null),
            ServiceCommand::Stop => line("stop", &Value::Null),
        }
    }

    pub(super) fn from_line(line: &str) -> Option<ServiceCommand> {
        Some(match parts(line)? {
            ("start", it) => ServiceCommand::Start(Box::new(ServiceContext {
                bootstrap_servers: text(&it["bootstrapServers"]),
                listen: text(&it["listen"]),
                security: Some(&it["security"]).filter(|it| !it.is_null()).map(|it| Security {
                    client: map(&it["client"], text),
                    tls: map(&it["tls"], text),
                    rules: map(&it["rules"], text),
                    user: text(&it["user"]),
                    password: Secret::new(text(&it["password"])),
                }),
                properties: map(&it["properties"], text),
                in_container: it["inContainer"] == true,
                siblings: map(&it["siblings"], text),
                sibling_topics: list(&it["siblingTopics"]),
                token: it["token"].as_str().map(Secret::new),
            })),
            ("levels", levels) => ServiceCommand::Levels(map(&levels, |level| level.as_str().map(str::to_owned))),
            ("ping", _) => ServiceCommand::Ping,
            ("stop", _) => ServiceCommand::Stop,
            _ => return None,
        })
    }
}

impl Report {
    pub(super) fn to_line(&self) -> String {
        match self {
            Report::Ready(Ready { line: text, url, topics, token }) => {
                line("ready", &json!({ "line": text, "url": url, "topics": topics, "token": token.as_ref().map(Secret::expose) }))
            }
            Report::Alive(loggers) => line("alive", &json!(loggers)),
            Report::Signalled => line("signalled", &Value::Null),
            Report::Failed(reason) => line("failed", &json!(reason)),
        }
    }

    pub fn from_line(line: &str) -> Option<Report> {
        Some(match parts(line)? {
            ("ready", it) => Report::Ready(Ready {
                line: text(&it["line"]),
                url: text(&it["url"]),
                topics: list(&it["topics"]),
                token: it["token"].as_str().map(Secret::new),
            }),
            ("alive", loggers) => Report::Alive(list(&loggers)),
            ("signalled", _) => Report::Signalled,
            ("failed", reason) => Report::Failed(text(&reason)),
            _ => return None,
        })
    }
}
