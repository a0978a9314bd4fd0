//! Checks of the source tree: dependencies between layers, file headers, wording and stale files.

mod broker_configs;
mod code;
mod imports;
mod manual;
mod monitoring;
mod platforms;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use ottla_node::dispatch::SERVED;
use ottla_wire::common::loggers;

/// The layers of `docs/internals/architecture.md`: each one's name, its folders in `crates`, and
/// the other layers and single crates that it may use.
const LAYERS: &[(&str, &[&str], &[&str])] = &[
    ("Base", &["base", "client"], &[]),
    ("Broker", &["server", "broker"], &["Base"]),
    ("Formats", &["formats"], &["wire", "security"]),
    (
        "Tools",
        &["tools"],
        &["Base", "Formats", "log", "tiered-storage"],
    ),
    (
        "Services",
        &["registry", "connect", "streams", "sql", "console"],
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
        "Testing",
        &["simulator"],
        &["Base", "log", "tiered-storage"],
    ),
];

/// Dependencies between layers that only one crate may have.
const EXCEPTIONS: &[(&str, &str)] = &[
    ("console", "tools"),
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
    ("controller", &["client", "replication"]),
    ("replication", &["controller", "coordinator"]),
    // A service's client must not link the server code.
    ("cli", &["service", "log"]),
    ("console", &["connect-core", "registry", "sql-server"]),
    ("sql*", &["connect-core", "connect-converters"]),
    ("streams", &["cli", "log"]),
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

/// Words that names and comments must not contain, each with the usual term.
const VOCABULARY: &[(&str, &str)] = &[
    ("ailment", "fault"),
    ("anew", "again"),
    ("arrears", "backlog"),
    ("deed", "change"),
    ("desk", "registry"),
    ("fate", "outcome"),
    ("leash", "cancellation guard"),
    ("mend", "repair"),
    ("papers", "credentials"),
    ("patience", "timeout"),
    ("rehearsal", "dry run"),
    ("surroundings", "context"),
    ("upkeep", "reconciliation"),
    ("whoever", "the name of the actor"),
    ("workshop", "context"),
];

/// The maximum width of a line of prose in a comment.
const COMMENT_COLUMNS: usize = 100;

/// The attribute that leaves a test out of the default run. It is the only allowed way to do so.
const SLOW_ATTRIBUTE: &str = concat!("#[ign", "ore = \"slow\"]");

/// The largest share of the tests that may be marked as slow.
const MAX_SLOW_PERCENT: usize = 5;

/// The size at which a crate must be split, in names, keywords and numbers, including its tests.
const MAX_WORDS_IN_A_CRATE: usize = 141_000;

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

fn sources(owner: &str) -> PathBuf {
    CRATES[owner].join("src")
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

/// Returns a crate's workspace dependencies from `Cargo.lock`, including dev-dependencies.
fn dependencies(owner: &str) -> Vec<String> {
    let lock = std::fs::read_to_string(root().join("Cargo.lock")).expect("the lock file");
    let package = lock
        .split("[[package]]\n")
        .find(|package| package.starts_with(&format!("name = \"ottla-{owner}\"\n")));
    let lines = package
        .unwrap_or_else(|| panic!("crates/{owner} is not called ottla-{owner}"))
        .lines();
    let names = lines.filter_map(|line| line.strip_prefix(" \"")?.strip_suffix("\","));
    names
        .filter(|name| name.starts_with("ottla") && *name != "ottla-test-features")
        .map(|name| name.trim_start_matches("ottla-").to_owned())
        .collect()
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
        dependencies("client").contains(&"wire".to_owned()),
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
fn every_crate_is_in_the_code_map_and_within_the_size_limit() {
    let map = std::fs::read_to_string(root().join("docs/internals/architecture.md"))
        .expect("the code map");
    for (name, folder) in &*CRATES {
        let path = folder.strip_prefix(crates()).expect("below the crates");
        assert!(
            path.starts_with("connectors") || map.contains(&format!("`{}`", path.display())),
            "add {name} to architecture.md"
        );
        let texts = files_below(folder, "rs")
            .into_iter()
            .map(|file| std::fs::read_to_string(file).expect("a readable file"));
        let hand_written = texts.filter(|text| !text.starts_with("// Generated by"));
        let words: usize = hand_written.map(|text| code::count_words(&text)).sum();
        assert!(
            words <= MAX_WORDS_IN_A_CRATE,
            "{name} has {words} words of code; split it by job"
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
            let mut unvisited = dependencies(&owner);
            let mut needed = BTreeSet::new();
            while let Some(used) = unvisited.pop() {
                assert!(!is_among(&used, forbidden), "{owner} must not need {used}");
                if needed.insert(used.clone()) {
                    unvisited.extend(dependencies(&used));
                }
            }
        }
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
fn every_crate_opens_with_what_it_does() {
    for owner in crate_names() {
        let text = std::fs::read_to_string(sources(&owner).join("lib.rs")).expect("a library");
        assert!(
            !text.starts_with("//! This crate") && !text.starts_with("//! It "),
            "{owner} does not begin with its job"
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
fn every_module_has_a_logger_whose_level_users_can_set() {
    // The simulator is not part of the product.
    for owner in crate_names().iter().filter(|owner| *owner != "simulator") {
        for file in files_below(&sources(owner), "rs")
            .iter()
            .filter(|file| !file.ends_with("lib.rs"))
        {
            let text = std::fs::read_to_string(file).expect("a readable file");
            if !text.contains("tracing::") || text.contains("target: LOGGER") {
                continue;
            }

            let module = file
                .strip_prefix(sources(owner))
                .expect("below the sources")
                .with_extension("")
                .display()
                .to_string();
            let path = format!(
                "ottla_{}::{}",
                owner.replace('-', "_"),
                module.trim_end_matches("/mod").replace('/', "::")
            );
            let logger = loggers::logger_name(&path);
            let is_selected = loggers::with_module_paths(&logger)
                .split(',')
                .any(|selected| selected == path);
            assert!(
                logger.starts_with("ottla::") && is_selected,
                "add {path} to crates/base/wire/src/common/loggers.rs"
            );
        }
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
fn few_tests_are_marked_as_slow() {
    let mut tests = 0_usize;
    let mut slow = 0_usize;
    for folder in ["src", "crates", "tests"] {
        for file in files_below(&root().join(folder), "rs") {
            let text = std::fs::read_to_string(&file).expect("a readable file");
            for line in text.lines().map(str::trim_ascii_start) {
                if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
                    tests += 1;
                } else if line == SLOW_ATTRIBUTE {
                    slow += 1;
                }
            }
        }
    }
    assert!(
        slow * 100 <= tests * MAX_SLOW_PERCENT,
        "{slow} of {tests} tests are marked as slow, which is more than {MAX_SLOW_PERCENT} %; \
         make some of them cheaper"
    );
}

/// The allowed import cycles: the crate, the files or directories involved, and the reason.
const CYCLES: &[(&str, &[&str], &str)] = &[
    (
        "log",
        &[
            "storage/loader",
            "storage/log",
            "storage/producer_state",
            "storage/segment",
            "storage/validator",
        ],
        "the log defines the types that its parts share",
    ),
    (
        "log",
        &["raft/election", "raft/engine", "raft/fetching"],
        "the methods of one engine are in files by their subject",
    ),
    (
        "data",
        &["schema", "value"],
        "a schema has a default value, and a struct has a schema",
    ),
    (
        "java",
        &["json/members", "json/tree"],
        "an object has values, and a value may be an object",
    ),
    (
        "coordinator",
        &["group"],
        "one state machine: each kind of group can become another",
    ),
    (
        "sql-language",
        &["parser", "standard/parser"],
        "a grammar is recursive, and the two grammars share one cursor and the rules for types",
    ),
    (
        "wire",
        &["protocol/api_key", "protocol/codec"],
        "the versions of an API are a range that the codec defines",
    ),
    (
        "wire",
        &["protocol/batch"],
        "a batch is its header, and its records, and the view of both",
    ),
];

#[test]
fn only_the_listed_files_import_each_other() {
    let mut known = vec![false; CYCLES.len()];
    let mut new = Vec::new();
    for owner in crate_names() {
        let src = sources(&owner);
        for cycle in imports::cycles(&src, &files_below(&src, "rs")) {
            let is_in = |file: &String, place: &&str| {
                file.strip_prefix(*place)
                    .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
            };
            let entry = CYCLES.iter().position(|(known_in, places, _)| {
                *known_in == owner
                    && cycle
                        .iter()
                        .all(|file| places.iter().any(|place| is_in(file, place)))
            });

            match entry {
                Some(entry) => known[entry] = true,
                None => new.push(format!("{}: {}", src.display(), cycle.join(" "))),
            }
        }
    }

    assert!(
        new.is_empty(),
        "these files import each other, if only by way of others; move what they share to a file \
         below them:\n{}",
        new.join("\n")
    );

    let gone = CYCLES
        .iter()
        .zip(known)
        .filter(|(_, known)| !known)
        .map(|((owner, places, _), _)| format!("{owner}: {}", places.join(" ")));
    assert_eq!(
        gone.collect::<Vec<_>>(),
        [""; 0],
        "these cycles are gone; take them off the list"
    );
}

#[test]
fn a_cycle_is_found_however_files_name_each_other() {
    let cycles = |files: &[(&str, &str)]| {
        let folder = tempfile::tempdir().expect("a directory");
        let paths: Vec<PathBuf> = files
            .iter()
            .map(|(name, _)| folder.path().join(name))
            .collect();
        for (path, (_, text)) in paths.iter().zip(files) {
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("a directory");
            std::fs::write(path, text).expect("written");
        }
        imports::cycles(folder.path(), &paths)
    };

    let b = ("b.rs", "use crate::a::A;");
    assert_eq!(
        cycles(&[("a.rs", "use super::b::{self, B};"), b]),
        [["a", "b"]]
    );
    assert_eq!(
        cycles(&[("a.rs", "fn a() { crate::b::b() }"), b]),
        [["a", "b"]]
    );
    assert_eq!(
        cycles(&[
            ("a.rs", "use super::c::B;"),
            b,
            ("c.rs", "pub use crate::b::B;")
        ]),
        [["a", "b"]],
        "through a re-export"
    );

    let by_macro = (
        "a.rs",
        "use crate::all; macro_rules! call { ($one:ident) => { all::$one::run() } }",
    );
    assert_eq!(
        cycles(&[
            by_macro,
            ("all/mod.rs", ""),
            ("all/b.rs", "use crate::a::A;")
        ]),
        [["a", "all/b"]],
        "through a macro"
    );

    let none: [[&str; 0]; 0] = [];
    assert_eq!(
        cycles(&[
            (
                "a.rs",
                "// crate::b\n#[cfg(test)]\nmod tests { use crate::b; }"
            ),
            b
        ]),
        none,
        "comments and tests do not count"
    );
    assert_eq!(
        cycles(&[("a/mod.rs", "use self::b::B;"), ("a/b.rs", "use super::A;")]),
        none,
        "a module and its parts are one"
    );
}

/// Returns the words of more than three letters, also inside `snake_case` and `CamelCase` names.
fn words(text: &str) -> impl Iterator<Item = &[u8]> {
    let bytes = text.as_bytes();
    let mut end = 0;

    // Iterator adapters are several times slower than these loops in an unoptimized build.
    std::iter::from_fn(move || {
        while end < bytes.len() {
            let start = end;
            end += 1;
            while end < bytes.len()
                && matches!(
                    (bytes[end - 1], bytes[end]),
                    (b'a'..=b'z' | b'A'..=b'Z', b'a'..=b'z') | (b'A'..=b'Z', b'A'..=b'Z')
                )
            {
                end += 1;
            }
            if end - start > 3 {
                return Some(&bytes[start..end]);
            }
        }
        None
    })
}

#[test]
fn names_and_comments_use_the_usual_terms() {
    // An index by first letter and length rules out most words without a comparison.
    let bucket = |word: &[u8]| usize::from(word[0] % 32) * 32 + word.len() % 32;
    let mut forbidden: Vec<Vec<(String, &str, &str)>> = vec![Vec::new(); 32 * 32];
    for &(word, term) in VOCABULARY {
        for suffix in ["", "s", "ed"] {
            let form = format!("{word}{suffix}");
            let index = bucket(form.as_bytes());
            forbidden[index].push((form, word, term));
        }
    }

    let mut wrong = Vec::new();
    for file in files_below(&crates(), "rs") {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        if text.starts_with("// Generated by") {
            continue;
        }

        // Skip string literals, because released output must not change.
        let outside_literals = code::tokens(&text).filter(|(kind, _)| *kind != code::Kind::Literal);
        let mut found = BTreeSet::new();
        for (_, token) in outside_literals {
            for used in words(token) {
                for (form, word, term) in &forbidden[bucket(used)] {
                    if used.eq_ignore_ascii_case(form.as_bytes()) {
                        found.insert((*word, *term));
                    }
                }
            }
        }

        for (word, term) in found {
            wrong.push(format!("{}: write {term}, not {word}", file.display()));
        }

        // Tables, drawings and single long words may be wider.
        let is_prose = |line: &&str| {
            line.trim_start().starts_with("//")
                && !line.contains("//!  ")
                && !line.contains('|')
                && line.split_whitespace().count() > 2
        };

        for line in text
            .lines()
            .filter(|line| line.len() > COMMENT_COLUMNS && line.chars().count() > COMMENT_COLUMNS)
            .filter(is_prose)
        {
            wrong.push(format!("{}: wrap at 100 columns: {line}", file.display()));
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
