//! Parses the bodies of CREATE TABLE, ALTER TABLE and CREATE INDEX statements.

use super::column::{ColumnDecl, column};
use super::foreign_key::foreign_key;
use super::literal::literal;
use super::tokens::{Parsed, Tokens};
use crate::capture::definition::{ColumnDefinition, ForeignKey, Index, Literal, PRIMARY};

/// Table options for which the `=` is optional.
const OPTIONS: &str = "ALGORITHM LOCK ENGINE SECONDARY_ENGINE ENGINE_ATTRIBUTE \
                       SECONDARY_ENGINE_ATTRIBUTE COMMENT PASSWORD CONNECTION AUTO_INCREMENT \
                       AUTOEXTEND_SIZE AVG_ROW_LENGTH MAX_ROWS MIN_ROWS CHECKSUM TABLE_CHECKSUM \
                       PAGE_CHECKSUM COMPRESSION ENCRYPTION DELAY_KEY_WRITE INSERT_METHOD \
                       KEY_BLOCK_SIZE PACK_KEYS ROW_FORMAT STATS_AUTO_RECALC STATS_PERSISTENT \
                       STATS_SAMPLE_PAGES TABLESPACE STORAGE UNION TRANSACTIONAL SEQUENCE";
/// The clauses that add or remove rows.
const ROW_MOVING_CLAUSES: &[&str] = &[
    "DROP PARTITION",
    "TRUNCATE PARTITION",
    "EXCHANGE PARTITION",
    "CONVERT PARTITION",
    "CONVERT TABLE",
    "DISCARD TABLESPACE",
    "DISCARD PARTITION",
    "IMPORT TABLESPACE",
    "IMPORT PARTITION",
];
/// The remaining partition operations of ALTER TABLE.
const PARTITION_VERBS: &str = "ADD REBUILD OPTIMIZE ANALYZE CHECK REPAIR COALESCE REORGANIZE";
/// Bounds the cost of applying a statement. Both servers allow at most 4,096 columns.
const MAX_ITEMS: usize = 20_000;

pub(in crate::capture) enum Place {
    Unchanged,
    First,
    After(String),
}

/// A column that is added, or that replaces `old`.
pub(in crate::capture) struct NewColumn {
    pub(in crate::capture) old: Option<String>,
    pub(in crate::capture) column: ColumnDefinition,
    pub(in crate::capture) place: Place,
    /// Whether it has IF EXISTS or IF NOT EXISTS.
    pub(in crate::capture) is_conditional: bool,
}

/// The changes of one statement. CREATE TABLE changes an empty table.
#[derive(Default)]
pub(in crate::capture) struct Changes {
    pub(in crate::capture) columns: Vec<NewColumn>,
    /// The dropped columns, each with its IF EXISTS flag.
    pub(in crate::capture) dropped: Vec<(String, bool)>,
    pub(in crate::capture) renamed: Vec<(String, String)>,
    pub(in crate::capture) defaults: Vec<(String, Option<Literal>)>,
    /// The added indexes. An unnamed index has an empty name.
    pub(in crate::capture) indexes: Vec<Index>,
    /// Whether any added index has IF NOT EXISTS.
    pub(in crate::capture) has_conditional_index: bool,
    pub(in crate::capture) dropped_indexes: Vec<String>,
    pub(in crate::capture) foreign_keys: Vec<ForeignKey>,
    pub(in crate::capture) dropped_foreign_keys: Vec<String>,
    pub(in crate::capture) renamed_indexes: Vec<(String, String)>,
    /// The default charset for new columns. The value `default` means the database's charset.
    pub(in crate::capture) charset: Option<String>,
    /// The character set of CONVERT TO.
    pub(in crate::capture) converted: Option<String>,
    pub(in crate::capture) is_versioned: Option<bool>,
    /// The session time zone's UTC offset in seconds, if known.
    pub(in crate::capture) zone: Option<i64>,
    /// Whether strict mode is on, which fails instead of truncating or replacing nulls.
    pub(in crate::capture) is_strict: bool,
    /// The clause, if any, that may add or remove whole rows.
    pub(in crate::capture) moves_rows: Option<&'static str>,
    /// Whether the statement uses a storage engine without atomic DDL.
    pub(in crate::capture) has_other_engine: bool,
}

