//! The parts of a table definition that affect change events.

use ottla_connector_capture::TableId;

use super::charset::Charset;

/// A column's type, without its length and sign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    TinyInt,
    SmallInt,
    MediumInt,
    Int,
    BigInt,
    /// Stored as TINYINT. Only the original DDL statement says BOOLEAN.
    Boolean,
    Float,
    /// REAL, a synonym for DOUBLE. In REAL_AS_FLOAT mode it is parsed as `Float` instead.
    Real,
    Double,
    Decimal,
    Bit,
    Year,
    Date,
    Time,
    DateTime,
    Timestamp,
    Char,
    VarChar,
    Text,
    Binary,
    VarBinary,
    Blob,
    Enum,
    Set,
    Json,
    Point,
    Geometry,
    Vector,
    Uuid,
    Inet4,
    Inet6,
}

impl Kind {
    pub(super) fn has_charset(self) -> bool {
        matches!(
            self,
            Kind::Char | Kind::VarChar | Kind::Text | Kind::Enum | Kind::Set
        )
    }

    pub(super) fn integer_bits(self) -> Option<u32> {
        match self {
            Kind::TinyInt | Kind::Boolean => Some(8),
            Kind::SmallInt => Some(16),
            Kind::MediumInt => Some(24),
            Kind::Int => Some(32),
            Kind::BigInt => Some(64),
            _ => None,
        }
    }
}

/// A default other than NULL.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Literal {
    Text(String),
    Number(String),
    /// A hexadecimal or bit literal.
    Bytes(Vec<u8>),
    Now,
    /// An expression that only the server can evaluate.
    Expression,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ColumnDefinition {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// In capitals, such as `INT UNSIGNED`.
    pub(super) type_name: String,
    pub(super) is_unsigned: bool,
    /// The type's first parameter. For temporal types, the fractional-second precision.
    pub(super) length: Option<u32>,
    pub(super) scale: Option<u32>,
    pub(super) charset: Option<String>,
    /// The values of an ENUM or a SET.
    pub(super) labels: Vec<String>,
    /// The indexes and bytes of labels to decode once the character set is known.
    pub(super) undecoded_labels: Vec<(usize, Vec<u8>)>,
    /// Whether the labels came from the binlog's row metadata.
    pub(super) has_exact_labels: bool,
    pub(super) is_optional: bool,
    /// Whether the server fills it, by AUTO_INCREMENT or ON UPDATE.
    pub(super) is_automatic: bool,
    pub(super) is_auto_increment: bool,
    pub(super) is_generated: bool,
    pub(super) default: Option<Literal>,
    /// The UTC offset in seconds in which a TIMESTAMP default was written, if known.
    pub(super) default_zone: Option<i64>,
}

impl ColumnDefinition {
    pub(super) fn new(name: String, kind: Kind, type_name: &str) -> ColumnDefinition {
        ColumnDefinition {
            name,
            kind,
            type_name: type_name.to_owned(),
            is_unsigned: false,
            length: None,
            scale: None,
            charset: None,
            labels: Vec::new(),
            undecoded_labels: Vec::new(),
            has_exact_labels: false,
            is_optional: true,
            is_automatic: false,
            is_auto_increment: false,
            is_generated: false,
            default: None,
            default_zone: Some(0),
        }
    }

    /// The server shows definitions in utf8mb3, with `?` for any four-byte character.
    pub(super) fn may_have_lost_labels(&self) -> bool {
        !self.has_exact_labels
            && self.has_full_unicode()
            && self.labels.iter().any(|label| label.contains('?'))
    }

    pub(super) fn has_full_unicode(&self) -> bool {
        matches!(
            self.charset.as_deref(),
            Some("utf8mb4" | "utf16" | "utf16le" | "utf32" | "gb18030")
        )
    }

    /// As on the server, the `binary` charset turns a text type into a binary type.
    pub(super) fn set_charset(&mut self, charset: &str) {
        for (place, bytes) in self.undecoded_labels.drain(..) {
            self.labels[place] = Charset::from_name(charset)
                .unwrap_or(Charset::Utf8)
                .decode(&bytes)
                .trim_end_matches(' ')
                .to_owned();
        }
        (self.kind, self.charset) = match (self.kind, charset) {
            (Kind::Char, "binary") => (Kind::Binary, None),
            (Kind::VarChar, "binary") => (Kind::VarBinary, None),
            (Kind::Text, "binary") => (Kind::Blob, None),
            (kind, _) => (kind, Some(charset.to_owned())),
        };
    }
}

/// Non-unique indexes are tracked only to predict the names generated for unnamed ones.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Index {
    pub(super) name: String,
    pub(super) columns: Vec<String>,
    pub(super) is_unique: bool,
}

pub(super) const PRIMARY: &str = "PRIMARY";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum FkAction {
    #[default]
    Nothing,
    Cascade,
    SetNull,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct ForeignKey {
    /// For an unnamed key, empty until the catalog generates a name.
    pub(super) name: String,
    pub(super) columns: Vec<String>,
    pub(super) parent: TableId,
    /// Empty if the statement does not list the referenced columns.
    pub(super) parent_columns: Vec<String>,
    pub(super) on_delete: FkAction,
    pub(super) on_update: FkAction,
    /// MySQL 8 parses an inline REFERENCES clause, but creates no foreign key.
    pub(super) may_be_ignored: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct TableDefinition {
    pub(super) columns: Vec<ColumnDefinition>,
    /// The primary key comes first.
    pub(super) indexes: Vec<Index>,
    pub(super) foreign_keys: Vec<ForeignKey>,
    /// Added columns whose current default is still the value that existing rows received.
    pub(super) added_columns: Vec<String>,
    /// Former column names, which a downstream copy may still have values for.
    pub(super) former_columns: Vec<String>,
    pub(super) charset: Option<String>,
    /// MariaDB logs a sequence as if it were a table.
    pub(super) is_sequence: bool,
    /// Whether it is system-versioned: MariaDB then logs deletes as updates, and adds history rows.
    pub(super) is_versioned: bool,
}

impl TableDefinition {
    pub(super) fn column_index(&self, column: &str) -> Option<usize> {
        self.columns
            .iter()
            .position(|candidate| same_name(&candidate.name, column))
    }

    /// Returns the column indexes of the primary key, or else of the first unique NOT NULL index.
    pub(super) fn key(&self) -> Vec<usize> {
        let places = |index: &Index| {
            let is_required =
                |place: &usize| index.name == PRIMARY || !self.columns[*place].is_optional;
            index
                .columns
                .iter()
                .map(|column| self.column_index(column).filter(is_required))
                .collect()
        };
        self.indexes
            .iter()
            .filter(|index| index.is_unique)
            .find_map(places)
            .unwrap_or_default()
    }
}

/// Returns whether two character sets decode the same bytes identically.
pub(super) fn same_encoding(one: &str, other: &str) -> bool {
    one == other || one.starts_with("utf8") && other.starts_with("utf8")
}

pub(super) fn has_name(names: &[String], name: &str) -> bool {
    names.iter().any(|other| same_name(other, name))
}

/// Compares column or index names, which are case-insensitive.
pub(super) fn same_name(one: &str, other: &str) -> bool {
    match one.is_ascii() && other.is_ascii() {
        true => one.eq_ignore_ascii_case(other),
        false => one.to_lowercase() == other.to_lowercase(),
    }
}
