//! The functions on URLs.

use ottla_sql_language::Value;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::uri::Uri;
use crate::arguments::Arguments;
use crate::failure::{Failure, Outcome, fail};
use crate::function::{Function, functions};

pub(crate) const FUNCTIONS: &[Function] = functions! { "URL":
    "URL_DECODE_PARAM" ["VARCHAR input -> VARCHAR"] "Decodes the value of a form's field: + becomes a space, and %XX a byte of UTF-8."
        Plain(decode_parameter);
    "URL_ENCODE_PARAM" ["VARCHAR input -> VARCHAR"] "Encodes a string as the value of a form's field."
        Plain(|a| Ok(utf8_percent_encode(a.text(0)?, ESCAPED).to_string().replace(' ', "+").into()));
    "URL_EXTRACT_FRAGMENT" ["VARCHAR input -> VARCHAR"] "Returns the decoded part after the #." Plain(|a| Ok(uri(a)?.fragment.map(decode).into()));
    "URL_EXTRACT_HOST" ["VARCHAR input -> VARCHAR"] "Returns the host." Plain(|a| Ok(uri(a)?.host.into()));
    "URL_EXTRACT_PARAMETER" ["VARCHAR input, VARCHAR paramToFind -> VARCHAR"] "Returns the decoded value of the first parameter with a name."
        Plain(parameter);
    "URL_EXTRACT_PATH" ["VARCHAR input -> VARCHAR"] "Returns the decoded path." Plain(|a| Ok(uri(a)?.path.map(decode).into()));
    "URL_EXTRACT_PORT" ["VARCHAR input -> INT"] "Returns the port, if the URL names one." Plain(|a| Ok(uri(a)?.port.into()));
    "URL_EXTRACT_PROTOCOL" ["VARCHAR input -> VARCHAR"] "Returns the scheme, such as https." Plain(|a| Ok(uri(a)?.scheme.into()));
    "URL_EXTRACT_QUERY" ["VARCHAR input -> VARCHAR"] "Returns the decoded query." Plain(|a| Ok(uri(a)?.query.map(decode).into()));
};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'*')
    .remove(b' ');

fn uri(arguments: Arguments<'_>) -> Outcome<Uri<'_>> {
    // The message leaves out the URL, because it may hold a password.
    Uri::parse(arguments.text(0)?).ok_or_else(|| Failure::new("URL input has invalid syntax"))
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

fn decode_parameter(arguments: Arguments) -> Outcome {
    let text = arguments.text(0)?;
    if !text
        .split('%')
        .skip(1)
        .all(|escape| escape.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2)
    {
        fail!("A % must be followed by two hexadecimal digits");
    }
    Ok(decode(&text.replace('+', " ")).into())
}

/// Splits before decoding. ksqlDB does the reverse, truncating values at an escaped `&`.
fn parameter(arguments: Arguments) -> Outcome {
    let (Some(query), wanted) = (uri(arguments)?.query, arguments.text(1)?) else {
        return Ok(Value::Null);
    };
    let mut pairs = query
        .split('&')
        .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    Ok(pairs
        .find(|(name, _)| decode(name) == wanted)
        .map(|(_, value)| decode(value))
        .into())
}
