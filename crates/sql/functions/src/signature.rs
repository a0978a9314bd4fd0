//! Function signatures and overload resolution.
//!
//! Functions state their overloads as text: `VARCHAR input, INT length -> VARCHAR`. A single letter
//! is a generic type. `INT|BIGINT: # value -> #` stands for two overloads. After a parameter's
//! type, `...` repeats it, `!` makes NULL a failure, and `=` demands a literal.

use std::fmt;

use ottla_sql_language::{Quoting, SqlError, SqlResult, SqlType};

use crate::decimal;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ParamType {
    Plain(SqlType),
    /// As a return type: wide enough for all arguments declared as `Decimal`.
    Decimal,
    /// Like `Decimal` as a return type, but with only the integer digits.
    WholeDecimal,
    Generic(char),
    Any,
    Unit,
    Array(Box<ParamType>),
    Map(Box<ParamType>, Box<ParamType>),
    /// `STRUCT<K VARCHAR, V …>`
    Entry(Box<ParamType>),
    Lambda(Vec<ParamType>, Box<ParamType>),
}

#[derive(Debug)]
pub(crate) struct FormalParam {
    pub(crate) name: String,
    pub(crate) declared: ParamType,
    pub(crate) is_variadic: bool,
    pub(crate) rejects_null: bool,
    pub(crate) is_literal: bool,
}

#[derive(Debug)]
pub(crate) struct Signature {
    pub(crate) formals: Vec<FormalParam>,
    pub(crate) result: ParamType,
}

pub(crate) enum ArgType {
    Null,
    Unit,
    Lambda(usize),
    Typed(SqlType),
}

/// The concrete types bound to a call's generic type parameters.
#[derive(Default)]
pub(crate) struct Bindings {
    generics: Vec<(char, SqlType)>,
    decimals: Vec<SqlType>,
}

