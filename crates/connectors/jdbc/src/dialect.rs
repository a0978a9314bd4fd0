//! The three SQL dialects, and table identifiers.

use std::fmt::{self, Display};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Postgres,
    /// Also MariaDB.
    Mysql,
    Sqlite,
}

impl Dialect {
    pub(crate) fn feature(self) -> &'static str {
        match self {
            Dialect::Postgres => "postgres",
            Dialect::Mysql => "mysql",
            Dialect::Sqlite => "sqlite",
        }
    }

    /// Returns the value of `dialect.name`.
    pub(crate) const fn java_name(self) -> &'static str {
        match self {
            Dialect::Postgres => "PostgreSqlDatabaseDialect",
            Dialect::Mysql => "MySqlDatabaseDialect",
            Dialect::Sqlite => "SqliteDatabaseDialect",
        }
    }

    /// Quotes a name. SQLite gets backticks, as it reads unknown double-quoted names as strings.
    pub fn quote(self, name: &str) -> String {
        match self {
            Dialect::Postgres => format!("\"{}\"", name.replace('"', "\"\"")),
            Dialect::Mysql | Dialect::Sqlite => format!("`{}`", name.replace('`', "``")),
        }
    }

    /// Quotes a string. MySQL's driver turns `NO_BACKSLASH_ESCAPES` off.
    pub fn string(self, text: &str) -> String {
        let text = text.replace('\'', "''");
        match self {
            Dialect::Postgres => format!("E'{}'", text.replace('\\', "\\\\")),
            Dialect::Mysql => format!("'{}'", text.replace('\\', "\\\\")),
            Dialect::Sqlite => format!("'{text}'"),
        }
    }

    /// Rejects a name that the database would truncate, which could make two names collide.
    pub(crate) fn check_name(self, name: &str) -> Result<(), String> {
        if name.is_empty() || name.contains('\0') {
            Err(format!("the name {name:?} is empty or has a NUL character"))
        } else if self == Dialect::Postgres && name.len() > 63 {
            Err(format!(
                "the name {name} is longer than the 63 bytes that PostgreSQL keeps"
            ))
        } else {
            Ok(())
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableId(Vec<String>);

impl TableId {
    pub fn new(qualifier: Option<&str>, name: &str) -> TableId {
        TableId(
            qualifier
                .into_iter()
                .chain([name])
                .map(str::to_owned)
                .collect(),
        )
    }

    /// Splits a string at the dots that are not between double quotes or backticks.
    pub fn parse(text: &str) -> TableId {
        let mut parts = Vec::new();
        let mut part = String::new();
        let mut quote = None;
        let mut characters = text.chars().peekable();
        while let Some(character) = characters.next() {
            match (character, quote) {
                ('.', None) => parts.push(std::mem::take(&mut part)),
                ('"' | '`', None) if part.is_empty() => quote = Some(character),
                (_, Some(open)) if character == open => match characters.next_if_eq(&open) {
                    Some(_) => part.push(open),
                    None => quote = None,
                },
                _ => part.push(character),
            }
        }
        parts.push(part);
        TableId(parts)
    }

    pub(crate) fn from_parts(parts: Vec<String>) -> TableId {
        TableId(parts)
    }

    pub(crate) fn parts(&self) -> &[String] {
        &self.0
    }

    pub fn name(&self) -> &str {
        self.0.last().map_or("", String::as_str)
    }

    /// Returns PostgreSQL's schema, or MySQL's database.
    pub fn qualifier(&self) -> Option<&str> {
        self.0.iter().rev().nth(1).map(String::as_str)
    }

    pub fn quoted(&self, dialect: Dialect) -> String {
        self.0
            .iter()
            .map(|part| dialect.quote(part))
            .collect::<Vec<_>>()
            .join(".")
    }
}

impl Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.join("."))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dots_between_quotes_belong_to_the_name() {
        assert_eq!(
            TableId::parse("shop.orders"),
            TableId::new(Some("shop"), "orders")
        );
        assert_eq!(
            TableId::parse("shop.\"db.public.orders\""),
            TableId::new(Some("shop"), "db.public.orders")
        );
        assert_eq!(
            TableId::parse("a\"; drop").quoted(Dialect::Postgres),
            "\"a\"\"; drop\""
        );
    }

    proptest! {
        #[test]
        fn quoted_names_round_trip(parts in prop::collection::vec("[a.\"`' ]{1,6}", 1..4)) {
            let id = TableId(parts);
            for dialect in [Dialect::Postgres, Dialect::Mysql] {
                prop_assert_eq!(&TableId::parse(&id.quoted(dialect)), &id);
            }
        }
    }
}
