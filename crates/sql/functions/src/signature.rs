//! The overloads of a function, and the choice among them.
//!
//! Functions state their overloads as text: `VARCHAR input, INT length -> VARCHAR`. A single letter is a
//! generic type. `INT|BIGINT: # value -> #` stands for two overloads. After a parameter's type, `...`
//! repeats it, `!` makes NULL a failure, and `=` demands a literal.

use std::fmt;

use ottla_sql_language::{Quoting, SqlError, SqlResult, SqlType};
use ottla_wire::internal::SharedSort;

use crate::decimal;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Declared {
    Plain(SqlType),
    /// As a return type: wide enough for all arguments declared as `Decimal`.
    Decimal,
    /// A result with only the digits before the point of those arguments.
    WholeDecimal,
    Generic(char),
    Any,
    Unit,
    Array(Box<Declared>),
    Map(Box<Declared>, Box<Declared>),
    /// `STRUCT<K VARCHAR, V …>`
    Entry(Box<Declared>),
    Lambda(Vec<Declared>, Box<Declared>),
}

#[derive(Debug)]
pub(crate) struct Formal {
    pub(crate) name: String,
    pub(crate) declared: Declared,
    pub(crate) is_variadic: bool,
    pub(crate) refuses_null: bool,
    pub(crate) is_literal: bool,
}

#[derive(Debug)]
pub(crate) struct Signature {
    pub(crate) formals: Vec<Formal>,
    pub(crate) result: Declared,
}

pub(crate) enum Actual {
    Null,
    Unit,
    Lambda(usize),
    Typed(SqlType),
}

/// The types that a call gives to the generic types.
#[derive(Default)]
pub(crate) struct Bindings {
    generics: Vec<(char, SqlType)>,
    decimals: Vec<SqlType>,
}

/// Splits at the commas that stand outside brackets.
fn items(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    let is_boundary = move |character| {
        depth += i32::from("<(".contains(character)) - i32::from(">)".contains(character));
        character == ',' && depth == 0
    };
    text.split(is_boundary).map(str::trim).filter(|item| !item.is_empty())
}

impl Declared {
    fn parse(text: &str) -> Option<Declared> {
        let list = |text| items(text).map(Declared::parse).collect::<Option<Vec<_>>>();
        if let Some((inputs, result)) = text.strip_prefix('(').and_then(|text| text.split_once(')')) {
            return Some(Declared::Lambda(list(inputs)?, Declared::parse(result)?.into()));
        }
        let (name, inner) = text.strip_suffix('>').and_then(|text| text.split_once('<')).unwrap_or((text, ""));
        Some(match (name, list(inner)?.as_slice()) {
            ("ARRAY", [item]) => Declared::Array(item.clone().into()),
            ("ENTRY", [value]) => Declared::Entry(value.clone().into()),
            ("MAP", [key, value]) => Declared::Map(key.clone().into(), value.clone().into()),
            ("DECIMAL", _) => Declared::Decimal,
            ("WHOLE", _) => Declared::WholeDecimal,
            ("ANY", _) => Declared::Any,
            ("UNIT", _) => Declared::Unit,
            _ if name.len() == 1 => Declared::Generic(name.chars().next()?),
            _ => Declared::Plain(SqlType::primitive(name)?),
        })
    }

    fn is_generic(&self) -> bool {
        match self {
            Declared::Generic(_) | Declared::Any | Declared::Lambda(..) => true,
            Declared::Array(item) => item.is_generic(),
            Declared::Map(key, value) => key.is_generic() || value.is_generic(),
            _ => false,
        }
    }

    /// Returns the type to which an argument of type `actual` is converted, if it is accepted.
    pub(crate) fn bind(&self, actual: &SqlType, may_cast: bool, bindings: &mut Bindings) -> Option<SqlType> {
        let may_cast = may_cast && !self.is_generic();
        match (self, actual) {
            (Declared::Any, _) => Some(actual.clone()),
            (Declared::Generic(name), _) => match bindings.generic(*name) {
                Some(bound) => (bound == actual).then(|| actual.clone()),
                None => {
                    bindings.generics.push((*name, actual.clone()));
                    Some(actual.clone())
                }
            },
            (Declared::Array(item), SqlType::Array(actual)) => item.bind(actual, may_cast, bindings).map(SqlType::array),
            (Declared::Map(key, value), SqlType::Map(actual_key, actual_value)) => {
                Some(SqlType::map(key.bind(actual_key, may_cast, bindings)?, value.bind(actual_value, may_cast, bindings)?))
            }
            (Declared::Decimal, SqlType::Integer | SqlType::BigInt) if !may_cast => None,
            (Declared::Decimal, SqlType::Decimal { .. } | SqlType::Integer | SqlType::BigInt) => {
                bindings.decimals.push(actual.clone());
                decimal::widen(actual, actual).ok()
            }
            (Declared::Plain(plain), _) => {
                let widens = match plain {
                    SqlType::BigInt => *actual == SqlType::Integer,
                    SqlType::Double => actual.is_number(),
                    _ => *actual == SqlType::String && (plain.is_time() || *plain == SqlType::Bytes),
                };
                (plain == actual || may_cast && widens).then(|| plain.clone())
            }
            _ => None,
        }
    }