fn split_top_level(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_boundary = move |character| {
        depth += i32::from("<(".contains(character)) - i32::from(">)".contains(character));
        character == ',' && depth == 0
    };
    text.split(is_boundary)
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

impl ParamType {
    fn parse(text: &str) -> Option<ParamType> {
        let list = |text| {
            split_top_level(text)
                .map(ParamType::parse)
                .collect::<Option<Vec<_>>>()
        };

        if let Some((inputs, result)) = text.strip_prefix('(').and_then(|text| text.split_once(')'))
        {
            return Some(ParamType::Lambda(
                list(inputs)?,
                ParamType::parse(result)?.into(),
            ));
        }

        let (name, inner) = text
            .strip_suffix('>')
            .and_then(|text| text.split_once('<'))
            .unwrap_or((text, ""));
        Some(match (name, list(inner)?.as_slice()) {
            ("ARRAY", [item]) => ParamType::Array(item.clone().into()),
            ("ENTRY", [value]) => ParamType::Entry(value.clone().into()),
            ("MAP", [key, value]) => ParamType::Map(key.clone().into(), value.clone().into()),
            ("DECIMAL", _) => ParamType::Decimal,
            ("WHOLE", _) => ParamType::WholeDecimal,
            ("ANY", _) => ParamType::Any,
            ("UNIT", _) => ParamType::Unit,
            _ if name.len() == 1 => ParamType::Generic(name.chars().next()?),
            _ => ParamType::Plain(SqlType::primitive(name)?),
        })
    }

    fn is_generic(&self) -> bool {
        match self {
            ParamType::Generic(_) | ParamType::Any | ParamType::Lambda(..) => true,
            ParamType::Array(item) => item.is_generic(),
            ParamType::Map(key, value) => key.is_generic() || value.is_generic(),
            _ => false,
        }
    }

    /// Returns the type to which an argument of type `actual` is converted, if it is accepted.
    pub(crate) fn bind(
        &self,
        actual: &SqlType,
        may_cast: bool,
        bindings: &mut Bindings,
    ) -> Option<SqlType> {
        let may_cast = may_cast && !self.is_generic();
        match (self, actual) {
            (ParamType::Any, _) => Some(actual.clone()),
            (ParamType::Generic(name), _) => match bindings.generic(*name) {
                Some(bound) => (bound == actual).then(|| actual.clone()),
                None => {
                    bindings.generics.push((*name, actual.clone()));
                    Some(actual.clone())
                }
            },
            (ParamType::Array(item), SqlType::Array(actual)) => {
                item.bind(actual, may_cast, bindings).map(SqlType::array)
            }
            (ParamType::Map(key, value), SqlType::Map(actual_key, actual_value)) => {
                Some(SqlType::map(
                    key.bind(actual_key, may_cast, bindings)?,
                    value.bind(actual_value, may_cast, bindings)?,
                ))
            }
            (ParamType::Decimal, SqlType::Integer | SqlType::BigInt) if !may_cast => None,
            (ParamType::Decimal, SqlType::Decimal { .. } | SqlType::Integer | SqlType::BigInt) => {
                bindings.decimals.push(actual.clone());
                decimal::widen(actual, actual).ok()
            }
            (ParamType::Plain(plain), _) => {
                let widens = match plain {
                    SqlType::BigInt => *actual == SqlType::Integer,
                    SqlType::Double => actual.is_number(),
                    _ => {
                        *actual == SqlType::String && (plain.is_time() || *plain == SqlType::Bytes)
                    }
                };
                (plain == actual || may_cast && widens).then(|| plain.clone())
            }
            _ => None,
        }
    }

    pub(crate) fn resolve(&self, bindings: &Bindings) -> SqlResult<SqlType> {
        let unknown = || {
            SqlError::new(format!(
                "Could not find mapping for generic type: {self}. Cast NULL to the type that you \
                 mean."
            ))
        };

        match self {
            ParamType::Plain(plain) => Ok(plain.clone()),
            ParamType::Generic(name) => bindings.generic(*name).cloned().ok_or_else(unknown),
            ParamType::Array(item) => item.resolve(bindings).map(SqlType::array),
            ParamType::Map(key, value) => Ok(SqlType::map(
                key.resolve(bindings)?,
                value.resolve(bindings)?,
            )),
            ParamType::Entry(value) => {
                let field = ottla_sql_language::Field::new;
                SqlType::structure([
                    field("K", SqlType::String),
                    field("V", value.resolve(bindings)?),
                ])
            }
            ParamType::Decimal => {
                let first = bindings.decimals.first().ok_or_else(unknown)?;
                bindings
                    .decimals
                    .iter()
                    .try_fold(first.clone(), |wide, next| decimal::widen(&wide, next))
            }
            ParamType::WholeDecimal => SqlType::decimal(
                decimal::digit_counts(&ParamType::Decimal.resolve(bindings)?)
                    .0
                    .max(1),
                0,
            ),
            ParamType::Any | ParamType::Unit | ParamType::Lambda(..) => Err(unknown()),
        }
    }
}

impl Bindings {
    pub(crate) fn generic(&self, name: char) -> Option<&SqlType> {
        self.generics
            .iter()
            .find(|(known, _)| *known == name)
            .map(|(_, bound)| bound)
    }
}

impl Signature {
    /// Returns `None` for a malformed signature, which a test rules out.
    pub(crate) fn parse_all(texts: &[&str]) -> Option<Vec<Signature>> {
        let expanded = texts.iter().flat_map(|text| {
            let (types, text) = text.split_once(": ").unwrap_or(("", text));
            types.split('|').map(move |name| text.replace('#', name))
        });
        expanded.map(|text| Signature::parse(&text)).collect()
    }

    fn parse(text: &str) -> Option<Signature> {
        let (formals, result) = text.split_once("-> ")?;
        let formal = |text: &str| {
            let (declared, name) = text.rsplit_once(' ')?;
            Some(FormalParam {
                name: name.to_owned(),
                declared: ParamType::parse(declared.trim_end_matches(['.', '!', '=']))?,
                is_variadic: declared.ends_with('.'),
                rejects_null: declared.ends_with('!'),
                is_literal: declared.ends_with('='),
            })
        };
        Some(Signature {
            formals: split_top_level(formals)
                .map(formal)
                .collect::<Option<_>>()?,
            result: ParamType::parse(result)?,
        })
    }

    /// Returns the parameter for each of `count` arguments, if the overload accepts that many.
    pub(crate) fn formals_for(&self, count: usize) -> Option<Vec<&FormalParam>> {
        let repeats = count.checked_sub(
            self.formals
                .iter()
                .filter(|formal| !formal.is_variadic)
                .count(),
        )?;
        let formals = self.formals.iter().flat_map(|formal| {
            std::iter::repeat_n(formal, if formal.is_variadic { repeats } else { 1 })
        });
        Some(formals.collect::<Vec<_>>()).filter(|formals| formals.len() == count)
    }

    fn accepts_args(&self, actuals: &[ArgType], may_cast: bool) -> bool {
        let mut bindings = Bindings::default();
        let fits = |(formal, actual): (&&FormalParam, &ArgType)| match (&formal.declared, actual) {
            (ParamType::Lambda(inputs, _), ArgType::Lambda(count)) => inputs.len() == *count,
            (ParamType::Lambda(..), _) => false,
            (_, ArgType::Null) | (ParamType::Unit, ArgType::Unit) => true,
            (declared, ArgType::Typed(actual)) => {
                declared.bind(actual, may_cast, &mut bindings).is_some()
            }
            _ => false,
        };
        self.formals_for(actuals.len())
            .is_some_and(|formals| formals.iter().zip(actuals).all(fits))
    }

    /// The priority among matching overloads. The highest wins.
    fn rank(&self) -> impl Ord {
        let generics = self
            .formals
            .iter()
            .filter(|formal| formal.declared.is_generic())
            .count();
        (
            !self.formals.iter().any(|formal| formal.is_variadic),
            self.formals.len(),
            std::cmp::Reverse(generics),
        )
    }
}

/// Resolves overloads as ksqlDB does: an exact match, or else the only match after casts.
pub(crate) fn resolve_overload<'a>(
    name: &str,
    signatures: &'a [Signature],
    actuals: &[ArgType],
    may_cast: bool,
) -> SqlResult<&'a Signature> {
    let accepting = |may_cast| {
        signatures
            .iter()
            .filter(|signature| signature.accepts_args(actuals, may_cast))
            .collect::<Vec<_>>()
    };
    let mut candidates = Some(accepting(false))
        .filter(|exact| !exact.is_empty())
        .unwrap_or_else(|| accepting(may_cast));
    candidates.sort_by_key(|signature| std::cmp::Reverse(signature.rank()));

    let given = || join_commas(actuals);
    let problem = match candidates[..] {
        [] => format!(
            "does not accept parameters ({}).\nValid alternatives are:",
            given()
        ),
        [first, second, ..] if first.rank() == second.rank() && !actuals.is_empty() => format!(
            "cannot be resolved due to ambiguous method parameters ({}).\n\
             Use CAST() to explicitly cast your parameters to one of the supported function \
             calls.\nValid function calls are:",
            given()
        ),
        [best, ..] => return Ok(best),
    };

    let valid: String = signatures
        .iter()
        .map(|signature| format!("{name}({})\n", join_commas(&signature.formals)))
        .collect();
    Err(SqlError::new(format!(
        "Function '{name}' {problem}\n{valid}For detailed information on a function run: DESCRIBE \
         FUNCTION <Function-Name>;"
    )))
}

