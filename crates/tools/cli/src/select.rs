//! Finds the topics that `--topic` selects.
//!
//! In Kafka the argument is always a regular expression, so `--delete --topic a.b` also deletes
//! `axb`. Here, if a topic has exactly this name, only that topic is selected; otherwise the text
//! is a pattern. Mutating commands never treat a valid topic name as a pattern
//! ([`NameMatching`]). `KAFKA_CLI_COMPAT` restores Kafka's rule. Source:
//! `TopicFilter.IncludeList`, `Topic.isInternal`.

use ottla_client_core::Admin;
use ottla_wire::common::pattern::Pattern;
use ottla_wire::common::{suggest, topic_name};
use ottla_wire::protocol::error_code::ErrorCode;

use crate::exit::Failure;
use crate::java_exception::CAUSED_BY;

/// A topic that `--topic` may select.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub name: String,
    pub internal: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The selected topic names, sorted and deduplicated.
    pub names: Vec<String>,
    /// The arguments that matched no topic.
    pub missing: Vec<String>,
    /// Whether some topics were selected by a pattern and not by name.
    pub by_pattern: bool,
}

/// Selects topics from `all`. If `wanted` is empty, this selects all topics.
pub fn select(
    all: &[Candidate],
    wanted: &[String],
    exclude_internal: bool,
    names_first: bool,
) -> Result<Selection, Failure> {
    let rule = if names_first {
        NameMatching::First
    } else {
        NameMatching::ArePatterns
    };
    select_by(all, wanted, exclude_internal, rule)
}

/// Selects the topics whose whole name matches the regular expression of `--include`. No match is
/// an error, unless `may_be_empty` is set.
pub fn include(
    all: &[Candidate],
    expression: &str,
    exclude_internal: bool,
    may_be_empty: bool,
) -> anyhow::Result<Selection> {
    let pattern = Pattern::whole(expression)?;
    let mut selection = Selection {
        by_pattern: true,
        ..Selection::default()
    };
    for candidate in all {
        if !(exclude_internal && candidate.internal) && pattern.is_match(&candidate.name)? {
            selection.names.push(candidate.name.clone());
        }
    }
    selection.names.sort();

    if selection.names.is_empty() && !may_be_empty {
        let failure = Failure::new("no topic matches --include")
            .advise("the regular expression must match a whole name, as in 'shop-.*'");
        return Err(failure.into());
    }
    Ok(selection)
}

/// How to interpret an argument that is valid both as a topic name and as a pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NameMatching {
    /// Kafka's rule.
    ArePatterns,
    /// It is a pattern, unless a topic has exactly this name.
    First,
    /// For changes. Its dots are literal, so that a deleted topic cannot match a similar one.
    AreNeverPatterns,
}

/// Returns the topics that the `wanted` arguments match, sorted, or all topics without arguments.
pub fn select_by(
    all: &[Candidate],
    wanted: &[String],
    exclude_internal: bool,
    rule: NameMatching,
) -> Result<Selection, Failure> {
    let allowed = |candidate: &&Candidate| !(exclude_internal && candidate.internal);
    let mut selection = Selection::default();

    if wanted.is_empty() {
        selection.names = all
            .iter()
            .filter(allowed)
            .map(|candidate| candidate.name.clone())
            .collect();
    }

    for argument in wanted {
        let found = match_one(all, argument, rule)?;
        let names: Vec<&Candidate> = found.matches.into_iter().filter(allowed).collect();
        // Kafka ignores an empty argument, so it is not reported as a missing topic.
        if names.is_empty() && !argument.is_empty() {
            selection.missing.push(argument.clone());
        }
        selection.by_pattern |= found.by_pattern && !names.is_empty();
        selection
            .names
            .extend(names.into_iter().map(|candidate| candidate.name.clone()));
    }

    selection.names.sort();
    selection.names.dedup();
    Ok(selection)
}

struct TopicMatches<'a> {
    matches: Vec<&'a Candidate>,
    by_pattern: bool,
}

