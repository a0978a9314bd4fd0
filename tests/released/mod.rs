//! Tests that what earlier releases have stored still loads.
//!
//! `tests/released/` has a folder of samples and a file of tests for each release. `README.md` has
//! the version of each folder, and the steps to add a release.
//!
//! `cargo test` runs this module as part of `it`. The release check builds it as a standalone
//! package, and runs it against the packaged binaries.

mod client;
mod copy_files;
mod node;
mod release_14e39628;
mod release_3fbdede;
mod release_42313e92f;
mod release_69f1d82b;
mod release_a6ca858b;
mod release_b98e06e;
mod release_c0067251;

use std::path::{Path, PathBuf};

use tempfile::TempDir;
use test_support::call::call;
use test_support::files::{copy_dir, data_dir};

fn stored(path: &str) -> PathBuf {
    test_support::files::repository()
        .join("tests/released")
        .join(path)
}

/// Copies a stored directory. The copy is deleted when the returned `TempDir` is dropped.
fn copy_of(path: &str) -> (TempDir, PathBuf) {
    let (temporary, directory) = data_dir();
    copy_dir(&stored(path), &directory);
    (temporary, directory)
}

/// Each directory is opened twice: as the old release left it, and as the current build left it.
const OPENINGS: usize = 2;

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).expect("text")
}

async fn output_of(line: &str) -> String {
    let output = call(line).output().await;
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).expect("text")
}
