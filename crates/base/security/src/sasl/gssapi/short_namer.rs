//! `sasl.kerberos.principal.to.local.rules`: maps Kerberos principals to user names.
//! Sources: `KerberosShortNamer`, `KerberosRule`, `KerberosName`.
//!
//! Differs: an empty user name is rejected, because all clients would share it. An invalid `$`
//! reference fails at startup rather than on connect. A `/` within a principal component is
//! rejected, whereas Java treats it as a separator.

use ottla_kerberos::Principal;
use ottla_wire::common::java::regex::{MissingGroup, Regex, Replacement, TooSlow};

use crate::quote::quote;
use crate::x509::mapping_rules::case_converter;

pub(super) const RULES: &str = "sasl.kerberos.principal.to.local.rules";

/// Capture groups: component count, format, filter, pattern, replacement, `g` flag, case flag.
const RULE_REGEX: &str =
    r"\ARULE:\[([0-9]*):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?(L|U)?";

/// An ordered list of principal-to-local rules. The first matching rule wins.
#[derive(Debug)]
pub struct ShortNamer {
    default_realm: Option<String>,
    rules: Vec<Rule>,
}

#[derive(Debug)]
enum Rule {
    /// Maps a principal in the default realm to its first component.
    Default,
    Translate(Box<TranslationRule>),
}

#[derive(Debug)]
struct TranslationRule {
    /// The rule applies only to principals with this many components before the realm.
    parts: usize,
    /// Literal strings, each with the index of the principal component after it. 0 is the realm.
    format: Vec<(String, Option<usize>)>,
    filter: Option<Regex>,
    substitution: Option<(Regex, Replacement)>,
    replaces_all: bool,
    change_case: fn(&str) -> String,
}

impl ShortNamer {
    pub fn parse(rules: &[&str], default_realm: Option<&str>) -> Result<ShortNamer, String> {
        let grammar = Regex::new(RULE_REGEX).map_err(|error| error.to_string())?;
        let parse = |rule: &&str| match *rule {
            "DEFAULT" => Ok(Rule::Default),
            _ => match TranslationRule::parse(rule, &grammar) {
                Ok(translation) => Ok(Rule::Translate(Box::new(translation))),
                Err(problem) => Err(format!("{}: {problem}", quote(rule))),
            },
        };
        Ok(ShortNamer {
            default_realm: default_realm.map(str::to_owned),
            rules: rules.iter().map(parse).collect::<Result<_, _>>()?,
        })
    }

    /// Maps `principal` to a user name, or explains why it cannot be mapped.
    pub fn short_name(&self, principal: &Principal) -> Result<String, String> {
        let refusal =
            |problem: &str| format!("{RULES} {problem} {}", quote(&principal.to_string()));
        let parts: Vec<&str> = std::iter::once(principal.realm())
            .chain(principal.components().iter().map(String::as_str))
            .collect();
        if !(2..=3).contains(&parts.len()) || !parts.iter().all(|part| is_simple_name(part)) {
            return Err(refusal("takes only NAME@REALM and NAME/HOST@REALM, not"));
        }

        let found = self.rules.iter().find_map(|rule| match rule {
            Rule::Default => {
                (self.default_realm.as_deref() == Some(parts[0])).then(|| Ok(parts[1].to_owned()))
            }
            Rule::Translate(translation) => translation.apply(&parts).transpose(),
        });

        match found {
            Some(Ok(name)) if name.is_empty() => Err(refusal("gives an empty name to")),
            Some(Ok(name)) if !is_simple_name(&name) => {
                Err(refusal("leaves a / or an @ in the name of"))
            }
            Some(Ok(name)) => Ok(name),
            Some(Err(TooSlow)) => Err(refusal("takes too long to match")),
            None => Err(refusal("has no rule for")),
        }
    }

    /// Returns whether any rule could ever match a principal.
    pub(super) fn has_applicable_rule(&self) -> bool {
        self.rules
            .iter()
            .any(|rule| self.default_realm.is_some() || matches!(rule, Rule::Translate(_)))
    }
}

fn is_simple_name(name: &str) -> bool {
    !name.contains(['/', '@'])
}

impl TranslationRule {
    fn parse(rule: &str, grammar: &Regex) -> Result<TranslationRule, String> {
        const EXPECTED: &str = "expected DEFAULT or RULE:[N:FORMAT](PATTERN)s/FROM/TO/[g][/L|/U], \
                                with commas between the rules";

        let groups = grammar
            .find_all(rule)
            .next()
            .and_then(Result::ok)
            .ok_or(EXPECTED)?
            .groups;
        // The groups are 1: N, 2: FORMAT, 3: PATTERN, 4: FROM, 5: TO, 6: `g`, and 7: the case.
        let group = |number: usize| groups[number];
        let parts = group(1)
            .and_then(|digits| digits.parse().ok())
            .filter(|_| group(0) == Some(rule))
            .ok_or(EXPECTED)?;

        let compile =
            |pattern: &str| Regex::new(pattern).map_err(|problem| quote(&problem.to_string()));
        let substitution = match group(4).zip(group(5)) {
            Some((from, to)) => {
                let from = compile(from)?;
                let to = from.replacement(to, MissingGroup::Refused)?;
                Some((from, to))
            }
            None => None,
        };

        Ok(TranslationRule {
            parts,
            format: parse_format(group(2).unwrap_or_default(), parts).ok_or(format!(
                "each $ in the format needs a number from 0 to {parts}"
            ))?,
            filter: group(3).map(compile).transpose()?,
            substitution,
            replaces_all: group(6).is_some(),
            change_case: case_converter(group(7).unwrap_or_default()),
        })
    }

    /// Applies the rule to `parts`: the realm followed by the principal's components.
    fn apply(&self, parts: &[&str]) -> Result<Option<String>, TooSlow> {
        if parts.len() - 1 != self.parts {
            return Ok(None);
        }
        let mut name = String::new();
        for (text, part) in &self.format {
            name.extend([text.as_str(), part.map_or("", |number| parts[number])]);
        }
        if let Some(filter) = &self.filter
            && !filter.matches(&name)?
        {
            return Ok(None);
        }
        if let Some((from, to)) = &self.substitution {
            name = from.replace(&name, to, self.replaces_all)?;
        }
        Ok(Some((self.change_case)(&name)))
    }
}

fn parse_format(mut text: &str, parts: usize) -> Option<Vec<(String, Option<usize>)>> {
    let mut format = Vec::new();
    while let Some((before, rest)) = text.split_once('$') {
        text = rest.trim_start_matches(|character: char| character.is_ascii_digit());
        let number = rest[..rest.len() - text.len()]
            .parse()
            .ok()
            .filter(|number| *number <= parts)?;
        format.push((before.to_owned(), Some(number)));
    }
    format.push((text.to_owned(), None));
    Some(format)
}
