//! Checks that only `base/sys` depends on the system, and for code that compiles on macOS but
//! misbehaves there. See `docs/start/install.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::{files_below, root};

/// The files and directories allowed to use Linux-only paths, each with its fallback behavior.
const MAY_NAME_LINUX_PATHS: &[(&str, &str)] = &[
    (
        "crates/base/resource-limits/src/limits.rs",
        "only the process's own limits count",
    ),
    (
        "crates/base/resource-limits/src/threads.rs",
        "there is no evidence against a job",
    ),
    (
        "crates/base/resource-limits/src/watcher.rs",
        "the watcher does not start",
    ),
    (
        "crates/base/security/src/http/progress.rs",
        "only writes to the socket count as progress",
    ),
    (
        "crates/connectors/file/src/sink.rs",
        "the test runs only on Linux",
    ),
    (
        "crates/base/sys/src/limits/unix.rs",
        "the test runs only on Linux",
    ),
    (
        "crates/base/sys/src/files/linux.rs",
        "the calling thread asks for the file's name",
    ),
    (
        "crates/server/log/src/storage/fs/faults.rs",
        "the tests use an ordinary temporary directory",
    ),
    (
        "crates/server/log/src/storage/log/tests/files.rs",
        "only Linux counts the descriptors",
    ),
    (
        "crates/server/node/src/metrics/scrape/node.rs",
        "the metrics are absent",
    ),
    (
        "crates/server/node/src/node/container/image.rs",
        "it runs in the image",
    ),
    (
        "crates/server/node/src/node/missing_disk/mounts.rs",
        "the mounts are unknown, and only a hard link is evidence",
    ),
    (
        "crates/server/replication/src/replicas/tests.rs",
        "the test runs only on Linux",
    ),
    (
        "crates/base/service/src/colocated/child.rs",
        "only Linux takes these steps",
    ),
    ("crates/simulator", "it is built only for Linux"),
    (
        "crates/sql/topics/src/confinement.rs",
        "only time limits the temporary files of a query in the console",
    ),
    (
        "crates/tools/commands/src/environment/volumes.rs",
        "it runs in the image",
    ),
    (
        "crates/tools/admin-tools/src/server/processes.rs",
        "ps lists the processes",
    ),
    (
        "crates/base/sys/src/process/unix.rs",
        "the OOM score stays as it is",
    ),
    (
        "tests/it/broker/hung_disks.rs",
        "the test runs only on Linux",
    ),
    ("tests/it/broker/start.rs", "the test runs only on Linux"),
    (
        "tests/it/services/processes.rs",
        "the tests run only on Linux",
    ),
    (
        "tests/it/tools/recognition.rs",
        "those tests run only on Linux",
    ),
    (
        "tests/support/broker.rs",
        "only tests for Linux call these functions",
    ),
];

/// The files allowed to call `current_exe`, which on macOS can return a tool's symlink.
const MAY_CALL_CURRENT_EXE: &[(&str, &str)] = &[
    ("crates/simulator", "it is built only for Linux"),
    (
        "crates/tools/commands/src/quickstart",
        "it was started as ottla",
    ),
    (
        "crates/base/sys/src/process/mod.rs",
        "it follows the link, and all others call it",
    ),
];

/// Asserts that exactly the files in `list` have content that satisfies `is_found`.
fn assert_only_listed(
    list: &[(&str, &str)],
    folders: &[&str],
    is_found: impl Fn(&str) -> bool,
    advice: &str,
) {
    let mut unused = BTreeSet::from_iter(list.iter().map(|(place, _)| *place));
    let mut unlisted = Vec::new();
    for file in folders
        .iter()
        .flat_map(|folder| files_below(&root().join(folder), "rs"))
    {
        let path = file.strip_prefix(root()).expect("below the root");
        if !path.ends_with("tidy/platforms.rs")
            && is_found(&std::fs::read_to_string(&file).expect("a readable file"))
        {
            match list.iter().find(|(place, _)| path.starts_with(place)) {
                Some((place, _)) => _ = unused.remove(place),
                None => unlisted.push(path.to_owned()),
            }
        }
    }
    assert!(unlisted.is_empty(), "{unlisted:?}: {advice}");
    assert!(unused.is_empty(), "take {unused:?} off the list");
}

#[test]
fn only_listed_files_name_paths_of_linux() {
    let is_found = |text: &str| {
        [
            "\"/proc\"",
            "\"/proc/",
            "\"/sys/",
            "\"/dev/shm",
            "\"/dev/full",
        ]
        .iter()
        .any(|path| text.contains(path))
    };
    let folders = ["src", "crates", "tests", "examples", "benches"];
    assert_only_listed(
        MAY_NAME_LINUX_PATHS,
        &folders,
        is_found,
        "macOS lacks this path; give it a fallback, and add the file to the list",
    );
}

