//! The transforms of headers: `InsertHeader`, `DropHeaders` and `HeaderFrom`.

use ottla_connect_api::{
    Config, ConfigKey, ConfigType, ConnectError, Data, Header, Origin, Record, Result, SchemaRef,
    Transformation, Value,
};
use ottla_connect_converters::schema_cache::SchemaCache;
use ottla_connect_converters::values;
use ottla_data::maps;

use crate::common::{self, NullHandling, REPLACE_NULL, SideTransform};

pub(crate) const INSERT_KEYS: &[ConfigKey] = &[
    ConfigKey::new("header", ConfigType::String, "The name of the header.").required(),
    ConfigKey::new(
        "value.literal",
        ConfigType::String,
        "The value of the header. Its type is guessed.",
    )
    .required(),
];

pub(crate) struct InsertHeader(Header);

impl InsertHeader {
    pub(crate) fn new(config: &Config) -> Result<InsertHeader> {
        Ok(InsertHeader(Header {
            key: config.string("header").to_owned(),
            data: values::parse_string(config.string("value.literal")),
        }))
    }
}

impl Transformation for InsertHeader {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        record.headers.push(self.0.clone());
        Ok(Some(record))
    }
}

pub(crate) const DROP_KEYS: &[ConfigKey] = &[ConfigKey::new(
    "headers",
    ConfigType::List,
    "The names of the headers to drop.",
)
.required()];

pub(crate) struct DropHeaders(Vec<String>);

impl DropHeaders {
    pub(crate) fn new(config: &Config) -> Result<DropHeaders> {
        common::parse_name_list(config, "headers", false).map(DropHeaders)
    }
}

impl Transformation for DropHeaders {
    fn apply(&mut self, mut record: Record, _: Option<&Origin>) -> Result<Option<Record>> {
        record
            .headers
            .retain(|header| !self.0.contains(&header.key));
        Ok(Some(record))
    }
}

pub(crate) const HEADER_FROM_KEYS: &[ConfigKey] = &[
    ConfigKey::new(
        "fields",
        ConfigType::List,
        "The fields that become headers.",
    )
    .required(),
    ConfigKey::new(
        "headers",
        ConfigType::List,
        "The names of the headers, in the order of the fields.",
    )
    .required(),
    ConfigKey::new(
        "operation",
        ConfigType::String,
        "With move the fields are removed, and with copy they stay.",
    )
    .required()
    .one_of(&["move", "copy"]),
    REPLACE_NULL,
];

pub(crate) struct HeaderFrom {
    fields: Vec<String>,
    headers: Vec<String>,
    moves: bool,
    nulls: NullHandling,
    /// The output schema, and the input indexes of the fields that it keeps.
    schemas: SchemaCache<(SchemaRef, Vec<usize>)>,
}

impl HeaderFrom {
    pub(crate) fn new(config: &Config) -> Result<HeaderFrom> {
        if let Some(key) = ["fields", "headers"]
            .into_iter()
            .find(|key| config.list(key).is_empty())
        {
            return Err(common::invalid_config(config, key, "Empty list"));
        }

        let fields = config.list("fields").to_vec();
        let headers = config.list("headers").to_vec();
        if fields.len() != headers.len() {
            return Err(ConnectError::config(
                "'fields' config must have the same number of elements as 'headers' config.",
            ));
        }

        let moves = config.string("operation") == "move";
        Ok(HeaderFrom {
            fields,
            headers,
            moves,
            nulls: NullHandling::from_config(config),
            schemas: SchemaCache::default(),
        })
    }
}

impl SideTransform for HeaderFrom {
    fn apply(&mut self, data: Data, record: &mut Record, _: Option<&Origin>) -> Result<Data> {
        let purpose = if self.moves {
            "header move"
        } else {
            "header copy"
        };
        let pairs = self.fields.iter().zip(&self.headers);

        if data.schema.is_none() {
            let header = |(field, key): (&String, &String)| Header {
                key: key.clone(),
                data: Data::schemaless(data.value.get(field).cloned()),
            };
            record.headers.extend(pairs.map(header));
            let mut entries = common::require_map(data.value, purpose)?;
            let capacity = maps::hash_map_copy_capacity(entries.len());
            entries.retain(|(key, _)| {
                !self.moves || !self.fields.iter().any(|field| key.as_str() == Some(field))
            });
            maps::sort_as_hash_map(&mut entries, capacity);
            return Ok(Data::schemaless(Value::Map(entries)));
        }

        let fields = common::require_struct(data.value, purpose)?;
        let source = fields.schema();
        for (name, key) in pairs {
            let index = source
                .index_of(name)
                .ok_or_else(|| ConnectError::data(format!("Field does not exist: {name}")))?;
            let field = &source.fields()[index];
            let value = self.nulls.value(field, fields.values()[index].clone());
            record.headers.push(Header {
                key: key.clone(),
                data: Data::new(field.schema.clone(), value),
            });
        }

        if !self.moves {
            return Ok(Data {
                schema: data.schema,
                value: fields.into(),
            });
        }

        let (schema, indexes) = self.schemas.get(source, || {
            let (indexes, kept) = source
                .fields()
                .iter()
                .cloned()
                .enumerate()
                .filter(|(_, field)| !self.fields.contains(&field.name))
                .unzip();
            Ok((
                common::copy_schema_basics(source, common::struct_schema(kept)?).into(),
                indexes,
            ))
        })?;

        let mut values = self.nulls.values(fields);
        common::struct_data(
            schema,
            indexes
                .iter()
                .map(|index| std::mem::take(&mut values[*index]))
                .collect(),
        )
    }
}
