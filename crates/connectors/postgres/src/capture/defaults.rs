//! Computes a column's default value for its event schema.
//!
//! Constants are evaluated here, and not by the server: a default may call any function of the
//! table's owner, which must not run with the connector's privileges.
//!
//! Source: `PostgresDefaultValueConverter`.
//!
//! Differs: Debezium parses only some literal types, and uses the type's zero for function
//! defaults. Here only required columns get such extra defaults, because converters replace nulls
//! with them.

use bigdecimal::BigDecimal;
use ottla_connect_api::{SchemaRef, Value};
use ottla_connector_capture::types::decimal;

use super::kinds::{Kind, ValueModes};
use super::values::convert_literal;

/// A recursion limit, well above any realistic default expression.
const MAX_DEPTH: usize = 32;
const INTEGER_TYPES: [&str; 3] = ["smallint", "integer", "bigint"];
const FRACTIONAL_TYPES: [&str; 3] = ["numeric", "real", "double precision"];
const TEXT_TYPES: [&str; 2] = ["text", "character varying"];

/// `expression` is what `pg_get_expr` prints.
pub(super) fn default_of(
    type_name: &str,
    kind: &Kind,
    schema: &SchemaRef,
    forms: &ValueModes,
    expression: &str,
    is_key: bool,
) -> Option<Value> {
    let is_known_to_debezium = !expression.starts_with('(')
        && (zero_literal(type_name).is_some() || matches!(kind, Kind::Enum(_)));
    // A key's bytes depend on its schema, and determine partitioning and compaction.
    let constant =
        evaluate(expression).filter(|_| is_known_to_debezium || !(schema.optional || is_key));
    let text = constant.or_else(|| {
        zero_literal(type_name)
            .filter(|_| !schema.optional && is_call(expression))
            .map(str::to_owned)
    })?;
    convert_literal(kind, schema, forms, &text).filter(is_valid_schema_default)
}

/// Java's `JsonConverter` fails on struct defaults, and Avro on defaults with optional items.
fn is_valid_schema_default(value: &Value) -> bool {
    match value {
        Value::Struct(_) => false,
        Value::Array(items) => items.is_empty(),
        Value::Map(entries) => entries.is_empty(),
        _ => true,
    }
}

fn zero_literal(type_name: &str) -> Option<&'static str> {
    Some(match type_name {
        "bool" | "bit" | "varbit" | "int2" | "int4" | "int8" | "float4" | "float8" => "0",
        "numeric" => "0.0",
        "text" | "varchar" | "bpchar" | "xml" => "",
        "json" | "jsonb" => "{}",
        "uuid" => "00000000-0000-0000-0000-000000000000",
        "date" => "1970-01-01",
        "time" | "interval" => "00:00:00",
        "timestamp" | "timestamptz" => "1970-01-01 00:00:00",
        _ => return None,
    })
}

/// Returns whether an expression begins with a function, or with a word such as `CURRENT_USER`.
fn is_call(expression: &str) -> bool {
    let inside = expression.trim_start_matches('(');
    inside.starts_with(|character: char| character.is_ascii_alphabetic() || character == '_')
        && !inside.starts_with("NULL")
}

/// Evaluates a literal, or a sum, product or concatenation of literals, to its text form.
pub(super) fn evaluate(expression: &str) -> Option<String> {
    let mut parser = Parser { rest: expression };
    parser
        .term(0)
        .filter(|_| parser.rest.is_empty())
        .map(|term| term.text)
}

struct Term<'a> {
    text: String,
    type_name: &'a str,
}

impl Term<'_> {
    fn number(&self) -> Option<BigDecimal> {
        decimal(&self.text).ok().filter(|_| {
            INTEGER_TYPES.contains(&self.type_name) || self.type_name.starts_with("numeric")
        })
    }

    /// A cast that may round, truncate or run a function makes the value unknown.
    fn survives_cast(&self, target: &str) -> bool {
        match self.number() {
            Some(_)
                if !self.text.contains('.')
                    && (INTEGER_TYPES.contains(&target) || target.starts_with("numeric(")) =>
            {
                true
            }
            Some(_) => FRACTIONAL_TYPES.contains(&target) || TEXT_TYPES.contains(&target),
            None => TEXT_TYPES.contains(&self.type_name) && TEXT_TYPES.contains(&target),
        }
    }
}

struct Parser<'a> {
    rest: &'a str,
}

impl<'a> Parser<'a> {
    fn eat(&mut self, word: &str) -> bool {
        self.rest
            .strip_prefix(word)
            .map(|rest| self.rest = rest)
            .is_some()
    }

