//! Checks the manual: every page is reachable, and no link is broken.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use super::{files_below, root};

fn pages_for_users() -> Vec<PathBuf> {
    let mut pages = files_below(&root().join("docs"), "md");
    pages.retain(|page| !page.starts_with(root().join("docs/internals")));
    pages
}

/// Returns a page's lines outside code blocks.
fn prose(page: &Path) -> Vec<String> {
    let text =
        std::fs::read_to_string(page).unwrap_or_else(|error| panic!("{}: {error}", page.display()));
    let mut is_code = false;
    let is_prose = |line: &&str| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    };
    text.lines().filter(is_prose).map(str::to_owned).collect()
}

/// Returns the anchors that GitHub and mdBook give the headings of a page.
fn anchors(page: &Path) -> BTreeSet<String> {
    let mut seen = BTreeMap::<String, usize>::new();
    let mut anchors = BTreeSet::new();
    for heading in prose(page).iter().filter(|line| line.starts_with('#')) {
        let title = heading
            .trim_start_matches('#')
            .trim()
            .to_lowercase()
            .replace(' ', "-");
        let anchor: String = title
            .chars()
            .filter(|c| c.is_alphanumeric() || matches!(c, '-' | '_'))
            .collect();
        let earlier = seen.entry(anchor.clone()).or_default();
        anchors.insert(if *earlier == 0 {
            anchor
        } else {
            format!("{anchor}-{earlier}")
        });
        *earlier += 1;
    }

    anchors
}

/// Returns the file and the anchor of each link that stays within the repository.
fn links(page: &Path) -> Vec<(PathBuf, Option<String>)> {
    static CODE_OR_LINK: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"`[^`]*`|\]\(([^)#\s]*)(?:#([^)\s]*))?\)").expect("valid"));

    let mut links = Vec::new();
    for line in prose(page).iter().filter(|line| line.contains("](")) {
        for found in CODE_OR_LINK.captures_iter(line) {
            let Some(path) = found
                .get(1)
                .map(|path| path.as_str())
                .filter(|path| !path.contains("://"))
            else {
                continue;
            };
            let file = if path.is_empty() {
                page.to_owned()
            } else {
                page.with_file_name(path)
            };
            links.push((file, found.get(2).map(|anchor| anchor.as_str().to_owned())));
        }
    }

    links
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let mut pages = files_below(&root().join("docs"), "md");
    pages.extend(["README.md", "CHANGELOG.md", "CONTRIBUTING.md"].map(|name| root().join(name)));
    pages.extend(files_below(&root().join("changelogs"), "md"));

    let mut checked = 0;
    let mut broken = Vec::new();
    let mut anchors_by_file = BTreeMap::<PathBuf, BTreeSet<String>>::new();
    for page in pages {
        for (file, anchor) in links(&page) {
            checked += 1;
            if !file.is_file()
                || anchor.as_ref().is_some_and(|anchor| {
                    let known = anchors_by_file
                        .entry(file.clone())
                        .or_insert_with(|| anchors(&file));
                    !known.contains(anchor)
                })
            {
                broken.push(format!(
                    "{}: {}#{}",
                    page.display(),
                    file.display(),
                    anchor.unwrap_or_default()
                ));
            }
        }
    }

    assert!(checked > 100, "the links are written in another way");
    assert!(broken.is_empty(), "{}", broken.join("\n"));
}

#[test]
fn the_indexes_list_every_page() {
    let indexes = ["docs/README.md", "docs/internals/README.md"].map(|name| root().join(name));
    let listed: Vec<PathBuf> = indexes
        .iter()
        .flat_map(|index| links(index))
        .map(|(file, _)| file)
        .collect();

    let mut pages = files_below(&root().join("docs"), "md");
    pages.retain(|page| !indexes.contains(page) && !listed.contains(page));
    assert!(pages.is_empty(), "add these to {indexes:?}: {pages:?}");
}

#[test]
fn the_listeners_for_docker_are_those_of_the_tested_compose_file() {
    let page = include_str!("../../../docs/broker/containers.md");
    let compose_file = include_str!("../../../packaging/image/compose/one-node.yml");

    let (_, rest) = page.split_once("```yaml\n").expect("an example");
    let (example, _) = rest.split_once("```").expect("its end");
    for variable in example.lines() {
        let is_tested = compose_file.lines().any(|line| line.trim() == variable);
        assert!(is_tested, "one-node.yml lacks {variable}");
    }
}

#[test]
fn only_the_changelog_names_earlier_releases() {
    let current = env!("CARGO_PKG_VERSION");
    let release = Regex::new(
        r"(?:^|[^\w.-])(0\.\d\.0)(?:$|[^\w.]|\.(?:$|\s))|\b(3fbdede|b98e06e|a6ca858b|14e39628|c0067251|69f1d82b)",
    )
    .expect("valid");

    let mut found = Vec::new();
    for page in pages_for_users() {
        // A benchmark says which program it has measured.
        for line in prose(&page)
            .iter()
            .filter(|line| !line.starts_with("Machine: "))
        {
            let names_release = release.captures_iter(line).any(|captures| {
                captures
                    .get(1)
                    .is_none_or(|version| version.as_str() != current)
            });
            found.extend(names_release.then(|| format!("{}: {line}", page.display())));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn pages_for_users_do_not_link_to_internals() {
    let is_internal = |file: &Path| file.iter().any(|part| part == "internals");
    let mut pages = pages_for_users();
    pages.retain(|page| links(page).iter().any(|(file, _)| is_internal(file)));
    assert!(pages.is_empty(), "{pages:?}");
}

#[test]
fn the_pages_that_the_source_names_exist() {
    let named = Regex::new(r"\bdocs/[a-z0-9/-]+\.md\b").expect("valid");
    let mut missing = Vec::new();
    for file in ["src", "crates", "examples"]
        .iter()
        .flat_map(|folder| files_below(&root().join(folder), "rs"))
    {
        let text = std::fs::read_to_string(&file).expect("a readable file");
        let pages = named
            .find_iter(&text)
            .map(|page| page.as_str())
            .filter(|page| !root().join(page).exists());
        missing.extend(pages.map(|page| format!("{}: {page}", file.display())));
    }
    assert!(missing.is_empty(), "{}", missing.join("\n"));
}
