//! A sink that invokes an AWS Lambda function per batch. Source: `Invoke` in the Lambda API.

use async_trait::async_trait;
use ottla_connect_api::{
    Bytes, Config, ConfigDef, ConfigKey, ConfigProblem, ConnectError, Connector, Context,
    Properties, Result, SinkConnector, SinkRecord, SinkTask,
};
use ottla_connector_kit::bad_records::{OnBadRecord, has_dead_letter_queue};
use ottla_connector_kit::batches::{
    BatchDestination, BatchItem, BatchSettings, BatchTask, Cause, SendError, reports_responses,
};
use ottla_connector_kit::client::Reply;
use ottla_connector_kit::keys::{
    ConfigResult, choice, config_error, number, problem, text, with_reporter_keys,
};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::retries::Retries;
use ottla_connector_kit::url::escape;
use ottla_connector_kit::{json, tls_keys};
use ottla_security::aws::ServerCredentials;
use ottla_wire::common::errors::escaped_excerpt;
use serde_json::Value;

use crate::service::{self, AwsRequest, CREDENTIALS_HINT, ProviderKeys, Service};

/// Lambda's payload limits, less a margin. If the actual limit is lower, the batch is halved.
const MAX_SYNC_BYTES: usize = 6_000_000;
const MAX_ASYNC_BYTES: usize = 250_000;

const KEYS: &[ConfigKey] = &[
    text(
        "aws.lambda.function.name",
        "The name or the ARN of the function.",
    ),
    text(
        "aws.lambda.function.arn",
        "The ARN of the function. It counts before the name.",
    ),
    text(
        "aws.lambda.region",
        "The function's region. The default is that of its ARN, or the worker's.",
    ),
    text(
        "aws.lambda.endpoint.url",
        "The URL of an endpoint other than AWS's public one.",
    ),
    choice(
        "aws.lambda.invocation.type",
        &["sync", "async"],
        "Whether the task waits for the function's result.",
    ),
    number(
        "aws.lambda.batch.size",
        "20",
        1,
        "The most records in a call.",
    ),
    number(
        "aws.lambda.socket.timeout",
        "50000",
        1,
        "The time limit of a call, in milliseconds.",
    ),
    number(
        "max.retries",
        "5",
        0,
        "How often a call is repeated while Lambda is away or busy, or the function throws.",
    ),
    number(
        "retry.backoff.ms",
        "500",
        0,
        "The pause before the first retry. It doubles with each one.",
    ),
    choice(
        "behavior.on.error",
        &["fail", "log", "ignore"],
        "What a record does at which the function fails.",
    ),
];

const PROVIDER: ProviderKeys = ProviderKeys {
    class: "aws.credentials.provider.class",
    role: "aws.credentials.provider.sts.role.arn",
    session: "aws.credentials.provider.sts.role.session.name",
    external_id: "aws.credentials.provider.sts.role.external.id",
};
const PROXY: ProxyKeys = ProxyKeys {
    address: "aws.lambda.proxy.url",
    port: None,
    user: "aws.lambda.proxy.user",
    password: "aws.lambda.proxy.password",
};

pub(crate) fn keys() -> ConfigDef {
    with_reporter_keys(
        ConfigDef::new(KEYS)
            .with_keys(&PROXY.keys())
            .with_keys(&PROVIDER.keys())
            .with_keys(service::KEYS)
            .with_keys(tls_keys!("aws.")),
    )
}

pub(crate) struct LambdaSink;

#[async_trait]
impl Connector for LambdaSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        let hidden = OnBadRecord::new(config, config.string("behavior.on.error"))
            .check_dlq_bypass(config, "behavior.on.error");
        Function::new(config)
            .err()
            .into_iter()
            .chain(hidden)
            .collect()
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
impl SinkConnector for LambdaSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let function = Function::new(config).map_err(config_error)?;
        let bytes = if function.waits {
            MAX_SYNC_BYTES
        } else {
            MAX_ASYNC_BYTES
        };
        let retries = Retries::new(
            config.count("max.retries"),
            config.millis("retry.backoff.ms"),
        );
        let on_error = OnBadRecord::new(config, config.string("behavior.on.error"));
        let reports = reports_responses(config);

        let settings = BatchSettings {
            records: config.count("aws.lambda.batch.size"),
            bytes,
            retries,
            on_error,
            has_dead_letter_queue: has_dead_letter_queue(config),
            reports,
        };

        Ok(Box::new(BatchTask::new(
            Box::new(function),
            settings,
            context,
        )))
    }
}

struct Function {
    service: Service,
    path: String,
    waits: bool,
}

