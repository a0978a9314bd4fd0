//! The sink that sends records in the bodies of HTTP requests.

mod echo;
mod oauth;
mod settings;
mod template;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE};
use hyper::{Method, StatusCode};
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, Plugin, Properties, Result, Value,
};
use ottla_connect_api::{SinkConnector, SinkRecord, SinkTask};
use ottla_connector_kit::bad_records::{
    describe_record, has_dead_letter_queue, null_value_error, record_skipped_tombstone,
};
use ottla_connector_kit::batches::{
    BatchDestination, BatchItem, BatchSettings, BatchTask, Cause, SendError,
};
use ottla_connector_kit::client::{Reply, is_transient};
use ottla_connector_kit::keys::{ConfigResult, config_error};
use ottla_data::java_text::exact_text;

use self::settings::{Format, Settings};

/// The batch size limit, which applies in addition to the record count limit.
const MAX_BATCH_BYTES: usize = 16 << 20;

pub(crate) fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink(
            "io.confluent.connect.http.HttpSinkConnector",
            settings::confluent_keys,
            || Box::new(HttpSink(Settings::from_confluent)),
        ),
        Plugin::sink(
            "io.aiven.kafka.connect.http.HttpSinkConnector",
            settings::aiven_keys,
            || Box::new(HttpSink(Settings::from_aiven)),
        ),
    ]
}

struct HttpSink(fn(&Config) -> ConfigResult<Settings>);

#[async_trait]
impl Connector for HttpSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        Vec::from_iter(self.0(config).map_or_else(Some, |settings| {
            settings
                .on_error
                .check_dlq_bypass(config, "behavior.on.error")
        }))
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for HttpSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let settings = self.0(config).map_err(config_error)?;
        let Settings {
            batch_size,
            retries,
            on_error,
            reports,
            ..
        } = settings;

        let batches = BatchSettings {
            records: batch_size,
            bytes: MAX_BATCH_BYTES,
            retries,
            on_error,
            has_dead_letter_queue: has_dead_letter_queue(config),
            reports,
        };

        Ok(Box::new(BatchTask::new(
            Box::new(Endpoint {
                settings,
                context: context.clone(),
                has_succeeded: false,
            }),
            batches,
            context,
        )))
    }
}

struct Endpoint {
    settings: Settings,
    context: Context,
    has_succeeded: bool,
}

impl Endpoint {
    /// Sends a request, or a `DELETE` if there is no body. Refreshes a rejected token once.
    async fn request(&mut self, url: &str, body: Option<&Bytes>) -> Result<Reply> {
        let Settings {
            client,
            method,
            headers,
            oauth,
            ..
        } = &mut self.settings;

        let mut may_renew = true;
        loop {
            let mut headers = headers.clone();
            if let Some(oauth) = oauth {
                headers.insert(
                    AUTHORIZATION,
                    oauth
                        .authorization(client)
                        .await
                        .map_err(|error| error.context("Cannot get a token"))?,
                );
            }

            if body.is_none() {
                headers.remove(CONTENT_TYPE);
            }

            let method = body.map_or(Method::DELETE, |_| method.clone());
            let mut reply = client
                .send(
                    method,
                    url,
                    headers.clone(),
                    body.cloned().unwrap_or_default(),
                )
                .await?;

            if !reply.status.is_success() {
                reply.body = Bytes::from(echo::redact_request(reply.text(), url, &headers));
            }

            match oauth {
                Some(oauth) if reply.status == StatusCode::UNAUTHORIZED && may_renew => {
                    oauth.forget()
                }
                _ => return Ok(reply),
            }
            may_renew = false;
        }
    }

    /// Converts an error response. Statuses that blame the record become data errors.
    fn error(&self, reply: &Reply) -> ConnectError {
        match reply.status.as_u16() {
            400 | 413 | 422 => {
                ConnectError::data(reply.describe(&reply.text())).with_slow_restart()
            }
            409 => ConnectError::data(reply.describe(&reply.text())),
            404 | 410 | 414 if self.settings.url.depends_on_record() => {
                ConnectError::data(reply.describe(""))
            }
            // Omit these bodies, which tend to echo the path or the credentials.
            403 => reply
                .error("", self.settings.login_keys)
                .with_slow_restart(),
            300..=405 => reply.error("", self.settings.login_keys),
            _ => reply.error(&reply.text(), self.settings.login_keys),
        }
    }
}

#[async_trait]
impl BatchDestination for Endpoint {
    /// Returns `None` for a skipped tombstone. An item without a body becomes a `DELETE`.
    fn prepare(&mut self, given: &SinkRecord) -> Result<Option<BatchItem>> {
        let settings = &self.settings;
        let record = &given.record;
        let body = match (&record.value.value, settings.format) {
            (Value::Null, _) => match settings.on_null.as_str() {
                "delete" => None,
                "fail" if settings.format == Format::TextOrJson => {
                    return Err(ConnectError::data("the record's value is null"));
                }
                "fail" => return Err(null_value_error("ignore or delete")),
                word => {
                    if word == "log" {
                        tracing::info!("Skipped {}, whose value is null", describe_record(given));
                    }
                    record_skipped_tombstone(
                        given,
                        Some("set behavior.on.null.values=delete"),
                        &self.context,
                    );
                    return Ok(None);
                }
            },
            (Value::Bytes(bytes), Format::Text | Format::TextOrJson) => Some(bytes.to_vec()),
            (value @ Value::String(_), Format::TextOrJson) | (value, Format::Text) => {
                Some(exact_text(value).into_bytes())
            }
            _ => {
                let mut json = Vec::new();
                ottla_connector_kit::json::write(
                    &record.value,
                    settings.has_numeric_decimals,
                    &mut json,
                )?;
                Some(json)
            }
        };

        let group = settings
            .batch_key
            .as_ref()
            .filter(|_| body.is_some())
            .map(|key| key.fill(record))
            .transpose()?;
        let url = if body.is_some() {
            settings.url.fill_url(record)
        } else {
            settings.url.to_delete_template().fill_url(record)
        }?;
        Ok(Some(BatchItem {
            url,
            group: group.unwrap_or_default(),
            body,
        }))
    }

    async fn send(&mut self, items: &[BatchItem]) -> Result<Bytes, SendError> {
        let [prefix, separator, suffix] = self.settings.framing.each_ref().map(String::as_bytes);
        let bodies: Option<Vec<&[u8]>> = items.iter().map(|item| item.body.as_deref()).collect();
        let body =
            bodies.map(|bodies| Bytes::from([prefix, &bodies.join(separator), suffix].concat()));
        let reply = self.request(&items[0].url, body.as_ref()).await?;
        let status = reply.status.as_u16();

        // A retried DELETE finds the resource already gone.
        if reply.status.is_success() || (body.is_none() && matches!(status, 404 | 410)) {
            self.has_succeeded = true;
            return Ok(reply.body);
        }

        let listed = self.settings.retried_statuses.as_ref();
        let is_retried = listed.map_or(is_transient(status), |ranges| {
            ranges.iter().any(|range| range.contains(&status))
        });
        let mut failure = SendError {
            is_retried,
            retry_after: reply.retry_after(),
            ..self.error(&reply).into()
        };
        let may_be_of_record = match status {
            0..=401 | 407 | 408 | 429 | 503.. => false,
            // These usually mean an outage or a wrong config, which must not make more dead letters
            // at each restart.
            403 | 404 | 502 => self.has_succeeded,
            _ => true,
        };

        if failure.cause == Cause::Server && may_be_of_record {
            failure.cause = Cause::Unknown;
        }

        Err(failure)
    }
}
