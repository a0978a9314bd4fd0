//! Checks of the source tree: dependencies between layers, file headers and stale files.

mod broker_configs;
mod manual;
mod monitoring;
mod platforms;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use ottla_node::dispatch::SERVED;

/// The layers of `docs/internals/architecture.md`: each one's name, its folders in `crates`, and
/// the other layers and single crates that it may use.
const LAYERS: &[(&str, &[&str], &[&str])] = &[
    ("Base", &["base", "core/client"], &[]),
    ("Broker", &["server"], &["Base"]),
    (
        "Formats",
        &["formats", "core/serdes"],
        &["wire", "security"],
    ),
    (
        "Tools",
        &["tools"],
        &["Base", "Formats", "log", "tiered-storage"],
    ),
    (
        "Services",
        &["registry", "connect", "core/streams", "sql", "console"],
        &["Base", "Formats", "cli"],
    ),
    (
        "Connectors",
        &["connectors"],
        &[
            "Base",
            "Formats",
            "connect-api",
            "connect-converters",
            "connect-transforms",
        ],
    ),
    (
        "API",
        &["broker", "client", "streams"],
        &["Base", "Formats", "node", "streams-core"],
    ),
    (
        "Testing",
        &["simulator"],
        &["Base", "log", "tiered-storage"],
    ),
];

/// Dependencies between layers that only one crate may have.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("console", "operations"),
    ("console", "record-tools"),
    ("sql-cli", "record-tools"),
    ("connect-start", "connector-mirror"),
];

/// Forbidden direct or transitive dependencies that the layers would allow. `*` matches a suffix.
const KEPT_APART: &[(&str, &[&str])] = &[
    // These crates must not do networking.
    ("log", &["security"]),
    ("coordinator", &["security"]),
    ("balance", &["security"]),
    ("data", &["security"]),
    ("generator", &["security"]),
    ("connect-api", &["security"]),
    ("sql-functions", &["security", "schema"]),
    ("controller", &["client-core", "replication"]),
    ("replication", &["controller", "coordinator"]),
    // A service's client must not link the server code.
    ("cli", &["service", "log"]),
    ("console", &["connect-core", "registry", "sql-server"]),
    ("sql*", &["connect-core", "connect-converters"]),
    ("streams*", &["cli", "log"]),
    // The console and the tools share the operations, so these know nothing of a command line.
    ("operations", &["cli"]),
    ("connector-*", &["connector-http"]),
];

/// Allowed dependencies within a crate: each module, and the other modules that it may use.
const MAY_USE: &[(&str, &[&str])] = &[
    ("base/wire/src/common", &[]),
    ("base/wire/src/protocol", &["common"]),
    ("server/log/src/storage", &[]),
    ("server/log/src/raft", &["storage"]),
    ("server/log/src/metadata", &["storage", "raft"]),
];

/// The maximum width of a line of prose in a comment.
const COMMENT_COLUMNS: usize = 100;

/// The attribute that leaves a test out of the default run. It is the only allowed way to do so.
const SLOW_ATTRIBUTE: &str = concat!("#[ign", "ore = \"slow\"]");

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn crates() -> PathBuf {
    root().join("crates")
}

/// The folder of each crate, by its name without `ottla-`.
static CRATES: LazyLock<BTreeMap<String, PathBuf>> = LazyLock::new(|| {
    let package = |manifest: PathBuf| {
        let text = std::fs::read_to_string(&manifest).expect("a readable manifest");
        let name = text
            .lines()
            .find_map(|line| line.strip_prefix("name = \"ottla-")?.strip_suffix('"'))
            .expect("a name with ottla-");
        (
            name.to_owned(),
            manifest.parent().expect("a folder").to_owned(),
        )
    };
    files_below(&crates(), "toml")
        .into_iter()
        .filter(|file| file.ends_with("Cargo.toml"))
        .map(package)
        .collect()
});

fn crate_names() -> BTreeSet<String> {
    CRATES.keys().cloned().collect()
}