impl Function {
    fn new(config: &Config) -> ConfigResult<Function> {
        const REGION: &str = "aws.lambda.region";

        let name = config
            .optional("aws.lambda.function.arn")
            .or(config.optional("aws.lambda.function.name"));
        let name = name.ok_or_else(|| {
            problem(
                "aws.lambda.function.name",
                "expected the name or the ARN of a function",
            )
        })?;

        // An ARN has the form `arn:PARTITION:SERVICE:REGION:…`.
        let region = match config
            .optional(REGION)
            .or_else(|| name.strip_prefix("arn:")?.split(':').nth(2))
        {
            Some(region) => Some(region.to_owned()),
            None => ServerCredentials::from_default_chain()
                .region()
                .map_err(|reason| problem(REGION, &reason))?,
        };

        let region = region.unwrap_or_default();
        service::check_region(&region).map_err(|reason| problem(REGION, &reason))?;

        let endpoint = config
            .optional("aws.lambda.endpoint.url")
            .map_or_else(|| service::endpoint("lambda", &region), str::to_owned);
        Ok(Function {
            service: Service::new(
                config,
                &PROXY,
                PROVIDER.read(config)?,
                "lambda",
                &region,
                ("aws.lambda.endpoint.url", &endpoint),
                config.millis("aws.lambda.socket.timeout"),
            )?,
            path: format!("/2015-03-31/functions/{}/invocations", escape(name)),
            waits: config.string("aws.lambda.invocation.type") == "sync",
        })
    }
}

fn check_invoke_response(reply: &Reply) -> Result<(), SendError> {
    let json = || reply.json();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    if reply.header("x-amz-function-error").is_some() {
        let kind = text(&json()["errorType"]);
        let message = text(&json()["errorMessage"]);

        // Older runtimes report a timeout without a type, and a lack of memory as an exit.
        let is_at_limit = matches!(
            kind.as_str(),
            "Sandbox.Timedout" | "Runtime.OutOfMemory" | "Runtime.ExitError"
        ) || (kind.is_empty() && message.contains("Task timed out"));
        let message = format!(
            "the function failed: {}",
            escaped_excerpt(&format!("{kind}: {message}"))
        );

        if is_at_limit {
            return Err(SendError {
                cause: Cause::Limit,
                ..ConnectError::failed(message).into()
            });
        }

        // A startup failure of the function is not caused by a record.
        let is_startup_failure = kind.is_empty()
            || ["Runtime.", "Sandbox.", "Extension."]
                .iter()
                .any(|prefix| kind.starts_with(prefix));
        if is_startup_failure {
            return Err(ConnectError::failed(message).into());
        }

        // A function also throws while its own backend is down.
        return Err(SendError {
            is_retried: true,
            ..ConnectError::data(message).into()
        });
    }

    if reply.status.is_success() {
        return Ok(());
    }

    let kind = reply
        .header("x-amzn-errortype")
        .and_then(|kind| kind.split(':').next())
        .unwrap_or_default();

    // Keep only the first line, because the rest echoes the request, including its session token.
    let message = text(&json()["message"]) + &text(&json()["Message"]);
    let detail = format!("{kind}: {}", message.lines().next().unwrap_or_default());
    let error = match reply.status.as_u16() {
        413 => ConnectError::data(reply.describe(&detail)),
        400 if kind == "InvalidRequestContentException" => {
            ConnectError::data(reply.describe(&detail))
        }
        403 if kind == "UnrecognizedClientException"
            || (kind == "InvalidSignatureException" && !message.starts_with("Signature ")) =>
        {
            // "Signature expired" and "Signature not yet current" are caused by the clock.
            reply.error(&detail, CREDENTIALS_HINT).with_slow_restart()
        }
        // The function is being created or updated.
        409 => ConnectError::retriable(reply.describe(&detail)),
        _ => reply.error(&detail, CREDENTIALS_HINT),
    };

    Err(SendError {
        retry_after: reply.retry_after(),
        ..error.into()
    })
}

#[async_trait]
impl BatchDestination for Function {
    fn prepare(&mut self, SinkRecord { record, origin }: &SinkRecord) -> Result<Option<BatchItem>> {
        let timestamp = Value::from(record.timestamp);
        let topic = Value::from(&*record.topic);
        let partition = origin.partition.partition;
        let offset = origin.offset;
        let mut body =
            format!(r#"{{"payload":{{"timestamp":{timestamp},"topic":{topic},"partition":{partition},"offset":{offset}"#).into_bytes();

        for (name, data) in [(r#","key":"#, &record.key), (r#","value":"#, &record.value)] {
            body.extend_from_slice(name.as_bytes());
            if data.value.is_null() {
                body.extend_from_slice(b"null")
            } else {
                json::write(data, true, &mut body)?
            }
        }

        body.extend_from_slice(b"}}");
        Ok(Some(BatchItem {
            url: String::new(),
            group: format!("{}-{partition}", origin.partition.topic),
            body: Some(body),
        }))
    }

    async fn send(&mut self, items: &[BatchItem]) -> Result<Bytes, SendError> {
        let bodies: Vec<&[u8]> = items
            .iter()
            .filter_map(|item| item.body.as_deref())
            .collect();
        let kind = if self.waits {
            "RequestResponse"
        } else {
            "Event"
        };
        let call = AwsRequest {
            headers: vec![
                ("x-amz-invocation-type", kind.to_owned()),
                ("content-type", "application/json".to_owned()),
            ],
            body: [&b"["[..], &bodies.join(&b','), b"]"].concat().into(),
            path: self.path.clone(),
        };
        let reply = self.service.send(call).await?;
        check_invoke_response(&reply).map(|()| reply.body)
    }
}
