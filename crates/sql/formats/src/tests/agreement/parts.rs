//! The readers and writers under test, including the CLI tools and broker-side validation.

use std::error::Error;
use std::rc::Rc;

use ottla_schema::{Codec, CodecOptions, Schema, Strictness};

use super::json::Json;
use super::model::{Case, Datum, Dialect};
use super::notation::Notation;
use super::serializers::{AvroEncoding, AvroResolution, Prost};
use super::typed::{Connect, Sql};

pub(super) enum Discrepancy {
    /// The implementation cannot represent the value as input.
    Unrepresentable,
    /// Rejected by an implementation that supports only some of the format's values.
    Refused(String),
    /// Rejected by an implementation that should support all values.
    Failed(String),
    /// The wrong value that was read.
    Changed(String),
}

impl Discrepancy {
    pub(super) fn refused(error: impl ToString) -> Discrepancy {
        Discrepancy::Refused(error.to_string())
    }

    pub(super) fn failed(error: impl ToString) -> Discrepancy {
        Discrepancy::Failed(error.to_string())
    }
}

/// Writes a record's payload, which follows the schema id.
pub(super) trait Writer {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy>;
}

pub(super) trait Reader {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy>;
}

#[derive(Default)]
pub(super) struct SerdesUnderTest {
    pub(super) writers: Vec<(&'static str, Rc<dyn Writer>)>,
    pub(super) readers: Vec<(&'static str, Rc<dyn Reader>)>,
}

impl SerdesUnderTest {
    pub(super) fn new(case: &Case) -> Result<SerdesUnderTest, Box<dyn Error>> {
        let schema =
            ottla_schema::parse(case.dialect.schema_type(), &case.text, &[], Strictness::New)?;
        let mut parts = SerdesUnderTest::default();
        let tools = parts.add("the tools", CliCodec::new(&*schema, true)?);
        parts.add("Confluent's tools", CliCodec::new(&*schema, false)?);
        parts.writers.push((
            "the tools from their own output",
            Rc::new(ConsumerToProducer(tools)),
        ));
        parts.readers.push((
            "the broker",
            Rc::new(BrokerValidator(schema.codec(&CodecOptions {
                validate: true,
                ..CodecOptions::default()
            })?)),
        ));

        parts.add("Connect", Connect::new(case, &*schema, false)?);
        parts.add("SQL with a schema id", Sql::new(case, true)?);

        // Without a schema id, SQL would generate its own writer schema, so only test reading.
        parts.readers.push(("SQL", Rc::new(Sql::new(case, false)?)));

        match case.dialect {
            Dialect::Avro => {
                parts
                    .writers
                    .push(("Avro's specification", Rc::new(AvroEncoding)));
                parts.add("the serializers", AvroResolution);
            }
            Dialect::Proto2 | Dialect::Proto3 => {
                parts.add("the serializers", Prost::new(&*schema)?);
            }
            // Nothing to add: for JSON, the serializers use serde_json and the broker's validation.
            Dialect::Json => {}
        }

        Ok(parts)
    }

    fn add<T: Writer + Reader + 'static>(&mut self, name: &'static str, part: T) -> Rc<T> {
        let part = Rc::new(part);
        self.writers.push((name, part.clone()));
        self.readers.push((name, part.clone()));
        part
    }
}

pub(super) fn message_path(case: &Case) -> &'static [i32] {
    if case.dialect.is_protobuf() {
        &[0]
    } else {
        &[]
    }
}

/// The codec used by the CLI producers and consumers and the web console.
struct CliCodec {
    codec: Box<dyn Codec>,
    is_plain: bool,
}

impl CliCodec {
    fn new(schema: &dyn Schema, is_plain: bool) -> Result<CliCodec, Box<dyn Error>> {
        Ok(CliCodec {
            codec: schema.codec(&CodecOptions {
                plain_json: is_plain,
                ..CodecOptions::default()
            })?,
            is_plain,
        })
    }

    fn json(&self, case: &Case, datum: &Datum, is_input: bool) -> Json {
        Notation {
            dialect: case.dialect,
            is_plain: self.is_plain,
            is_input,
        }
        .json(&case.root, datum)
    }

    fn encode(&self, json: &str) -> Result<Vec<u8>, Discrepancy> {
        let mut bytes = Vec::new();
        self.codec
            .encode(json, &mut bytes)
            .map_err(|error| Discrepancy::Failed(format!("{error}, for {json}")))?;
        Ok(bytes)
    }

    fn decode(&self, case: &Case, bytes: &[u8]) -> Result<String, Discrepancy> {
        let mut json = Vec::new();
        self.codec
            .decode(message_path(case), bytes, &mut json)
            .map_err(Discrepancy::failed)?;
        String::from_utf8(json).map_err(Discrepancy::failed)
    }
}

impl Writer for CliCodec {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        self.encode(&self.json(case, datum, true).to_string())
    }
}

impl Reader for CliCodec {
    fn read(&self, case: &Case, bytes: &[u8], expected: &Datum) -> Result<(), Discrepancy> {
        let text = self.decode(case, bytes)?;
        let expected = self.json(case, expected, false);
        let mut rest = text.as_str();
        let is_same =
            Json::parse(&mut rest).is_some_and(|found| expected.matches(&found)) && rest.is_empty();
        if is_same {
            Ok(())
        } else {
            Err(Discrepancy::Changed(format!("{text}, and not {expected}")))
        }
    }
}

/// Pipes consumer output into the producer, to check that untagged unions keep their branch.
struct ConsumerToProducer(Rc<CliCodec>);

impl Writer for ConsumerToProducer {
    fn write(&self, case: &Case, datum: &Datum) -> Result<Vec<u8>, Discrepancy> {
        self.0
            .encode(&self.0.decode(case, &self.0.write(case, datum)?)?)
    }
}

/// Broker-side validation, as with `value.schema.validation.mode=full`.
struct BrokerValidator(Box<dyn Codec>);

impl Reader for BrokerValidator {
    fn read(&self, case: &Case, bytes: &[u8], _: &Datum) -> Result<(), Discrepancy> {
        self.0
            .validate(message_path(case), bytes, &mut Vec::new())
            .map_err(Discrepancy::failed)
    }
}
