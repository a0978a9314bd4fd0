//! Executes connector statements by calling Connect's REST API.

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, Request, StatusCode};
use ottla_security::http::{HttpClient, Limits};
use ottla_service::caller::Caller;
use ottla_sql_language::ast::{ConnectorKind, Properties};
use ottla_sql_language::literal_text;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Map, Value, json};

use crate::api_error::{ApiError, BAD_STATEMENT, FORBIDDEN, Result, SERVER_ERROR};
use crate::config::{CONNECT_URL, CONNECT_USER, ConnectConfig};

const JDBC_SOURCE: &str = "io.confluent.connect.jdbc.JdbcSourceConnector";

pub(crate) struct Connectors(Option<(ConnectConfig, HttpClient)>);

pub(crate) struct ConnectClient<'a> {
    connect: &'a Option<(ConnectConfig, HttpClient)>,
    caller: &'a Caller,
}

fn path(name: &str, below: &str) -> String {
    format!(
        "/connectors/{}{below}",
        utf8_percent_encode(name, NON_ALPHANUMERIC)
    )
}

fn kind_name(kind: ConnectorKind) -> &'static str {
    if kind == ConnectorKind::Source {
        "source"
    } else {
        "sink"
    }
}

/// Expands ksqlDB's `key` shorthand for JDBC sources into transforms that make that column the
/// record key. They use ksqlDB's names and run after the user's transforms.
fn with_key_transforms(mut config: Map<String, Value>) -> Map<String, Value> {
    if config
        .get("connector.class")
        .is_none_or(|class| class != JDBC_SOURCE)
    {
        return config;
    }

    let Some(column) = config.remove("key") else {
        return config;
    };

    let mut aliases: Vec<String> = config
        .get("transforms")
        .and_then(Value::as_str)
        .map(str::to_owned)
        .into_iter()
        .collect();
    aliases.retain(|own| !own.trim().is_empty());

    for (alias, class, key) in [
        ("ksqlCreateKey", "ValueToKey", "fields"),
        ("ksqlExtractString", "ExtractField$Key", "field"),
    ] {
        aliases.push(alias.to_owned());
        config.insert(
            format!("transforms.{alias}.type"),
            format!("org.apache.kafka.connect.transforms.{class}").into(),
        );
        config.insert(format!("transforms.{alias}.{key}"), column.clone());
    }

    config.insert("transforms".to_owned(), aliases.join(",").into());
    config
}

pub(crate) fn warning(message: String) -> Value {
    json!({ "@type": "warning_entity", "message": message })
}

impl Connectors {
    pub(crate) fn new(connect: Option<ConnectConfig>) -> Connectors {
        Connectors(connect.map(|connect| {
            let client = HttpClient::new(
                connect.tls.clone(),
                Limits {
                    response_timeout: connect.timeout,
                    ..Default::default()
                },
            );
            (connect, client)
        }))
    }

    pub(crate) fn of<'a>(&'a self, caller: &'a Caller) -> ConnectClient<'a> {
        ConnectClient {
            connect: &self.0,
            caller,
        }
    }
}

