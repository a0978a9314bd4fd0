//! A strict parser for `/metrics`, which panics on any violation of the exposition formats.

use std::collections::{BTreeMap, BTreeSet};

/// A scrape: each sample's value by name and sorted labels, as in `name{a="1",b="2"}`.
#[derive(Debug, Default)]
pub(super) struct Scrape {
    pub(super) samples: BTreeMap<String, f64>,
    /// Maps each metric family name to its type.
    pub(super) families: BTreeMap<String, String>,
}

/// Returns the sample name suffixes of a metric type, except for OpenMetrics counters.
fn sample_suffixes(kind: &str) -> &'static [&'static str] {
    match kind {
        "histogram" => &["_bucket", "_sum", "_count"],
        "summary" => &["", "_sum", "_count"],
        "counter" | "gauge" | "untyped" | "unknown" => &[""],
        other => panic!("{other} is not a type"),
    }
}

fn is_name(text: &str) -> bool {
    !text.starts_with(|c: char| c.is_ascii_digit())
        && !text.is_empty()
        && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '_')
}

/// Parses labels such as `a="1",b="x\"y"`. Label names must be unique.
fn parse_labels(mut text: &str) -> BTreeMap<&str, String> {
    let mut labels = BTreeMap::new();
    while !text.is_empty() {
        let (name, rest) = text
            .split_once("=\"")
            .unwrap_or_else(|| panic!("no label: {text}"));
        assert!(is_name(name), "'{name}' does not name a label");

        let mut value = String::new();
        let mut characters = rest.char_indices();
        let end = loop {
            match characters.next().expect("a label's value ends") {
                (at, '"') => break at,
                (_, '\\') => match characters.next().expect("something is escaped").1 {
                    'n' => value.push('\n'),
                    escaped @ ('\\' | '"') => value.push(escaped),
                    other => panic!("\\{other} is no escape"),
                },
                (_, other) => value.push(other),
            }
        };
        assert!(labels.insert(name, value).is_none(), "label {name} twice");

        let rest = &rest[end + 1..];
        text = rest.strip_prefix(',').unwrap_or(rest);
        assert!(
            rest.is_empty() || rest.starts_with(','),
            "after a label: {rest}"
        );
    }

    labels
}

impl Scrape {
    /// Reads the text format 0.0.4, or OpenMetrics 1.0.
    pub(super) fn parse(text: &str, is_open_metrics: bool) -> Scrape {
        let text = match is_open_metrics {
            true => text
                .strip_suffix("# EOF\n")
                .expect("OpenMetrics ends with # EOF"),
            false => text,
        };
        assert!(
            text.ends_with('\n') && !text.contains("# EOF"),
            "no end of a line at the end"
        );

        let mut page = Scrape::default();
        let mut family = String::new();
        let mut lines = text.lines().peekable();
        while let Some(line) = lines.next() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                let (name, help) = help
                    .split_once(' ')
                    .unwrap_or_else(|| panic!("no help: {line}"));
                assert!(is_name(name) && !help.trim().is_empty(), "{line}");

                let kind = lines.next().and_then(|next| {
                    next.strip_prefix("# TYPE ")?
                        .strip_prefix(name)?
                        .strip_prefix(' ')
                });
                let kind = kind.unwrap_or_else(|| panic!("no type after {line}"));
                assert_eq!(
                    kind == "counter",
                    name.ends_with("_total") != is_open_metrics && kind == "counter",
                    "{name} {kind}"
                );
                assert!(
                    page.families
                        .insert(name.to_owned(), kind.to_owned())
                        .is_none(),
                    "{name} has two places"
                );
                assert!(
                    lines.peek().is_some_and(|next| !next.starts_with('#')),
                    "{name} has no samples"
                );

                family = name.to_owned();
                continue;
            }

            let (series, value) = line
                .rsplit_once(' ')
                .unwrap_or_else(|| panic!("no sample: {line}"));
            let (name, text) = series.split_once('{').unwrap_or((series, "}"));
            let labels = parse_labels(
                text.strip_suffix('}')
                    .unwrap_or_else(|| panic!("labels do not end: {line}")),
            );
            let kind = &page.families[&family];
            let ending = name
                .strip_prefix(family.as_str())
                .unwrap_or_else(|| panic!("{name} stands among {family}"));
            let allowed = if is_open_metrics && kind == "counter" {
                &["_total"][..]
            } else {
                sample_suffixes(kind)
            };
            assert!(
                allowed.contains(&ending),
                "{name} is not a sample of the {kind} {family}"
            );
            assert_eq!(
                kind == "summary" && ending.is_empty(),
                labels.contains_key("quantile"),
                "{line}"
            );

            let labels: Vec<String> = labels
                .iter()
                .map(|(name, value)| format!("{name}={value:?}"))
                .collect();
            let series = if labels.is_empty() {
                name.to_owned()
            } else {
                format!("{name}{{{}}}", labels.join(","))
            };
            let value = value
                .parse()
                .unwrap_or_else(|_| panic!("no number: {line}"));
            assert!(
                page.samples.insert(series, value).is_none(),
                "twice: {line}"
            );
        }

        page
    }

    pub(super) fn value(&self, series: &str) -> f64 {
        self.samples
            .get(series)
            .copied()
            .unwrap_or_else(|| panic!("{series} is missing from {:#?}", self.samples))
    }

    /// The names of samples that have all of these labels.
    pub(super) fn names(&self, labels: &[&str]) -> BTreeSet<&str> {
        let has = |series: &str| {
            labels.iter().all(|label| {
                series.contains(&format!("{{{label}=")) || series.contains(&format!(",{label}="))
            })
        };
        self.samples
            .keys()
            .filter(|series| has(series))
            .map(|series| series.split('{').next().unwrap_or(series))
            .collect()
    }
}
