//! Runs statements and commands, and keeps a session's properties and variables.

use std::io::Write;
use std::time::Duration;

use anyhow::Context;
use ottla_cli::connect::properties_file;
use ottla_cli::error_code::INVALID_STATEMENT;
use ottla_cli::exit::{Exit, Failure, is_broken_pipe};
use ottla_cli::session::Session;
use ottla_cli::terminal::mark_trusted;
use ottla_sql::{Properties, session_property};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::standard::is_query;
use ottla_sql_language::{
    NoTypes, SqlError, Variables, is_secret_name, parse_statement, substitute,
};
use ottla_sql_server::SUBSTITUTION_KEY;
use ottla_sql_topics::{is_ad_hoc, is_standard};
use ottla_sys::signals::{Listener, Stop};
use serde_json::json;

use crate::backend::Backend;
use crate::grid::Overflow;
use crate::history::History;
use crate::screen::{Format, Screen, ScreenSettings};
use crate::script::{self, COMMANDS, Step, begins_with};
use crate::{diagnostic, entities};

const MAX_NESTING: usize = 16;

pub(crate) struct Shell<'a> {
    pub(crate) screen: Screen<'a>,
    pub(crate) has_ended: bool,
    properties: Properties,
    variables: Variables,
    query_timeout: Option<Duration>,
    nesting: usize,
}

pub(crate) struct ShellSettings<'a> {
    /// A file with the initial properties.
    pub(crate) config_file: Option<&'a str>,
    /// The names and values of the initial variables.
    pub(crate) variables: Vec<(&'a str, &'a str)>,
    pub(crate) query_timeout: Option<Duration>,
    pub(crate) screen: ScreenSettings,
}

impl<'a> Shell<'a> {
    pub(crate) fn new(
        session: &'a mut Session,
        settings: &ShellSettings<'_>,
    ) -> anyhow::Result<Shell<'a>> {
        let mut properties = settings
            .config_file
            .map(|path| properties_file(session, path))
            .transpose()?
            .unwrap_or_default();
        properties.retain(|key, _| !key.starts_with("ssl."));

        let mut variables = Variables::new();
        for &(name, value) in &settings.variables {
            variables.define(name.trim(), value);
        }