impl ConnectClient<'_> {
    /// Returns the response body, or `None` on 404. `doing` is the error message prefix.
    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
        doing: &str,
    ) -> Result<Option<Value>> {
        let Some((connect, client)) = self.connect else {
            return Err(ApiError::new(
                BAD_STATEMENT,
                format!(
                    "{doing}: no Connect cluster is configured. Add `--with connect`, or set \
                     {CONNECT_URL}."
                ),
            ));
        };

        let failed = |error: &dyn std::fmt::Display| {
            ApiError::new(
                SERVER_ERROR,
                format!("{doing}: {}: {error}. Check {CONNECT_URL}.", connect.url),
            )
        };
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{path}", connect.url));
        let request = request
            .header(ACCEPT, "application/json")
            .header(CONTENT_TYPE, "application/json");
        let mut request = request
            .body(body.map_or_else(Bytes::new, |body| body.to_string().into()))
            .map_err(|error| failed(&error))?;

        let login = connect
            .authorization
            .as_ref()
            .or(self.caller.login().filter(|_| connect.forwards_credentials));
        request
            .headers_mut()
            .extend(login.map(|value| (AUTHORIZATION, value.clone())));

        let response = client.send(request).await.map_err(|error| failed(&error))?;
        let body: Value = serde_json::from_slice(response.body()).unwrap_or_default();
        match response.status() {
            StatusCode::NO_CONTENT => Ok(Some(body)),
            status if status.is_success() && !body.is_null() => Ok(Some(body)),
            StatusCode::NOT_FOUND if body["message"].is_string() => Ok(None),
            status @ (StatusCode::BAD_REQUEST | StatusCode::CONFLICT) => {
                Err(ApiError::from_status(
                    status,
                    format!(
                        "{doing}: {}",
                        body["message"].as_str().unwrap_or(status.as_str())
                    ),
                ))
            }
            StatusCode::FORBIDDEN if body["message"].is_string() => Err(ApiError::new(
                FORBIDDEN,
                format!("{doing}: {}", body["message"].as_str().unwrap_or_default()),
            )),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN if connect.authorization.is_none() => {
                Err(ApiError::new(
                    FORBIDDEN,
                    format!(
                        "{doing}: Connect rejected your credentials. Request an account there, or \
                         ask the operator to set {CONNECT_USER}."
                    ),
                ))
            }
            status => Err(failed(&format!(
                "it answers {status}: {}",
                body["message"]
                    .as_str()
                    .unwrap_or("invalid JSON response from Connect")
            ))),
        }
    }

    async fn get(&self, path: &str, doing: &str) -> Result<Value> {
        self.call(Method::GET, path, None, doing)
            .await?
            .ok_or_else(|| ApiError::new(BAD_STATEMENT, format!("{doing}: it does not exist.")))
    }

    pub(crate) async fn create(
        &self,
        kind: ConnectorKind,
        name: &str,
        config: &Properties,
        if_not_exists: bool,
    ) -> Result<Value> {
        const ERROR_PREFIX: &str = "Failed to create connector";

        // Check existence by listing, since fetching one connector needs extra permissions.
        if self
            .get("/connectors", ERROR_PREFIX)
            .await?
            .as_array()
            .is_some_and(|names| names.iter().any(|known| known == name))
        {
            let message = format!("Connector {name} already exists");
            return if if_not_exists {
                Ok(warning(message))
            } else {
                Err(ApiError::from_status(StatusCode::CONFLICT, message))
            };
        }

        let given = config.0.iter().filter(|entry| !entry.value.is_null());
        let config = with_key_transforms(
            given
                .map(|entry| (entry.name.clone(), literal_text(&entry.value).into()))
                .collect(),
        );
        let class = config
            .get("connector.class")
            .and_then(Value::as_str)
            .unwrap_or_default();
        let plugins = self.get("/connector-plugins", ERROR_PREFIX).await?;
        let plugin = plugins
            .as_array()
            .into_iter()
            .flatten()
            .find(|plugin| plugin["class"] == class);

        if let Some(actual) = plugin
            .and_then(|plugin| plugin["type"].as_str())
            .filter(|actual| *actual != kind_name(kind))
        {
            return Err(ApiError::new(
                BAD_STATEMENT,
                format!(
                    "{class} is a {actual} connector. Write CREATE {} CONNECTOR.",
                    actual.to_uppercase()
                ),
            ));
        }

        let created = self
            .call(
                Method::POST,
                "/connectors",
                Some(json!({ "name": name, "config": config })),
                ERROR_PREFIX,
            )
            .await?;

        let mut info = created.ok_or_else(|| {
            ApiError::new(
                SERVER_ERROR,
                format!("{ERROR_PREFIX}: Connect answers 404."),
            )
        })?;
        let config = info
            .get_mut("config")
            .and_then(Value::as_object_mut)
            .into_iter()
            .flatten();

        // Mask the values, because any config key may hold a secret.
        config
            .filter(|(key, _)| !matches!(key.as_str(), "connector.class" | "name"))
            .for_each(|(_, value)| *value = "[hidden]".into());
        Ok(json!({ "@type": "connector_info", "info": info }))
    }

    pub(crate) async fn drop(&self, name: &str, if_exists: bool) -> Result<Value> {
        match self
            .call(
                Method::DELETE,
                &path(name, ""),
                None,
                "Failed to drop connector",
            )
            .await?
        {
            Some(_) => Ok(json!({ "@type": "drop_connector", "connectorName": name })),
            None if if_exists => Ok(warning(format!("Connector '{name}' does not exist."))),
            None => Err(ApiError::new(
                BAD_STATEMENT,
                format!("Failed to drop connector: Connector {name} not found"),
            )),
        }
    }

    pub(crate) async fn list(&self, kind: Option<ConnectorKind>) -> Result<Value> {
        let all = self
            .get(
                "/connectors?expand=info&expand=status&optional=info",
                "Failed to list connectors",
            )
            .await?;
        let type_of = |connector: &Value| {
            connector.get("info").unwrap_or(&connector["status"])["type"].clone()
        };
        let wanted = all
            .as_object()
            .into_iter()
            .flatten()
            .filter(|(_, connector)| kind.is_none_or(|kind| type_of(connector) == kind_name(kind)));
        let listed = wanted.map(|(name, connector)| {
            json!({
                "name": name,
                "type": type_of(connector),
                "className": connector["info"]["config"]["connector.class"],
                "state": format_state(&connector["status"]),
            })
        });
        Ok(json!({ "@type": "connector_list", "connectors": listed.collect::<Vec<_>>() }))
    }

    pub(crate) async fn plugins(&self) -> Result<Value> {
        let all = self
            .get("/connector-plugins", "Failed to list connector plugins")
            .await?;
        let listed = all.as_array().into_iter().flatten().map(|plugin| {
            json!({
                "className": plugin["class"],
                "type": plugin["type"],
                "version": plugin["version"],
            })
        });
        Ok(json!({
            "@type": "connector_plugins_list",
            "connectorsPlugins": listed.collect::<Vec<_>>(),
        }))
    }

    /// Builds the DESCRIBE CONNECTOR entity, except for its `sources` field.
    pub(crate) async fn describe(&self, name: &str) -> Result<Value> {
        let error_prefix = format!("Failed to query the connector {name}");
        let status = self.get(&path(name, "/status"), &error_prefix).await?;
        let info = match self.get(&path(name, ""), &error_prefix).await {
            Err(error) if error.code == FORBIDDEN => Value::Null,
            info => info?,
        };
        // Topic tracking may be disabled on the Connect worker.
        let topics = self
            .get(&path(name, "/topics"), &error_prefix)
            .await
            .unwrap_or_default()[name]["topics"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        Ok(json!({
            "@type": "connector_description",
            "connectorClass": info["config"]["connector.class"],
            "status": status,
            "topics": topics,
        }))
    }
}

