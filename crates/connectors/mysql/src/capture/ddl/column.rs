//! Parses column definitions.

use super::foreign_key::parse_references;
use super::literal::literal;
use super::tokens::{MAXDB, ORACLE, Parsed, REAL_AS_FLOAT, Tokens};
use crate::capture::definition::{ColumnDefinition, ForeignKey, Kind, Literal, PRIMARY};

/// The type names. Longer names come before their prefixes.
const TYPES: &[(Kind, &str)] = &[
    (Kind::TinyInt, "TINYINT,INT1"),
    (Kind::SmallInt, "SMALLINT,INT2"),
    (Kind::MediumInt, "MEDIUMINT,INT3,MIDDLEINT"),
    (Kind::Int, "INT,INTEGER,INT4"),
    (Kind::BigInt, "BIGINT,INT8,SERIAL"),
    (Kind::Boolean, "BOOLEAN,BOOL"),
    (Kind::Float, "FLOAT,FLOAT4"),
    (Kind::Real, "REAL"),
    (Kind::Double, "DOUBLE PRECISION,DOUBLE,FLOAT8"),
    (Kind::Decimal, "DECIMAL,DEC,NUMERIC,FIXED"),
    (Kind::Bit, "BIT"),
    (Kind::Year, "YEAR,SQL_TSI_YEAR"),
    (Kind::Date, "DATE"),
    (Kind::Time, "TIME"),
    (Kind::DateTime, "DATETIME"),
    (Kind::Timestamp, "TIMESTAMP"),
    (
        Kind::VarChar,
        "VARCHAR,VARCHARACTER,CHAR VARYING,CHARACTER VARYING,NVARCHAR,NCHAR VARCHAR,NCHAR VARYING",
    ),
    (
        Kind::VarChar,
        "NATIONAL VARCHAR,NATIONAL CHAR VARYING,NATIONAL CHARACTER VARYING",
    ),
    (
        Kind::Char,
        "CHAR,CHARACTER,NCHAR,NATIONAL CHAR,NATIONAL CHARACTER",
    ),
    (
        Kind::Blob,
        "BLOB,TINYBLOB,MEDIUMBLOB,LONGBLOB,LONG VARBINARY",
    ),
    (
        Kind::Text,
        "TEXT,TINYTEXT,MEDIUMTEXT,LONGTEXT,LONG VARCHAR,LONG VARCHARACTER,LONG CHAR VARYING,LONG \
         CHARACTER VARYING,LONG",
    ),
    (Kind::Binary, "BINARY"),
    (Kind::VarBinary, "VARBINARY"),
    (Kind::Enum, "ENUM"),
    (Kind::Set, "SET"),
    (Kind::Json, "JSON"),
    (Kind::Point, "POINT"),
    (
        Kind::Geometry,
        "GEOMETRY,LINESTRING,POLYGON,MULTIPOINT,MULTILINESTRING,MULTIPOLYGON,GEOMETRYCOLLECTION,\
         GEOMCOLLECTION",
    ),
    (Kind::Vector, "VECTOR"),
    (Kind::Uuid, "UUID"),
    (Kind::Inet4, "INET4"),
    (Kind::Inet6, "INET6"),
];

/// A parsed column, with the index and foreign key that it declares inline.
pub(super) struct ColumnDecl {
    pub(super) column: ColumnDefinition,
    /// The name of its unique index, which is empty if the server chooses it.
    pub(super) index: Option<&'static str>,
    pub(super) foreign_key: Option<ForeignKey>,
    pub(super) is_versioned: bool,
}

/// Parses a column definition, up to the end of the list item or a trailing ALTER TABLE clause.
pub(super) fn column(tokens: &mut Tokens<'_>) -> Parsed<ColumnDecl> {
    let column = parse_column_type(tokens.unqualified_name()?, tokens)?;
    let mut declared = ColumnDecl {
        column,
        index: None,
        foreign_key: None,
        is_versioned: false,
    };
    let mut is_serial = declared.column.type_name == "SERIAL";

    if is_serial {
        declared.column.type_name = "BIGINT UNSIGNED".to_owned();
        declared.column.is_unsigned = true;
    }

    while !tokens.is_at_end_of_item() && !tokens.is_any("FIRST AFTER PARTITION REMOVE") {
        if tokens.eat("SERIAL DEFAULT VALUE") {
            is_serial = true;
        } else if !declared.attribute(tokens)? && !skip_attribute(tokens) {
            tokens.unknown()?;
        }
    }

    if is_serial {
        let column = &mut declared.column;
        column.is_optional = false;
        column.is_automatic = true;
        column.is_auto_increment = true;
        declared.index = declared.index.or(Some(""));
    }

    Ok(declared)
}