    fn take(&mut self, length: usize) -> &'a str {
        let (taken, rest) = self.rest.split_at(length);
        self.rest = rest;
        taken
    }

    /// Parses a literal or a parenthesized operation, with any casts that follow it.
    fn term(&mut self, depth: usize) -> Option<Term<'a>> {
        let mut term = if self.eat("'") {
            let text = self.quoted()?;
            Term {
                text,
                type_name: if self.eat("::") {
                    self.type_name()
                } else {
                    "text"
                },
            }
        } else if self.eat("ARRAY[]::") {
            Term {
                text: "{}".to_owned(),
                type_name: self.type_name(),
            }
        } else if depth < MAX_DEPTH && self.eat("(") {
            self.operation(depth + 1).filter(|_| self.eat(")"))?
        } else {
            self.parse_unquoted()?
        };

        while self.eat("::") {
            let type_name = self.type_name();
            term = term
                .survives_cast(type_name)
                .then_some(Term { type_name, ..term })?;
        }

        Some(term)
    }

    /// Parses a parenthesized expression. The server parenthesizes every operation.
    fn operation(&mut self, depth: usize) -> Option<Term<'a>> {
        let numeric = |number: BigDecimal| Term {
            text: number.to_plain_string(),
            type_name: "numeric",
        };
        if self.eat("- ") {
            return Some(numeric(-self.term(depth)?.number()?));
        }

        let left = self.term(depth)?;
        let Some(operator) = [" + ", " - ", " * ", " || "]
            .into_iter()
            .find(|operator| self.eat(operator))
        else {
            return Some(left);
        };

        let right = self.term(depth)?;
        Some(match operator {
            " + " => numeric(left.number()? + right.number()?),
            " - " => numeric(left.number()? - right.number()?),
            " * " => numeric(left.number()? * right.number()?),
            _ if TEXT_TYPES.contains(&left.type_name) && TEXT_TYPES.contains(&right.type_name) => {
                Term {
                    text: left.text + &right.text,
                    ..right
                }
            }
            _ => return None,
        })
    }

    fn quoted(&mut self) -> Option<String> {
        let mut text = String::new();
        loop {
            text.push_str(self.take(self.rest.find('\'')?));
            self.take(1);
            if !self.eat("'") {
                return Some(text);
            }
            text.push('\'');
        }
    }

    fn parse_unquoted(&mut self) -> Option<Term<'a>> {
        let word = self.take(
            self.rest
                .find(|character: char| !character.is_ascii_alphanumeric() && character != '.')
                .unwrap_or(self.rest.len()),
        );
        let type_name = match word {
            "true" | "false" => "boolean",
            _ => decimal(word).ok().map(|_| "numeric")?,
        };
        Some(Term {
            text: word.to_owned(),
            type_name,
        })
    }

    /// Reads a name such as `timestamp(3) without time zone` or `shop."Mood"[]`.
    fn type_name(&mut self) -> &'a str {
        let bytes = self.rest.as_bytes();
        let mut is_quoted = false;
        let mut has_modifier = false;
        let is_end = |&at: &usize| {
            match bytes[at] {
                b'"' => is_quoted = !is_quoted,
                _ if is_quoted => {}
                b'(' => has_modifier = true,
                b')' => return !std::mem::take(&mut has_modifier),
                b':' => return true,
                b' ' => return !bytes.get(at + 1).is_some_and(u8::is_ascii_lowercase),
                _ => {}
            }
            false
        };
        self.take((0..bytes.len()).find(is_end).unwrap_or(bytes.len()))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn constants_are_evaluated() {
        let cases = [
            ("'it''s'::text", "it's"),
            ("1.5", "1.5"),
            ("true", "true"),
            ("'-1'::integer", "-1"),
            ("(0)::bigint", "0"),
            ("(- (1)::bigint)", "-1"),
            ("((60 * 60) - 1.5)", "3598.5"),
            ("('a'::text || ('b'::character varying)::text)", "ab"),
            ("ARRAY[]::character varying(3)[]", "{}"),
            (
                "'2020-01-01 00:00:00'::timestamp(3) without time zone",
                "2020-01-01 00:00:00",
            ),
            ("'ok'::shop.\"A (mood\"", "ok"),
        ];

        for (expression, wanted) in cases {
            assert_eq!(
                evaluate(expression).as_deref(),
                Some(wanted),
                "{expression}"
            );
        }
    }

    #[test]
    fn non_constant_defaults_are_not_evaluated() {
        let calls = [
            "now()",
            "(now() + '1 day'::interval)",
            "CURRENT_USER",
            "CURRENT_TIMESTAMP(3)",
            "nextval('s'::regclass)",
        ];

        let others = [
            "",
            "NULL::text",
            "(1.5)::integer",
            "(7 / 2)",
            "('now'::text)::date",
            "('1'::jsonb || '2'::jsonb)",
            "('a'::text || now())",
        ];

        for expression in calls.into_iter().chain(others) {
            assert_eq!(
                (evaluate(expression), is_call(expression)),
                (None, calls.contains(&expression)),
                "{expression}"
            );
        }
    }

    #[test]
    fn a_key_or_an_optional_field_has_only_the_defaults_that_debezium_knows() {
        let forms = ValueModes::new(&super::super::config::test_settings("").config).unwrap();
        for (type_name, expression, is_literal) in [
            ("int4", "5", true),
            ("int4", "(60 * 60)", false),
            ("a_domain", "5", false),
        ] {
            let has_default = |(is_optional, is_key): (bool, bool)| {
                let schema: SchemaRef = Kind::Int32
                    .schema(&forms)
                    .unwrap()
                    .with_optional(is_optional)
                    .into();
                default_of(type_name, &Kind::Int32, &schema, &forms, expression, is_key).is_some()
            };

            let found = [(false, false), (true, false), (false, true)].map(has_default);
            assert_eq!(
                found,
                [true, is_literal, is_literal],
                "{type_name} {expression}"
            );
        }
    }

    proptest! {
        #[test]
        fn arbitrary_expressions_never_panic(text in r#"([()'"ü.]|::| \* | \|\| |- |text|numeric|[0-9]{1,3}){0,14}"#) {
            let _ = evaluate(&text);
        }
    }
}
