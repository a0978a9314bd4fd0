//! Schema identity: the text, references, metadata and rules, whose MD5 hash is the schema's GUID.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use md5::{Digest, Md5};
use serde_json::{Value, json};

use crate::fields::{Fields, object_without_empty};

/// A content-based schema id that is the same in every registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Guid(pub [u8; 16]);

impl Guid {
    pub fn compute(
        text: &str,
        references: &[Reference],
        metadata: Option<&Metadata>,
        rule_set: Option<&RuleSet>,
    ) -> Guid {
        let mut md5 = Md5::new();
        md5.update(text);

        for reference in references {
            md5.update(&reference.name);
            md5.update(&reference.subject);
            md5.update(reference.version.to_be_bytes());
        }

        if let Some(metadata) = metadata {
            md5.update([1]);
            for path in sort_like_java(metadata.tags.keys()) {
                md5.update(path);
                digest_set(&mut md5, &metadata.tags[path]);
            }
            digest_map(&mut md5, &metadata.properties);
            digest_set(&mut md5, &metadata.sensitive);
        }

        if let Some(rule_set) = rule_set {
            md5.update([1]);
            for rule in rule_set.rules() {
                [&rule.name, &rule.doc, rule.kind, rule.mode, &rule.rule_type]
                    .into_iter()
                    .for_each(|part: &str| md5.update(part));
                digest_set(&mut md5, &rule.tags);
                digest_map(&mut md5, &rule.params);
                [&rule.expr, &rule.on_success, &rule.on_failure]
                    .into_iter()
                    .for_each(|part| md5.update(part));
                if rule.disabled {
                    md5.update([1]);
                }
            }
            md5.update(rule_set.enable_at.unwrap_or_default());
        }

        Guid(md5.finalize().into())
    }

    /// Reads 32 hexadecimal digits, with or without dashes.
    pub fn parse(text: &str) -> Option<Guid> {
        let digits = text.replace('-', "");
        let is_valid = digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
        u128::from_str_radix(&digits, 16)
            .ok()
            .filter(|_| is_valid)
            .map(|number| Guid(number.to_be_bytes()))
    }
}

impl fmt::Display for Guid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", u128::from_be_bytes(self.0));
        write!(
            f,
            "{}-{}-{}-{}-{}",
            &hex[..8],
            &hex[8..12],
            &hex[12..16],
            &hex[16..20],
            &hex[20..]
        )
    }
}

/// Sorts strings by UTF-16 units like Java, which puts emoji before U+E000.
fn sort_like_java<'a>(texts: impl Iterator<Item = &'a String>) -> Vec<&'a String> {
    let mut texts: Vec<_> = texts.collect();
    texts.sort_by(|a, b| ottla_java::string::compare_text(a, b));
    texts
}

fn digest_set(md5: &mut Md5, set: &BTreeSet<String>) {
    sort_like_java(set.iter())
        .into_iter()
        .for_each(|text| md5.update(text));
}

fn digest_map(md5: &mut Md5, map: &BTreeMap<String, String>) {
    for key in sort_like_java(map.keys()) {
        md5.update(key);
        md5.update(&map[key]);
    }
}

/// A reference from one schema to another, by subject and version.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reference {
    /// An Avro type, the path of an import, or the URL of a `$ref`.
    pub name: String,
    pub subject: String,
    /// The referenced version, or -1 for the latest.
    pub version: i32,
}

impl Reference {
    /// Parses leniently. Missing fields default to "" or 0, which matches no version.
    pub fn from_json(value: &Value) -> Result<Reference, String> {
        let fields = Fields::from_value(value, "a reference")?;
        Ok(Reference {
            name: fields.text("name")?.unwrap_or_default(),
            subject: fields.text("subject")?.unwrap_or_default(),
            version: fields.int("version")?.unwrap_or_default(),
        })
    }

    /// Parses strictly, as a client does: all three fields are required, without type coercion.
    pub fn from_exact_json(json: &Value) -> Option<Reference> {
        let text = |field: &str| json[field].as_str().map(str::to_owned);
        Some(Reference {
            name: text("name")?,
            subject: text("subject")?,
            version: json["version"].as_i64()?.try_into().ok()?,
        })
    }

