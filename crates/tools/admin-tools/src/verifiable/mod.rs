//! `kafka-verifiable-producer`, `kafka-verifiable-consumer` and `kafka-verifiable-share-consumer`
//! print everything that a client does as events, so that a test can check it.
//! `kafka-transactional-message-copier` is used by the same system tests.
//!
//! Invariant: standard output contains only events. Each is one line of JSON, and is written as
//! soon as it happens. Source: `VerifiableProducer`, `VerifiableConsumer`,
//! `VerifiableShareConsumer`.

mod ack_pattern;
mod consumer;
mod copier;
mod events;
mod producer;
mod share_consumer;

use anyhow::Context;
use ottla_cli::args::Options;
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::session::Session;
use ottla_client_core::consumer::ConsumerRecord;
use serde_json::json;

use events::Emitter;

pub use consumer::TOOL as CONSUMER;
pub use copier::TOOL as COPIER;
pub use producer::TOOL as PRODUCER;
pub use share_consumer::TOOL as SHARE_CONSUMER;

/// Runs a tool's client, whose background tasks have a thread of their own.
fn block_on(work: impl Future<Output = anyhow::Result<Exit>>) -> anyhow::Result<Exit> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let result = runtime.block_on(work);

    // Do not wait for pending DNS lookups.
    runtime.shutdown_background();
    result
}

/// Fails with Kafka's error message if a required flag is missing.
fn require(session: &Session, options: &Options, names: &[&str]) -> Result<(), Usage> {
    match names.iter().find(|name| !options.has(name)) {
        Some(missing) if session.compat() => {
            Err(Usage(format!("argument --{missing} is required")))
        }
        Some(missing) => options.require(missing),
        None => Ok(()),
    }
}

/// Fails if no bootstrap server is configured. Kafka's tools require the command-line flag.
fn require_servers(session: &Session, options: &Options) -> Result<(), Usage> {
    if session.compat() {
        require(session, options, &["bootstrap-server"])
    } else if connect::has_servers(session, options.connection()) {
        Ok(())
    } else {
        options.require("bootstrap-server")
    }
}

/// Warns about the deprecated config flag, and rejects combining it with `--command-config`.
fn check_deprecated_config(
    session: &mut Session,
    options: &Options,
    deprecated_flag: &str,
) -> anyhow::Result<()> {
    if options.has(deprecated_flag) && options.has("command-config") {
        return Err(Usage(format!(
            "Options --{deprecated_flag} and --command-config are mutually exclusive."
        ))
        .into());
    }
    if options.has(deprecated_flag) {
        session.deprecated(&format!(
            "Option --{deprecated_flag} has been deprecated and will be removed in a future \
             version. Use --command-config instead."
        ))?;
    }
    Ok(())
}

fn emit_record(teller: &Emitter, record: &ConsumerRecord) {
    let text =
        |bytes: Option<&[u8]>| bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned());
    let details = json!({
        "key": text(record.key.as_deref()),
        "value": text(record.value.as_deref()),
        "topic": &*record.topic,
        "partition": record.partition,
        "offset": record.offset,
    });
    teller.emit("record_data", details);
}

/// Returns the connected client. Compatibility mode returns `None` after a failed connection,
/// because Kafka's tool continues as long as the addresses resolve.
fn tolerate_connect_error<T>(
    session: &mut Session,
    connected: Result<T, impl Into<anyhow::Error>>,
) -> anyhow::Result<Option<T>> {
    match connected.map_err(Into::into) {
        Ok(client) => Ok(Some(client)),
        Err(error) if session.compat() && !connect::is_unresolvable(&error) => {
            session.warn_error(&error);
            Ok(None)
        }
        Err(error) => Err(error),
    }
}
