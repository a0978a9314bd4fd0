//! The cases of a JSON file. Unknown fields are ignored at every level, as ksqlDB ignores them.

use std::fmt::{self, Display};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_sql::Properties;
use ottla_sql_formats::{Part, Reference, SchemaText, SchemaType};
use ottla_sql_language::lexer::tokens;
use ottla_wire::protocol::batch::RecordHeader;

use crate::json::{Getters, Json};

/// The functions that only ksqlDB's own tests load from Java classes.
const TEST_FUNCTIONS: [&str; 15] = [
    "TEST_UDF",
    "BAD_UDF",
    "TOSTRUCT",
    "WHENCONDITION",
    "WHENRESULT",
    "TEST_UDTF",
    "THROWING_UDTF",
    "TEST_UDAF",
    "VAR_ARG",
    "MID_VAR_ARG",
    "GENERIC_VAR_ARG",
    "MULTI_ARG",
    "FOUR_ARG",
    "FIVE_ARG",
    "OBJ_COL_ARG",
];
const EXACT_NUMBERS: &str = "use.exact.numeric.comparison";

/// One run of a test case, with its format and config placeholders filled in.
#[derive(Clone, Default)]
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) statements: Vec<String>,
    pub(crate) properties: Properties,
    /// Whether fractional JSON numbers are compared as doubles instead of digit by digit.
    pub(crate) reads_doubles: bool,
    pub(crate) topics: Vec<CaseTopic>,
    pub(crate) inputs: Vec<Record>,
    pub(crate) outputs: Vec<Record>,
    /// The raw JSON of the case, for runner-specific fields.
    pub(crate) json: Json,
}

#[derive(Clone)]
pub(crate) struct CaseTopic {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    pub(crate) replicas: i16,
    pub(crate) schemas: Vec<CaseSchema>,
}

#[derive(Clone)]
pub(crate) struct CaseSchema {
    pub(crate) part: Part,
    pub(crate) id: Option<i32>,
    pub(crate) schema: SchemaText,
    /// Referenced schemas. Each is registered as version 1 of the subject with its name.
    pub(crate) references: Vec<(String, SchemaText)>,
}

#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) topic: String,
    pub(crate) key: Json,
    pub(crate) value: Json,
    pub(crate) timestamp: Option<i64>,
    pub(crate) window: Option<Window>,
    pub(crate) headers: Vec<RecordHeader>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) is_session: bool,
}

impl Display for Window {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            " in the {} window {}..{}",
            if self.is_session { "session" } else { "time" },
            self.start,
            self.end
        )
    }
}

impl Case {
    /// Expands one entry of `tests` into a case per format and config.
    pub(crate) fn expand_runs(stem: &str, json: &Json) -> Result<Vec<Case>, String> {
        let name = json.required("name")?;
        Case::expand_variants(format!("{stem} - {name}"), json)
            .map_err(|reason| format!("the case '{name}': {reason}"))
    }

    /// Parses a test, and returns one case for each combination of its `format` and `config` lists.
    fn expand_variants(name: String, json: &Json) -> Result<Vec<Case>, String> {
        let mut base = Case {
            name,
            statements: json
                .texts("statements")?
                .into_iter()
                .map(str::to_owned)
                .collect(),
            properties: json
                .object("properties")?
                .into_iter()
                .flat_map(Json::plain_members)
                .collect(),
            reads_doubles: false,
            topics: json
                .list("topics")?
                .iter()
                .map(parse_topic)
                .collect::<Result<_, _>>()?,
            inputs: parse_records(json, "inputs")?,
            outputs: parse_records(json, "outputs")?,
            json: json.clone(),
        };
        if base.statements.is_empty() {
            return Err("the field 'statements' is missing".to_owned());
        }

        // Only check that the field is a boolean.
        json.flag("enabled")?;
        base.reads_doubles = base
            .properties
            .remove(EXACT_NUMBERS)
            .is_some_and(|exact| exact == "false");

        let with_format = |format: &&str| Case {
            name: format!("{} - {format}", base.name),
            statements: base
                .statements
                .iter()
                .map(|statement| statement.replace("{FORMAT}", format))
                .collect(),
            ..base.clone()
        };

        let mut runs: Vec<Case> = json.texts("format")?.iter().map(with_format).collect();
        let varied = base
            .properties
            .iter()
            .find(|(_, value)| *value == "{CONFIG}")
            .map(|(key, _)| key.clone());
        if runs.is_empty() {
            runs.push(base);
        }

        let configs = json.list("config")?;
        if configs.is_empty() {
            return Ok(runs);
        }

        let key = varied.ok_or("it has 'config', but no property is \"{CONFIG}\"")?;
        let with_config = |run: &Case, config: &Json| {
            let mut run = Case {
                name: format!("{} - {key}={}", run.name, config.plain()),
                ..run.clone()
            };
            run.properties.insert(key.clone(), config.plain());
            run
        };

        Ok(runs
            .iter()
            .flat_map(|run| configs.iter().map(|config| with_config(run, config)))
            .collect())
    }

