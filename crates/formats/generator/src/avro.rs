//! Compiles an Avro schema into value templates (`Template`).
//!
//! Differs from avro-random-generator: unannotated types get human-readable values that are valid
//! for their logical type. Ignored annotations produce a warning.

use std::collections::HashMap;

use ottla_java::json::{self, Dialect, Json};
use ottla_schema::avro::types::{Id as TypeId, Kind, Node, Types};
use ottla_schema::avro::write_default;
use ottla_wire::common::errors::escaped_excerpt;

use crate::UnionEncoding;
use crate::annotations::{ANNOTATION_KEY, Annotations};
use crate::template::{
    DAY_SECONDS, DEFAULT_RANGE_WIDTH, DEFAULT_TIME_RANGE_SECS, Id, LETTERS, LengthRange, Member,
    Template, Templates, UUID, array_items,
};

/// The maximum decimal scale that the codec accepts as a number.
const MAX_SCALE: i64 = ottla_schema::limits::AVRO_DIGITS as i64;

pub(crate) fn compile_templates(
    types: &Types,
    text: &str,
    unions: UnionEncoding,
) -> Result<Templates, String> {
    let mut compiler = SchemaCompiler {
        types,
        unions,
        shapes: Templates::default(),
        known: HashMap::new(),
        waiting: Vec::new(),
    };
    compiler.template_id(types.root, None);
    while let Some((type_id, id, field)) = compiler.waiting.pop() {
        let shape = compiler
            .compile_annotated(type_id, field)
            .map_err(|reason| format!("{}: {reason}", describe_location(field)))?;
        compiler.shapes.set(id, shape);
    }
    warn_of_annotated_fields(text, &mut compiler.shapes.warnings);
    Ok(compiler.shapes)
}

fn describe_location(field: Option<&str>) -> String {
    field.map_or_else(
        || "the top of the schema".to_owned(),
        |name| format!("field {}", escaped_excerpt(name)),
    )
}

/// Warns about annotations on a field instead of its type. Confluent ignores them too.
fn warn_of_annotated_fields(text: &str, warnings: &mut Vec<String>) {
    let Ok(mut schema) = json::read(text, Dialect::STANDARD) else {
        return;
    };
    schema.edit(&mut |json| {
        for field in array_items(&json["fields"])
            .iter()
            .filter(|field| field.get(ANNOTATION_KEY).is_some())
        {
            warnings.push(format!(
                "{}: {ANNOTATION_KEY} has no effect on a field; move it into the type",
                describe_location(field["name"].as_str())
            ));
        }
    });
}

struct SchemaCompiler<'a> {
    types: &'a Types,
    unions: UnionEncoding,
    shapes: Templates,
    known: HashMap<TypeId, Id>,
    /// The types still to be compiled, each with its reserved id and the field that first used it.
    waiting: Vec<(TypeId, Id, Option<&'a str>)>,
}

impl<'a> SchemaCompiler<'a> {
    fn template_id(&mut self, type_id: TypeId, field: Option<&'a str>) -> Id {
        *self.known.entry(type_id).or_insert_with(|| {
            let id = self.shapes.reserve();
            self.waiting.push((type_id, id, field));
            id
        })
    }

    fn compile_annotated(
        &mut self,
        type_id: TypeId,
        field: Option<&'a str>,
    ) -> Result<Template, String> {
        let types = self.types;
        let mut annotations = Annotations::new(types[type_id].property(ANNOTATION_KEY))?;
        let shape = match annotations.options()? {
            Some(options) => Template::Literals(
                options
                    .iter()
                    .map(|option| self.option(type_id, option))
                    .collect::<Result<_, _>>()?,
            ),
            None => self.shape(&types[type_id], &mut annotations, field)?,
        };
        self.warn_of_unused(&annotations, field);
        Ok(shape)
    }

    fn warn_of_unused(&mut self, annotations: &Annotations<'_>, field: Option<&str>) {
        let warning = |name| {
            format!(
                "{}: {} in {ANNOTATION_KEY} has no effect here",
                describe_location(field),
                escaped_excerpt(name)
            )
        };
        self.shapes
            .warnings
            .extend(annotations.unused().map(warning));
    }

    /// Validates an entry of the `options` annotation against its type, and returns it as JSON.
    fn option(&self, type_id: TypeId, option: &Json<'_>) -> Result<String, String> {
        let node = &self.types[type_id];
        let text = option.to_string();
        if decimal_type(node).is_some() {
            let is_number = matches!(option, Json::Number(_) | Json::Double(_));
            return if is_number {
                Ok(text)
            } else {
                Err("the options of a decimal must be numbers".to_owned())
            };
        }
        let (written, _) = write_default(self.types, type_id, option, 0, &mut Vec::new());
        written.map_err(|_| {
            format!(
                "the option {} is not a value of the type {}",
                escaped_excerpt(&text),
                node.full_name()
            )
        })?;
        Ok(text)
    }