/// Returns the topics that one `--topic` argument selects, by name or as a pattern.
fn match_one<'a>(
    all: &'a [Candidate],
    argument: &str,
    rule: NameMatching,
) -> Result<TopicMatches<'a>, Failure> {
    let names_first = rule != NameMatching::ArePatterns;
    if names_first {
        if let Some(exact) = all.iter().find(|candidate| candidate.name == argument) {
            return Ok(TopicMatches {
                matches: vec![exact],
                by_pattern: false,
            });
        }

        // If every item in a comma-separated list is the name of a topic, the list is not a
        // pattern.
        let parts: Option<Vec<&Candidate>> = argument
            .split(',')
            .map(|part| all.iter().find(|candidate| candidate.name == part.trim()))
            .collect();
        if let Some(matches) = parts {
            return Ok(TopicMatches {
                matches,
                by_pattern: false,
            });
        }
    }

    let mut pattern = pattern_text(argument);
    if rule == NameMatching::AreNeverPatterns {
        // A dot in a valid topic name must match only a dot.
        let literal = |part: &str| {
            if topic_name::validate(part).is_ok() {
                part.replace('.', "\\.")
            } else {
                part.to_owned()
            }
        };
        pattern = pattern
            .split('|')
            .map(literal)
            .collect::<Vec<_>>()
            .join("|");
    }

    let regex = Pattern::whole(&pattern).map_err(|error| {
        if names_first {
            Failure::new(format!("'{pattern}' is not a valid regular expression"))
                .advise(error.to_string())
        } else {
            Failure::new(format!("{pattern} is an invalid regex."))
        }
    })?;

    let mut matches: Vec<&Candidate> = Vec::new();
    for candidate in all {
        if regex
            .is_match(&candidate.name)
            .map_err(|error| Failure::new(format!("'{pattern}' {error}")))?
        {
            matches.push(candidate);
        }
    }

    let by_pattern = !matches.iter().all(|candidate| candidate.name == argument);
    Ok(TopicMatches {
        matches,
        by_pattern,
    })
}

/// Normalizes a pattern as Kafka does: commas become `|`; spaces and outer quotes are removed.
fn pattern_text(argument: &str) -> String {
    let text = argument.trim().replace(',', "|").replace(' ', "");
    text.trim_matches(['"', '\'']).to_owned()
}

/// Builds the error for a topic missing from `all`. Describes it by name first, because listings
/// omit unauthorized topics.
pub async fn unlisted_topic_error(
    admin: &Admin,
    name: &str,
    all: &[Candidate],
    kafkas_words: bool,
) -> Failure {
    if !kafkas_words && is_hidden(admin, name).await {
        return Failure::new(format!("not authorized to access topic '{name}'"))
            .with_code(ErrorCode::TopicAuthorizationFailed)
            .advise("this user lacks Describe on it");
    }
    not_found_error(name, all, kafkas_words)
}

/// Returns whether ACLs hide this topic's existence from the user.
pub async fn is_hidden(admin: &Admin, name: &str) -> bool {
    if topic_name::validate(name).is_err() {
        return false;
    }

    let result = admin.describe_topics(&[name.to_owned()]).await.remove(name);
    matches!(result, Some(Err(error)) if error.is(ErrorCode::TopicAuthorizationFailed))
}

/// Returns the error for a missing topic: Kafka's message, or ours with the most similar name.
fn not_found_error(name: &str, all: &[Candidate], kafkas_words: bool) -> Failure {
    if kafkas_words {
        return Failure::new(format!("Topic '{name}' does not exist as expected"))
            .illegal_argument();
    }

    // Scripts search for the exception of Kafka's tool, and its cause gives the error its code.
    let cause = ErrorCode::UnknownTopicOrPartition.exception_class();
    let failure = Failure::new(format!("topic '{name}' does not exist")).with_java_exception(
        format!("java.lang.IllegalArgumentException{CAUSED_BY}{cause}"),
    );
    with_suggestion(failure, name, all.iter().map(|candidate| &candidate.name))
}

/// Makes the known name that is most similar to `name` the advice, if any is similar.
pub fn with_suggestion<'a, S: AsRef<str> + 'a>(
    failure: Failure,
    name: &str,
    known: impl IntoIterator<Item = &'a S>,
) -> Failure {
    match suggest::closest(name, known.into_iter().map(S::as_ref)) {
        Some(near) => failure.advise(format!("did you mean '{near}'?")),
        None => failure,
    }
}