    pub(crate) fn reason_to_skip(&self) -> Option<String> {
        if self.json.flag("enabled") == Ok(Some(false)) {
            return Some("it is not enabled".to_owned());
        }
        self.statements.iter().find_map(|statement| {
            let words: Vec<_> = tokens(statement)
                .filter(|token| !token.is_trivia())
                .collect();
            let mut calls = words.windows(2).filter(|pair| pair[1].is("("));
            let name = calls.find_map(|pair| {
                TEST_FUNCTIONS
                    .iter()
                    .find(|name| name.eq_ignore_ascii_case(pair[0].text.trim_matches('`')))
            })?;
            Some(format!(
                "it calls {name}, a Java function of ksqlDB's own tests"
            ))
        })
    }
}

fn parse_topic(json: &Json) -> Result<CaseTopic, String> {
    let mut schemas = Vec::new();
    for part in [Part::Key, Part::Value] {
        let field = |rest: &str| format!("{}{rest}", part.name());
        if json[&field("Schema")].is_null() {
            continue;
        }

        let mut schema = schema_text(&json[&field("Schema")], json.text(&field("Format"))?)?;
        let reference = |json: &Json| {
            Ok((
                json.required("name")?.to_owned(),
                schema_text(&json["schema"], json.text("format")?)?,
            ))
        };
        let references: Vec<(String, SchemaText)> = json
            .list(&field("SchemaReferences"))?
            .iter()
            .map(reference)
            .collect::<Result<_, String>>()?;

        schema.references = references
            .iter()
            .map(|(name, _)| Reference {
                name: name.clone(),
                subject: name.clone(),
                version: 1,
            })
            .collect();

        schemas.push(CaseSchema {
            part,
            id: json.number(&field("SchemaId"))?,
            schema,
            references,
        });
    }

    let partitions = json.number("partitions")?.unwrap_or(1);
    let replicas = json.number("replicas")?.unwrap_or(1);
    Ok(CaseTopic {
        name: json.required("name")?.to_owned(),
        partitions,
        replicas,
        schemas,
    })
}

fn schema_text(schema: &Json, format: Option<&str>) -> Result<SchemaText, String> {
    let (schema_type, text) = match format.unwrap_or("AVRO").to_uppercase().as_str() {
        "AVRO" => (SchemaType::Avro, schema.to_string()),
        "JSON" | "JSON_SR" => (SchemaType::Json, schema.to_string()),
        "PROTOBUF" => (SchemaType::Protobuf, schema.plain()),
        other => return Err(format!("the format {other} has no schemas")),
    };
    Ok(SchemaText {
        schema_type,
        text: text.into(),
        references: Vec::new(),
    })
}

pub(crate) fn parse_records(json: &Json, name: &str) -> Result<Vec<Record>, String> {
    let read =
        |(index, json)| parse_record(json).map_err(|reason| format!("{name}[{index}]: {reason}"));
    json.list(name)?.iter().enumerate().map(read).collect()
}

fn parse_record(json: &Json) -> Result<Record, String> {
    let header = |json: &Json| {
        let value = json
            .text("VALUE")?
            .map(|value| {
                STANDARD
                    .decode(value)
                    .map_err(|_| "a header's VALUE is not Base64")
            })
            .transpose()?;

        Ok(RecordHeader {
            key: json
                .text("KEY")?
                .ok_or("a header has no KEY")?
                .to_owned()
                .into(),
            value: value.map(Into::into),
        })
    };

    Ok(Record {
        topic: json.required("topic")?.to_owned(),
        key: json["key"].clone(),
        value: json
            .get("value")
            .ok_or("the field 'value' is missing; null is a tombstone")?
            .clone(),
        timestamp: json.number("timestamp")?,
        window: json.object("window")?.map(parse_window).transpose()?,
        headers: json
            .list("headers")?
            .iter()
            .map(header)
            .collect::<Result<_, String>>()?,
    })
}

fn parse_window(json: &Json) -> Result<Window, String> {
    let is_session = match json.required("type")?.to_lowercase().as_str() {
        "session" => true,
        "time" => false,
        other => {
            return Err(format!(
                "a window's type is time or session, and not {other}"
            ));
        }
    };
    Ok(Window {
        start: json.number("start")?.unwrap_or(0),
        end: json.number("end")?.unwrap_or(0),
        is_session,
    })
}
