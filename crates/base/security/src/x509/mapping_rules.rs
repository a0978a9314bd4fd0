//! `ssl.principal.mapping.rules`: maps subjects to user names. Source: `SslPrincipalMapper`.
//!
//! Differs: a rule may not turn a subject into an empty user name, because all clients would share
//! it. A malformed replacement fails at startup rather than on connect.

use ottla_wire::common::java::regex::{MissingGroup, Regex, Replacement, TooSlow};

use super::name::sanitize_for_log;

/// An ordered list of principal mapping rules. The first matching rule wins.
#[derive(Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    Default,
    Replace(Box<ReplaceRule>),
}

#[derive(Debug)]
struct ReplaceRule {
    pattern: Regex,
    replacement: Replacement,
    change_case: fn(&str) -> String,
}

impl MappingRules {
    pub fn parse(text: &str) -> Result<MappingRules, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let fields = split_rule(rest);
            let tail = fields.map_or(rest, |(_, _, tail)| tail);
            // `word` is the case flag after a rule's fields, or else the whole entry.
            let (word, next) = tail.split_once(',').unwrap_or((tail, ""));
            let rule = sanitize_for_log(&rest[..rest.len() - tail.len() + word.len()]);
            match (fields, word.trim_end()) {
                (None, "") => {}
                (None, "DEFAULT") => rules.push(Rule::Default),
                (Some((pattern, replacement, _)), case @ ("" | "L" | "U")) => {
                    let replace = ReplaceRule::new(pattern, replacement, case)
                        .map_err(|problem| format!("{rule}: {problem}"))?;
                    rules.push(Rule::Replace(Box::new(replace)));
                }
                _ => {
                    return Err(format!(
                        "{rule} is neither DEFAULT nor RULE:pattern/replacement/[LU]"
                    ));
                }
            }

            rest = next.trim_start();
        }

        Ok(MappingRules(rules))
    }

    /// Maps a certificate `subject` to a user name, or explains why it cannot be mapped.
    pub fn apply(&self, subject: &str) -> Result<String, String> {
        let refusal = |problem: &str| {
            format!(
                "ssl.principal.mapping.rules {problem} \"{}\"",
                sanitize_for_log(subject)
            )
        };
        let found = self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(Ok(subject.to_owned())),
            Rule::Replace(replace) => replace.apply(subject).transpose(),
        });
        match found {
            Some(Ok(name)) if name.is_empty() && !subject.is_empty() => {
                Err(refusal("gives an empty name to"))
            }
            Some(Ok(name)) => Ok(name),
            Some(Err(_)) => Err(refusal("takes too long to match")),
            None => Err(refusal("has no rule for")),
        }
    }
}

impl ReplaceRule {
    fn new(pattern: &str, replacement: &str, case: &str) -> Result<ReplaceRule, String> {
        let pattern =
            Regex::new(pattern).map_err(|problem| sanitize_for_log(&problem.to_string()))?;
        // Kafka keeps a reference to a missing group as literal text, unless there are no groups.
        let replacement = pattern.replacement(replacement, MissingGroup::Literal)?;
        Ok(ReplaceRule {
            pattern,
            replacement,
            change_case: case_converter(case),
        })
    }

    /// Replaces every match if the pattern matches the whole subject, so `RULE:.*/x/` gives `xx`.
    fn apply(&self, subject: &str) -> Result<Option<String>, TooSlow> {
        if !self.pattern.matches(subject)? {
            return Ok(None);
        }
        Ok(Some((self.change_case)(&self.pattern.replace(
            subject,
            &self.replacement,
            true,
        )?)))
    }
}

/// Returns the case conversion for a rule's `L` or `U` suffix. Also used for Kerberos rules.
pub(crate) fn case_converter(letter: &str) -> fn(&str) -> String {
    match letter {
        "L" => str::to_lowercase,
        "U" => str::to_uppercase,
        _ => str::to_owned,
    }
}

/// Splits `RULE:pattern/replacement/rest` at unescaped slashes.
fn split_rule(text: &str) -> Option<(&str, &str, &str)> {
    let mut is_escaped = false;
    let mut fields = text.strip_prefix("RULE:")?.splitn(3, |character| {
        let splits = character == '/' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        splits
    });
    Some((fields.next()?, fields.next()?, fields.next()?))
}
