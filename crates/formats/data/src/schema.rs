//! The schema types of the Connect data model.
//!
//! Source: `ConnectSchema`, `SchemaBuilder`, `Decimal`, `Date`, `Time`, `Timestamp`.

use std::sync::{Arc, LazyLock};

use indexmap::IndexMap;

use crate::value::Value;

/// A schema shared between records. Caches can use its address as a key.
pub type SchemaRef = Arc<Schema>;

#[derive(Clone, Debug, PartialEq)]
pub enum Type {
    Int8,
    Int16,
    Int32,
    Int64,
    Float32,
    Float64,
    Boolean,
    String,
    Bytes,
    Array(SchemaRef),
    /// A map, with its key schema and value schema.
    Map(SchemaRef, SchemaRef),
    Struct(Vec<Field>),
}

impl Type {
    /// Returns Java's name, such as `INT32`.
    pub fn name(&self) -> &'static str {
        match self {
            Type::Int8 => "INT8",
            Type::Int16 => "INT16",
            Type::Int32 => "INT32",
            Type::Int64 => "INT64",
            Type::Float32 => "FLOAT32",
            Type::Float64 => "FLOAT64",
            Type::Boolean => "BOOLEAN",
            Type::String => "STRING",
            Type::Bytes => "BYTES",
            Type::Array(_) => "ARRAY",
            Type::Map(..) => "MAP",
            Type::Struct(_) => "STRUCT",
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Field {
    pub name: String,
    pub schema: SchemaRef,
}

impl Field {
    pub fn new(name: impl Into<String>, schema: impl Into<SchemaRef>) -> Field {
        Field {
            name: name.into(),
            schema: schema.into(),
        }
    }
}

/// The four logical types. Each has its own [`Value`] variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    Decimal,
    Date,
    Time,
    Timestamp,
}

impl Logical {
    pub fn name(self) -> &'static str {
        match self {
            Logical::Decimal => "org.apache.kafka.connect.data.Decimal",
            Logical::Date => "org.apache.kafka.connect.data.Date",
            Logical::Time => "org.apache.kafka.connect.data.Time",
            Logical::Timestamp => "org.apache.kafka.connect.data.Timestamp",
        }
    }
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Schema {
    pub ty: Type,
    pub optional: bool,
    pub default: Option<Value>,
    pub name: Option<String>,
    pub version: Option<i32>,
    pub doc: Option<String>,
    pub parameters: IndexMap<String, String>,
}

/// As in Java, a schema whose default is NaN equals itself.
impl PartialEq for Schema {
    fn eq(&self, other: &Schema) -> bool {
        let Schema {
            ty,
            optional,
            default,
            name,
            version,
            doc,
            parameters,
        } = self;
        let has_same_default = match (default, &other.default) {
            (Some(Value::Float32(one)), Some(Value::Float32(two))) if one.is_nan() => two.is_nan(),
            (Some(Value::Float64(one)), Some(Value::Float64(two))) if one.is_nan() => two.is_nan(),
            (one, two) => one == two,
        };
        has_same_default
            && (optional, name, version, doc)
                == (&other.optional, &other.name, &other.version, &other.doc)
            && *parameters == other.parameters
            && *ty == other.ty
    }
}

impl Schema {
    /// Creates an unnamed, non-optional schema.
    pub fn new(ty: Type) -> Schema {
        Schema {
            ty,
            optional: false,
            default: None,
            name: None,
            version: None,
            doc: None,
            parameters: IndexMap::new(),
        }
    }

    /// Returns a cached schema for a primitive type, or a new schema for other types.
    pub fn shared(ty: Type, optional: bool) -> SchemaRef {
        static PRIMITIVES: LazyLock<[[SchemaRef; 2]; 9]> = LazyLock::new(|| {
            use Type::{Boolean, Bytes, Float32, Float64, Int8, Int16, Int32, Int64, String};
            [
                String, Bytes, Int32, Int64, Boolean, Float64, Int8, Int16, Float32,
            ]
            .map(|ty| {
                [false, true].map(|optional| Schema::new(ty.clone()).with_optional(optional).into())
            })
        });
        match PRIMITIVES.iter().find(|pair| pair[0].ty == ty) {
            Some(pair) => pair[usize::from(optional)].clone(),
            None => Schema::new(ty).with_optional(optional).into(),
        }
    }

    pub fn structure(fields: Vec<Field>) -> Schema {
        Schema::new(Type::Struct(fields))
    }

    pub fn decimal(scale: i32) -> Schema {
        Schema::from_logical(Type::Bytes, Logical::Decimal)
            .with_parameter("scale", scale.to_string())
    }

    pub fn date() -> Schema {
        Schema::from_logical(Type::Int32, Logical::Date)
    }

    pub fn time() -> Schema {
        Schema::from_logical(Type::Int32, Logical::Time)
    }

    pub fn timestamp() -> Schema {
        Schema::from_logical(Type::Int64, Logical::Timestamp)
    }

    fn from_logical(ty: Type, logical: Logical) -> Schema {
        Schema::new(ty).with_name(logical.name()).with_version(1)
    }

    pub fn with_optional(self, optional: bool) -> Schema {
        Schema { optional, ..self }
    }

    pub fn with_name(self, name: impl Into<String>) -> Schema {
        Schema {
            name: Some(name.into()),
            ..self
        }
    }

    pub fn with_version(self, version: i32) -> Schema {
        Schema {
            version: Some(version),
            ..self
        }
    }

    pub fn with_default(self, default: Value) -> Schema {
        Schema {
            default: Some(default),
            ..self
        }
    }

    pub fn with_parameter(mut self, key: impl Into<String>, value: impl Into<String>) -> Schema {
        self.parameters.insert(key.into(), value.into());
        self
    }

    /// Returns a struct's fields, or an empty slice for other types.
    pub fn fields(&self) -> &[Field] {
        match &self.ty {
            Type::Struct(fields) => fields,
            _ => &[],
        }
    }

    pub fn index_of(&self, field: &str) -> Option<usize> {
        self.fields()
            .iter()
            .position(|candidate| candidate.name == field)
    }

    pub fn logical(&self) -> Option<Logical> {
        match (
            self.name
                .as_deref()?
                .strip_prefix("org.apache.kafka.connect.data.")?,
            &self.ty,
        ) {
            ("Decimal", Type::Bytes) => Some(Logical::Decimal),
            ("Date", Type::Int32) => Some(Logical::Date),
            ("Time", Type::Int32) => Some(Logical::Time),
            ("Timestamp", Type::Int64) => Some(Logical::Timestamp),
            _ => None,
        }
    }

    /// Returns a decimal's scale (the number of fractional digits).
    pub fn scale(&self) -> Option<i32> {
        self.parameters.get("scale")?.parse().ok()
    }
}