pub(crate) fn join_commas(items: &[impl fmt::Display]) -> String {
    items
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

impl fmt::Display for ParamType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ParamType::Plain(SqlType::Integer) => f.write_str("INT"),
            ParamType::Plain(SqlType::String) => f.write_str("VARCHAR"),
            ParamType::Plain(plain) => plain.fmt(f),
            ParamType::Decimal | ParamType::WholeDecimal => f.write_str("DECIMAL"),
            ParamType::Generic(name) => name.fmt(f),
            ParamType::Any => f.write_str("ANY"),
            ParamType::Unit => f.write_str("INTERVAL UNIT"),
            ParamType::Array(item) => write!(f, "ARRAY<{item}>"),
            ParamType::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            ParamType::Entry(value) => write!(f, "STRUCT<K VARCHAR, V {value}>"),
            ParamType::Lambda(inputs, result) => {
                write!(f, "LAMBDA ({}) => {result}", join_commas(inputs))
            }
        }
    }
}

impl fmt::Display for FormalParam {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}{} {}",
            self.declared,
            if self.is_variadic { "..." } else { "" },
            self.name
        )
    }
}

impl fmt::Display for ArgType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ArgType::Null | ArgType::Unit => f.write_str("null"),
            ArgType::Lambda(_) => f.write_str("LAMBDA"),
            ArgType::Typed(actual) => f.write_str(&actual.to_sql(Quoting::Never)),
        }
    }
}