    pub fn to_json(&self) -> Value {
        object_without_empty(vec![
            ("name", json!(self.name)),
            ("subject", json!(self.subject)),
            ("version", json!(self.version)),
        ])
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// Maps field paths to their tags.
    pub tags: BTreeMap<String, BTreeSet<String>>,
    pub properties: BTreeMap<String, String>,
    /// The names of the properties that are secret.
    pub sensitive: BTreeSet<String>,
}

impl Metadata {
    pub fn from_json(value: &Value) -> Result<Metadata, String> {
        let fields = Fields::from_value(value, "metadata")?;
        Ok(Metadata {
            tags: fields.text_set_map("tags")?,
            properties: fields.text_map("properties")?,
            sensitive: fields.text_set("sensitive")?,
        })
    }

    pub fn to_json(&self) -> Value {
        let tags = null_if_empty(json!(self.tags));
        let properties = null_if_empty(json!(self.properties));
        object_without_empty(vec![
            ("tags", tags),
            ("properties", properties),
            ("sensitive", json!(self.sensitive)),
        ])
    }

    /// Merges the entries. `newer` wins on conflict.
    pub fn merge(mut self, newer: Metadata) -> Metadata {
        self.tags.extend(newer.tags);
        self.properties.extend(newer.properties);
        self.sensitive.extend(newer.sensitive);
        self
    }
}

fn null_if_empty(map: Value) -> Value {
    if map.as_object().is_some_and(|map| map.is_empty()) {
        Value::Null
    } else {
        map
    }
}

/// The rules that clients apply to the records of a schema.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuleSet {
    /// The rules of each of the [`RULE_PHASES`].
    phases: [Vec<Rule>; 3],
    enable_at: Option<&'static str>,
}

/// For each rule phase: its JSON field, its name in error messages, and its allowed rule modes.
const RULE_PHASES: [(&str, &str, [&str; 3]); 3] = [
    (
        "migrationRules",
        "Migration",
        ["UPGRADE", "DOWNGRADE", "UPDOWN"],
    ),
    ("domainRules", "Domain", ["WRITE", "READ", "WRITEREAD"]),
    ("encodingRules", "Encoding", ["WRITE", "READ", "WRITEREAD"]),
];

impl RuleSet {
    pub fn from_json(value: &Value) -> Result<RuleSet, String> {
        let fields = Fields::from_value(value, "a rule set")?;
        let enable_at =
            fields.choice("enableAt", &["ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"])?;
        let mut rule_set = RuleSet {
            enable_at,
            ..RuleSet::default()
        };
        for (rules, (field, ..)) in rule_set.phases.iter_mut().zip(RULE_PHASES) {
            *rules = fields
                .list(field)?
                .iter()
                .map(Rule::from_json)
                .collect::<Result<_, _>>()?;
        }
        Ok(rule_set)
    }

    pub fn to_json(&self) -> Value {
        let lists = self
            .phases
            .iter()
            .zip(RULE_PHASES)
            .map(|(rules, (field, ..))| (field, rules.iter().map(Rule::to_json).collect()));
        object_without_empty(lists.chain([("enableAt", json!(self.enable_at))]).collect())
    }

    /// Merges two rule sets. Rules from `newer` are appended and replace rules with the same name.
    pub fn merge(mut self, newer: RuleSet) -> RuleSet {
        for (rules, added) in self.phases.iter_mut().zip(newer.phases) {
            let replaced: BTreeSet<&str> = added
                .iter()
                .map(|rule| rule.name.as_str())
                .collect::<BTreeSet<_>>();
            rules.retain(|rule| !replaced.contains(rule.name.as_str()));
            rules.extend(added);
        }
        self.enable_at = newer.enable_at.or(self.enable_at);
        self
    }

    pub fn remove(&mut self, names: &BTreeSet<String>) {
        self.phases
            .iter_mut()
            .for_each(|rules| rules.retain(|rule| !names.contains(&rule.name)));
    }

    pub fn has_rule_of_type(&self, rule_type: &str) -> bool {
        self.rules().any(|rule| rule.rule_type == rule_type)
    }

    /// Validates the rules, with Confluent's error messages.
    pub fn validate(&self) -> Result<(), String> {
        let mut names = BTreeSet::new();
        for (rules, (_, phase, modes)) in self.phases.iter().zip(RULE_PHASES) {
            for rule in rules {
                if !names.insert(&rule.name) {
                    return Err(format!("Found rule with duplicate name '{}'", rule.name));
                }
                rule.validate()?;
                if !modes.contains(&rule.mode) {
                    return Err(format!("{phase} rules can only be {}", modes.join(", ")));
                }
            }
        }
        Ok(())
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.phases.iter().flatten()
    }
}

