//! Handlers for the `/connectors` endpoints.
//!
//! Source: `ConnectorsResource`, `InternalClusterResource`.

use bytes::Bytes;
use hyper::header::{HeaderValue, LOCATION};
use hyper::{Response, StatusCode};
use ottla_connect_core::config::{WorkerConfig, config_for_display};
use ottla_connect_core::plugins::Plugins;
use ottla_connect_rest::bodies::{self, NewConnector, TargetState};
use ottla_connect_rest::encode_segment;
use ottla_service::caller::{AclOperation, Caller, Resource};
use serde_json::{Map, Value, json};

use super::call::Call;
use super::entities;
use super::error::{RestError, Result, empty, json_response, ok};
use super::forward::{SIGNATURE, SIGNATURE_ALGORITHM};
use super::routes::ConnectorRoute;
use crate::herder::{ConnectorInfo, Herder, HerderError, LeaderCall, Signature};

pub(super) struct Connectors<'a> {
    pub(super) herder: &'a Herder,
    pub(super) worker: &'a WorkerConfig,
    pub(super) plugins: &'a Plugins,
    pub(super) call: &'a Call<'a>,
}

impl Connectors<'_> {
    pub(super) async fn list(&self) -> Result<Response<Bytes>> {
        let names = self.herder.connectors().await?;
        let expansions = self.expansions();
        if expansions.is_empty() {
            return Ok(ok(&json!(names)));
        }
        if expansions.contains(&"info") {
            let allowed = Caller::from_request(self.call.request)
                .require(AclOperation::DescribeConfigs, Resource::CLUSTER);
            allowed.map_err(|denied| RestError::Status(StatusCode::FORBIDDEN, denied.0))?;
        }
        let mut all = Map::new();
        for name in names {
            match self.expand(&name, &expansions).await {
                Ok(expanded) => _ = all.insert(name, expanded),
                // The connector was just deleted, or has no status yet.
                Err(HerderError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(ok(&Value::Object(all)))
    }

    /// Returns the values of `expand`. With `optional=info`, which Kafka ignores, a caller who may
    /// not read configs gets the rest instead of an error.
    pub(super) fn expansions(&self) -> Vec<&str> {
        let omits_info = self.call.parameters("optional").contains(&"info")
            && !Caller::from_request(self.call.request)
                .may(AclOperation::DescribeConfigs, Resource::CLUSTER);
        self.call
            .parameters("expand")
            .into_iter()
            .filter(|part| !(omits_info && *part == "info"))
            .collect()
    }

    /// Returns one connector's entry in the response to `GET /connectors?expand=…`.
    async fn expand(
        &self,
        name: &str,
        expansions: &[&str],
    ) -> std::result::Result<Value, HerderError> {
        let mut expanded = json!({});
        if expansions.contains(&"status") {
            expanded["status"] =
                entities::connector_status(&self.herder.connector_status(name).await?);
        }
        if expansions.contains(&"info") {
            expanded["info"] = entities::connector(
                self.worker,
                self.plugins,
                &self.herder.connector_info(name).await?,
            );
        }
        Ok(expanded)
    }

    pub(super) async fn create(&self) -> Result<Response<Bytes>> {
        let new =
            NewConnector::from_request(self.call.body()?, &[]).map_err(RestError::bad_request)?;
        let (_, info) = self
            .herder
            .put_connector_config(&new.name, new.config, new.initial_state, false)
            .await?;
        Ok(self.stored(true, &info))
    }

    fn stored(&self, is_new: bool, info: &ConnectorInfo) -> Response<Bytes> {
        let mut response = ok(&entities::connector(self.worker, self.plugins, info));
        if is_new {
            *response.status_mut() = StatusCode::CREATED;
            let location =
                HeaderValue::try_from(format!("/connectors/{}", encode_segment(&info.name)));
            response
                .headers_mut()
                .extend(location.ok().map(|location| (LOCATION, location)));
        }
        response
    }

    /// Handles a request for `/connectors/NAME` or a path below it.
    pub(super) async fn one(&self, route: ConnectorRoute) -> Result<Response<Bytes>> {
        let herder = self.herder;
        let name = self.call.path[1].as_str();
        Ok(match route {
            ConnectorRoute::Info => ok(&entities::connector(
                self.worker,
                self.plugins,
                &herder.connector_info(name).await?,
            )),
            ConnectorRoute::Config => ok(&json!(config_for_display(
                self.worker,
                self.plugins,
                &herder.connector_info(name).await?.config
            ))),
            ConnectorRoute::Status => ok(&entities::connector_status(
                &herder.connector_status(name).await?,
            )),
            ConnectorRoute::Topics => {
                ok(&json!({name: {"topics": herder.active_topics(name).await?}}))
            }
            ConnectorRoute::Tasks => self.tasks(name).await?,
            ConnectorRoute::TaskStatus => {
                let task = self.task()?;
                ok(&entities::status(
                    Some(task),
                    &herder.task_status(name, task).await?,
                ))
            }
            ConnectorRoute::Offsets => {
                let offsets = herder.offsets(name).await?.into_iter();
                let offsets: Vec<Value> = offsets
                    .map(|(partition, offset)| json!({"partition": partition, "offset": offset}))
                    .collect();
                ok(&json!({"offsets": offsets}))
            }
            ConnectorRoute::PutConfig => {
                let config = bodies::parse_config(self.call.body()?)
                    .and_then(|config| bodies::with_name_key(name, config));
                let (is_new, info) = herder
                    .put_connector_config(name, config.map_err(RestError::bad_request)?, None, true)
                    .await?;
                self.stored(is_new, &info)
            }
            ConnectorRoute::PatchConfig => {
                let patch =
                    bodies::parse_patch(self.call.body()?).map_err(RestError::bad_request)?;
                if patch
                    .get("name")
                    .is_some_and(|own| own.as_deref() != Some(name))
                {
                    return Err(RestError::bad_request(
                        "The name of a connector cannot change; create another one",
                    ));
                }
                self.stored(false, &herder.patch_connector_config(name, patch).await?)
            }
            ConnectorRoute::AlterOffsets => {
                let offsets =
                    bodies::parse_offsets(self.call.body()?).map_err(RestError::bad_request)?;
                ok(&json!({"message": herder.modify_offsets(name, Some(offsets)).await?}))
            }
            // Reject a body: a user who meant PATCH would lose the offsets of all other partitions.
            ConnectorRoute::ResetOffsets if !bodies::is_blank(self.call.request.body()) => {
                return Err(RestError::bad_request(
                    "DELETE resets all offsets and takes no body; use PATCH for some of them",
                ));
            }
            ConnectorRoute::ResetOffsets => {
                ok(&json!({"message": herder.modify_offsets(name, None).await?}))
            }
            // Reject unknown parameters, because ignoring a misspelled one would select all tables.
            ConnectorRoute::ClearLedger | ConnectorRoute::CancelSnapshots
                if self.call.has_other_parameters(&["table", "forward"]) =>
            {
                return Err(RestError::bad_request(
                    "This request accepts only the parameter table, repeated per table",
                ));
            }
            ConnectorRoute::ClearLedger => ok(&json!({
                "cleared": herder.clear_ledger(name, &self.call.parameters("table")).await?,
            })),
            ConnectorRoute::RequestSnapshots => {
                let tables =
                    bodies::parse_tables(self.call.body()?).map_err(RestError::bad_request)?;
                let requests = herder.request_snapshots(name, &tables).await?;
                let snapshots: Vec<Value> = requests
                    .iter()
                    .map(|(id, snapshot)| entities::snapshot(id, snapshot))
                    .collect();
                json_response(StatusCode::ACCEPTED, &json!({"snapshots": snapshots}))
            }
            ConnectorRoute::CancelSnapshots => {
                let cancelled = herder
                    .cancel_snapshots(name, &self.call.parameters("table"))
                    .await?;
                ok(&json!({
                    "snapshots": cancelled
                        .iter()
                        .map(|(id, snapshot)| entities::snapshot(id, snapshot))
                        .collect::<Value>(),
                }))
            }
            ConnectorRoute::Move => {
                return Err(RestError::bad_request(
                    "This worker has no Java workers; set java.kafka.libs or java.url",
                ));
            }
            ConnectorRoute::Restart => self.restart(name).await?,
            ConnectorRoute::RestartTask => empty_response(
                herder.restart_task(name, self.task()?).await,
                StatusCode::NO_CONTENT,
            )?,
            ConnectorRoute::Delete => {
                empty_response(herder.delete_connector(name).await, StatusCode::NO_CONTENT)?
            }
            ConnectorRoute::ResetTopics => {
                empty_response(herder.reset_active_topics(name).await, StatusCode::ACCEPTED)?
            }
            ConnectorRoute::Stop => empty_response(
                herder.set_target_state(name, TargetState::Stopped).await,
                StatusCode::NO_CONTENT,
            )?,
            ConnectorRoute::Pause => empty_response(
                herder.set_target_state(name, TargetState::Paused).await,
                StatusCode::ACCEPTED,
            )?,
            ConnectorRoute::Resume => empty_response(
                herder.set_target_state(name, TargetState::Started).await,
                StatusCode::ACCEPTED,
            )?,
        })
    }

    fn task(&self) -> Result<u32> {
        self.call.path[3]
            .parse()
            .map_err(|_| RestError::from_status(StatusCode::NOT_FOUND))
    }

    async fn tasks(&self, name: &str) -> Result<Response<Bytes>> {
        let configs = self.herder.task_configs(name).await?;
        let task = |(task, config)| {
            json!({
                "id": entities::task_id(name, task),
                "config": config_for_display(self.worker, self.plugins, config),
            })
        };
        Ok(ok(&configs.iter().enumerate().map(task).collect()))
    }

    async fn restart(&self, name: &str) -> Result<Response<Bytes>> {
        let include_tasks = self.call.flag("includeTasks")? == Some(true);
        let only_failed = self.call.flag("onlyFailed")? == Some(true);
        if !include_tasks && !only_failed {
            return empty_response(
                self.herder.restart_connector(name).await,
                StatusCode::NO_CONTENT,
            );
        }

        let mut info = self
            .herder
            .restart_connector_and_tasks(name, include_tasks, only_failed)
            .await?;

        // An Apache worker that forwarded this request cannot parse an extra field.
        info.connector.last_error = None;
        info.tasks
            .iter_mut()
            .for_each(|(_, status)| status.last_error = None);
        Ok(json_response(
            StatusCode::ACCEPTED,
            &entities::connector_status(&info),
        ))
    }
}

fn empty_response(
    result: std::result::Result<(), HerderError>,
    status: StatusCode,
) -> Result<Response<Bytes>> {
    Ok(result.map(|()| empty(status))?)
}

/// Handles the request of another worker. The herder checks its signature.
pub(super) async fn handle_internal_call(
    herder: &Herder,
    call: &Call<'_>,
    kind: LeaderCall,
    name: &str,
) -> Result<Response<Bytes>> {
    let signature = call.header(SIGNATURE_ALGORITHM).zip(call.header(SIGNATURE));
    let signature = signature.map(|(algorithm, text)| Signature {
        algorithm: algorithm.to_owned(),
        authorization: text.to_owned(),
    });
    empty_response(
        herder
            .handle_leader_call(kind, name, call.request.body(), signature)
            .await,
        StatusCode::NO_CONTENT,
    )
}