#[test]
fn only_listed_files_call_current_exe() {
    let is_found = |text: &str| {
        text.split("#[cfg(test)]\nmod tests {")
            .next()
            .is_some_and(|code| code.contains("current_exe()"))
    };
    assert_only_listed(
        MAY_CALL_CURRENT_EXE,
        &["src", "crates"],
        is_found,
        "call ottla_sys::process::executable_path",
    );
}

/// Windows denies such a lock, and Wine does not, so no scenario notices it.
#[test]
fn no_file_is_locked_that_is_open_only_for_appending() {
    let is_found = |text: &str| {
        let is_append_only = |statement: &str| {
            statement.contains(".append(true)") && !statement.contains(".read(true)")
        };
        text.split(';').any(is_append_only) && text.contains("lock.lock()")
    };
    assert_only_listed(&[], &["src", "crates"], is_found, "add .read(true)");
}

#[test]
fn a_mac_can_check_out_every_file() {
    let mut folders = Vec::from(
        [
            "src",
            "crates",
            "tests",
            "examples",
            "docs",
            "man",
            "completions",
        ]
        .map(|name| root().join(name)),
    );

    while let Some(folder) = folders.pop() {
        let mut seen = BTreeMap::new();
        for entry in std::fs::read_dir(folder)
            .expect("a readable folder")
            .map(|entry| entry.expect("a readable folder"))
        {
            let twin = seen.insert(entry.file_name().to_ascii_lowercase(), entry.path());
            assert_eq!(
                twin,
                None,
                "{} differs from it only in case",
                entry.path().display()
            );
            folders.extend(
                entry
                    .file_type()
                    .is_ok_and(|found| found.is_dir())
                    .then(|| entry.path()),
            );
        }
    }
}

/// The libraries that call one system directly.
const SYSTEM_LIBRARIES: [&str; 6] = [
    "libc",
    "nix",
    "rustix",
    "signal_hook",
    "winapi",
    "windows_sys",
];

/// Returns the first name of a system's own interface in `source`, outside its module of tests.
fn find_system_interface(source: &str) -> Option<&str> {
    let code = source.split("mod tests {").next().unwrap_or(source);
    let outside_strings = code.lines().flat_map(|line| {
        let line = line.split_once("//").map_or(line, |(code, _comment)| code);
        line.split('"').step_by(2)
    });
    let words = outside_strings
        .flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'));

    let mut previous = "";
    for word in words.filter(|word| !word.is_empty()) {
        match (previous, word) {
            ("std", "os") | ("os" | "net" | "signal", "unix" | "windows" | "fd") => {
                return Some(word);
            }
            _ if word == "SignalKind" || SYSTEM_LIBRARIES.contains(&word) => return Some(word),
            _ => previous = word,
        }
    }
    None
}

#[test]
fn system_interfaces_are_found_in_code_only() {
    for (source, found) in [
        ("use std::os::fd::AsFd;", Some("os")),
        ("use std::{fs, os::unix::fs::FileExt};", Some("unix")),
        ("use tokio::signal::unix::signal;", Some("unix")),
        ("fn f() { rustix::process::getpid(); }", Some("rustix")),
        ("// libc\nconst A: &str = \"std::os\";", None),
        ("#[cfg(unix)]\nfn f() {}", None),
        ("#[cfg(test)]\nmod tests { use libc; }", None),
    ] {
        assert_eq!(find_system_interface(source), found, "{source}");
    }
}

#[test]
fn only_the_platform_layer_names_the_interfaces_of_a_system() {
    let is_exempt = |path: &str| {
        let is_test = path.contains("/tests/") || path.ends_with("tests.rs");
        let is_simulator = path.starts_with("crates/simulator/") || path.ends_with("fs/faults.rs");
        is_test || is_simulator || path.starts_with("crates/base/sys/")
    };
    let read_all = |extension| {
        // The examples are applications, which cannot use the platform layer.
        let folders = ["src", "crates"].map(|folder| root().join(folder));
        let files = folders
            .iter()
            .flat_map(|folder| files_below(folder, extension));
        let read = |file: std::path::PathBuf| {
            let path = file.strip_prefix(root()).expect("below the root");
            let text = std::fs::read_to_string(&file).expect("a readable file");
            (path.display().to_string(), text)
        };
        Vec::from_iter(files.map(read).filter(|(path, _)| !is_exempt(path)))
    };

    let mut wrong = Vec::new();
    for (path, source) in read_all("rs") {
        wrong.extend(find_system_interface(&source).map(|name| format!("{path}: {name}")));
    }
    for (path, manifest) in read_all("toml") {
        let mut is_for_tests = false;
        for line in manifest.lines() {
            if line.starts_with('[') {
                is_for_tests = line.contains("dev-dependencies");
            }

            let name = line
                .split(['.', ' '])
                .next()
                .unwrap_or(line)
                .replace('-', "_");
            if !is_for_tests && SYSTEM_LIBRARIES.contains(&name.as_str()) {
                wrong.push(format!("{path}: {name}"));
            }
        }
    }

    assert!(wrong.is_empty(), "add a function to base/sys: {wrong:#?}");
}