    /// Substitutes a call's bindings for the generic types.
    pub(crate) fn resolve(&self, bindings: &Bindings) -> SqlResult<SqlType> {
        let unknown = || SqlError::new(format!("Could not find mapping for generic type: {self}. Cast NULL to the type that you mean."));
        match self {
            Declared::Plain(plain) => Ok(plain.clone()),
            Declared::Generic(name) => bindings.generic(*name).cloned().ok_or_else(unknown),
            Declared::Array(item) => item.resolve(bindings).map(SqlType::array),
            Declared::Map(key, value) => Ok(SqlType::map(key.resolve(bindings)?, value.resolve(bindings)?)),
            Declared::Entry(value) => {
                let field = ottla_sql_language::Field::new;
                SqlType::structure([field("K", SqlType::String), field("V", value.resolve(bindings)?)])
            }
            Declared::Decimal => {
                let first = bindings.decimals.first().ok_or_else(unknown)?;
                bindings.decimals.iter().try_fold(first.clone(), |wide, next| decimal::widen(&wide, next))
            }
            Declared::WholeDecimal => SqlType::decimal(decimal::digits(&Declared::Decimal.resolve(bindings)?).0.max(1), 0),
            Declared::Any | Declared::Unit | Declared::Lambda(..) => Err(unknown()),
        }
    }
}

impl Bindings {
    pub(crate) fn generic(&self, name: char) -> Option<&SqlType> {
        self.generics.iter().find(|(known, _)| *known == name).map(|(_, bound)| bound)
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
            Some(Formal {
                name: name.to_owned(),
                declared: Declared::parse(declared.trim_end_matches(['.', '!', '=']))?,
                is_variadic: declared.ends_with('.'),
                refuses_null: declared.ends_with('!'),
                is_literal: declared.ends_with('='),
            })
        };
        Some(Signature { formals: items(formals).map(formal).collect::<Option<_>>()?, result: Declared::parse(result)? })
    }

    /// Returns the parameter for each of `count` arguments, if the overload accepts that many.
    pub(crate) fn formals_for(&self, count: usize) -> Option<Vec<&Formal>> {
        let repeats = count.checked_sub(self.formals.iter().filter(|formal| !formal.is_variadic).count())?;
        let formals = self.formals.iter().flat_map(|formal| std::iter::repeat_n(formal, if formal.is_variadic { repeats } else { 1 }));
        Some(formals.collect::<Vec<_>>()).filter(|formals| formals.len() == count)
    }

    fn takes(&self, actuals: &[Actual], may_cast: bool) -> bool {
        let mut bindings = Bindings::default();
        let fits = |(formal, actual): (&&Formal, &Actual)| match (&formal.declared, actual) {
            (Declared::Lambda(inputs, _), Actual::Lambda(count)) => inputs.len() == *count,
            (Declared::Lambda(..), _) => false,
            (_, Actual::Null) | (Declared::Unit, Actual::Unit) => true,
            (declared, Actual::Typed(actual)) => declared.bind(actual, may_cast, &mut bindings).is_some(),
            _ => false,
        };
        self.formals_for(actuals.len()).is_some_and(|formals| formals.iter().zip(actuals).all(fits))
    }

    /// The priority among matching overloads. The highest wins.
    fn rank(&self) -> impl Ord {
        let generics = self.formals.iter().filter(|formal| formal.declared.is_generic()).count();
        (!self.formals.iter().any(|formal| formal.is_variadic), self.formals.len(), std::cmp::Reverse(generics))
    }
}

/// Resolves overloads as ksqlDB does: an exact match, or else the only match after casts.
pub(crate) fn choose<'a>(name: &str, signatures: &'a [Signature], actuals: &[Actual], may_cast: bool) -> SqlResult<&'a Signature> {
    let taking = |may_cast| signatures.iter().filter(|signature| signature.takes(actuals, may_cast)).collect::<Vec<_>>();
    let mut candidates = Some(taking(false)).filter(|exact| !exact.is_empty()).unwrap_or_else(|| taking(may_cast));
    candidates.shared_sort_by_key(|signature| std::cmp::Reverse(signature.rank()));
    let given = || joined(actuals);
    let problem = match candidates[..] {
        [] => format!("does not accept parameters ({}).\nValid alternatives are:", given()),
        [first, second, ..] if first.rank() == second.rank() && !actuals.is_empty() => format!(
            "cannot be resolved due to ambiguous method parameters ({}).\n\
             Use CAST() to explicitly cast your parameters to one of the supported function calls.\nValid function calls are:",
            given()
        ),
        [best, ..] => return Ok(best),
    };
    let valid: String = signatures.iter().map(|signature| format!("{name}({})\n", joined(&signature.formals))).collect();
    Err(SqlError::new(format!(
        "Function '{name}' {problem}\n{valid}For detailed information on a function run: DESCRIBE FUNCTION <Function-Name>;"
    )))
}

pub(crate) fn joined(items: &[impl fmt::Display]) -> String {
    items.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

impl fmt::Display for Declared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Declared::Plain(SqlType::Integer) => f.write_str("INT"),
            Declared::Plain(SqlType::String) => f.write_str("VARCHAR"),
            Declared::Plain(plain) => plain.fmt(f),
            Declared::Decimal | Declared::WholeDecimal => f.write_str("DECIMAL"),
            Declared::Generic(name) => name.fmt(f),
            Declared::Any => f.write_str("ANY"),
            Declared::Unit => f.write_str("INTERVAL UNIT"),
            Declared::Array(item) => write!(f, "ARRAY<{item}>"),
            Declared::Map(key, value) => write!(f, "MAP<{key}, {value}>"),
            Declared::Entry(value) => write!(f, "STRUCT<K VARCHAR, V {value}>"),
            Declared::Lambda(inputs, result) => write!(f, "LAMBDA ({}) => {result}", joined(inputs)),
        }
    }
}

impl fmt::Display for Formal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{} {}", self.declared, if self.is_variadic { "..." } else { "" }, self.name)
    }
}

impl fmt::Display for Actual {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Actual::Null | Actual::Unit => f.write_str("null"),
            Actual::Lambda(_) => f.write_str("LAMBDA"),
            Actual::Typed(actual) => f.write_str(&actual.to_sql(Quoting::Never)),
        }
    }
}