    /// Compiles one type. Its annotations take precedence over the default ranges.
    fn shape(
        &mut self,
        node: &'a Node,
        annotations: &mut Annotations<'a>,
        field: Option<&'a str>,
    ) -> Result<Template, String> {
        if let Some((precision, scale)) = decimal_type(node) {
            return annotations.decimal(precision.into(), scale);
        }

        let logical = node.text_property("logicalType");
        Ok(match &node.kind {
            Kind::Null | Kind::Pending(_) => Template::null(),
            Kind::Boolean => annotations.boolean()?,
            Kind::Int | Kind::Long => {
                annotations.integer(integer_bounds(node), default_range(logical))?
            }
            Kind::Float => annotations.real(true)?,
            Kind::Double => annotations.real(false)?,
            Kind::String if logical == Some("uuid") && annotations.get("length").is_none() => {
                annotations.string((UUID, None))?
            }
            Kind::String => annotations.string((LETTERS, Some(LengthRange::OF_TEXT)))?,
            Kind::Bytes if logical == Some("big-decimal") => {
                return Err("a big-decimal is not supported; use a decimal".to_owned());
            }
            Kind::Bytes => Template::text(
                LETTERS,
                annotations.length()?.or(Some(LengthRange::OF_TEXT)),
            )?,
            Kind::Fixed(16) if logical == Some("uuid") => Template::text(UUID, None)?,
            Kind::Fixed(size) => Template::text(LETTERS, Some(LengthRange::between(*size, *size)))?,
            Kind::Enum(enumeration) if enumeration.symbols.is_empty() => {
                return Err("the enum has no symbols".to_owned());
            }
            Kind::Enum(enumeration) => Template::Literals(
                enumeration
                    .symbols
                    .iter()
                    .map(|symbol| Json::String(symbol.into()).to_string())
                    .collect(),
            ),
            Kind::Array(items) => Template::List {
                first: Vec::new(),
                items: self.template_id(*items, field),
                size: annotations.length()?.unwrap_or(LengthRange::OF_LIST),
            },
            Kind::Map(values) => {
                let keys = self.keys(annotations, field)?;
                Template::Map {
                    keys,
                    values: self.template_id(*values, field),
                    size: annotations.length()?.unwrap_or(LengthRange::OF_LIST),
                }
            }
            Kind::Record(record) => {
                let fields = record.fields.iter();
                Template::Object(
                    fields
                        .map(|(name, field)| Member {
                            name: name.clone(),
                            shape: self.template_id(field.id, Some(name)),
                            is_optional: false,
                        })
                        .collect(),
                )
            }
            Kind::Union(branches) if branches.is_empty() => {
                return Err("the union has no types".to_owned());
            }
            Kind::Union(branches) => self.union(branches, field),
        })
    }

    fn keys(&mut self, of_map: &mut Annotations<'a>, field: Option<&str>) -> Result<Id, String> {
        let mut annotations = Annotations::new(of_map.get("keys"))?;
        let shape = match annotations.options()? {
            Some(options) if options.iter().any(|option| option.as_str().is_none()) => {
                return Err("the keys must be strings".to_owned());
            }
            Some(options) => Template::Literals(options.iter().map(Json::to_string).collect()),
            None => annotations.string((LETTERS, Some(LengthRange::OF_TEXT)))?,
        };
        self.warn_of_unused(&annotations, field);
        Ok(self.shapes.add(shape))
    }

    fn union(&mut self, branches: &[TypeId], field: Option<&'a str>) -> Template {
        let types = self.types;
        let is_non_null = |branch: TypeId| !matches!(types[branch].kind, Kind::Null);
        let names_branches = self.unions == UnionEncoding::Named
            && branches
                .iter()
                .filter(|branch| is_non_null(**branch))
                .count()
                > 1;
        let mut ids = Vec::new();

        for &branch in branches {
            let shape = self.template_id(branch, field);
            let named = || {
                Template::Object(vec![Member {
                    name: types[branch].full_name().to_owned(),
                    shape,
                    is_optional: false,
                }])
            };
            ids.push(if names_branches && is_non_null(branch) {
                self.shapes.add(named())
            } else {
                shape
            });
        }

        Template::OneOf(ids)
    }
}

fn decimal_type(node: &Node) -> Option<(u32, i64)> {
    let precision = u32::try_from(node.long_property("precision")?).ok()?;
    let scale = node.long_property("scale").unwrap_or(0);
    let is_decimal = matches!(node.kind, Kind::Bytes | Kind::Fixed(_))
        && node.text_property("logicalType") == Some("decimal");
    (is_decimal && precision > 0 && (0..=MAX_SCALE.min(precision.into())).contains(&scale))
        .then_some((precision, scale))
}

fn integer_bounds(node: &Node) -> (i64, i64) {
    match (&node.kind, node.text_property("connect.type")) {
        (Kind::Long, _) => (i64::MIN, i64::MAX),
        (_, Some("int8")) => (i8::MIN.into(), i8::MAX.into()),
        (_, Some("int16")) => (i16::MIN.into(), i16::MAX.into()),
        _ => (i32::MIN.into(), i32::MAX.into()),
    }
}

/// Returns the range of an unannotated integer, in the unit of its logical type if it has one.
fn default_range(logical: Option<&str>) -> (i64, i64) {
    let (from, to) = DEFAULT_TIME_RANGE_SECS;
    let Some((kind, unit)) = logical.and_then(|name| name.rsplit_once('-')) else {
        return if logical == Some("date") {
            (from / DAY_SECONDS, to / DAY_SECONDS)
        } else {
            (0, DEFAULT_RANGE_WIDTH)
        };
    };
    let per_second = match unit {
        "millis" => 1_000,
        "micros" => 1_000_000,
        "nanos" => 1_000_000_000,
        _ => return (0, DEFAULT_RANGE_WIDTH),
    };
    if kind == "time" {
        (0, DAY_SECONDS * per_second - 1)
    } else {
        (from * per_second, to * per_second)
    }
}
