//! Finds the cases in files and folders. All files are read before the first case runs.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use ottla_sql_language::split;
use regex::Regex;

use crate::case::{Case, parse_records};
use crate::json::Getters;
use crate::outcome::{CaseStatus, Outcome, Summary};
use crate::schedule::{Job, TIME_LIMIT, run_all};
use crate::test_env::read_text;
use crate::{local, rest, script};

#[derive(Clone, Debug, Default)]
pub struct Options {
    /// A regular expression that a case's name must contain.
    pub filter: Option<String>,
    /// The path of the `ottla` binary. REST cases need it to run `serve --ephemeral`.
    pub program: Option<PathBuf>,
    /// Whether to load only `.sql` files from directories, like `run-ksql-test`.
    pub only_sql: bool,
}

/// Runs the test cases in `paths` and calls `report` for each, in file order. Blocks. Fails if a
/// file is unreadable or there is no case.
pub fn run(
    paths: &[PathBuf],
    options: &Options,
    report: &mut dyn FnMut(&Outcome),
) -> Result<Summary, String> {
    let filter = options.filter.as_deref().map(Regex::new).transpose();
    let filter = filter.map_err(|error| {
        format!(
            "the filter is not a regular expression: {}",
            last_line(&error.to_string())
        )
    })?;
    let mut files = Vec::new();
    let mut jobs = Vec::new();

    for path in paths {
        if path.is_dir() {
            collect_files(path, options, &mut HashSet::new(), &mut files)?
        } else {
            files.push((path.clone(), true))
        }
    }

    for (file, is_named) in files {
        jobs.extend(
            load_jobs(&file, is_named, options)
                .map_err(|reason| format!("cannot read {}: {reason}", file.display()))?,
        );
    }

    let found = jobs.len();
    jobs.retain(|job| {
        filter
            .as_ref()
            .is_none_or(|filter| filter.is_match(&job.name))
    });

    match (jobs.len(), found) {
        (_, 0) => Err(
            "there is no test case; give .json files with \"tests\", .sql files with --@test, or \
             their folders"
                .to_owned(),
        ),
        (0, _) => Err(format!("the filter matches none of the {found} cases")),
        _ => Ok(run_all(jobs, TIME_LIMIT, report)),
    }
}

/// Runs the one case of `ksql-test-runner`. An error means an unreadable file.
pub fn run_files(
    statements: &Path,
    inputs: Option<&Path>,
    outputs: &Path,
) -> Result<Outcome, String> {
    let read_error = |file: &Path, reason| format!("cannot read {}: {reason}", file.display());
    let read = |file: &Path, field: &str| {
        let json = read_text(file).and_then(|text| crate::json::parse_with_comments(&text));
        let found = json.and_then(|json| {
            json.get(field)
                .map_or(Err(format!("the field '{field}' is missing")), |_| {
                    parse_records(&json, field)
                })
        });
        found.map_err(|reason| read_error(file, reason))
    };

    let script = read_text(statements).map_err(|reason| read_error(statements, reason))?;
    let case = Case {
        statements: split(&script)
            .iter()
            .map(|piece| piece.text.to_owned())
            .collect(),
        inputs: inputs
            .map(|file| read(file, "inputs"))
            .transpose()?
            .unwrap_or_default(),
        outputs: read(outputs, "outputs")?,
        ..Case::default()
    };

    let mut result = Outcome {
        name: stem(statements),
        verdict: CaseStatus::Passed,
    };
    run_all(
        vec![Job::new(stem(statements), move || local::run(&case))],
        TIME_LIMIT,
        &mut |outcome| result = outcome.clone(),
    );
    Ok(result)
}

fn last_line(text: &str) -> &str {
    text.lines()
        .last()
        .unwrap_or_default()
        .trim_start_matches("error: ")
}

fn stem(file: &Path) -> String {
    file.file_stem()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn has_extension(file: &Path, extension: &str) -> bool {
    file.extension()
        .is_some_and(|own| own.eq_ignore_ascii_case(extension))
}

/// Appends the test files below `folder` in name order, each with false for "named by the user".
/// `seen` holds the canonical paths of visited directories, to detect symlink cycles.
fn collect_files(
    folder: &Path,
    options: &Options,
    seen: &mut HashSet<PathBuf>,
    files: &mut Vec<(PathBuf, bool)>,
) -> Result<(), String> {
    let failed = |error: std::io::Error| format!("cannot read {}: {error}", folder.display());
    if !seen.insert(folder.canonicalize().map_err(failed)?) {
        return Ok(());
    }

    let mut entries = folder
        .read_dir()
        .and_then(|entries| {
            entries
                .map(|entry| Ok(entry?.path()))
                .collect::<Result<Vec<_>, _>>()
        })
        .map_err(failed)?;

    entries.retain(|entry| {
        !entry
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    });
    entries.sort();

    for entry in entries {
        if entry.is_dir() {
            collect_files(&entry, options, seen, files)?;
        } else if has_extension(&entry, "sql")
            || (has_extension(&entry, "json") && !options.only_sql)
        {
            files.push((entry, false));
        }
    }

    Ok(())
}

/// Loads a file's cases. Having none is an error only if the user named the file explicitly.
fn load_jobs(file: &Path, is_named: bool, options: &Options) -> Result<Vec<Job>, String> {
    let text = read_text(file)?;
    if !has_extension(file, "json") {
        let tests = script::parse_tests(&stem(file), &text, file)?;
        return if tests.is_empty() && is_named {
            Err("it has no --@test: directive".to_owned())
        } else {
            Ok(tests)
        };
    }

    let json = crate::json::parse_with_comments(&text)?;
    if json.get("tests").is_none() && is_named {
        return Err("the field 'tests' is missing".to_owned());
    }

    let tests = json.list("tests")?;
    let is_rest = tests.iter().any(|test| {
        test.get("responses")
            .or(test.get("expectedError"))
            .is_some()
    });
    let mut jobs = Vec::new();

    for test in tests {
        for case in Case::expand_runs(&stem(file), test)? {
            let name = case.name.clone();
            let program = options.program.clone();
            jobs.push(match case.reason_to_skip() {
                Some(reason) => Job {
                    name,
                    work: Box::new(|| CaseStatus::Skipped(reason)),
                },
                None if is_rest => Job::new(name, move || rest::run(&case, program.as_deref())),
                None => Job::new(name, move || local::run(&case)),
            });
        }
    }

    Ok(jobs)
}
