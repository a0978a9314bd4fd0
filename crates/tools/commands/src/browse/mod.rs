//! `ottla browse` is a full-screen terminal UI for topics, records and groups.
//!
//! `app` passes keys to the views `topics`, `records` (with `window` and `detail`) and `groups`,
//! which draw on a `canvas`. What they show comes from the jobs in `reading`, which `job` runs on
//! other threads. A frame is only drawn after a key or a job's report.
//!
//! Invariant: the only client is an admin client that sends read-only requests. So the browser
//! cannot join a group, commit an offset or create a topic.

mod app;
mod canvas;
mod detail;
mod groups;
mod job;
mod keys;
mod list;
mod prompt;
mod reading;
mod records;
mod topics;
mod window;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use clap::{Arg, Command, ValueHint};
use ottla_admin_tools::screen::{Event, Screen};
use ottla_cli::args::{self, Options, connection_args, value};
use ottla_cli::exit::{Exit, Failure, Usage, one_line};
use ottla_cli::session::{Session, runtime};
use ottla_cli::signals::{EXIT_SIGHUP, Signals};
use ottla_cli::{connect, local_registry, schema_registry};
use ottla_client_core::ClientConfig;
use ottla_client_core::admin::{Admin, IsolationLevel};
use ottla_client_core::cluster::AutoCreate;
use ottla_record_tools::formats::PartFormat;
use ottla_serdes_core::Registry;
use ottla_wire::common::suggest;
use ottla_wire::protocol::error_code::ErrorCode;

use app::{App, Effect};
use canvas::Canvas;
use job::Context;

/// The default for `--timeout`, after which the UI reports a call as failed.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The general flags that do not apply to a full-screen UI.
const REJECTED_FLAGS: [&str; 2] = ["output", "yes"];

pub(super) fn command() -> Command {
    let command = args::command(
        "browse",
        "Browse topics, records and groups in the terminal",
    )
    .args([
        Arg::new("topic")
            .value_name("TOPIC")
            .value_hint(ValueHint::Other)
            .help("Begin with the records of this topic"),
        value(
            "isolation-level",
            "LEVEL",
            "read_uncommitted shows aborted and open transactions [default: read_committed]",
        )
        .value_parser(["read_committed", "read_uncommitted"]),
    ])
    .args(PartFormat::args())
    .args(connection_args())
    .args(schema_registry::args())
    .arg(
        args::wait_limit("Timeout for connecting and for each request [default: 10000]")
            .help_heading("Connection"),
    )
    .after_help(
        "It joins no group and changes nothing. Press ? for the keys.\n\n\
             Examples:\n  \
             ottla browse\n  \
             ottla browse orders --profile prod",
    );

    REJECTED_FLAGS
        .into_iter()
        .fold(args::with_general_args(command), |command, name| {
            command.mut_arg(name, |arg| arg.hide(true))
        })
}

pub(super) fn run(session: &mut Session, words: &[OsString]) -> anyhow::Result<Exit> {
    session.default_to_local_broker();
    let Some(options) = crate::tool::parse_builtin_args(session, command(), words)? else {
        return Ok(Exit::SUCCESS);
    };

    let topic = check(session, &options)?;
    let formats = PartFormat::from_options(&options)?;
    session.set_wait_limit(options.wait_limit()?);
    let config = connect::admin_config(session, options.connection(), None)?
        .with_call_timeout(session.wait_limit().unwrap_or(CALL_TIMEOUT));

    let registry = match schema_registry::find(session, options.connection(), &BTreeMap::new()) {
        // Invalid registry properties must not prevent browsing topics without schemas.
        Err(error) if !schema_registry::FLAGS.iter().any(|flag| options.has(flag)) => {
            session.warn(format_args!(
                "records are not decoded, because the schema registry cannot be used: {}",
                one_line(&error)
            ));
            None
        }
        found => found?,
    };

    let isolation = match options.value("isolation-level")? {
        Some("read_uncommitted") => IsolationLevel::ReadUncommitted,
        _ => IsolationLevel::ReadCommitted,
    };

    if !session.terminals.stderr {
        session.log_to_stderr();
    } else if session
        .variable("KAFKA_LOG")
        .is_some_and(|filter| !filter.is_empty())
    {
        session
            .warn("KAFKA_LOG has no effect, because its lines would garble the screen; add 2>FILE");
    }

    let runtime = runtime()?;
    // A decoder verifies the local registry at the first schema id, unless it has a file.
    let registry = registry.or_else(|| {
        if formats.iter().all(|format| format.schema.is_none()) {
            local_registry::unverified(session, options.connection())
        } else {
            runtime.block_on(local_registry::find(session, options.connection()))
        }
    });
    let result = runtime.block_on(browse(
        session, &config, registry, formats, isolation, topic,
    ));

    // Leak the runtime: a cancelled job may still use its timers at its next await.
    std::mem::forget(runtime);
    result
}

