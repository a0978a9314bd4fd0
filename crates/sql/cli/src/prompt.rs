//! The interactive shell: a line editor with history and completion.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use anyhow::Context;
use ottla_cli::exit::Exit;
use ottla_cli::output::printable;
use ottla_cli::session::Runtime;
use ottla_sql_language::lexer::{KEYWORDS, tokens};
use ottla_sql_language::quoted_if_needed;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{CompletionType, Config, Editor, Helper};

use crate::backend::Backend;
use crate::history::{History, MAX_ENTRIES};
use crate::script;
use crate::shell::Shell;

/// How long tab completion waits for source and column names.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
const KEYWORDS_BEFORE_SOURCE: [&str; 7] = [
    "FROM", "JOIN", "DESCRIBE", "INTO", "STREAM", "TABLE", "PRINT",
];

#[rustfmt::skip]
const AD_HOC_KEYWORDS: &[&str] = &[
    "ANY", "ASC", "CROSS", "CURRENT", "CURRENT_DATE", "CURRENT_TIMESTAMP", "DESC", "EXCEPT", "EXCLUDE", "EXTRACT", "FETCH", "FILTER",
    "FIRST", "FOLLOWING", "GROUPS", "ILIKE", "INTERSECT", "LAST", "NATURAL", "NULLS", "OFFSET", "ORDER", "ORDINALITY", "OVER", "PRECEDING",
    "QUALIFY", "RANGE", "RECURSIVE", "ROW", "ROWS", "TRY_CAST", "UNBOUNDED", "UNION", "UNNEST", "USING", "ZONE",
];

struct EditorHelper<'a> {
    backend: &'a RefCell<Backend>,
    runtime: &'a Runtime,
}

impl Completer for EditorHelper<'_> {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        position: usize,
        _: &rustyline::Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        let backend = self.backend.borrow();
        let sources = self
            .runtime
            .block_on(async { tokio::time::timeout(LOOKUP_TIMEOUT, backend.sources(line)).await });
        Ok(completions(
            line,
            position,
            &sources.ok().and_then(Result::ok).unwrap_or_default(),
        ))
    }
}

/// Returns the start offset and completions of the word before `position`. `sources` holds each
/// source's name, quoted if necessary, and its columns.
pub(crate) fn completions(
    line: &str,
    position: usize,
    sources: &[(String, Vec<String>)],
) -> (usize, Vec<String>) {
    let word_start = |extra_chars: &str| {
        line[..position]
            .trim_end_matches(|last: char| last.is_alphanumeric() || extra_chars.contains(last))
            .len()
    };
    let token_before = |start: usize| {
        tokens(&line[..start])
            .filter(|token| !token.is_trivia())
            .last()
    };
    let wants_source = token_before(word_start("_`.-"))
        .is_some_and(|last| KEYWORDS_BEFORE_SOURCE.iter().any(|word| last.is(word)));
    let start = word_start(if wants_source { "_`.-" } else { "_`" });
    let typed = line[start..position].trim_start_matches('`');

    let names: Vec<String> = if wants_source {
        sources.iter().map(|(name, _)| name.clone()).collect()
    } else {
        let upper = line.to_uppercase();
        let is_named = |name: &str| upper.contains(&name.trim_matches('`').to_uppercase());
        let names_a_source = sources.iter().any(|(name, _)| is_named(name));
        let columns = sources
            .iter()
            .filter(|(name, _)| !names_a_source || is_named(name))
            .flat_map(|(_, columns)| columns);
        let functions = ottla_sql_functions::functions()
            .iter()
            .map(|function| function.name.to_owned())
            .chain(ottla_sql_standard::function_names());
        let functions = functions.map(|name| format!("{name}("));
        let words = KEYWORDS
            .iter()
            .chain(AD_HOC_KEYWORDS)
            .map(|word| (*word).to_owned())
            .chain(functions)
            .filter(|_| !typed.is_empty());
        columns
            .map(|column| quoted_if_needed(column))
            .chain(words)
            .collect()
    };

    let is_lower = typed.contains(char::is_lowercase);
    let offers = names.into_iter().filter(|name| {
        printable(name) == *name
            && name
                .trim_start_matches('`')
                .to_uppercase()
                .starts_with(&typed.to_uppercase())
    });

    let cased = |name: String| {
        if is_lower && !name.starts_with('`') && !name.contains(char::is_lowercase) {
            name.to_lowercase()
        } else {
            name
        }
    };
    (
        start,
        offers
            .map(cased)
            .collect::<BTreeSet<_>>()
            .into_iter()
            .collect(),
    )
}

impl Validator for EditorHelper<'_> {
    fn validate(&self, typed: &mut ValidationContext) -> rustyline::Result<ValidationResult> {
        Ok(if script::is_complete(typed.input()) {
            ValidationResult::Valid(None)
        } else {
            ValidationResult::Incomplete
        })
    }
}

impl Hinter for EditorHelper<'_> {
    type Hint = String;
}

impl Highlighter for EditorHelper<'_> {}
impl Helper for EditorHelper<'_> {}

pub(crate) fn run(mut shell: Shell, backend: Backend, runtime: Runtime) -> anyhow::Result<Exit> {
    let greeting = runtime.block_on(backend.describe())?;
    if !shell.screen.session.quiet() {
        writeln!(
            shell.screen.session.err,
            "{greeting}\nEnd a statement with a semicolon. HELP lists the commands, and Ctrl-D \
             leaves."
        )?;
    }
    let backend = RefCell::new(backend);
    let result = run_repl(&mut shell, &backend, &runtime);
    if let Backend::Direct(direct) = backend.into_inner() {
        direct.warn_of_unused_declarations(shell.screen.session);
    }
    runtime.shutdown_background();
    result
}

fn run_repl(
    shell: &mut Shell,
    backend: &RefCell<Backend>,
    runtime: &Runtime,
) -> anyhow::Result<Exit> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .max_history_size(MAX_ENTRIES)?
        .build();
    let memory = MemHistory::with_config(&config);
    let mut editor =
        Editor::with_history(config, memory).context("cannot read from the terminal")?;
    editor.set_helper(Some(EditorHelper { backend, runtime }));

    let mut history = Some(History::from_session(shell.screen.session));
    for entry in history.iter().flat_map(History::load) {
        editor.add_history_entry(entry)?;
    }

    while !shell.has_ended {
        let typed = match editor.readline(if shell.screen.is_ksql {
            "ksql> "
        } else {
            "sql> "
        }) {
            Ok(typed) => typed,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => break,
            Err(error) => return Err(error).context("cannot read from the terminal"),
        };

        if editor.add_history_entry(typed.trim())?
            && let Some(Err(error)) = history.as_ref().map(|history| history.add(typed.trim()))
        {
            shell
                .screen
                .warn(&format!("failed to save the shell history: {error}"))?;
            history = None;
        }

        let mut backend = backend.borrow_mut();
        runtime.block_on(shell.run(&mut backend, &typed, None))?;
    }

    Ok(Exit::SUCCESS)
}
