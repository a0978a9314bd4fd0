//! Runs the tests of a `.sql` file. A record passes through all queries before the next statement.

mod asserts;
mod pipeline;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_sql::{Properties, check_property};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{Grammar, StatementText, Variables, split, substitute};

use self::pipeline::Pipeline;
use crate::driver::now;
use crate::messages::contains_message;
use crate::records::TopicRecord;
use crate::schedule::Job;
use crate::test_env::{TestEnv, read_text};

enum Step {
    Statement(String, u32),
    /// Expects a later statement to fail with an error containing this text.
    Expect(Option<String>),
}

/// Parses a file's tests, each of which starts with `--@test:`.
pub(crate) fn parse_tests(stem: &str, text: &str, file: &Path) -> Result<Vec<Job>, String> {
    let pieces = split(text);
    if !pieces
        .iter()
        .flat_map(|piece| &piece.directives)
        .any(|directive| directive.name == "test")
    {
        return Ok(Vec::new());
    }

    let mut tests: Vec<(String, Vec<Step>)> = Vec::new();
    let add = |tests: &mut Vec<(String, Vec<Step>)>, step, line| {
        tests
            .last_mut()
            .map(|(_, steps)| steps.push(step))
            .ok_or_else(|| format!("line {line} stands before the first --@test:"))
    };

    for piece in pieces {
        for directive in piece.directives {
            let line = directive.place.line;
            match directive.name.as_str() {
                "test" => tests.push((format!("{stem} - {}", directive.value), Vec::new())),
                "expected.message" => add(&mut tests, Step::Expect(Some(directive.value)), line)?,
                "expected.error" => add(&mut tests, Step::Expect(None), line)?,
                other => {
                    return Err(format!(
                        "line {line}: there is no directive --@{other}; use test, expected.message \
                         or expected.error"
                    ));
                }
            }
        }

        if !piece.text.is_empty() {
            add(
                &mut tests,
                Step::Statement(piece.text.to_owned(), piece.place.line),
                piece.place.line,
            )?;
        }
    }

    let file: Arc<Path> = file.into();
    let job = |(name, steps): (String, Vec<Step>)| {
        let file = file.clone();
        Job::new(name, move || run(&steps, &file))
    };
    Ok(tests.into_iter().map(job).collect())
}

/// Runs a test's steps. After an `Expect` step, it passes only if a statement fails with that
/// message.
fn run(steps: &[Step], file: &Path) -> Result<(), String> {
    let folder = file.parent().unwrap_or(Path::new("")).to_owned();
    let mut test = Test {
        world: TestEnv::new()?,
        pipeline: Pipeline::default(),
        session: Properties::new(),
        variables: Variables::new(),
        folder,
    };

    let mut expected: Option<&str> = None;
    for step in steps {
        match step {
            // Without a message, keep an earlier one, or else accept any error.
            Step::Expect(message) => expected = message.as_deref().or(expected).or(Some("")),
            Step::Statement(text, line) => {
                match (test.statement(text, Grammar::Script), expected) {
                    (Ok(()), _) => {}
                    (Err(error), None) => {
                        return Err(format!("{}:{line}: {error}", file.display()));
                    }
                    (Err(error), Some(part)) if contains_message(&error, part) => return Ok(()),
                    (Err(error), Some(part)) => {
                        return Err(format!(
                            "{}:{line}: Expected exception with message \"{part}\" but got \
                             \"{error}\"",
                            file.display()
                        ));
                    }
                }
            }
        }
    }

    expected.map_or(Ok(()), |part| {
        Err(format!(
            "Did not get expected exception with message \"{part}\""
        ))
    })
}

struct Test {
    world: TestEnv,
    pipeline: Pipeline,
    session: Properties,
    variables: Variables,
    folder: PathBuf,
}

impl Test {
    fn statement(&mut self, text: &str, grammar: Grammar) -> Result<(), String> {
        let text = substitute(text, &self.variables).map_err(|error| error.message)?;
        for piece in split(&text).iter().filter(|piece| !piece.text.is_empty()) {
            self.run_statement_text(piece, grammar)?;
        }
        Ok(())
    }

    fn run_statement_text(
        &mut self,
        piece: &StatementText<'_>,
        grammar: Grammar,
    ) -> Result<(), String> {
        match piece
            .parse(&self.world.engine, grammar)
            .map_err(|error| error.message)?
        {
            Statement::Set { name, value } => {
                check_property(&name, &value).map_err(|error| error.message)?;
                self.session.insert(name, value);
            }
            Statement::Unset { name } => drop(self.session.remove(&name)),
            Statement::Define { name, value } => self.variables.define(name, value),
            Statement::Undefine { name } => drop(self.variables.undefine(&name)),
            Statement::RunScript(path) => {
                let beside = (!Path::new(&path).exists()).then_some(self.folder.join(&path));
                let script = read_text(beside.as_deref().unwrap_or(Path::new(&path)))
                    .map_err(|reason| format!("Could not read {path}: {reason}"))?;
                for piece in split(&script) {
                    self.statement(piece.text, Grammar::Server)
                        .map_err(|error| format!("{path}:{}: {error}", piece.place.line))?;
                }
            }
            Statement::InsertValues(insert) => {
                let record = self
                    .world
                    .engine
                    .insert_values(&insert, &self.session, now())
                    .map_err(|error| error.message)?;
                let raw = TopicRecord {
                    key: record.key,
                    value: record.value,
                    timestamp: record.timestamp,
                    headers: Vec::new(),
                };
                self.pipeline.send(&record.topic, raw)?;
            }
            Statement::AssertValues(values) => {
                asserts::assert_next_record(&values, false, &self.world, &mut self.pipeline)?
            }
            Statement::AssertTombstone(values) => {
                asserts::assert_next_record(&values, true, &self.world, &mut self.pipeline)?
            }
            Statement::AssertSource(create) => {
                asserts::assert_source(&create, &self.world, &self.session)?
            }
            statement => {
                if let Statement::CreateSource(create) = &statement {
                    self.world.ensure_topic(create, 1);
                }
                self.pipeline.apply(
                    self.world
                        .execute(&statement, piece.text, &self.session)
                        .map_err(|error| error.message)?,
                )?;
            }
        }

        Ok(())
    }
}
