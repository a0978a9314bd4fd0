//! Checks that every manual page is reachable and has no broken links.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;

use super::{files_below, root};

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
    let (mut checked, mut broken) = (0, Vec::new());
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
fn the_table_of_contents_has_every_page() {
    let summary = root().join("docs/SUMMARY.md");
    let listed: Vec<PathBuf> = links(&summary).into_iter().map(|(file, _)| file).collect();
    let mut pages = files_below(&root().join("docs"), "md");
    pages.retain(|page| *page != summary && !listed.contains(page));
    assert!(pages.is_empty(), "add these to docs/SUMMARY.md: {pages:?}");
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