/// Joins the comma-separated patterns of `--include` into one expression. A comma in a quantifier
/// like `{1,3}` does not split.
pub fn join_patterns(list: &str) -> String {
    let mut expression = String::new();
    for part in list.split(',') {
        let is_in_count = expression.rfind('{') > expression.rfind('}');
        if !expression.is_empty() {
            expression.push(if is_in_count { ',' } else { '|' });
        }
        expression.push_str(part.trim());
    }
    expression
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> Vec<Candidate> {
        ["__consumer_offsets", "a.b", "axb", "orders", "orders-eu"]
            .map(|name| Candidate {
                name: name.into(),
                internal: name.starts_with("__"),
            })
            .into()
    }

    fn names(wanted: &[&str], names_first: bool) -> Vec<String> {
        let wanted: Vec<String> = wanted.iter().map(ToString::to_string).collect();
        select(&all(), &wanted, false, names_first).unwrap().names
    }

    #[test]
    fn exact_name_takes_precedence_over_a_pattern() {
        assert_eq!(names(&["a.b"], true), ["a.b"]);
        assert_eq!(names(&["a.b"], false), ["a.b", "axb"]);
        assert_eq!(names(&["a.b,orders"], true), ["a.b", "orders"]);
        assert_eq!(
            names(&["a.b,orders.*"], true),
            ["a.b", "axb", "orders", "orders-eu"]
        );
    }

    #[test]
    fn a_pattern_matches_whole_names() {
        assert_eq!(names(&["order"], true), [""; 0]);
        assert_eq!(
            names(&["orders.*|axb"], true),
            ["axb", "orders", "orders-eu"]
        );
        assert_eq!(names(&["(?!__|orders).*"], true), ["a.b", "axb"]);
        assert_eq!(names(&["orders", "axb", "orders"], true), ["axb", "orders"]);
    }

    #[test]
    fn a_pattern_selects_what_it_does_in_java() {
        for line in include_str!("../../../../tests/golden/regex/cases.jsonl").lines() {
            let (regex, name, matches, ..): (String, String, bool, String, String, String) =
                serde_json::from_str(line).unwrap();
            // Kafka rewrites commas and spaces before it compiles a pattern.
            if pattern_text(&regex) == regex {
                let selection = select(
                    &[Candidate {
                        name,
                        internal: false,
                    }],
                    &[regex],
                    false,
                    false,
                )
                .unwrap();
                assert_eq!(selection.names.len(), usize::from(matches), "{line}");
            }
        }
    }

    #[test]
    fn internal_topics_can_be_left_out() {
        let selection = select(&all(), &[], true, true).unwrap();
        assert_eq!(selection.names, ["a.b", "axb", "orders", "orders-eu"]);
        let selection = select(&all(), &["__consumer_offsets".into()], true, true).unwrap();
        assert_eq!(selection.missing, ["__consumer_offsets"]);
    }

    #[test]
    fn missing_topic_error_suggests_a_similar_name() {
        let selection = select(&all(), &["oders".into(), "axb".into()], false, true).unwrap();
        assert_eq!(
            (selection.names, selection.missing),
            (vec!["axb".to_owned()], vec!["oders".to_owned()])
        );
        assert_eq!(
            not_found_error("oders", &all(), false).to_string(),
            "topic 'oders' does not exist; did you mean 'orders'?"
        );
    }

    #[test]
    fn distinguishes_patterns_from_names() {
        assert!(
            select(&all(), &["orders.*".into()], false, true)
                .unwrap()
                .by_pattern
        );
        assert!(
            !select(&all(), &["orders".into()], false, true)
                .unwrap()
                .by_pattern
        );

        let message = |names_first| {
            select(&all(), &["[a".into()], false, names_first)
                .unwrap_err()
                .to_string()
        };
        assert_eq!(message(false), "[a is an invalid regex.");
        assert_eq!(
            message(true),
            "'[a' is not a valid regular expression; unclosed character class"
        );
    }
}
