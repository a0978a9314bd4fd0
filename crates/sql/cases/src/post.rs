//! Checks a test case's post-conditions (`post`) on sources and topics.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use ottla_sql::{Engine, QueryTopic, Source};
use ottla_sql_formats::{Format, FormatSpec, Part, SchemaRegistry, SchemaType, subject};
use ottla_sql_language::{NoTypes, parse_schema};
use ottla_wire::common::java::regex::Regex;

use crate::case::CaseTopic;
use crate::json::{Getters, Json};

pub(crate) struct KnownTopic<'a> {
    pub(crate) layout: QueryTopic,
    /// `None` for an internal topic.
    pub(crate) partitions: Option<i32>,
    /// The topic's entry in the case's `topics`. `None` if a query writes to the topic.
    pub(crate) given: Option<&'a CaseTopic>,
}

pub(crate) fn check_post_conditions(
    post: &Json,
    engine: &Engine,
    topics: &[KnownTopic<'_>],
    registry: &dyn SchemaRegistry,
) -> Result<(), String> {
    for expected in post.list("sources")? {
        let name = expected.required("name")?;
        let source = engine
            .source(name)
            .ok_or_else(|| format!("there is no source {name}"))?;
        check_source(expected, source).map_err(|reason| format!("the source {name}: {reason}"))?;
    }

    let Some(post) = post.object("topics")? else {
        return Ok(());
    };
    if let Some(pattern) = post.text("blacklist")? {
        let pattern = Regex::new(pattern)
            .map_err(|error| format!("the blacklist is not a regular expression: {error}"))?;
        for name in topics.iter().map(|topic| &topic.layout.name) {
            if pattern
                .is_found_in(name)
                .map_err(|error| format!("the blacklist {error} the topic {name}"))?
            {
                return Err(format!("the topic {name} is on the blacklist"));
            }
        }
    }

    for expected in post.list("topics")? {
        let name = expected.required("name")?;
        // Numbers in a name are ignored, so several topics may match. One of them must pass.
        let namesakes = topics.iter().filter(|topic| {
            split_ignoring_numbers(&topic.layout.name) == split_ignoring_numbers(name)
        });
        let results: Vec<_> = namesakes
            .map(|topic| check_topic(expected, topic, registry))
            .collect();
        let names = || {
            topics
                .iter()
                .map(|topic| topic.layout.name.as_str())
                .collect::<Vec<_>>()
                .join(", ")
        };

        let best = results
            .iter()
            .find(|result| result.is_ok())
            .or(results.first());
        let best = best.ok_or_else(|| format!("there is no topic {name}, only {}", names()))?;
        best.clone()
            .map_err(|reason| format!("the topic {name}: {reason}"))?;
    }

    Ok(())
}

/// Splits a name at hyphens, blanking the operator numbers that Kafka Streams generates.
fn split_ignoring_numbers(name: &str) -> Vec<&str> {
    name.split('-')
        .map(|word| {
            if word.len() == 10 && word.bytes().all(|byte| byte.is_ascii_digit()) {
                ""
            } else {
                word
            }
        })
        .collect()
}

fn check_equal<T: Debug + PartialEq>(what: &str, expected: T, actual: T) -> Result<(), String> {
    if expected == actual {
        Ok(())
    } else {
        Err(format!(
            "expected the {what} {expected:?} but it is {actual:?}"
        ))
    }
}

fn check_equal_if_given<T: Debug + PartialEq>(
    what: &str,
    expected: Option<T>,
    actual: T,
) -> Result<(), String> {
    expected.map_or(Ok(()), |expected| check_equal(what, expected, actual))
}

fn check_features(what: &str, expected: Vec<&str>, actual: &FormatSpec) -> Result<(), String> {
    check_equal(
        what,
        BTreeSet::from_iter(expected),
        actual
            .wrapping
            .iter()
            .map(|wrapping| wrapping.name())
            .collect(),
    )
}

fn parse_format(name: &str) -> Result<Format, String> {
    Format::from_name(name).map_err(|error| error.message)
}

fn check_source(expected: &Json, source: &Source) -> Result<(), String> {
    check_equal(
        "type",
        expected.required("type")?.to_uppercase().as_str(),
        source.kind.keyword(),
    )?;

    let schema = expected.text("schema")?.map(|text| {
        parse_schema(text, &NoTypes).map_err(|error| format!("the expected schema: {error}"))
    });
    check_equal_if_given(
        "schema",
        schema.transpose()?.map(|schema| schema.to_string()),
        source.schema.to_string(),
    )?;
    check_equal_if_given(
        "value format",
        expected.text("valueFormat")?,
        source.value_format.format.name(),
    )?;
    check_equal_if_given("isSource", expected.flag("isSource")?, source.is_source)?;

    for (field, actual) in [
        ("keyFeatures", &source.key_format),
        ("valueFeatures", &source.value_format),
    ] {
        if !expected[field].is_null() {
            check_features(field, expected.texts(field)?, actual)?;
        }
    }

    let Some(key) = expected.object("keyFormat")? else {
        return Ok(());
    };
    check_equal_if_given(
        "key format",
        key.text("format")?.map(parse_format).transpose()?,
        source.key_format.format,
    )?;
    check_equal(
        "window type",
        key.text("windowType")?,
        source.window.map(|window| window.kind.name()),
    )?;
    check_equal(
        "window size",
        key.number("windowSize")?,
        source.window.and_then(|window| window.size_ms),
    )
}

fn check_topic(
    expected: &Json,
    topic: &KnownTopic<'_>,
    registry: &dyn SchemaRegistry,
) -> Result<(), String> {
    let layout = &topic.layout;
    check_equal_if_given(
        "partitions",
        expected.number("partitions")?.map(Some),
        topic.partitions,
    )?;

    for (part, actual) in [
        (Part::Key, &layout.key_format),
        (Part::Value, &layout.value_format),
    ] {
        let field = |rest: &str| format!("{}{rest}", part.name());
        let format = expected
            .object(&field("Format"))?
            .ok_or_else(|| format!("the field '{}' is missing", field("Format")))?;
        check_equal(
            &field(" format"),
            parse_format(format.required("format")?)?,
            actual.format,
        )?;

        let properties: BTreeMap<String, String> = format["properties"]
            .plain_members()
            .collect::<BTreeMap<_, _>>();
        check_equal(&field(" properties"), &properties, &actual.properties)?;
        check_features(&field(" features"), format.texts("features")?, actual)?;
        let given = topic
            .given
            .iter()
            .flat_map(|given| &given.schemas)
            .find(|schema| schema.part == part);
        check_equal(
            &field("SchemaId"),
            expected.number(&field("SchemaId"))?,
            given.and_then(|schema| schema.id),
        )?;

        let schema = &expected[&field("Schema")];
        if !schema.is_null() {
            let latest = match registry
                .latest(&subject(&layout.name, part))
                .map_err(|error| error.to_string())?
                .map(|latest| latest.schema)
            {
                None => Json::Null,
                Some(latest) if latest.schema_type == SchemaType::Protobuf => {
                    Json::String(latest.text.to_string().into())
                }
                Some(latest) => crate::json::parse(&latest.text)?,
            };

            if *schema != latest {
                return Err(format!(
                    "expected the {} {schema} but it is {latest}",
                    field("Schema")
                ));
            }
        }
    }

    let window = &expected["keyFormat"]["windowInfo"];
    check_equal(
        "window type",
        window.text("type")?,
        layout.window.map(|window| window.kind.name()),
    )?;

    // Jackson writes a duration in seconds.
    let size_ms = window
        .number::<f64>("size")?
        .map(|seconds| (seconds * 1000.0).round() as i64);
    check_equal(
        "window size in ms",
        size_ms,
        layout.window.and_then(|window| window.size_ms),
    )
}
