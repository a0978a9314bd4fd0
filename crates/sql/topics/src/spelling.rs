//! Restores the letter case of a result's names, from the records and the query's aliases.

use std::collections::{HashMap, HashSet};

use ottla_sql_formats::{InferredType, Member};
use ottla_sql_language::lexer::{Token, TokenKind, tokens};
use ottla_sql_language::{Column, Field, LogicalSchema, Name, SqlType};

use crate::mentions::names_in;
use crate::statement::called_names;

/// Returns `schema` with the original spelling. `columns` are the inferred columns of the tables.
pub(crate) fn with_original_case(
    schema: &LogicalSchema,
    columns: &[Member],
    query: &str,
) -> LogicalSchema {
    let words: Vec<Token<'_>> = tokens(query).filter(|token| !token.is_trivia()).collect();
    let mut spellings = Spellings::default();
    // In reverse, so that the first spelling of a name overwrites the later ones.
    for pair in words
        .windows(2)
        .rev()
        .filter(|pair| matches!(pair[1].kind, TokenKind::Word | TokenKind::QuotedName))
    {
        let typed = pair[1].unquoted();
        let name = if pair[1].kind == TokenKind::Word {
            typed.to_uppercase()
        } else {
            typed.clone()
        };
        let names = if pair[0].is("AS") {
            &mut spellings.aliases
        } else {
            &mut spellings.words
        };
        names.insert(name, typed);
    }

    spellings.members.extend(
        with_nested(columns)
            .into_iter()
            .rev()
            .map(|member| (&*member.name, member)),
    );

    let fields = Vec::from_iter(
        schema
            .columns
            .iter()
            .map(|column| Field::new(column.name.clone(), column.sql_type.clone())),
    );
    let renamed = spellings
        .fields(&fields, &[], true)
        .into_iter()
        .zip(&schema.columns);
    renamed
        .map(|(Field { name, sql_type }, column)| Column {
            name,
            sql_type,
            namespace: column.namespace.clone(),
        })
        .collect()
}

/// Warns if TO_JSON_STRING may write a struct whose fields are spelled differently in the records.
pub(crate) fn json_case_warning(columns: &[Member], query: &str) -> Option<String> {
    called_names(query)
        .iter()
        .find(|name| *name == "TO_JSON_STRING")?;
    let names = names_in(query);
    let mut fields = columns
        .iter()
        .filter(|column| names.contains(&*column.name))
        .flat_map(|column| with_nested(fields_of(&column.kind)));
    let Member { name, spelling, .. } = fields.find(|field| *field.name != *field.spelling)?;
    Some(format!(
        "TO_JSON_STRING writes field names in upper case, such as {name} for {spelling}, and JSON \
         paths are case-sensitive"
    ))
}

fn fields_of(kind: &InferredType) -> &[Member] {
    match kind {
        InferredType::Struct(members) => members,
        InferredType::Array(inner) | InferredType::Map(inner) => fields_of(inner),
        _ => &[],
    }
}

/// Returns the members, followed by their fields at any depth.
fn with_nested(members: &[Member]) -> Vec<&Member> {
    members
        .iter()
        .chain(
            members
                .iter()
                .flat_map(|member| with_nested(fields_of(&member.kind))),
        )
        .collect()
}

/// The first spelling of each SQL name, in order of precedence.
#[derive(Default)]
struct Spellings<'a> {
    aliases: HashMap<String, String>,
    members: HashMap<&'a str, &'a Member>,
    words: HashMap<String, String>,
}

impl Spellings<'_> {
    /// Returns `fields` with their original letter case. `own` are the members of the struct that
    /// the fields come from, if that is known.
    fn fields(&self, fields: &[Field], own: &[Member], are_columns: bool) -> Vec<Field> {
        let mut taken: HashSet<Name> = fields.iter().map(|field| field.name.clone()).collect();
        let rename = |field: &Field| {
            let name = &*field.name;
            let member = own
                .iter()
                .find(|member| *member.name == *name)
                .or_else(|| self.members.get(name).copied());
            let alias = self.aliases.get(name).filter(|_| are_columns);
            let spelling = alias
                .or(member.map(|member| &member.spelling))
                .or_else(|| self.words.get(name))
                .cloned();
            let spelling = spelling
                .or_else(|| self.join_column(name))
                .filter(|text| !text.is_empty())
                .map(Name::from);
            let sql_type = self.sql_type(
                &field.sql_type,
                member.map_or(&[][..], |member| fields_of(&member.kind)),
            );

            // Keep the names unique, because they become JSON keys.
            Field::new(
                spelling
                    .filter(|name| taken.insert(name.clone()))
                    .unwrap_or_else(|| field.name.clone()),
                sql_type,
            )
        };

        fields.iter().map(rename).collect()
    }

    /// Spells a name of the form TABLE_COLUMN.
    fn join_column(&self, name: &str) -> Option<String> {
        name.match_indices('_').find_map(|(at, _)| {
            let table = self
                .aliases
                .get(&name[..at])
                .or_else(|| self.words.get(&name[..at]))?;
            let column = self
                .members
                .get(&name[at + 1..])
                .filter(|member| !member.spelling.is_empty())?;
            Some(format!("{table}_{}", column.spelling))
        })
    }

    fn sql_type(&self, sql_type: &SqlType, own: &[Member]) -> SqlType {
        match sql_type {
            SqlType::Struct(fields) => SqlType::Struct(self.fields(fields, own, false).into()),
            SqlType::Array(item) => SqlType::array(self.sql_type(item, own)),
            SqlType::Map(key, value) => SqlType::map((**key).clone(), self.sql_type(value, own)),
            other => other.clone(),
        }
    }
}
