//! The JSON lines between a node and a service process. Unversioned, as both are the same binary.
//!
//! Invariant: secrets are passed only here, because other users can read process arguments.

use std::collections::BTreeMap;

use ottla_security::secret::Secret;
use ottla_wire::protocol::service_report::QueryFinding;
use serde_json::{Value, json};

use super::{ReadyInfo, Security, ServiceContext};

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
    /// The settings are valid and the ports are open, but the service is not ready yet.
    Bound(ReadyInfo),
    Ready(ReadyInfo),
    /// A heartbeat, with the process's logger names if there are new ones.
    Alive(Vec<String>),
    /// The failed connectors, and the state of the queries. It follows each heartbeat.
    Findings(Vec<String>, Vec<QueryFinding>),
    /// The process received a stop signal, and waits for the node to stop it.
    Signalled,
    /// The process is exiting with this error.
    Failed(String),
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn list(value: &Value) -> Vec<String> {
    value.as_array().into_iter().flatten().map(text).collect()
}

fn map<T>(value: &Value, read: fn(&Value) -> T) -> BTreeMap<String, T> {
    value
        .as_object()
        .into_iter()
        .flatten()
        .map(|(key, value)| (key.clone(), read(value)))
        .collect()
}

fn encode_line(kind: &str, content: &Value) -> String {
    format!("{kind} {content}\n")
}

fn decode_line(line: &str) -> Option<(&str, Value)> {
    let (kind, content) = line.split_once(' ')?;
    Some((kind, serde_json::from_str(content).ok()?))
}

impl ServiceCommand {
    pub fn to_line(&self) -> String {
        match self {
            ServiceCommand::Start(context) => {
                let ServiceContext {
                    bootstrap_servers,
                    listen,
                    broker_host,
                    security,
                    properties,
                    in_container,
                    siblings,
                    sibling_topics,
                    token,
                } = &**context;

                let security = security.as_ref().map(
                    |Security {
                         client,
                         logins,
                         tls,
                         trust,
                         rules,
                         user,
                         password,
                     }| {
                        json!({
                            "client": client,
                            "logins": logins,
                            "tls": tls,
                            "trust": trust,
                            "rules": rules,
                            "user": user,
                            "password": password.expose(),
                        })
                    },
                );
                let content = json!({
                    "bootstrapServers": bootstrap_servers,
                    "listen": listen,
                    "security": security,
                    "properties": properties,
                    "inContainer": in_container,
                    "siblings": siblings,
                    "siblingTopics": sibling_topics,
                    "token": token.as_ref().map(Secret::expose),
                    "brokerHost": broker_host,
                });
                encode_line("start", &content)
            }
            ServiceCommand::Levels(levels) => encode_line("levels", &json!(levels)),
            ServiceCommand::Ping => encode_line("ping", &Value::Null),
            ServiceCommand::Stop => encode_line("stop", &Value::Null),
        }
    }

    pub(super) fn from_line(line: &str) -> Option<ServiceCommand> {
        Some(match decode_line(line)? {
            ("start", context) => ServiceCommand::Start(Box::new(ServiceContext {
                bootstrap_servers: text(&context["bootstrapServers"]),
                listen: text(&context["listen"]),
                broker_host: context["brokerHost"].as_str().map(str::to_owned),
                security: Some(&context["security"])
                    .filter(|security| !security.is_null())
                    .map(|security| Security {
                        client: map(&security["client"], text),
                        logins: map(&security["logins"], text),
                        tls: map(&security["tls"], text),
                        trust: map(&security["trust"], text),
                        rules: map(&security["rules"], text),
                        user: text(&security["user"]),
                        password: Secret::new(text(&security["password"])),
                    }),
                properties: map(&context["properties"], text),
                in_container: context["inContainer"] == true,
                siblings: map(&context["siblings"], text),
                sibling_topics: map(&context["siblingTopics"], text),
                token: context["token"].as_str().map(Secret::new),
            })),
            ("levels", levels) => {
                ServiceCommand::Levels(map(&levels, |level| level.as_str().map(str::to_owned)))
            }
            ("ping", _) => ServiceCommand::Ping,
            ("stop", _) => ServiceCommand::Stop,
            _ => return None,
        })
    }
}

impl Report {
    pub(super) fn to_line(&self) -> String {
        match self {
            Report::Bound(ReadyInfo { url, topics, .. }) => {
                encode_line("bound", &json!({ "url": url, "topics": topics }))
            }
            Report::Ready(ReadyInfo {
                line: text,
                url,
                topics,
                token,
            }) => encode_line(
                "ready",
                &json!({
                    "line": text,
                    "url": url,
                    "topics": topics,
                    "token": token.as_ref().map(Secret::expose),
                }),
            ),
            Report::Alive(loggers) => encode_line("alive", &json!(loggers)),
            Report::Findings(failed, queries) => encode_line("findings", &json!([failed, queries])),
            Report::Signalled => encode_line("signalled", &Value::Null),
            Report::Failed(reason) => encode_line("failed", &json!(reason)),
        }
    }

    pub fn from_line(line: &str) -> Option<Report> {
        let info = |fields: Value| ReadyInfo {
            line: text(&fields["line"]),
            url: text(&fields["url"]),
            topics: map(&fields["topics"], text),
            token: fields["token"].as_str().map(Secret::new),
        };
        Some(match decode_line(line)? {
            ("bound", fields) => Report::Bound(info(fields)),
            ("ready", fields) => Report::Ready(info(fields)),
            ("alive", loggers) => Report::Alive(list(&loggers)),
            ("findings", both) => {
                let (failed, queries) = serde_json::from_value(both).ok()?;
                Report::Findings(failed, queries)
            }
            ("signalled", _) => Report::Signalled,
            ("failed", reason) => Report::Failed(text(&reason)),
            _ => return None,
        })
    }
}