/// A data contract rule. Absent and empty strings are equivalent: a registry stores neither.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    name: String,
    doc: String,
    kind: &'static str,
    mode: &'static str,
    rule_type: String,
    tags: BTreeSet<String>,
    params: BTreeMap<String, String>,
    expr: String,
    on_success: String,
    on_failure: String,
    disabled: bool,
}

impl Rule {
    fn from_json(value: &Value) -> Result<Rule, String> {
        let fields = Fields::from_value(value, "a rule")?;
        let text = |name| fields.text(name).map(Option::unwrap_or_default);
        Ok(Rule {
            name: text("name")?,
            doc: text("doc")?,
            kind: fields
                .choice("kind", &["TRANSFORM", "CONDITION"])?
                .unwrap_or("TRANSFORM"),
            mode: fields
                .choice(
                    "mode",
                    &[
                        "UPGRADE",
                        "DOWNGRADE",
                        "UPDOWN",
                        "WRITE",
                        "READ",
                        "WRITEREAD",
                    ],
                )?
                .unwrap_or("WRITEREAD"),
            rule_type: text("type")?,
            tags: fields.text_set("tags")?,
            params: fields.text_map("params")?,
            expr: text("expr")?,
            on_success: text("onSuccess")?,
            on_failure: text("onFailure")?,
            disabled: fields.flag("disabled")?.unwrap_or_default(),
        })
    }

    fn to_json(&self) -> Value {
        object_without_empty(vec![
            ("name", json!(self.name)),
            ("doc", json!(self.doc)),
            ("kind", json!(self.kind)),
            ("mode", json!(self.mode)),
            ("type", json!(self.rule_type)),
            ("tags", json!(self.tags)),
            ("params", null_if_empty(json!(self.params))),
            ("expr", json!(self.expr)),
            ("onSuccess", json!(self.on_success)),
            ("onFailure", json!(self.on_failure)),
            ("disabled", json!(self.disabled)),
        ])
    }

    fn validate(&self) -> Result<(), String> {
        let name = &self.name;
        let has_two_actions = self.on_success.contains(',') || self.on_failure.contains(',');
        Err(if name.is_empty() {
            "Missing rule name".to_owned()
        } else if name.chars().count() > 256 {
            "Rule name too long".to_owned()
        } else if !name.starts_with(|first: char| first.is_alphabetic() || first == '_') {
            format!("Illegal initial character in rule name: {name}")
        } else if !name
            .chars()
            .all(|letter| letter.is_alphanumeric() || letter == '_' || letter == '-')
        {
            format!("Illegal character in rule name: {name}")
        } else if self.rule_type.is_empty() {
            "Missing rule type".to_owned()
        } else if has_two_actions && !["WRITEREAD", "UPDOWN"].contains(&self.mode) {
            "Multiple actions only valid with WRITEREAD and UPDOWN".to_owned()
        } else {
            return Ok(());
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_guid_covers_references_and_metadata() {
        assert_eq!(
            Guid::compute("\"int\"", &[], None, None).to_string(),
            "ef524ea1-b91e-7317-3d93-8ade36c1db32"
        );
        let reference = Reference {
            name: "n".into(),
            subject: "a".into(),
            version: 1,
        };
        let metadata = Metadata::from_json(
            &json!({"properties": {"a": 1}, "sensitive": ["b"], "tags": {"x": ["y"]}}),
        )
        .unwrap();
        let guid = Guid::compute("\"long\"", &[reference], Some(&metadata), None);
        assert_eq!(guid.to_string(), "91c53cc1-478b-f2b7-275a-0ae83f99b222");
        assert_eq!(Guid::parse("91c53cc1478bf2b7275a0ae83f99b222"), Some(guid));
        assert_eq!(Guid::parse("+1c53cc1478bf2b7275a0ae83f99b222"), None);
    }

    #[test]
    fn the_guid_covers_every_part_of_a_rule() {
        let rule = json!({"name": "n", "doc": "d", "type": "CEL", "tags": ["t"], "params": {"k": "v"}, "expr": "e", "onSuccess": "s",
            "onFailure": "f", "disabled": true});
        let rule_set =
            RuleSet::from_json(&json!({"domainRules": [rule], "enableAt": "ALL"})).unwrap();
        assert_eq!(
            Guid::compute("x", &[], None, Some(&rule_set)),
            Guid::compute(
                "x\u{1}ndTRANSFORMWRITEREADCELtkvesf\u{1}ALL",
                &[],
                None,
                None
            )
        );
        assert_eq!(RuleSet::from_json(&rule_set.to_json()), Ok(rule_set));
    }
}
