//! Runs test cases of ottla's SQL. These are the declarations.

/// Runs the cases of files and folders, and tells `report` of each in the order of the files. It blocks, and must not
/// be called on a thread of Tokio's. An error means an unreadable file or no case: print it, and exit with 2.
pub fn run(paths: &[PathBuf], options: &Options, report: &mut dyn FnMut(&Outcome)) -> Result<Summary, String>;

/// Runs the one case of `ksql-test-runner`. An error means an unreadable file.
pub fn run_files(statements: &Path, inputs: Option<&Path>, outputs: &Path) -> Result<Outcome, String>;

#[derive(Default)]
pub struct Options {
    /// A regular expression that a case's name must contain.
    pub filter: Option<String>,
    /// The program `ottla`, which REST cases start as `serve --ephemeral`. Without it they fail.
    pub program: Option<PathBuf>,
    /// Folders give only their `.sql` files, as for `run-ksql-test`.
    pub only_sql: bool,
}

/// Prints `PASS NAME`, `FAIL NAME: reason` or `SKIP NAME: reason`, on one line and inert. `to_json()` is for `--output json`.
pub struct Outcome { pub name: String, pub verdict: Verdict }
pub enum Verdict { Passed, Failed(String), Skipped(String) }

/// Prints `N passed, N failed, N skipped`. `to_json()` is for `--output json`.
pub struct Summary { pub passed: usize, pub failed: usize, pub skipped: usize }
