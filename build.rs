//! Finds the commit that `ottla --version` prints, and passes it on as `OTTLA_COMMIT`. The variable
//! is empty if the source does not say where it comes from. `tests/packaging/test_commit.py` tries
//! each kind of source. The script also chooses how the programs are linked.

use std::path::Path;
use std::process::Command;

/// `git archive` replaces this placeholder with the commit hash (see `.gitattributes`).
const ARCHIVED: &str = "$Format:%H$";

/// Runs git on the repository rooted at this package. By default git would also search parent
/// directories and the environment, and might find another project's repository.
fn git(words: &[&str]) -> Option<String> {
    let output = Command::new("git")
        .arg("--git-dir=.git")
        .args(words)
        .env_remove("GIT_COMMON_DIR")
        .output()
        .ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim_end().to_owned())
}

/// Makes cargo run this script again when HEAD moves. Cargo treats a missing file as changed, so
/// only paths that exist are named.
fn watch_head() -> Option<()> {
    let own = git(&["rev-parse", "--git-dir"])?;
    let common = git(&["rev-parse", "--git-common-dir"])?;
    let own = Path::new(&own);
    let common = Path::new(&common);
    let mut paths = vec![
        own.join("HEAD"),
        own.join("reftable"),
        common.join("reftable"),
    ];

    if let Some(branch) = git(&["symbolic-ref", "--quiet", "HEAD"]) {
        // A packed ref has no file, so watch the directory in which the next commit creates it.
        paths.extend(
            common
                .join(branch)
                .ancestors()
                .find(|path| path.exists())
                .map(Path::to_owned),
        );
    }

    for path in paths.iter().filter(|path| path.exists()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }

    Some(())
}

fn commit() -> Option<String> {
    if !ARCHIVED.starts_with('$') {
        return Some(ARCHIVED.to_owned());
    }
    watch_head()?;
    git(&["rev-parse", "--verify", "--quiet", "HEAD"])
}

/// Links the debug program at a fixed address. Otherwise the loader applies 850,000 relocations at
/// every start, and the tests start it thousands of times. Optimized programs stay
/// position-independent, which ASLR needs.
fn link_debug_program_without_pie() {
    let variable = |name: &str| std::env::var(name).unwrap_or_default();
    let is_static = variable("CARGO_CFG_TARGET_FEATURE").contains("crt-static");
    if variable("PROFILE") == "debug" && variable("TARGET").ends_with("-linux-gnu") && !is_static {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}

/// Gives the main thread the 8 MiB of stack that it has on Linux. Windows would give it 1 MiB.
fn enlarge_stack_on_windows() {
    let target = std::env::var("TARGET").unwrap_or_default();
    if target.ends_with("-windows-msvc") {
        println!("cargo::rustc-link-arg-bins=/STACK:8388608");
    } else if target.contains("-windows-") {
        println!("cargo::rustc-link-arg-bins=-Wl,--stack,8388608");
    }
}

fn main() {
    // Without a `rerun-if-changed` line, cargo would rebuild after any file change.
    println!("cargo::rerun-if-changed=build.rs");
    link_debug_program_without_pie();
    enlarge_stack_on_windows();
    println!(
        "cargo::rustc-env=OTTLA_COMMIT={:.12}",
        commit().unwrap_or_default()
    );
}