impl Changes {
    pub(super) fn parse_create(tokens: &mut Tokens<'_>) -> Parsed<Changes> {
        let mut changes = Changes::default();
        tokens.expect_symbol('(')?;
        changes.items(tokens, false)?;
        while tokens.peek().is_some() {
            if !tokens.eat_symbol(',') && !tokens.eat_symbol(';') {
                changes.option(tokens)?;
            }
        }
        Ok(changes)
    }

    pub(super) fn parse_alter(tokens: &mut Tokens<'_>) -> Parsed<Changes> {
        let mut changes = Changes::default();
        for _ in 0..MAX_ITEMS {
            changes.parse_alter_clause(tokens)?;
            while !tokens.is_at_end_of_item() {
                changes.option(tokens)?;
            }
            if tokens.is_symbol(')') {
                tokens.unknown()?;
            }
            if !tokens.eat_symbol(',') {
                return Ok(changes);
            }
        }
        Err("it is too long".to_owned())
    }

    /// Reads columns and constraints, and the closing parenthesis.
    fn items(&mut self, tokens: &mut Tokens<'_>, is_conditional: bool) -> Parsed<()> {
        while self.columns.len() + self.indexes.len() + self.foreign_keys.len() < MAX_ITEMS {
            if !self.constraint(tokens)? {
                self.column(tokens, None, is_conditional)?;
            }
            if !tokens.eat_symbol(',') {
                return tokens.expect_symbol(')');
            }
        }
        Err("it is too long".to_owned())
    }

    /// Parses a column definition and its position. `old` names the column that it replaces, and
    /// `is_conditional` means `IF [NOT] EXISTS`.
    fn column(
        &mut self,
        tokens: &mut Tokens<'_>,
        old: Option<String>,
        is_conditional: bool,
    ) -> Parsed<()> {
        let ColumnDecl {
            column,
            index,
            foreign_key,
            is_versioned,
        } = column(tokens)?;
        self.indexes.extend(index.map(|name| Index {
            name: name.to_owned(),
            columns: vec![column.name.clone()],
            is_unique: true,
        }));
        self.foreign_keys.extend(foreign_key);
        if is_versioned {
            self.is_versioned = Some(true);
        }

        let place = match (tokens.eat("FIRST"), tokens.eat("AFTER")) {
            (true, _) => Place::First,
            (_, true) => Place::After(tokens.name()?),
            _ => Place::Unchanged,
        };
        self.columns.push(NewColumn {
            old,
            column,
            place,
            is_conditional,
        });
        Ok(())
    }

    /// Reads an index or a constraint, if one is next.
    fn constraint(&mut self, tokens: &mut Tokens<'_>) -> Parsed<bool> {
        let mut name = String::new();
        if tokens.eat("CONSTRAINT") {
            tokens.eat("IF NOT EXISTS");
            if !tokens.is_any("PRIMARY UNIQUE FOREIGN CHECK") {
                name = tokens.unqualified_name()?;
            }
        }

        if tokens.eat("FOREIGN KEY") {
            self.foreign_keys.push(foreign_key(tokens, name)?);
            return Ok(true);
        }

        let is_primary = tokens.eat("PRIMARY KEY");
        let is_unique = is_primary || tokens.eat("UNIQUE");
        if is_unique
            || tokens.is_any("KEY INDEX")
            || tokens.eat_any("FULLTEXT SPATIAL")
            || tokens.eat("VECTOR KEY")
            || tokens.eat("VECTOR INDEX")
        {
            tokens.eat_any("KEY INDEX");
            let is_conditional = tokens.eat("IF NOT EXISTS");
            self.has_conditional_index |= is_conditional;

            if !tokens.is_symbol('(') && !tokens.is_any("USING") {
                name = tokens.unqualified_name()?;
            } else if is_conditional && name.is_empty() {
                // MariaDB then checks for an index named after the first column.
                let mut ahead = tokens.clone();
                if ahead.eat_symbol('(') {
                    name = ahead.name()?;
                }
            }

            self.index(
                tokens,
                if is_primary { PRIMARY.to_owned() } else { name },
                is_unique,
            )?;
        } else if !(tokens.is_any("CHECK") || tokens.eat("PERIOD FOR") || tokens.eat("PERIOD IF")) {
            return Ok(false);
        }

        // Index and CHECK options do not affect columns or keys.
        tokens.skip_item();
        Ok(true)
    }

