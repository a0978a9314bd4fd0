//! `ottla mirror-maker`. `plan` parses the properties file, including its `old_keys`. The other
//! modules reject replication cycles and verify credentials.
//!
//! Prints one line to stdout once all flows have started, or one line to stderr on failure.
//!
//! Source: `MirrorMaker`.

mod cycles;
mod logins;
mod old_keys;
mod plan;

use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use anyhow::{Context, anyhow};
use clap::{Arg, Command, ValueHint};
use ottla_cli::args::{self, Options, flag, value, values};
use ottla_cli::connect::properties_file;
use ottla_cli::exit::{Exit, Usage};
use ottla_cli::help::{help, version};
use ottla_cli::session::Session;
use ottla_connect::{FlowSettings, Flows};
use ottla_connect_api::{Plugin, Properties};
use ottla_service::loggers::{self, LogFormat};
use ottla_service::open_files;
use ottla_service::signals::StopSignals;
use tracing::{info, warn};

use self::plan::Plan;

/// This logger name must not change, because users' log level settings refer to it.
const LOGGER: &str = "ottla_connector_mirror::maker";

pub fn command() -> Command {
    let file = Arg::new("mirror-file")
        .value_name("FILE")
        .num_args(0..)
        .value_hint(ValueHint::FilePath);
    let command = args::command(
        "mirror-maker",
        "Replicate topics and group offsets between clusters",
    )
    .override_usage("ottla mirror-maker FILE [--clusters ALIAS...]")
    .arg(file.help("MirrorMaker 2 properties file"))
    .args([
        values("clusters", "ALIAS", "Replicate only to these clusters"),
        value(
            "override",
            "KEY=VALUE",
            "Override a property from the file. May be repeated",
        ),
        value("log-format", "FORMAT", "Log format [default: text]").value_parser(["text", "json"]),
        flag(
            "until-stdin-ends",
            "Exit when standard input is closed. Use it to stop together with a parent process",
        ),
    ])
    .after_help(
        "Examples:\n  \
             ottla mirror-maker mm2.properties\n  \
             ottla mirror-maker mm2.properties --clusters B",
    );

    args::with_general_args(command)
}

pub fn main(words: Vec<OsString>, plugins: Vec<Plugin>) -> ExitCode {
    let mut session = Session::from_process("ottla mirror-maker".to_owned(), Exit(2));
    let result = run(&mut session, words, plugins);
    session.conclude(result).into()
}

fn run(session: &mut Session, words: Vec<OsString>, plugins: Vec<Plugin>) -> anyhow::Result<Exit> {
    let words = args::args_to_utf8(words)?;
    session.redact_secrets_in(&words);
    let options = Options::parse(command(), &words, false)?;
    let like_kafka = session.compat();
    session.choose(&options);
    if options.has("help") {
        return help(session, command(), options.typed());
    }
    if options.has("version") {
        return version(session, &words);
    }

    for notice in options.notices() {
        session.warn(notice);
    }

    let [path] = options.stray() else {
        return Err(Usage::new("name one properties file, before --clusters").into());
    };
    let mut properties = properties_file(session, path)?;
    for text in options.values("override") {
        let (key, value) = text
            .split_once('=')
            .ok_or_else(|| Usage::new("--override takes KEY=VALUE"))?;
        properties.insert(key.trim().to_owned(), value.to_owned());
    }

    let targets: Vec<&str> = options.values("clusters").into_iter().collect();
    let Plan {
        flows,
        rest,
        metrics,
        warnings,
    } = Plan::new(&properties, &targets, like_kafka).with_context(|| path.clone())?;
    let format = if options.last("log-format") == Some("json") {
        LogFormat::Json
    } else {
        LogFormat::Text
    };
    loggers::start(format, std::io::stderr).map_err(anyhow::Error::msg)?;
    warnings
        .iter()
        .for_each(|warning| warn!(target: LOGGER, "{warning}"));

    open_files::raise_limit();
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;

    let result = runtime.block_on(serve(
        flows,
        rest,
        metrics,
        plugins,
        like_kafka,
        options.has("until-stdin-ends"),
    ));

    runtime.shutdown_background();
    result.map(|()| Exit::SUCCESS)
}

async fn serve(
    settings: Vec<FlowSettings>,
    rest: Option<Properties>,
    metrics: Option<String>,
    plugins: Vec<Plugin>,
    like_kafka: bool,
    until_stdin_ends: bool,
) -> anyhow::Result<()> {
    let mut stop = StopSignals::new(until_stdin_ends)?;
    let names: Vec<_> = settings.iter().map(FlowSettings::name).collect();
    tokio::select! {
        checked = logins::check(&settings) => checked?,
        () = stop.received() => return Ok(()),
    }

    let mut flows = Flows::start(settings, rest, metrics, plugins, like_kafka).await?;
    let work = async {
        flows.ready().await?;
        let _ = writeln!(
            std::io::stdout(),
            "mirror-maker ready for {}",
            names.join(", ")
        );
        // Startup and shutdown scripts wait for these Kafka log lines.
        info!(target: LOGGER, "Kafka MirrorMaker started");
        Err(flows.failed().await)
    };

    let result = tokio::select! {
        result = work => result,
        () = stop.received() => Ok(()),
    };
    if result.is_ok() {
        info!(target: LOGGER, "Kafka MirrorMaker stopping");
    }

    tokio::select! {
        () = flows.stop() => {
            result.inspect(|()| info!(target: LOGGER, "Kafka MirrorMaker stopped."))
        }
        () = stop.interrupted() => {
            Err(anyhow!("interrupted again: stopped without a clean shutdown"))
        }
    }
}
