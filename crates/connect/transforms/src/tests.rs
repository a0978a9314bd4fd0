use std::sync::Arc;

use ottla_connect_api::{
    Bytes, Config, Data, ErrorKind, Factory, Header, HeaderConverter, Origin, PluginSpec, Record,
    Result, TopicPartition, Transformation, Value,
};
use serde_json::json;

fn configure_plugin(class: &str, config: &serde_json::Value) -> Result<(Factory, Config)> {
    let plugins = [crate::plugins(), ottla_connect_converters::plugins()].concat();
    let is_it = |facts: &&PluginSpec| {
        facts.class.ends_with(&format!(".{class}"))
            && !matches!(facts.factory, Factory::Converter(_))
    };
    let facts = plugins
        .iter()
        .map(|plugin| plugin.facts())
        .find(is_it)
        .expect(class);
    Ok((
        facts.factory.clone(),
        (facts.config_def)().parse(&serde_json::from_value(config.clone()).unwrap())?,
    ))
}

fn transform(class: &str, config: &serde_json::Value) -> Result<Box<dyn Transformation>> {
    let (Factory::Transformation(make), config) = configure_plugin(class, config)? else {
        panic!("{class}")
    };
    make(&config)
}

fn json_converter() -> Box<dyn HeaderConverter> {
    let config = json!({"decimal.format": "NUMERIC", "replace.null.with.default": "false"});
    let Ok((Factory::HeaderConverter(make), config)) = configure_plugin("JsonConverter", &config)
    else {
        panic!()
    };
    make(&config).unwrap()
}

/// Runs a test case in the same way as tests/interop/connect/FormatsJudge.java.
fn run_case(case: &serde_json::Value) -> Result<serde_json::Value> {
    let mut json = json_converter();
    let mut data = |side: &str| {
        json.decode(
            case[side]
                .as_str()
                .map(|text| Bytes::from(text.to_owned()))
                .as_ref(),
        )
        .unwrap()
    };

    let mut record = Record::new(
        case["topic"].as_str().unwrap_or("orders"),
        data("key"),
        data("value"),
    );
    let origin = case["source"]
        .is_null()
        .then(|| Origin::new(TopicPartition::new("orders", 3), 42));

    if origin.is_some() {
        record.partition = Some(3);
        record.timestamp = Some(1_767_139_200_123);
        record.headers = ["a", "b", "a"]
            .map(|key| Header {
                key: key.to_owned(),
                data: Data::schemaless("x"),
            })
            .into();
    }

    let record = match configure_plugin(case["class"].as_str().unwrap(), &case["config"])? {
        (Factory::Predicate(make), config) => return Ok(make(&config)?.test(&record)?.into()),
        (Factory::Transformation(make), config) => make(&config)?.apply(record, origin.as_ref())?,
        _ => panic!("{case}"),
    };
    let Some(record) = record else {
        return Ok(json!(null));
    };

    let mut text = |data: &Data| {
        Ok(json!(
            json.encode(data)?
                .map(|bytes| String::from_utf8(bytes.into()).unwrap())
        ))
    };
    let mut parts = vec![
        json!(*record.topic),
        text(&record.key)?,
        text(&record.value)?,
    ];

    for header in &record.headers {
        parts.extend([
            json!(header.key),
            if header.data == Data::schemaless("x") {
                json!("x")
            } else {
                text(&header.data)?
            },
        ]);
    }

    Ok(parts.into())
}

/// The expected results are recorded by tests/interop/connect/formats.py.
#[test]
fn transform_output_and_errors_match_java() {
    let golden = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/golden/connect/transforms.jsonl"
    ))
    .unwrap();
    let mut wrong = Vec::new();

    for line in golden.lines() {
        let case: serde_json::Value = serde_json::from_str(line).unwrap();
        match (run_case(&case), case["error"].as_str()) {
            (Ok(output), None) if output == case["output"] => {}
            (Err(error), Some(java)) if error.to_string().starts_with(java) => {}
            (ours, _) => wrong.push(format!(
                "{line}\n  ours: {:?}",
                ours.map(|output| output.to_string())
            )),
        }
    }

    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let is_untested = |class: &&str| {
        !golden.contains(&format!(
            "{}\"",
            class.trim_start_matches("org.apache.kafka.connect.transforms.")
        ))
    };
    assert_eq!(
        crate::plugins()
            .iter()
            .map(|plugin| plugin.facts().class)
            .find(is_untested),
        None
    );
}

#[test]
fn records_sharing_a_schema_share_the_output_schema() {
    let (mut json, mut hoist) = (
        json_converter(),
        transform("HoistField$Value", &json!({"field": "a"})).unwrap(),
    );
    let schemas = ["int8", "int16", "int8"].map(|ty| {
        let value = json
            .decode(Some(
                &json!({"schema": {"type": ty}, "payload": 1})
                    .to_string()
                    .into(),
            ))
            .unwrap();

        hoist
            .apply(Record::new("t", Data::default(), value), None)
            .unwrap()
            .unwrap()
            .value
            .schema
            .unwrap()
    });

    assert!(Arc::ptr_eq(&schemas[0], &schemas[2]) && schemas[0] != schemas[1]);
}