fn files_below(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in
        std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
    {
        let path = entry.expect("a readable folder").path();
        if path.is_dir() {
            files.extend(files_below(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}

/// Returns the last path segment, such as `storage` for `log/src/storage`.
fn name(folder: &str) -> &str {
    folder.rsplit('/').next().unwrap_or(folder)
}

/// Returns the modules that `text` references through `crate::`.
fn used(text: &str) -> BTreeSet<&str> {
    text.split("crate::")
        .skip(1)
        .filter_map(|rest| {
            rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                .next()
        })
        .collect()
}

/// Returns the packages that a crate depends on in `Cargo.lock`, including dev-dependencies.
fn locked_dependencies(owner: &str) -> impl Iterator<Item = &'static str> {
    static LOCK: LazyLock<String> = LazyLock::new(|| {
        std::fs::read_to_string(root().join("Cargo.lock")).expect("the lock file")
    });

    let package = LOCK
        .split("[[package]]\n")
        .find(|package| package.starts_with(&format!("name = \"ottla-{owner}\"\n")));
    let lines = package
        .unwrap_or_else(|| panic!("crates/{owner} is not called ottla-{owner}"))
        .lines();
    lines.filter_map(|line| line.strip_prefix(" \"")?.split([' ', '"']).next())
}

/// Returns those of a crate's dependencies that are in the workspace.
fn dependencies(owner: &str) -> Vec<String> {
    locked_dependencies(owner)
        .filter(|name| name.starts_with("ottla") && *name != "ottla-test-features")
        .map(|name| name.trim_start_matches("ottla-").to_owned())
        .collect()
}

/// Returns the crates of the workspace that a crate depends on, directly or not.
fn needed_crates(owner: &str) -> BTreeSet<String> {
    let mut needed = BTreeSet::new();
    let mut unvisited = dependencies(owner);
    while let Some(used) = unvisited.pop() {
        if needed.insert(used.clone()) {
            unvisited.extend(dependencies(&used));
        }
    }
    needed
}

fn is_among(name: &str, patterns: &[&str]) -> bool {
    patterns.iter().any(|pattern| {
        pattern
            .strip_suffix('*')
            .map_or(name == *pattern, |start| name.starts_with(start))
    })
}

#[test]
fn crates_depend_only_on_lower_layers() {
    assert!(
        dependencies("client-core").contains(&"wire".to_owned()),
        "Cargo.lock has another format"
    );

    let layer_of = |name: &str| {
        let contains = |folder: &&str| CRATES[name].starts_with(crates().join(folder));
        LAYERS
            .iter()
            .find(|layer| layer.1.iter().any(contains))
            .unwrap_or_else(|| panic!("{name} is in no layer"))
    };

    for owner in crate_names() {
        let (own_layer, _, may_use) = layer_of(&owner);
        for used in dependencies(&owner) {
            let layer = layer_of(&used).0;
            let used = used.as_str();
            let is_allowed =
                layer == *own_layer || may_use.contains(&layer) || may_use.contains(&used);
            assert!(
                is_allowed || EXCEPTIONS.contains(&(&owner, used)),
                "{owner} may not use {used}"
            );
        }
    }
}

#[test]
fn every_crate_is_in_the_code_map() {
    let map = std::fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("the code map");
    for (name, folder) in &*CRATES {
        let path = folder.strip_prefix(crates()).expect("below the crates");
        assert!(
            path.starts_with("connectors") || map.contains(&format!("`{}`", path.display())),
            "add {name} to architecture.md"
        );
    }
}

/// Returns the lines of a manifest that declare third-party dependencies.
fn third_party_dependencies(manifest: &str) -> Vec<&str> {
    let tables = manifest
        .split("\n[")
        .filter_map(|table| table.split_once("]\n"));
    let dependency_tables =
        tables.filter(|(name, _)| name.ends_with("dependencies") && !name.starts_with("workspace"));

    let is_third_party =
        |line: &&str| !line.is_empty() && !is_among(line, &["#*", "ottla-*", "test-*"]);
    dependency_tables
        .flat_map(|(_, lines)| lines.lines())
        .filter(is_third_party)
        .collect()
}

#[test]
fn testing_one_crate_selects_the_same_features_as_testing_all() {
    let read_manifest =
        |folder: &Path| std::fs::read_to_string(folder.join("Cargo.toml")).expect("a manifest");
    let features_manifest = read_manifest(&root().join("tests/features"));
    let listed = third_party_dependencies(&features_manifest);
    assert!(
        listed.contains(&"bytes.workspace = true"),
        "the manifest has another format"
    );

    // The MongoDB connector is not a default member.
    let default_members = CRATES
        .values()
        .filter(|folder| !folder.ends_with("mongodb"));
    for folder in default_members.map(PathBuf::as_path).chain([root()]) {
        let manifest = read_manifest(folder);
        assert!(
            manifest.contains("test-features.workspace = true"),
            "{}: add test-features as a dev-dependency",
            folder.display()
        );

        for dependency in third_party_dependencies(&manifest) {
            let has_same_name =
                |line: &&&str| line.split(['.', ' ']).next() == dependency.split(['.', ' ']).next();
            let mut features = dependency.split('"').skip(1).step_by(2);
            let entry = listed.iter().find(has_same_name);
            let is_listed =
                entry.is_some_and(|line| features.all(|feature| line.contains(feature)));
            assert!(is_listed, "add `{dependency}` to tests/features/Cargo.toml");
        }
    }
}

#[test]
fn crates_that_are_kept_apart_do_not_reach_each_other() {
    for (owners, forbidden) in KEPT_APART {
        let owners: Vec<String> = crate_names()
            .into_iter()
            .filter(|name| is_among(name, &[owners]))
            .collect();
        assert!(!owners.is_empty(), "a row names no crate");
        for owner in owners {
            for used in needed_crates(&owner) {
                assert!(!is_among(&used, forbidden), "{owner} must not need {used}");
            }
        }
    }
}

#[test]
fn the_operations_do_not_need_clap() {
    let uses_clap = |owner: &str| locked_dependencies(owner).any(|name| name.starts_with("clap"));
    assert!(uses_clap("cli"), "Cargo.lock has another format");

    let needed = needed_crates("operations");
    for owner in needed.iter().map(String::as_str).chain(["operations"]) {
        assert!(!uses_clap(owner), "{owner} must not use clap");
    }
}

#[test]
fn modules_depend_only_on_lower_layers() {
    let mut wrong = Vec::new();
    for (folder, may_use) in MAY_USE {
        let module = name(folder);
        for file in files_below(&crates().join(folder), "rs") {
            let text = std::fs::read_to_string(&file).expect("a readable file");
            for used in used(&text) {
                if used != module
                    && MAY_USE.iter().any(|(known, _)| name(known) == used)
                    && !may_use.contains(&used)
                {
                    wrong.push(format!("{}: {module} may not use {used}", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_module_is_in_the_table_and_opens_with_its_purpose() {
    for owner in MAY_USE
        .iter()
        .filter_map(|(folder, _)| folder.split("/src/").next())
        .collect::<BTreeSet<_>>()
    {
        for entry in
            std::fs::read_dir(crates().join(owner).join("src")).expect("the sources are there")
        {
            let path = entry.expect("a readable folder").path();
            let folder = path
                .strip_prefix(crates())
                .expect("below the crates")
                .display()
                .to_string();
            assert!(
                !path.is_dir() || MAY_USE.iter().any(|(module, _)| *module == folder),
                "{folder} is not in the table"
            );
        }
    }

    for file in [root().join("src"), crates()]
        .iter()
        .flat_map(|folder| files_below(folder, "rs"))
    {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let generated = text.starts_with("// Generated by");
        let tests = file.ends_with("tests.rs");
        let launcher =
            file.ends_with("src/launcher.rs") || text == "include!(\"../launcher.rs\");\n";
        assert!(
            generated || tests || launcher || text.starts_with("//!"),
            "{} does not say what it is for",
            file.display()
        );
    }
}

#[test]
fn state_machines_use_no_system_clock_or_file_directly() {
    const CLOCKS: [&str; 4] = [
        "SystemTime::now",
        "Instant::now",
        "Timestamp::now",
        "ZonedDateTime::now",
    ];
    const FILES: [&str; 4] = ["std::fs::", "File::open", "File::create", "OpenOptions"];

    let mut wrong = Vec::new();
    let modules = MAY_USE
        .iter()
        .map(|(module, _)| *module)
        .filter(|module| module.starts_with("server"));

    for module in modules.chain([
        "server/controller",
        "server/coordinator",
        "server/replication",
        "base/balance",
    ]) {
        for file in files_below(&crates().join(module), "rs") {
            let path = file
                .strip_prefix(root())
                .expect("below the root")
                .display()
                .to_string();
            let is_test = ["test", "sim.rs", "/model/", "golden"]
                .iter()
                .any(|part| path.contains(part));
            if is_test || path.starts_with("crates/server/log/src/storage/fs") {
                continue;
            }

            let text = std::fs::read_to_string(&file).expect("a readable file");
            let code = text
                .split("#[cfg(test)]\nmod tests {")
                .next()
                .unwrap_or_default();
            let is_code =
                |line: &&str| !line.trim_start().starts_with("//") && *line != "use std::fs::File;";

            for line in code.lines().filter(is_code) {
                // Match whole names, so that `LogFile::open` does not count as `File::open`.
                let names = |banned: &str| {
                    line.match_indices(banned)
                        .any(|(at, _)| !line[..at].ends_with(char::is_alphanumeric))
                };
                if CLOCKS.iter().chain(&FILES).any(|banned| names(banned)) {
                    wrong.push(format!("{path}: {}", line.trim()));
                }
            }
        }
    }

    assert!(
        wrong.is_empty(),
        "use common::clock and storage::fs:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn the_docs_list_what_is_served() {
    let page =
        std::fs::read_to_string(root().join("docs/reference/differences.md")).expect("the page");
    let listed: Vec<&str> = page
        .split("| API | Versions |")
        .nth(1)
        .expect("the table")
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'))
        .collect();
    let mut served: Vec<String> = SERVED
        .iter()
        .map(|api| format!("| {} | {}-{} |", api.api.name(), api.min, api.max))
        .collect();
    // Brokers and controllers may each have a handler for an API.
    served.dedup();
    assert_eq!(listed, served);
}

#[test]
fn the_chart_has_the_version_of_the_program() {
    let path = root().join("packaging/helm/ottla/Chart.yaml");
    let chart = std::fs::read_to_string(path).expect("the chart");

    for key in ["version: ", "appVersion: "] {
        let version = chart.lines().find_map(|line| line.strip_prefix(key));
        assert_eq!(version, Some(env!("CARGO_PKG_VERSION")), "{key}");
    }
}

#[test]
fn no_launcher_gets_an_empty_test_program() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    for file in files_below(&root().join("src/bin"), "rs") {
        let name = file.file_stem().expect("a name").to_string_lossy();
        let entry =
            format!("[[bin]]\nname = \"{name}\"\ntest = false\nbench = false\ndoc = false\n");
        assert!(
            manifest.contains(&entry),
            "add this to Cargo.toml:\n{entry}"
        );
    }
}

#[test]
fn no_marker_of_unfinished_work_is_committed() {
    // The markers are split up so that this file does not match them.
    let markers = [
        ["TO", "DO"].concat(),
        ["FIX", "ME"].concat(),
        [" XX", "X "].concat(),
        ["#[ign", "ore"].concat(),
        ["to", "do!("].concat(),
    ];

    let mut found = Vec::new();
    for folder in ["src", "crates", "tests", "examples"] {
        for file in files_below(&root().join(folder), "rs") {
            let text = std::fs::read_to_string(&file).expect("a readable file");
            // One search of a file is much cheaper than a search of each line.
            for marker in markers
                .iter()
                .filter(|marker| text.contains(marker.as_str()))
            {
                for (number, line) in text.lines().enumerate() {
                    if line.contains(marker.as_str()) && line.trim() != SLOW_ATTRIBUTE {
                        found.push(format!("{}:{}: {line}", file.display(), number + 1));
                    }
                }
            }
        }
    }

    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn comments_are_wrapped() {
    // Tables, drawings and single long words may be wider.
    let is_prose = |line: &&str| {
        line.trim_start().starts_with("//")
            && !line.contains("//!  ")
            && !line.contains('|')
            && line.split_whitespace().count() > 2
    };
    let is_wide =
        |line: &&str| line.len() > COMMENT_COLUMNS && line.chars().count() > COMMENT_COLUMNS;

    let mut wrong = Vec::new();
    for file in files_below(&crates(), "rs") {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        if !text.starts_with("// Generated by") {
            let lines = text.lines().filter(is_wide).filter(is_prose);
            wrong.extend(lines.map(|line| format!("{}: {line}", file.display())));
        }
    }

    assert!(
        wrong.is_empty(),
        "wrap at {COMMENT_COLUMNS} columns:\n{}",
        wrong.join("\n")
    );
}
