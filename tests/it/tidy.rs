//! What the house promises of itself: who may use whom, and that nothing stale or left over is committed.

mod broker_configs;
mod imports;
mod manual;
mod platforms;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ottla::broker::dispatch::SERVED;
use ottla::common::loggers;

/// The parts of `docs/internals/architecture.md`: each one's name, its crates, and the other parts and
/// single crates that they may use. A `*` stands for any ending.
const PARTS: &[(&str, &[&str], &[&str])] = &[
    ("Base", &["wire", "kerberos", "security", "client", "service", "budget", "bucket", "balance"], &[]),
    ("Broker", &["log", "remote", "coordinator", "node", "broker"], &["Base"]),
    ("Formats", &["java", "schema", "data", "serdes", "generator"], &["wire", "security"]),
    ("Tools", &["cli", "tools", "record-tools"], &["Base", "Formats", "log", "remote"]),
    ("Services", &["registry", "connect", "connect-*", "streams", "sql*", "console"], &["Base", "Formats", "cli"]),
    ("Connectors", &["connector-*"], &["Base", "Formats", "connect-api", "connect-converters", "connect-transforms"]),
    ("Simulator", &["simulator"], &["Base", "log", "remote"]),
];

/// Dependencies between parts that only one crate may have.
const EXCEPTIONS: &[(&str, &str)] = &[("console", "tools"), ("console", "record-tools"), ("connect-start", "connector-mirror")];

/// Crates, and those that they must not need, directly or not, although their parts allow it.
const KEPT_APART: &[(&str, &[&str])] = &[
    // These open no socket.
    ("log", &["security"]),
    ("coordinator", &["security"]),
    ("balance", &["security"]),
    ("data", &["security"]),
    ("generator", &["security"]),
    ("connect-api", &["security"]),
    ("sql-functions", &["security", "schema"]),
    // A client of a service does not link its server.
    ("cli", &["service", "log"]),
    ("console", &["connect", "registry", "sql-server"]),
    ("sql*", &["connect", "connect-converters"]),
    ("streams", &["cli", "log"]),
    ("connector-*", &["connector-http"]),
];

/// A module of a crate that has several, and the modules it may use besides itself.
const MAY_USE: &[(&str, &[&str])] = &[
    ("wire/src/common", &[]),
    ("wire/src/protocol", &["common"]),
    ("log/src/storage", &["common", "protocol"]),
    ("log/src/raft", &["common", "protocol", "storage"]),
    ("log/src/metadata", &["common", "protocol", "storage", "raft"]),
    ("node/src/replication", &["common", "protocol", "storage", "metadata", "client"]),
    ("node/src/controller", &["common", "protocol", "metadata"]),
    ("node/src/broker", &["common", "protocol", "storage", "raft", "metadata", "client", "replication", "controller"]),
];

/// Folders in `crates` whose comments are not checked for plain English. Remove a folder once its comments are rewritten.
const NOT_REWRITTEN: &[&str] = &["log/src/raft"];

/// What a plain comment does not contain, and what it says instead.
const NOT_PLAIN: &[(&str, &str)] = &[
    ("anew ", "again"),
    ("at hand ", "current"),
    ("gives how many", "Returns the number of"),
    ("in vain", "without success"),
    ("whoever", "the name of the actor"),
    ("? ", "a statement, such as \"Returns whether\""),
];

/// The width at which the check complains. Comments are wrapped at 100 columns, because prose in long lines is hard to read.
const COMMENT_COLUMNS: usize = 110;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn crates() -> PathBuf {
    root().join("crates")
}

/// Returns the names of the crates, without `ottla-`.
fn crate_names() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for (folder, prefix) in [(crates(), ""), (crates().join("connectors"), "connector-")] {
        let entries = std::fs::read_dir(folder).expect("the crates").map(|entry| entry.expect("a readable folder"));
        let packages = entries.filter(|entry| entry.path().join("Cargo.toml").exists());
        names.extend(packages.map(|entry| format!("{prefix}{}", entry.file_name().display())));
    }
    names
}