    /// Parses an index's columns. Expression indexes are omitted, because they cannot be keys.
    pub(super) fn index(
        &mut self,
        tokens: &mut Tokens<'_>,
        name: String,
        is_unique: bool,
    ) -> Parsed<()> {
        while !tokens.is_symbol('(') && !tokens.is_at_end_of_item() {
            tokens.skip();
        }

        tokens.expect_symbol('(')?;
        let mut columns = Vec::new();
        while columns.is_empty() || tokens.eat_symbol(',') {
            columns.push(if tokens.is_symbol('(') {
                None
            } else {
                Some(tokens.name()?)
            });
            tokens.skip_item();
        }

        self.indexes.extend(
            columns
                .into_iter()
                .collect::<Option<_>>()
                .map(|columns| Index {
                    name,
                    columns,
                    is_unique,
                }),
        );

        tokens.expect_symbol(')')
    }

    /// Consumes one table option.
    fn option(&mut self, tokens: &mut Tokens<'_>) -> Parsed<()> {
        if tokens.eat("WITH SYSTEM VERSIONING") {
            self.is_versioned = Some(true);
        } else if tokens.eat("PARTITION BY") || tokens.eat("ORDER BY") {
            // Skip the rest: this list contains commas, and is the statement's last clause.
            while tokens.take().is_some() {}
        } else if tokens.eat("ENGINE") {
            tokens.eat_symbol('=');
            let engine = tokens.name()?;
            self.has_other_engine = !engine.eq_ignore_ascii_case("InnoDB");
            self.moves_rows = self.moves_rows.or(engine
                .eq_ignore_ascii_case("BLACKHOLE")
                .then_some("ENGINE=BLACKHOLE"));
        } else if tokens.eat_any(OPTIONS)
            || tokens.eat("DATA DIRECTORY")
            || tokens.eat("INDEX DIRECTORY")
        {
            tokens.eat_symbol('=');
            tokens.skip();
        } else {
            let phrases = [
                "REMOVE PARTITIONING",
                "START TRANSACTION",
                "WITH VALIDATION",
                "WITHOUT VALIDATION",
                "ENABLE KEYS",
                "DISABLE KEYS",
            ];

            let is_known = tokens.eat_charset(&mut self.charset)?
                || tokens.eat_any("DEFAULT FORCE SECONDARY_LOAD SECONDARY_UNLOAD")
                || phrases.iter().any(|phrase| tokens.eat(phrase))
                || tokens.eat_assignment();
            if !is_known {
                tokens.unknown()?;
            }
        }

        Ok(())
    }

    /// Reads a clause about partitions or tablespaces, if one is next. It ends the statement.
    fn partitions(&mut self, tokens: &mut Tokens<'_>) -> bool {
        let moving = ROW_MOVING_CLAUSES.iter().find(|clause| tokens.eat(clause));
        let mut ahead = tokens.clone();
        if moving.is_none() && !(ahead.eat_any(PARTITION_VERBS) && ahead.is_any("PARTITION")) {
            return false;
        }
        self.moves_rows = moving.copied();
        let reorganizes = tokens.is_any("REORGANIZE");
        while tokens.peek().is_some() {
            // The server deletes rows whose values are not in the new partition lists.
            if reorganizes && tokens.eat("VALUES IN") {
                self.moves_rows = Some("REORGANIZE PARTITION");
            }
            tokens.take();
        }
        true
    }