/// Formats a connector's status, such as `RUNNING (1/2 tasks RUNNING)`.
fn format_state(status: &Value) -> String {
    let tasks = status["tasks"].as_array().map_or(&[][..], Vec::as_slice);
    let running = tasks
        .iter()
        .filter(|task| task["state"] == "RUNNING")
        .count();
    let state = status["connector"]["state"].as_str().unwrap_or("UNKNOWN");
    let state = if state == "RUNNING" && running == 0 && !tasks.is_empty() {
        "WARNING"
    } else {
        state
    };
    format!("{state} ({running}/{} tasks RUNNING)", tasks.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_of_a_jdbc_source_becomes_transforms_after_the_users_own() {
        let expanded = |config: &Value| {
            Value::Object(with_key_transforms(config.as_object().unwrap().clone()))
        };

        let expected = json!({
            "connector.class": JDBC_SOURCE,
            "transforms": "own,ksqlCreateKey,ksqlExtractString",
            "transforms.ksqlCreateKey.type": "org.apache.kafka.connect.transforms.ValueToKey",
            "transforms.ksqlCreateKey.fields": "id",
            "transforms.ksqlExtractString.type": "org.apache.kafka.connect.transforms.ExtractField$Key",
            "transforms.ksqlExtractString.field": "id",
        });
        assert_eq!(
            expanded(&json!({ "connector.class": JDBC_SOURCE, "transforms": "own", "key": "id" })),
            expected
        );
        assert_eq!(
            expanded(&json!({ "connector.class": JDBC_SOURCE, "key": "id" }))["transforms"],
            "ksqlCreateKey,ksqlExtractString"
        );

        let other = json!({ "connector.class": "Other", "key": "id" });
        assert_eq!(expanded(&other), other);
    }
}