#[test]
#[ignore = "slow"]
fn regular_expressions_are_those_of_java() {
    for line in include_str!("../../../../tests/golden/regex/cases.jsonl").lines() {
        let (regex, topic, matches, replacement, first, _): (
            String,
            String,
            bool,
            String,
            String,
            String,
        ) = serde_json::from_str(line).unwrap();
        let predicate = json!({"class": "predicates.TopicNameMatches", "config": {"pattern": regex}, "topic": topic});
        assert_eq!(run_case(&predicate).unwrap(), matches, "{line}");
        let router = json!({"class": "RegexRouter", "config": {"regex": regex, "replacement": replacement}, "topic": topic});
        assert_eq!(
            run_case(&router).unwrap()[0],
            if matches { first } else { topic },
            "{line}"
        );
    }
}

/// Applies a transform to a value. Returns `None` if it rejects its config or the value.
fn apply_transform(
    class: &str,
    config: serde_json::Value,
    value: impl Into<Value>,
) -> Option<Value> {
    let record = Record::new("t", Data::default(), Data::schemaless(value));
    Some(
        transform(class, &config)
            .ok()?
            .apply(record, None)
            .ok()??
            .value
            .value,
    )
}

#[test]
fn date_patterns_are_those_of_java() {
    let in_utc = |line: &&str| line.contains(r#","UTC","#) && !line.starts_with(r#"["","#);
    for line in include_str!("../../../../tests/golden/dates/format.jsonl")
        .lines()
        .filter(in_utc)
    {
        let (pattern, _, ms, text, _): (String, String, i64, Option<String>, Option<String>) =
            serde_json::from_str(line).unwrap();
        let config = json!({"target.type": "string", "format": pattern});
        assert_eq!(
            apply_transform("TimestampConverter$Value", config, ms),
            text.clone().map(Value::from),
            "{line}"
        );

        let mut record = Record::new("t", Data::default(), Data::default());
        record.timestamp = Some(ms);
        let router = transform(
            "TimestampRouter",
            &json!({"topic.format": "${timestamp}", "timestamp.format": pattern}),
        );
        assert_eq!(
            router.ok().map(|mut router| router
                .apply(record, None)
                .unwrap()
                .unwrap()
                .topic
                .to_string()),
            text,
            "{line}"
        );
    }

    for line in include_str!("../../../../tests/golden/dates/parse.jsonl").lines() {
        let (pattern, text, ms, _): (String, String, Option<i64>, Option<i64>) =
            serde_json::from_str(line).unwrap();
        let config = json!({"target.type": "unix", "format": pattern});
        assert_eq!(
            apply_transform("TimestampConverter$Value", config, text),
            ms.map(Value::Int64),
            "{line}"
        );
    }
}

#[test]
fn decimals_are_cast_as_by_java() {
    for line in include_str!("../../../../tests/golden/decimals/cases.jsonl").lines() {
        let java: serde_json::Value = serde_json::from_str(line).unwrap();
        let Some(number) = java["text"].as_str().and_then(ottla_java::decimal::parse) else {
            continue;
        };

        let cast =
            |ty: &str| apply_transform("Cast$Value", json!({"spec": ty}), number.clone()).unwrap();
        let bits = |key: &str| u64::from_str_radix(java[key].as_str().unwrap(), 16).unwrap();
        assert_eq!(
            cast("string"),
            Value::from(java["text"].as_str().unwrap()),
            "{line}"
        );
        assert_eq!(
            cast("int64"),
            Value::Int64(java["long"].as_i64().unwrap()),
            "{line}"
        );
        assert_eq!(
            cast("float64"),
            Value::Float64(f64::from_bits(bits("double"))),
            "{line}"
        );
        assert_eq!(
            cast("float32"),
            Value::Float32(f32::from_bits(bits("float") as u32)),
            "{line}"
        );
    }
}

#[test]
fn a_router_follows_a_change_of_topic() {
    let mut router = transform(
        "RegexRouter",
        &json!({"regex": "a(.)", "replacement": "$1"}),
    )
    .unwrap();
    let route = |topic| {
        router
            .apply(Record::new(topic, Data::default(), Data::default()), None)
            .unwrap()
            .unwrap()
            .topic
            .to_string()
    };
    assert_eq!(
        ["ab", "ab", "ac", "x", "ab"].map(route),
        ["b", "b", "c", "x", "b"]
    );
}

/// With `errors.tolerance=all`, Java would drop every record.
#[test]
fn a_wrong_replacement_or_pattern_is_refused_before_the_first_record() {
    for (class, config) in [
        ("RegexRouter", json!({"regex": "(a)", "replacement": "$2"})),
        ("TimestampRouter", json!({"timestamp.format": "b"})),
    ] {
        assert_eq!(
            transform(class, &config).err().map(|error| error.kind()),
            Some(ErrorKind::Config)
        );
    }
}

#[test]
fn flattened_names_have_a_limit() {
    let inner = Value::Map(
        (0..1000)
            .map(|index| (index.to_string().into(), Value::Null))
            .collect(),
    );
    let record = Record::new(
        "t",
        Data::default(),
        Data::schemaless(Value::Map(vec![("x".repeat(1 << 20).into(), inner)])),
    );
    let error = transform("Flatten$Value", &json!({}))
        .unwrap()
        .apply(record, None)
        .err()
        .unwrap();
    assert!(error.to_string().contains("64 MiB"));
}