impl ColumnDecl {
    /// Parses the next column attribute, if it affects events.
    fn attribute(&mut self, tokens: &mut Tokens<'_>) -> Parsed<bool> {
        let column = &mut self.column;
        if tokens.eat("NOT NULL") {
            column.is_optional = false;
        } else if tokens.eat("NULL") {
            column.is_optional = true;
        } else if tokens.eat("DEFAULT") {
            column.default = literal(tokens);
        } else if tokens.eat("AUTO_INCREMENT") {
            column.is_automatic = true;
            column.is_auto_increment = true;
        } else if tokens.eat("ON UPDATE") {
            column.is_automatic = literal(tokens).is_some();
        } else if tokens.eat("GENERATED ALWAYS AS") || tokens.eat("AS") {
            column.is_generated = true;
            tokens.eat("ROW");
            tokens.skip();
        } else if tokens.eat("UNIQUE") {
            tokens.eat("KEY");
            self.index = self.index.or(Some(""));
        } else if tokens.eat("PRIMARY KEY") || tokens.eat("KEY") {
            self.index = Some(PRIMARY);
        } else if tokens.eat("ASCII") {
            column.charset = Some("latin1".to_owned());
        } else if tokens.eat("UNICODE") {
            column.charset = Some("ucs2".to_owned());
        } else if tokens.eat("BYTE") {
            column.charset = Some("binary".to_owned());
        } else if tokens.eat("WITH SYSTEM VERSIONING") {
            self.is_versioned = true;
        } else if tokens.is_any("CONSTRAINT REFERENCES") {
            let has_name = tokens.eat("CONSTRAINT") && !tokens.is_any("CHECK REFERENCES");
            let name = if has_name {
                tokens.unqualified_name()?
            } else {
                String::new()
            };
            if tokens.eat("REFERENCES") {
                let key = parse_references(tokens, name, vec![column.name.clone()])?;
                self.foreign_key = Some(ForeignKey {
                    may_be_ignored: !tokens.is_mariadb,
                    ..key
                });
            }
        } else {
            return tokens.eat_charset(&mut column.charset);
        }

        Ok(true)
    }
}

/// Skips an attribute that events do not depend on, if one is next.
fn skip_attribute(tokens: &mut Tokens<'_>) -> bool {
    if tokens.eat_assignment() {
        return true;
    }
    if tokens.eat_any(
        "COMMENT COLUMN_FORMAT STORAGE SRID CHECK ENGINE_ATTRIBUTE SECONDARY_ENGINE_ATTRIBUTE",
    ) {
        tokens.skip();
        return true;
    }
    tokens.eat_any("BINARY VISIBLE INVISIBLE VIRTUAL STORED PERSISTENT COMPRESSED ENFORCED ENABLE")
        || ["NOT ENFORCED", "NOT SECONDARY", "WITHOUT SYSTEM VERSIONING"]
            .iter()
            .any(|phrase| tokens.eat(phrase))
}

fn parse_column_type(name: String, tokens: &mut Tokens<'_>) -> Parsed<ColumnDefinition> {
    let mut spellings = TYPES
        .iter()
        .flat_map(|(kind, spellings)| spellings.split(',').map(|spelling| (*kind, spelling)));
    let (kind, spelling) = spellings
        .find(|(_, spelling)| tokens.eat(spelling))
        .ok_or_else(|| format!("the type of {name} is unknown"))?;
    let (kind, spelling) = match kind {
        Kind::Real if tokens.has_mode(REAL_AS_FLOAT) => (Kind::Float, spelling),
        Kind::Date if tokens.is_mariadb && tokens.has_mode(ORACLE) => (Kind::DateTime, "DATETIME"),
        Kind::Timestamp if tokens.has_mode(MAXDB) => (Kind::DateTime, "DATETIME"),
        _ => (kind, spelling),
    };
    let mut column = ColumnDefinition::new(name, kind, spelling);

    if tokens.eat_symbol('(') {
        if matches!(kind, Kind::Enum | Kind::Set) {
            while column.labels.is_empty() || tokens.eat_symbol(',') {
                let label = match literal(tokens) {
                    Some(Literal::Text(text)) => text.trim_end_matches(' ').to_owned(),
                    Some(Literal::Bytes(bytes)) => {
                        column.undecoded_labels.push((column.labels.len(), bytes));
                        String::new()
                    }
                    _ => return Err(format!("a value of {} is not a string", column.name)),
                };
                column.labels.push(label);
            }

            // This counts one character per label, and for a SET the commas between them.
            column.length = Some(if kind == Kind::Set {
                column.labels.len() as u32 * 2 - 1
            } else {
                1
            });
        } else {
            column.length = tokens.name()?.parse().ok();
            column.scale = if tokens.eat_symbol(',') {
                tokens.name()?.parse().ok()
            } else {
                None
            };
        }

        tokens.expect_symbol(')')?;
    }

    let mut suffix = "";
    while tokens.is_any("SIGNED UNSIGNED ZEROFILL") {
        if tokens.is_any("ZEROFILL") {
            suffix = " UNSIGNED ZEROFILL";
        } else if tokens.is_any("UNSIGNED") && suffix.is_empty() {
            suffix = " UNSIGNED";
        }
        tokens.skip();
    }

    column.type_name.push_str(suffix);
    column.is_unsigned = !suffix.is_empty();

    match kind {
        Kind::Decimal => {
            column.length = column.length.filter(|length| *length > 0).or(Some(10));
            column.scale = column.scale.or(Some(0));
        }
        Kind::Bit => column.length = column.length.or(Some(1)),
        Kind::Float if column.scale.is_none() && column.length > Some(24) => {
            column.kind = Kind::Double
        }
        // NCHAR, NVARCHAR and the NATIONAL types.
        Kind::Char | Kind::VarChar if spelling.starts_with('N') => {
            column.charset = Some("utf8".to_owned())
        }
        _ => {}
    }

    Ok(column)
}
