//! Completes a `CREATE STREAM` or `CREATE TABLE` statement with what it has left to defaults.

use ottla_sql_formats::Part;
use ottla_sql_language::ast::{Constraint, CreateSource, Identifier, SourceKind, TableElement};
use ottla_sql_language::{Column, Namespace};

use super::with_clause::prefixed_property;
use crate::source::Source;

/// Writes the resolved columns, formats and cleanup policy of `source` into the statement.
pub(crate) fn fill_in_defaults(create: &mut CreateSource, source: &Source) {
    let element = |column: &Column| {
        let constraint = match &column.namespace {
            Namespace::Key => Some(if source.kind == SourceKind::Table {
                Constraint::PrimaryKey
            } else {
                Constraint::Key
            }),
            Namespace::Value => None,
            Namespace::Headers(key) => {
                Some(key.clone().map_or(Constraint::Headers, Constraint::Header))
            }
        };

        TableElement {
            name: Identifier::new(column.name.clone()),
            sql_type: column.sql_type.clone(),
            constraint,
        }
    };
    create.elements = source.schema.columns.iter().map(element).collect();

    if create.properties.get("FORMAT").is_none() {
        for (part, spec) in [
            (Part::Key, &source.key_format),
            (Part::Value, &source.value_format),
        ] {
            create
                .properties
                .set(&prefixed_property(part, "FORMAT"), spec.format.name());
        }
    }

    create
        .properties
        .set("CLEANUP_POLICY", source.cleanup_policy());
}
