//! JSON Schema: `text` generates schemas, `types` reads them, and `values` converts records.

pub(super) mod text;
mod types;
mod values;

use ottla_schema::{Codec, CodecOptions, Dependency};

use super::model::{ExpansionBudget, ValueCodec, WarnFn};
use super::options::Options;
use crate::{Bytes, ConnectError, Data, Result, SchemaRef, Value};

/// The prefix of the schema parameters that are specific to this converter.
const NAMESPACE: &str = "io.confluent.connect.json";
const ENUM: &str = "io.confluent.connect.json.Enum";
const ONE_OF: &str = "io.confluent.connect.json.OneOf";
/// The placeholder for null in an enum's symbol list.
const NULL_SYMBOL: &str = "<NULL>";

pub(super) fn build_codec(
    parsed: &dyn ottla_schema::Schema,
    dependencies: &[Dependency],
    options: Options,
) -> Result<Box<dyn ValueCodec>> {
    let validator = options.validates.then(|| {
        parsed.codec(&CodecOptions {
            validate: true,
            ..CodecOptions::default()
        })
    });
    let validator = validator.transpose().map_err(ConnectError::data)?;
    Ok(Box::new(JsonValueCodec {
        schema: types::to_connect_schema(parsed.canonical(), dependencies, options)?,
        validator,
        options,
    }))
}

struct JsonValueCodec {
    /// `None` if the schema allows every value.
    schema: Option<SchemaRef>,
    validator: Option<Box<dyn Codec>>,
    options: Options,
}

impl JsonValueCodec {
    fn validate(&self, json: &[u8]) -> Result<()> {
        self.validator
            .iter()
            .try_for_each(|validator| validator.decode(&[], json, &mut Vec::new()))
            .map_err(ConnectError::data)
    }
}

impl ValueCodec for JsonValueCodec {
    fn schema(&self) -> Option<&SchemaRef> {
        self.schema.as_ref()
    }

    fn read(&self, bytes: Bytes, _tell: WarnFn<'_>) -> Result<Data> {
        self.validate(&bytes)?;
        let json = serde_json::from_slice(&bytes)
            .map_err(|error| ConnectError::data(format!("it is not JSON: {error}")))?;
        let mut reader =
            values::Reader::new(self.options, ExpansionBudget::from_record_size(bytes.len()));
        Ok(Data {
            value: reader.value(self.schema.as_ref(), json, 0)?,
            schema: self.schema.clone(),
        })
    }

    fn write(&self, value: &Value, out: &mut Vec<u8>, _tell: WarnFn<'_>) -> Result<()> {
        let start = out.len();
        values::write(self.schema.as_deref(), value, self.options, 0, out)?;
        self.validate(&out[start..])
    }
}