        Ok(Shell {
            screen: Screen::new(session, settings.screen),
            has_ended: false,
            properties,
            variables,
            query_timeout: settings.query_timeout,
            nesting: 0,
        })
    }

    /// Runs a script, stopping at the first error and printing it. `file` is the script's path.
    pub(crate) async fn run(
        &mut self,
        backend: &mut Backend,
        text: &str,
        file: Option<&str>,
    ) -> anyhow::Result<Exit> {
        let steps = script::split_steps(text);

        // Check all syntax first, so that a late typo does not leave a script half executed.
        for (line, step) in steps.iter().filter(|_| steps.len() > 1) {
            if let Step::Statement { text, .. } = step
                && !text.contains("${")
                && let text = backend.text_to_check(text)
                && let Err(error) = backend.check_syntax(&text)
            {
                return self.fail(&error.into(), &text, file, *line);
            }
        }

        let mut worst = Exit::SUCCESS;
        for (line, step) in steps {
            let mut shown = String::new();
            let result = match step {
                Step::Command(name, operand) => self.command(backend, name, &operand).await,
                Step::Statement { text, .. } => self.statement(backend, text, &mut shown).await,
            };
            self.screen.end()?;

            match result {
                Err(error) => return self.fail(&error, &shown, file, line),
                Ok(StepOutcome::Stopped(exit)) => return Ok(exit),
                Ok(StepOutcome::WithGaps) => worst = Exit::FAILURE,
                Ok(StepOutcome::Complete) => {}
            }

            if self.has_ended {
                break;
            }
        }

        Ok(worst)
    }

    /// Prints the error of the statement that begins on `line`, and returns the exit code. A broken
    /// pipe is returned as an error instead.
    fn fail(
        &mut self,
        error: &anyhow::Error,
        statement: &str,
        file: Option<&str>,
        line: usize,
    ) -> anyhow::Result<Exit> {
        let session = &mut *self.screen.session;
        if is_broken_pipe(error) {
            return Err(std::io::Error::from(std::io::ErrorKind::BrokenPipe).into());
        }
        let Some(refused) = error.downcast_ref::<SqlError>() else {
            session.report(error);
            return Ok(Exit::FAILURE);
        };

        let line = line
            + refused
                .place
                .map_or(0, |place| place.line.saturating_sub(1) as usize);
        let origin = file
            .map(|file| format!("{file}:{line}: "))
            .unwrap_or_default();
        write!(
            session.err,
            "{origin}{}",
            diagnostic::format_error(refused, statement)
        )?;
        session.record_error(INVALID_STATEMENT, &format!("{origin}{}", refused.message));
        Ok(Exit::FAILURE)
    }

    /// Runs one statement. Sets `shown` to the text that error positions refer to.
    async fn statement(
        &mut self,
        backend: &mut Backend,
        typed: &str,
        shown: &mut String,
    ) -> anyhow::Result<StepOutcome> {
        typed.clone_into(shown);
        let substitutes = self
            .properties
            .get(SUBSTITUTION_KEY)
            .is_none_or(|value| !value.eq_ignore_ascii_case("false"));
        let substituted = if substitutes {
            substitute(typed, &self.variables)?
        } else {
            typed.to_owned()
        };
        let mut interrupt =
            Listener::new(&[Stop::Interrupt]).context("cannot listen for Ctrl-C")?;
        let mut other_backend = tokio::select! {
            routed = backend.route(&mut self.screen, &substituted, &self.properties) => routed?,
            _ = interrupt.recv() => return Ok(StepOutcome::Stopped(Exit::INTERRUPTED)),
        };
        let backend = other_backend.as_mut().unwrap_or(backend);
        *shown = backend.text_to_send(&substituted);

        let begins = |words: &[&str]| begins_with(shown, words);
        if ["SET", "UNSET", "DEFINE", "UNDEFINE"]
            .iter()
            .any(|word| begins(&[word]))
            || begins(&["SHOW", "VARIABLES"])
            || begins(&["LIST", "VARIABLES"])
        {
            return self
                .run_session_statement(backend, parse_statement(shown, &NoTypes)?)
                .await
                .map(|()| StepOutcome::Complete);
        }

        // The server would report the first standard SQL keyword instead of the real typo.
        if backend.is_undecided() && is_standard(shown) {
            backend.check_syntax(shown)?;
        }

        self.execute(backend, shown, &mut interrupt).await
    }

    /// Runs a statement on the backend until it ends, `--query-timeout` passes, or the user
    /// interrupts it.
    async fn execute(
        &mut self,
        backend: &mut Backend,
        shown: &str,
        interrupt: &mut Listener,
    ) -> anyhow::Result<StepOutcome> {
        let is_print = begins_with(shown, &["PRINT"]);
        let is_query = is_query(shown) || is_print;
        let has_end = is_ad_hoc(shown);
        let limit = self
            .query_timeout
            .filter(|_| is_query)
            .unwrap_or(Duration::MAX);

        let done = tokio::select! {
            is_whole = backend.execute(&mut self.screen, shown, &self.properties) => if is_whole? {
                StepOutcome::Complete
            } else {
                StepOutcome::WithGaps
            },
            () = tokio::time::sleep(limit) => if has_end {
                self.screen.warn("the result is incomplete, because --query-timeout has ended the \
                                  query")?;
                StepOutcome::WithGaps
            } else {
                StepOutcome::Complete
            },
            _ = interrupt.recv() => StepOutcome::Stopped(Exit::INTERRUPTED),
        };

        match (&done, &*backend) {
            (_, Backend::Remote(_)) if is_query && self.screen.format == Format::Plain => {
                self.screen.line(if is_print {
                    "Topic printing ceased"
                } else {
                    "Query terminated"
                })?;
            }
            (_, Backend::Direct(direct))
                if is_query && direct.server_form(&self.screen, shown).is_some() =>
            {
                self.screen.line("Query terminated")?
            }
            (StepOutcome::Stopped(_), Backend::Remote(_)) if !is_query => self
                .screen
                .warn("interrupted; the statement may still take effect")?,
            _ => {}
        }

        Ok(done)
    }

    /// Runs `SET`, `UNSET`, `DEFINE`, `UNDEFINE` or `SHOW VARIABLES`.
    async fn run_session_statement(
        &mut self,
        backend: &Backend,
        statement: Statement,
    ) -> anyhow::Result<()> {
        let shown = |name: &str, value: &str| {
            if is_secret_name(name) {
                "[hidden]".to_owned()
            } else {
                value.to_owned()
            }
        };

        match statement {
            Statement::Set { name, value } => {
                backend.check_property(&name, &value).await?;
                let from = self
                    .properties
                    .get(&name)
                    .map(|old| format!(" from '{}'", shown(&name, old)))
                    .unwrap_or_default();

                let to = shown(&name, &value);
                let revert = if from.is_empty() {
                    " Use the UNSET command to revert your change."
                } else {
                    ""
                };

                self.screen.print_status(&format!(
                    "Successfully changed local property '{name}'{from} to '{to}'.{revert}"
                ))?;

                // Request properties are unordered, so remove earlier values set under an alias.
                self.properties.retain(|known, _| {
                    session_property(known)
                        .is_none_or(|known| Some(known) != session_property(&name))
                });
                self.properties.insert(name, value);
            }
            Statement::Unset { name } => {
                let never = || {
                    SqlError::new(format!(
                        "Cannot unset local property '{name}' which was never set in the first \
                         place"
                    ))
                };
                let old = self.properties.remove(&name).ok_or_else(never)?;
                self.screen.print_status(&format!(
                    "Successfully unset local property '{name}' (value was '{}').",
                    shown(&name, &old)
                ))?;
            }
            Statement::Define { name, value } => self.variables.define(name, value),
            Statement::Undefine { name } => {
                let was_defined = self.variables.undefine(&name);
                if !was_defined {
                    self.screen
                        .warn(&format!("the variable {name} was not defined"))?;
                }
            }
            // `SHOW VARIABLES` or `LIST VARIABLES`.
            _ => {
                let variables: Vec<_> = self
                    .variables
                    .iter()
                    .map(|(name, value)| json!({"name": name, "value": shown(name, value)}))
                    .collect();
                entities::print(
                    &mut self.screen,
                    &[json!({"@type": "variables", "variables": variables})],
                )?;
            }
        }

        Ok(())
    }

    async fn command(
        &mut self,
        backend: &mut Backend,
        name: &str,
        operand: &str,
    ) -> anyhow::Result<StepOutcome> {
        let screen = &mut self.screen;
        let upper = operand.to_ascii_uppercase();
        match (name, &upper.split_whitespace().collect::<Vec<_>>()[..]) {
            ("EXIT" | "QUIT", []) => self.has_ended = true,
            ("HELP", _) => {
                screen.line(
                    "A statement ends with a semicolon. Tab completes a word, and Ctrl-C ends a \
                     query.\n",
                )?;
                screen.table(
                    &["Command", "Effect"],
                    &COMMANDS.map(|(name, effect)| vec![name.to_owned(), effect.to_owned()]),
                )?;
            }
            ("CLEAR", []) if screen.session.terminals.stdout => screen
                .session
                .out
                .write_all(mark_trusted("\x1b[H\x1b[2J").as_bytes())?,
            ("CLEAR", []) => {}
            ("HISTORY", []) => {
                History::from_session(screen.session)
                    .load()
                    .iter()
                    .zip(1..)
                    .try_for_each(|(entry, number)| {
                        screen.line(&format!("{number:>4}: {entry}"))
                    })?;
            }
            ("VERSION", []) => {
                screen.line(concat!("Version: ottla ", env!("CARGO_PKG_VERSION")))?
            }
            ("SERVER", []) => screen.line(&backend.describe().await?)?,
            ("OUTPUT", []) => {
                let name = Format::NAMES
                    .into_iter()
                    .find(|(_, format)| *format == screen.format);
                screen.print_status(&format!(
                    "Current output format: {}",
                    name.map_or("TABULAR", |(name, _)| name)
                ))?;
            }
            ("OUTPUT", [form @ ("TABLE" | "TABULAR" | "JSON" | "CSV")]) => {
                screen.format = Format::NAMES
                    .into_iter()
                    .find(|(name, _)| name == form)
                    .map_or(Format::Plain, |found| found.1);
                screen.print_status(&format!("Output format set to {form}"))?;
            }
            ("SET CLI", ["WRAP", state @ ("ON" | "OFF")]) => {
                screen.overflow = if *state == "ON" {
                    Overflow::Wrap
                } else {
                    Overflow::Truncate
                }
            }
            ("SET CLI", ["COLUMN-WIDTH", width]) if width.parse::<u16>().is_ok() => {
                screen.column_width = width.parse()?
            }
            ("SPOOL", ["OFF"]) => screen.spool = None,
            ("SPOOL", [_, ..]) => {
                // Append, so that naming the wrong file does not overwrite it.
                let file = std::fs::OpenOptions::new()
                    .create(true)
                    .append(true)
                    .open(operand)
                    .with_context(|| format!("cannot write {operand}"))?;
                screen.print_status(&format!(
                    "Session will be spooled to {operand}\nEnter SPOOL OFF to disable"
                ))?;
                screen.spool = Some(file);
            }
            ("RUN SCRIPT", [_, ..]) if self.nesting == MAX_NESTING => {
                return Err(Failure::new(format!(
                    "scripts are nested more than {MAX_NESTING} deep"
                ))
                .into());
            }
            ("RUN SCRIPT", [_, ..]) => {
                let text = script::read(operand, screen.session.encoding())?;
                self.nesting += 1;
                let exit = Box::pin(self.run(backend, &text, Some(operand))).await;
                self.nesting -= 1;
                return exit.map(|exit| {
                    if exit == Exit::SUCCESS {
                        StepOutcome::Complete
                    } else {
                        StepOutcome::Stopped(exit)
                    }
                });
            }
            _ => {
                return Err(Failure::new(format!("{name} cannot be used like this"))
                    .advise("HELP lists the commands")
                    .into());
            }
        }

        Ok(StepOutcome::Complete)
    }
}

enum StepOutcome {
    Complete,
    /// The result is incomplete, and the user has been warned.
    WithGaps,
    /// The rest of the script must be skipped.
    Stopped(Exit),
}
