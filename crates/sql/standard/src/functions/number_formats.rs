//! Formats and parses numbers with PostgreSQL's templates, as in its C locale.

use std::sync::LazyLock;

use bigdecimal::{BigDecimal, RoundingMode, Signed};
use ottla_java::decimal::to_plain_string;
use ottla_sql_language::{SqlResult, Value};
use regex::Regex;

use super::binding::Param::{Number, Text};
use super::binding::{Call, CompiledArg, Definition};
use crate::expression::Expr;
use crate::function::Failure;
use crate::operators::decimals::{ANY_DECIMAL, exact};
use crate::operators::values::{excerpt, text};
use crate::types::Type;

pub(super) const FUNCTIONS: &[Definition] = &[(&["TO_NUMBER"], |call| {
    let call = call.takes(&[Text, Text])?;
    let templates = CompiledArg::new(&call.arguments[1], Template::compile)?;
    call.build(ANY_DECIMAL, move |values| {
        let unreadable = || {
            Failure::NoValue(format!(
                "Cannot read {} by {}",
                excerpt(text(&values[0])),
                excerpt(text(&values[1]))
            ))
        };
        templates.with(&values[1], |template| {
            template
                .parse(text(&values[0]))
                .map(Value::from)
                .ok_or_else(unreadable)
        })
    })
})];

pub(super) fn to_char(call: Call) -> SqlResult<Expr> {
    let call = call.takes(&[Number, Text])?;
    let templates = CompiledArg::new(&call.arguments[1], Template::compile)?;
    call.build(Type::String, move |values| {
        templates.with(&values[1], |template| {
            Ok(template.format(&*exact(&values[0])?).into())
        })
    })
}

/// The parts of a template such as `FM$9,990.00MI`.
struct Template {
    is_unpadded: bool,
    prefix: String,
    has_leading_sign: bool,
    whole: String,
    /// The places after the decimal point.
    fraction: String,
    trailing_sign: String,
    suffix: String,
}

impl Template {
    fn compile(template: &str) -> Result<Template, String> {
        static PARTS: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r#"^(FM|)([^A-Z0-9.,"]*)(S?)([09,]{0,99})(\.[09]{1,99}|)(S|MI|PR|)([^A-Z0-9.,"]*)$"#).expect("the pattern is valid")
        });

        // In the C locale, G is a comma, D a point, and the currency symbol L a space.
        let plain = template
            .to_ascii_uppercase()
            .replace('G', ",")
            .replace('D', ".")
            .replace('L', " ");

        let Some(parts) = PARTS
            .captures(&plain)
            .filter(|_| plain.contains(['0', '9']))
        else {
            return Err(format!(
                "Cannot use {} as the template of a number. Write one like 'FM9,990.00', or \
                 convert milliseconds since 1970 with FROM_UNIXTIME",
                excerpt(template)
            ));
        };

        let [mode, prefix, sign, whole, fraction, trailing_sign, suffix] =
            parts.extract::<7>().1.map(str::to_owned);
        let is_unpadded = !mode.is_empty();
        let has_leading_sign = !sign.is_empty();
        let fraction = fraction.replace('.', "");

        Ok(Template {
            is_unpadded,
            prefix,
            has_leading_sign,
            whole,
            fraction,
            trailing_sign,
            suffix,
        })
    }

    fn format(&self, number: &BigDecimal) -> String {
        let rounded = number.with_scale_round(self.fraction.len() as i64, RoundingMode::HalfUp);
        let blank = if self.is_unpadded { "" } else { " " };
        let (before, after) = match (&*self.trailing_sign, rounded.is_negative()) {
            ("", true) => ("-", ""),
            ("", false) => (if self.has_leading_sign { "+" } else { blank }, ""),
            ("PR", true) => ("<", ">"),
            ("PR", false) => (blank, blank),
            (_, true) => ("", "-"),
            (sign, false) => ("", if sign == "S" { "+" } else { blank }),
        };
        let (whole, fraction) = self.digits(&to_plain_string(&rounded.abs()));
        let padding = blank.repeat(self.whole.len() - whole.len());
        let point = if self.fraction.is_empty() { "" } else { "." };
        format!(
            "{}{padding}{before}{whole}{point}{fraction}{after}{}",
            self.prefix, self.suffix
        )
    }

    /// Lays out the digits before and after the point of a rounded number without a sign. A number
    /// that does not fit the template becomes `#`s.
    fn digits(&self, number: &str) -> (String, String) {
        let (whole, mut fraction) = number.split_once('.').unwrap_or((number, ""));
        if self.is_unpadded {
            // Drop trailing zeros, except in places that the template fills with `0`.
            fraction = &fraction[..fraction
                .trim_end_matches('0')
                .len()
                .max(self.fraction.trim_end_matches('9').len())];
        }

        let mut digits: Vec<char> = if fraction.is_empty() {
            whole
        } else {
            whole.trim_start_matches('0')
        }
        .chars()
        .collect();

        let mut places = self.whole.clone();
        let mut shown = String::new();
        while !digits.is_empty() || places.contains('0') {
            match places.pop() {
                Some(',') => shown.insert(0, ','),
                Some(_) => shown.insert(0, digits.pop().unwrap_or('0')),
                None => {
                    return (
                        self.whole.replace(['0', '9'], "#"),
                        "#".repeat(self.fraction.len()),
                    );
                }
            }
        }

        (shown, fraction.to_owned())
    }

    /// Rejects a number whose whole part is longer than the template's. PostgreSQL drops digits.
    fn parse(&self, text: &str) -> Option<BigDecimal> {
        let number =
            text.trim_matches(|character: char| !character.is_ascii_digit() && character != '.');
        let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
        let fraction = fraction
            .get(..self.fraction.len().min(fraction.len()))
            .filter(|_| whole.len() <= self.whole.len())?;
        let digits = whole.replace(',', "") + fraction;
        let sign = if text.contains('-') || self.trailing_sign == "PR" && text.contains('<') {
            "-"
        } else {
            ""
        };
        Some(BigDecimal::new(
            format!("{sign}{digits}").parse().ok()?,
            fraction.len() as i64,
        ))
    }
}