    /// Parses one ALTER TABLE clause. Only the keywords matched here can change a column.
    fn parse_alter_clause(&mut self, tokens: &mut Tokens<'_>) -> Parsed<()> {
        if self.partitions(tokens) {
            return Ok(());
        }

        if tokens.eat("ADD SYSTEM VERSIONING") {
            self.is_versioned = Some(true);
        } else if tokens.eat("DROP SYSTEM VERSIONING") {
            self.is_versioned = Some(false);
        } else if tokens.eat("ADD") {
            if !self.constraint(tokens)? {
                tokens.eat("COLUMN");
                let is_conditional = tokens.eat("IF NOT EXISTS");
                if tokens.eat_symbol('(') {
                    self.items(tokens, is_conditional)?
                } else {
                    self.column(tokens, None, is_conditional)?
                }
            }
        } else if tokens.is_any("CHANGE MODIFY") {
            let has_two_names = tokens.is_any("CHANGE");
            tokens.skip();
            tokens.eat("COLUMN");
            let is_conditional = tokens.eat("IF EXISTS");
            let old = if has_two_names {
                tokens.unqualified_name()?
            } else {
                // MODIFY keeps the name, so leave it for the column definition to read.
                tokens.clone().unqualified_name()?
            };
            self.column(tokens, Some(old), is_conditional)?;
        } else if tokens.eat("DROP") {
            self.drop(tokens)?;
        } else if tokens.eat("RENAME") {
            self.rename(tokens)?;
        } else if tokens.eat("ALTER") {
            self.alter(tokens)?;
        } else if tokens.eat("CONVERT TO") {
            tokens.eat_charset(&mut self.converted)?;
        }

        Ok(())
    }

    /// Parses the rest of an `ALTER [COLUMN]` clause. Only default changes matter.
    fn alter(&mut self, tokens: &mut Tokens<'_>) -> Parsed<()> {
        if tokens.is_any("INDEX KEY CHECK CONSTRAINT") {
            tokens.skip_item();
            return Ok(());
        }
        tokens.eat("COLUMN");
        tokens.eat("IF EXISTS");
        let name = tokens.unqualified_name()?;
        if tokens.eat("SET DEFAULT") {
            self.defaults.push((name, literal(tokens)));
        } else if tokens.eat("DROP DEFAULT") {
            self.defaults.push((name, None));
        } else if !tokens.eat("SET VISIBLE") && !tokens.eat("SET INVISIBLE") {
            tokens.unknown()?;
        }
        Ok(())
    }

    fn drop(&mut self, tokens: &mut Tokens<'_>) -> Parsed<()> {
        if tokens.eat("PRIMARY KEY") {
            self.dropped_indexes.push(PRIMARY.to_owned());
        } else if tokens.is_any("INDEX KEY CONSTRAINT FOREIGN CHECK") {
            let may_be_index = tokens.is_any("INDEX KEY CONSTRAINT");
            let may_be_foreign = tokens.is_any("CONSTRAINT FOREIGN");
            if !tokens.eat("FOREIGN KEY") {
                tokens.skip();
            }
            tokens.eat("IF EXISTS");
            let name = tokens.unqualified_name()?;
            self.dropped_indexes
                .extend(may_be_index.then(|| name.clone()));
            self.dropped_foreign_keys
                .extend(may_be_foreign.then_some(name));
        } else if tokens.eat("PERIOD FOR") || tokens.eat("PERIOD IF") {
            tokens.skip_item();
        } else {
            tokens.eat("COLUMN");
            let is_conditional = tokens.eat("IF EXISTS");
            self.dropped
                .push((tokens.unqualified_name()?, is_conditional));
            tokens.eat_any("RESTRICT CASCADE");
        }

        Ok(())
    }

    fn rename(&mut self, tokens: &mut Tokens<'_>) -> Parsed<()> {
        if !tokens.is_any("COLUMN INDEX KEY") {
            // This renames the table itself, which `Changes` does not hold.
            return new_name(tokens).map(drop);
        }
        let list = if tokens.is_any("COLUMN") {
            &mut self.renamed
        } else {
            &mut self.renamed_indexes
        };
        tokens.skip();
        tokens.eat("IF EXISTS");
        let old = tokens.unqualified_name()?;
        tokens.eat("TO");
        list.push((old, tokens.unqualified_name()?));
        Ok(())
    }
}

/// Parses the new table name after RENAME.
pub(super) fn new_name(tokens: &mut Tokens<'_>) -> Parsed<(Option<String>, String)> {
    tokens.eat_any("TO AS");
    tokens.eat_symbol('=');
    tokens.qualified()
}
