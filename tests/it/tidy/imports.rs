//! Builds a crate's file dependency graph and finds import cycles.
//!
//! A file depends on another if a `use` or path resolves to it, including through `pub use`. A
//! macro path such as `handlers::$handler::handle` depends on all candidates. Tests are ignored.
//!
//! A cycle among a module and its submodules counts only if it remains without the parent module.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

/// The path of a module in its crate: `["broker", "net"]`; empty for the crate itself.
type Module = Vec<String>;

/// Maps each name that a file imports to its full path.
type Scope = BTreeMap<String, Vec<String>>;

struct Source {
    text: String,
    scope: Scope,
    /// The paths of glob imports, without the trailing `::*`.
    globs: Vec<Vec<String>>,
}

/// Returns a crate's import cycles as sorted `src`-relative paths, without `.rs` or `/mod.rs`.
pub(crate) fn cycles(src: &Path, files: &[PathBuf]) -> Vec<Vec<String>> {
    let sources = read(src, files);
    let edges: BTreeMap<&Module, BTreeSet<&Module>> = sources
        .iter()
        .map(|(module, source)| (module, used_modules(&sources, module, source)))
        .collect();
    let mut cycles = Vec::new();
    let mut rest = vec![edges.keys().copied().collect::<BTreeSet<_>>()];

    while let Some(modules) = rest.pop() {
        for cycle in strongly_connected(&edges, &modules) {
            let outermost = cycle
                .iter()
                .copied()
                .min_by_key(|module| module.len())
                .expect("a cycle has files");

            if cycle.iter().all(|module| module.starts_with(outermost)) {
                rest.push(
                    cycle
                        .iter()
                        .copied()
                        .filter(|&module| module != outermost)
                        .collect(),
                );
            } else {
                cycles.push(cycle.iter().map(|module| module.join("/")).collect());
            }
        }
    }

    cycles.sort();
    cycles
}

fn read(src: &Path, files: &[PathBuf]) -> BTreeMap<Module, Source> {
    let module_of = |file: &Path| -> Module {
        let path = file
            .strip_prefix(src)
            .expect("below the sources")
            .with_extension("");
        let mut names: Module = path
            .iter()
            .map(|name| name.to_string_lossy().into_owned())
            .collect();

        if names
            .last()
            .is_some_and(|last| last == "mod" || last == "lib")
        {
            names.pop();
        }

        names
    };

    static TEST_MODULE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(
        r#"#\[cfg\(test\)\]\s*(?:#\[path = "([^"]+)\.rs"\]\s*)?(?:pub(?:\([a-z]+\))? )?mod (\w+);"#,
    )
    .expect("valid")
    });
    static NOT_CODE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r##"(?s)//[^\n]*|/\*.*?\*/|r#".*?"#|"(?:\\.|[^"\\])*"|'(?:\\[^']+|[^'\\])'"##)
            .expect("valid")
    });

    let mut tests: BTreeSet<Module> = BTreeSet::new();
    let mut texts = BTreeMap::new();
    for file in files {
        let module = module_of(file);
        let text = std::fs::read_to_string(file).expect("a readable file");
        for found in TEST_MODULE.captures_iter(&text) {
            tests.insert(match found.get(1) {
                // A `#[path]` attribute is relative to the file's directory.
                Some(path) => module_of(&file.with_file_name(format!("{}.rs", path.as_str()))),
                None => [module.as_slice(), &[found[2].to_owned()]].concat(),
            });
        }
        texts.insert(module, text);
    }

    texts.retain(|module, _| !(0..=module.len()).any(|length| tests.contains(&module[..length])));
    let source = |text: &String| {
        let code = text.split("#[cfg(test)]\nmod ").next().unwrap_or_default();
        let text = NOT_CODE.replace_all(code, " ").into_owned();
        let (scope, globs) = imports(&text);
        Source { text, scope, globs }
    };
    texts
        .iter()
        .map(|(module, text)| (module.clone(), source(text)))
        .collect()
}

/// Returns a file's named imports and glob imports.
fn imports(text: &str) -> (Scope, Vec<Vec<String>>) {
    let mut scope = Scope::new();
    let mut globs = Vec::new();

    static DECLARATION: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"(?m)^\s*(?:pub(?:\([a-z]+\))? )?use [^;]+;").expect("valid"));

    for found in DECLARATION.find_iter(text) {
        let (_, tree) = found.as_str().split_once("use ").expect("a declaration");
        for import in expand_use_tree(tree.trim_end_matches(';')) {
            let (path, name) = import.split_once(" as ").unwrap_or((&import, ""));
            let mut names: Vec<String> = path
                .split("::")
                .map(|name| name.trim().to_owned())
                .collect();
            if names.last().is_some_and(|last| last == "self") {
                names.pop();
            }

            let last = names.last().cloned().unwrap_or_default();
            if last == "*" {
                names.pop();
                globs.push(names);
            } else {
                scope.insert(
                    if name.is_empty() {
                        last
                    } else {
                        name.trim().to_owned()
                    },
                    names,
                );
            }
        }
    }

    (scope, globs)
}