fn sources(owner: &str) -> PathBuf {
    crates().join(owner.replace("connector-", "connectors/")).join("src")
}

fn files_below(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display())) {
        let path = entry.expect("a readable folder").path();
        if path.is_dir() {
            files.extend(files_below(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}

/// `storage` for `log/src/storage`.
fn name(folder: &str) -> &str {
    folder.rsplit('/').next().unwrap_or(folder)
}

/// The modules named after `crate::` in a text.
fn used(text: &str) -> BTreeSet<&str> {
    text.split("crate::").skip(1).filter_map(|rest| rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next()).collect()
}

/// Returns the crates of the workspace on which a crate or its tests depend, as `Cargo.lock` records it.
fn dependencies(owner: &str) -> Vec<String> {
    let lock = std::fs::read_to_string(root().join("Cargo.lock")).expect("the lock file");
    let package = lock.split("[[package]]\n").find(|package| package.starts_with(&format!("name = \"ottla-{owner}\"\n")));
    let lines = package.unwrap_or_else(|| panic!("crates/{owner} is not called ottla-{owner}")).lines();
    let names = lines.filter_map(|line| line.strip_prefix(" \"")?.strip_suffix("\","));
    names.filter(|name| name.starts_with("ottla")).map(|name| name.trim_start_matches("ottla-").to_owned()).collect()
}

fn is_among(name: &str, patterns: &[&str]) -> bool {
    patterns.iter().any(|pattern| pattern.strip_suffix('*').map_or(name == *pattern, |start| name.starts_with(start)))
}

#[test]
fn crates_use_only_what_stands_below_them() {
    assert!(dependencies("client").contains(&"wire".to_owned()), "Cargo.lock has another format");
    let part_of = |name: &str| PARTS.iter().find(|part| is_among(name, part.1)).unwrap_or_else(|| panic!("{name} is in no part"));
    for owner in crate_names() {
        let (own_part, _, may_use) = part_of(&owner);
        for used in dependencies(&owner) {
            let (part, used) = (part_of(&used).0, used.as_str());
            let is_allowed = part == *own_part || may_use.contains(&part) || may_use.contains(&used);
            assert!(is_allowed || EXCEPTIONS.contains(&(&owner, used)), "{owner} may not use {used}");
        }
    }
}

#[test]
fn crates_that_are_kept_apart_do_not_reach_each_other() {
    for (owners, forbidden) in KEPT_APART {
        let owners: Vec<String> = crate_names().into_iter().filter(|name| is_among(name, &[owners])).collect();
        assert!(!owners.is_empty(), "a row names no crate");
        for owner in owners {
            let (mut unvisited, mut needed) = (dependencies(&owner), BTreeSet::new());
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
fn modules_use_only_what_stands_below_them() {
    let mut wrong = Vec::new();
    for (folder, may_use) in MAY_USE {
        let module = name(folder);
        for file in files_below(&crates().join(folder), "rs") {
            let text = std::fs::read_to_string(&file).expect("a readable file");
            for used in used(&text) {
                if used != module && MAY_USE.iter().any(|(known, _)| name(known) == used) && !may_use.contains(&used) {
                    wrong.push(format!("{}: {module} may not use {used}", file.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_module_is_in_the_table_and_opens_with_its_purpose() {
    for owner in MAY_USE.iter().filter_map(|(folder, _)| folder.split('/').next()).collect::<BTreeSet<_>>() {
        for entry in std::fs::read_dir(crates().join(owner).join("src")).expect("the sources are there") {
            let path = entry.expect("a readable folder").path();
            let folder = path.strip_prefix(crates()).expect("below the crates").display().to_string();
            assert!(!path.is_dir() || MAY_USE.iter().any(|(module, _)| *module == folder), "{folder} is not in the table");
        }
    }
    for file in [root().join("src"), crates()].iter().flat_map(|folder| files_below(folder, "rs")) {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let generated = text.starts_with("// Generated by");
        let tests = file.ends_with("tests.rs");
        assert!(generated || tests || text.starts_with("//!"), "{} does not say what it is for", file.display());
    }
}

#[test]
fn every_crate_opens_with_what_it_does() {
    for owner in crate_names() {
        let text = std::fs::read_to_string(sources(&owner).join("lib.rs")).expect("a library");
        assert!(!text.starts_with("//! This crate") && !text.starts_with("//! It "), "{owner} does not begin with its job");
    }
}

#[test]
fn clocks_and_files_have_one_door() {
    const CLOCKS: [&str; 4] = ["SystemTime::now", "Instant::now", "Timestamp::now", "Zoned::now"];
    const FILES: [&str; 4] = ["std::fs::", "File::open", "File::create", "OpenOptions"];
    let mut wrong = Vec::new();
    let modules = MAY_USE.iter().map(|(module, _)| *module).filter(|module| !["common", "protocol", "broker"].contains(&name(module)));
    for module in modules.chain(["coordinator/src", "balance/src"]) {
        for file in files_below(&crates().join(module), "rs") {
            let path = file.strip_prefix(root()).expect("below the root").display().to_string();
            let is_test = ["test", "sim.rs", "/model/", "golden"].iter().any(|part| path.contains(part));
            if is_test || path.starts_with("crates/server/log/src/storage/fs") {
                continue;
            }
            let text = std::fs::read_to_string(&file).expect("a readable file");
            let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
            let is_code = |line: &&str| !line.trim_start().starts_with("//") && *line != "use std::fs::File;";
            for line in code.lines().filter(is_code) {
                // `LogFile::open` is not `File::open`.
                let names = |banned: &str| line.match_indices(banned).any(|(at, _)| !line[..at].ends_with(char::is_alphanumeric));
                if CLOCKS.iter().chain(&FILES).any(|banned| names(banned)) {
                    wrong.push(format!("{path}: {}", line.trim()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "use common::clock and storage::fs:\n{}", wrong.join("\n"));
}

#[test]
fn the_docs_list_what_is_served() {
    let page = std::fs::read_to_string(root().join("docs/reference/compatibility.md")).expect("the page");
    let listed: Vec<&str> =
        page.split("| API | Versions |").nth(1).expect("the table").lines().skip(2).take_while(|line| line.starts_with('|')).collect();
    let mut served: Vec<String> = SERVED.iter().map(|api| format!("| {} | {}-{} |", api.api.name(), api.min, api.max)).collect();
    // Brokers and controllers may each have a handler for an API.
    served.dedup();
    assert_eq!(listed, served);
}

#[test]
fn every_module_has_a_logger_whose_level_users_can_set() {
    // The simulator is not part of the product.
    for owner in crate_names().iter().filter(|owner| *owner != "simulator") {
        for entry in std::fs::read_dir(sources(owner)).expect("the sources are there") {
            let file = entry.expect("a readable folder").path();
            let files = if file.is_dir() { files_below(&file, "rs") } else { vec![file.clone()] };
            let uses_own_name = |text: String| text.contains("tracing::") && !text.contains("target: LOGGER");
            let logs = files.iter().any(|file| std::fs::read_to_string(file).is_ok_and(uses_own_name));
            if !logs || file.ends_with("lib.rs") {
                continue;
            }
            let path = format!("ottla_{}::{}", owner.replace('-', "_"), file.file_stem().expect("a name").to_string_lossy());
            let logger = loggers::logger_name(&path);
            let is_selected = loggers::with_module_paths(&logger).split(',').any(|selected| selected == path);
            assert!(logger.starts_with("ottla::") && is_selected, "add {path} to crates/base/wire/src/common/loggers.rs");
        }
    }
}

#[test]
fn modules_that_keep_the_name_of_their_logger_exist() {
    for (name, place) in loggers::MOVED {
        let path = crates().join("node/src").join(place.replace("::", "/"));
        assert!(path.join("mod.rs").exists() || path.with_extension("rs").exists(), "{name} is not in {}", path.display());
    }
}

#[test]
fn no_launcher_gets_an_empty_test_program() {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    for file in files_below(&root().join("src/bin"), "rs") {
        let name = file.file_stem().expect("a name").to_string_lossy();
        let entry = format!("{{ name = \"{name}\", test = false, bench = false, doc = false }}");
        assert!(manifest.contains(&entry), "add {entry} to `bin` in Cargo.toml");
    }
}

#[test]
fn nothing_is_left_over() {
    // Written apart, so that this file does not find itself.
    let markers =
        [["TO", "DO"].concat(), ["FIX", "ME"].concat(), [" XX", "X "].concat(), ["#[ign", "ore"].concat(), ["to", "do!("].concat()];
    let mut found = Vec::new();
    for folder in ["src", "crates", "tests", "examples"] {
        for file in files_below(&root().join(folder), "rs") {
            let text = std::fs::read_to_string(&file).expect("a readable file");
            for (number, line) in text.lines().enumerate() {
                if markers.iter().any(|marker| line.contains(marker.as_str())) {
                    found.push(format!("{}:{}: {line}", file.display(), number + 1));
                }
            }
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

/// The circles of imports that there may be: the crate, the files (a folder stands for all in it), and why.
const CIRCLES: &[(&str, &[&str], &str)] = &[
    ("client", &["consumer/commits", "consumer/state"], "the consumer's state keeps its unfinished commits, which read it"),
    (
        "log",
        &["storage/loader", "storage/log", "storage/producer_state", "storage/segment", "storage/validator"],
        "the log defines the types that its parts share",
    ),
    ("log", &["raft/election", "raft/engine", "raft/fetching"], "the methods of one engine are in files by their subject"),
    ("data", &["schema", "value"], "a schema has a default value, and a struct has a schema"),
    ("java", &["json/members", "json/tree"], "an object has values, and a value may be an object"),
    ("node", &["broker/dispatch", "broker/handlers/envelope"], "an Envelope carries a request of another API"),
    ("coordinator", &["group"], "one state machine: each kind of group can become another"),
    ("record-tools", &["console_consumer"], "formatters name each other's errors"),
    (
        "sql-language",
        &["parser", "standard/parser"],
        "a grammar is recursive, and the two grammars share one cursor and the rules for types",
    ),
    ("tools", &["topics/change", "topics/configs"], "a change of configs is a change of a topic"),
    ("wire", &["protocol/api_key", "protocol/codec"], "the versions of an API are a range that the codec defines"),
    ("wire", &["protocol/batch"], "a batch is its header, and its records, and the view of both"),
];

#[test]
fn no_two_files_import_each_other() {
    let mut known = vec![false; CIRCLES.len()];
    let mut new = Vec::new();
    for owner in crate_names() {
        let src = sources(&owner);
        for circle in imports::circles(&src, &files_below(&src, "rs")) {
            let is_in =
                |file: &String, place: &&str| file.strip_prefix(*place).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
            let entry = CIRCLES.iter().position(|(known_in, places, _)| {
                *known_in == owner && circle.iter().all(|file| places.iter().any(|place| is_in(file, place)))
            });
            match entry {
                Some(entry) => known[entry] = true,
                None => new.push(format!("{}: {}", src.display(), circle.join(" "))),
            }
        }
    }
    assert!(
        new.is_empty(),
        "these files import each other, if only by way of others; move what they share to a file below them:\n{}",
        new.join("\n")
    );
    let gone =
        CIRCLES.iter().zip(known).filter(|(_, known)| !known).map(|((owner, places, _), _)| format!("{owner}: {}", places.join(" ")));
    assert_eq!(gone.collect::<Vec<_>>(), [""; 0], "these circles are gone; take them off the list");
}

#[test]
fn a_circle_is_found_however_files_name_each_other() {
    let circles = |files: &[(&str, &str)]| {
        let folder = tempfile::tempdir().expect("a directory");
        let paths: Vec<PathBuf> = files.iter().map(|(name, _)| folder.path().join(name)).collect();
        for (path, (_, text)) in paths.iter().zip(files) {
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("a directory");
            std::fs::write(path, text).expect("written");
        }
        imports::circles(folder.path(), &paths)
    };
    let b = ("b.rs", "use crate::a::A;");
    assert_eq!(circles(&[("a.rs", "use super::b::{self, B};"), b]), [["a", "b"]]);
    assert_eq!(circles(&[("a.rs", "fn a() { crate::b::b() }"), b]), [["a", "b"]]);
    assert_eq!(circles(&[("a.rs", "use super::c::B;"), b, ("c.rs", "pub use crate::b::B;")]), [["a", "b"]], "through a re-export");
    let by_macro = ("a.rs", "use crate::all; macro_rules! call { ($one:ident) => { all::$one::run() } }");
    assert_eq!(circles(&[by_macro, ("all/mod.rs", ""), ("all/b.rs", "use crate::a::A;")]), [["a", "all/b"]], "through a macro");
    let none: [[&str; 0]; 0] = [];
    assert_eq!(circles(&[("a.rs", "// crate::b\n#[cfg(test)]\nmod tests { use crate::b; }"), b]), none, "comments and tests do not count");
    assert_eq!(circles(&[("a/mod.rs", "use self::b::B;"), ("a/b.rs", "use super::A;")]), none, "a module and its parts are one");
}

/// The comments of a file, each as one line of text, with the number of its last line.
fn comments(text: &str) -> Vec<(usize, String)> {
    let mut found: Vec<(usize, String)> = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let Some(comment) = line.trim_start().strip_prefix("//") else { continue };
        let comment = comment.trim_start_matches(['/', '!']).trim();
        match found.last_mut().filter(|(last, _)| last + 1 == number) {
            Some((last, whole)) => {
                *last = number;
                whole.push_str(comment);
                whole.push(' ');
            }
            None => found.push((number, format!("{comment} "))),
        }
    }
    found
}

#[test]
fn comments_are_plain_english() {
    let mut wrong = Vec::new();
    let files = crate_names().into_iter().flat_map(|owner| files_below(&sources(&owner), "rs"));
    for file in files.filter(|file| !NOT_REWRITTEN.iter().any(|folder| file.starts_with(crates().join(folder)))) {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        if text.starts_with("// Generated by") {
            continue;
        }
        for (number, comment) in comments(&text) {
            for (phrase, better) in NOT_PLAIN.iter().filter(|(phrase, _)| comment.contains(phrase)) {
                wrong.push(format!("{}:{number}: not \"{}\" but {better}", file.display(), phrase.trim()));
            }
            // "There is no" is right. "It is no batch" is German: in English it is not a batch.
            let is_german = |(at, _): (usize, &str)| {
                let (before, after) = (&comment[..at], &comment[at + " is no ".len()..]);
                !before.to_lowercase().ends_with("there") && !["longer", "more"].iter().any(|word| after.starts_with(word))
            };
            if comment.match_indices(" is no ").any(is_german) {
                wrong.push(format!("{}:{number}: not \"is no\" but \"is not a\"", file.display()));
            }
        }
        // Tables, drawings and single long words may be wider.
        let is_prose = |line: &&str| {
            line.trim_start().starts_with("//") && !line.contains("//!  ") && !line.contains('|') && line.split_whitespace().count() > 2
        };
        for line in text.lines().filter(is_prose).filter(|line| line.chars().count() > COMMENT_COLUMNS) {
            wrong.push(format!("{}: wrap at 100 columns: {line}", file.display()));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