/// Validates the arguments, and returns the topic to open, if any.
fn check(session: &mut Session, options: &Options) -> anyhow::Result<Option<String>> {
    session.warn_of_secrets(options);
    if let Some(word) = options.stray().get(1) {
        return Err(Usage(format!(
            "unexpected argument '{word}'; name one topic, or none for the list"
        ))
        .into());
    }

    if let Some((flag, _)) = options.occurrences(&REJECTED_FLAGS).first() {
        return Err(Usage(format!(
            "--{flag} does not apply to a screen; 'ottla consume TOPIC' prints records for scripts"
        ))
        .into());
    }

    if !(session.terminals.stdin && session.terminals.stdout)
        || session.variable("TERM") == Some("dumb")
    {
        return Err(Failure::new("this needs a terminal")
            .advise("'ottla consume TOPIC' prints records without one")
            .into());
    }

    Ok(options.stray().first().cloned())
}

async fn browse(
    session: &mut Session,
    config: &ClientConfig,
    registry: Option<Registry>,
    formats: [PartFormat; 2],
    isolation: IsolationLevel,
    topic: Option<String>,
) -> anyhow::Result<Exit> {
    // Connect before entering full-screen mode, so that startup errors print normally.
    let admin = connect::connect_with_retry::<Admin>(session, config).await?;
    if let Some(topic) = &topic {
        require_topic(&admin, topic).await?;
    }

    let mut lost_brokers = admin.cluster().lost_brokers();
    let updates = Arc::default();
    let context = Context {
        admin,
        registry,
        formats,
        isolation,
        runtime: tokio::runtime::Handle::current(),
        updates: Arc::clone(&updates),
    };

    let mut app = App::new(
        context,
        config
            .profile()
            .map_or_else(|| connect::describe_servers(config), str::to_owned),
        topic,
    );

    // Override crossterm's color detection, because the canvas applies ottla's own rules.
    crossterm::style::force_color_output(true);

    let mut signals = Signals::listen()?;
    let mut screen = Screen::open()?;
    let mut previous_frame: Option<Canvas> = None;
    let exit = loop {
        app.update();
        let mut canvas = Canvas::new(screen.size(), session.color());
        let lost_notice = lost_brokers
            .borrow_and_update()
            .first_key_value()
            .map(|(server, reason)| format!("lost {server}: {reason}; trying again"));
        app.draw(&mut canvas, lost_notice);

        if screen
            .write(&canvas.diff_escape_codes(previous_frame.as_ref())?)
            .is_err()
        {
            break EXIT_SIGHUP;
        }

        previous_frame = Some(canvas);
        tokio::select! {
            biased;
            exit = signals.next() => break exit,
            event = screen.event() => match event {
                Event::Key(key) => match app.key(key) {
                    Effect::None => {}
                    Effect::Quit => break Exit::SUCCESS,
                    Effect::Redraw => previous_frame = None,
                    Effect::Send(escape_codes) => screen.write(escape_codes.as_bytes())?,
                },
                Event::Pasted(text) => app.paste(&text),
                Event::Redraw => previous_frame = None,
                Event::Ended(exit) => break exit,
            },
            () = updates.notified() => {}
            Ok(()) = lost_brokers.changed() => {}
        }
    };

    drop(screen);
    if app.is_exporting() {
        session.warn("the export was not finished, so no file was written");
    }

    Ok(exit)
}

/// Returns an error if a topic does not exist. Other errors are shown in the UI.
async fn require_topic(admin: &Admin, topic: &str) -> Result<(), Failure> {
    match admin.cluster().topic(topic, AutoCreate::Never).await {
        Err(error)
            if error.is(ErrorCode::UnknownTopicOrPartition)
                || error.is(ErrorCode::InvalidTopicException) =>
        {
            let all = admin.list_topics().await.unwrap_or_default();
            let near = suggest::closest(topic, all.iter().map(|listed| listed.name.as_str()));
            let advice = near.map_or_else(
                || "'ottla browse' lists the topics".to_owned(),
                |near| format!("did you mean '{near}'?"),
            );
            Err(Failure::new(format!("topic '{topic}' does not exist")).advise(advice))
        }
        _ => Ok(()),
    }
}