/// Returns `a::b` and `a::c` for `a::{b, c}`.
fn expand_use_tree(tree: &str) -> Vec<String> {
    let Some((before, rest)) = tree.split_once('{') else {
        return vec![tree.trim().to_owned()];
    };
    let inner = &rest[..rest.rfind('}').unwrap_or(rest.len())];
    let mut depth = 0;
    let mut start = 0;
    let mut parts = Vec::new();

    for (at, letter) in inner.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(&inner[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }

    parts.push(&inner[start..]);
    let parts = parts.into_iter().filter(|part| !part.trim().is_empty());
    parts
        .flat_map(expand_use_tree)
        .map(|part| format!("{}{part}", before.trim()))
        .collect()
}

fn used_modules<'a>(
    sources: &'a BTreeMap<Module, Source>,
    module: &Module,
    source: &Source,
) -> BTreeSet<&'a Module> {
    static IN_CODE: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\b[a-z_]\w*(?:::\w+)+").expect("valid"));
    static CHOSEN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"((?:\w+::)+)\$").expect("valid"));

    let names = |path: &str| {
        path.split("::")
            .filter(|name| !name.is_empty())
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    let paths = IN_CODE
        .find_iter(&source.text)
        .map(|path| names(path.as_str()));
    let paths = paths
        .chain(source.scope.values().cloned())
        .chain(source.globs.iter().cloned());
    let mut used: BTreeSet<&Module> = paths
        .filter_map(|path| resolve(sources, module, &path, 0))
        .collect();

    // Few files have such a path, and the regex is much slower than this search.
    if source.text.contains("::$") {
        for found in CHOSEN.captures_iter(&source.text) {
            if let Some(parent) = resolve(sources, module, &names(&found[1]), 0) {
                used.extend(
                    sources.keys().filter(|child| {
                        child.len() == parent.len() + 1 && child.starts_with(parent)
                    }),
                );
            }
        }
    }

    used.remove(module);
    used
}

/// Resolves a path used in `module` to its file. Returns `None` if it is in another crate.
fn resolve<'a>(
    sources: &'a BTreeMap<Module, Source>,
    module: &Module,
    path: &[String],
    depth: usize,
) -> Option<&'a Module> {
    // Limit the depth, because a self-referential import would recurse forever.
    const MAX_DEPTH: usize = 16;

    let (first, mut rest) = path.split_first().filter(|_| depth < MAX_DEPTH)?;
    let mut at = module.clone();
    match first.as_str() {
        "crate" => at.clear(),
        "self" => {}
        "super" => {
            at.pop();
            while let Some((_, after)) = rest.split_first().filter(|(name, _)| *name == "super") {
                at.pop();
                rest = after;
            }
        }
        name => {
            at.push(name.to_owned());
            if !sources.contains_key(&at) {
                let imported = sources
                    .get(module)?
                    .scope
                    .get(name)
                    .filter(|imported| imported[0] != *name)?;
                return resolve(sources, module, &[imported, rest].concat(), depth + 1);
            }
        }
    }

    for (index, name) in rest.iter().enumerate() {
        at.push(name.clone());
        if !sources.contains_key(&at) {
            at.pop();
            if let Some(exported) = sources.get(&at).and_then(|source| source.scope.get(name)) {
                return resolve(
                    sources,
                    &at,
                    &[exported, &rest[index + 1..]].concat(),
                    depth + 1,
                );
            }
            break;
        }
    }

    sources.get_key_value(&at).map(|(module, _)| module)
}

/// Returns the strongly connected components of the module graph.
fn strongly_connected<'a>(
    edges: &BTreeMap<&'a Module, BTreeSet<&'a Module>>,
    modules: &BTreeSet<&'a Module>,
) -> Vec<BTreeSet<&'a Module>> {
    // The graph is small, so a naive mutual reachability check is fast enough.
    let reaches = |from: &'a Module| {
        let mut seen = BTreeSet::new();
        let mut next = vec![from];
        while let Some(module) = next.pop() {
            next.extend(
                edges[module]
                    .iter()
                    .copied()
                    .filter(|used| modules.contains(used) && seen.insert(*used)),
            );
        }
        seen
    };

    let reached: BTreeMap<&Module, BTreeSet<&Module>> = modules
        .iter()
        .map(|&module| (module, reaches(module)))
        .collect();
    let mut knots = BTreeSet::new();

    for (&module, others) in &reached {
        let knot: BTreeSet<&Module> = others
            .iter()
            .copied()
            .filter(|other| reached[other].contains(module))
            .collect();
        if knot.len() > 1 {
            knots.insert(knot);
        }
    }

    knots.into_iter().collect()
}
