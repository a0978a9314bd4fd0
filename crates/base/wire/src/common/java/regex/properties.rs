//! The named sets of `\p{…}`. Each function returns the members of a class, without its brackets.

use super::error::{InvalidRegex, syntax_error};
use super::literal::{EMPTY_CLASS, translate_range};
use super::reader::{Flags, Reader};

/// `Character.UnicodeBlock`: the first and the last code point of each block, and its names.
/// `tests/golden/regex/Cases.java` prints it.
const BLOCKS: &str = include_str!("blocks.txt");

const CATEGORIES: &str = "C Cc Cf Cn Co L LC Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P Pc Pd Pe Pf Pi \
                          Po Ps S Sc Sk Sm So Z Zl Zp Zs";
const ANY_CASE: &str = r"\p{Lowercase}\p{Uppercase}\p{Lt}";
const IGNORABLE: &str = r"\x00-\x08\x0e-\x1b\x7f-\x{9f}\p{Cf}";

/// Parses the property after `\p`: one letter, or a name in braces.
pub(super) fn property(reader: &mut Reader) -> Result<String, InvalidRegex> {
    let name = if reader.eat("{") {
        reader.until('}')
    } else {
        reader.next().map(String::from)
    };
    let Some(name) = name else {
        return syntax_error(r"unclosed \p{…}");
    };
    match java_property(&name, reader.flags).or_else(|| non_java_property(&name, reader.flags)) {
        Some(members) => Ok(members),
        None => syntax_error(format!(
            "unknown character property {}",
            name.escape_debug()
        )),
    }
}

fn java_property(name: &str, flags: Flags) -> Option<String> {
    let any_case = flags.case_insensitive;
    if let Some((key, value)) = name.split_once('=') {
        return match key.to_ascii_lowercase().as_str() {
            "sc" | "script" => script(value),
            "blk" | "block" => block(value),
            "gc" | "general_category" => category(value, any_case),
            _ => None,
        };
    }

    if let Some(name) = name.strip_prefix("In") {
        return block(name);
    }

    if let Some(name) = name.strip_prefix("Is") {
        return binary_property(name, any_case)
            .or_else(|| category(name, any_case))
            .or_else(|| script(name));
    }

    unicode_posix(name, any_case)
        .filter(|_| flags.unicode_character_class)
        .or_else(|| category(name, any_case))
}

/// Resolves unambiguous Unicode property names that Java rejects, such as `Greek` and `Letter`.
fn non_java_property(name: &str, flags: Flags) -> Option<String> {
    let (name, negation) = name
        .strip_prefix('^')
        .map_or((name, ""), |name| (name, "^"));
    Some(format!(
        "[{negation}{}]",
        binary_property(name, flags.case_insensitive).or_else(|| engine_property(name))?
    ))
}

/// Resolves a case-sensitive category name that needs no prefix.
fn category(name: &str, any_case: bool) -> Option<String> {
    let members = match name {
        "Lu" | "Ll" | "Lt" if any_case => r"\p{LC}",
        "Lower" | "Upper" if any_case => "A-Za-z",
        "javaLowerCase" | "javaUpperCase" | "javaTitleCase" if any_case => ANY_CASE,
        _ if CATEGORIES.split(' ').any(|category| category == name) => {
            return Some(format!(r"\p{{gc={name}}}"));
        }
        "Cs" => EMPTY_CLASS,
        "LD" | "javaLetterOrDigit" => r"\p{L}\p{Nd}",
        "L1" => r"\x00-\x{ff}",
        "all" => r"\x00-\x{10ffff}",
        "ASCII" | "Alnum" | "Alpha" | "Blank" | "Cntrl" | "Digit" | "Graph" | "Lower" | "Print"
        | "Punct" | "Space" | "Upper" | "XDigit" => {
            return Some(format!("[:{}:]", name.to_ascii_lowercase()));
        }
        "javaAlphabetic" => r"\p{Alphabetic}",
        "javaDefined" => r"\P{Cn}",
        "javaDigit" => r"\p{Nd}",
        "javaIdentifierIgnorable" => IGNORABLE,
        "javaIdeographic" => r"\p{Ideographic}",
        "javaISOControl" => r"\p{Cc}",
        "javaJavaIdentifierPart" => {
            return Some(format!(
                r"\p{{L}}\p{{Nl}}\p{{gc=Sc}}\p{{Pc}}\p{{Nd}}\p{{Mc}}\p{{Mn}}{IGNORABLE}"
            ));
        }
        "javaJavaIdentifierStart" => r"\p{L}\p{Nl}\p{gc=Sc}\p{Pc}",
        "javaLetter" => r"\p{L}",
        "javaLowerCase" => r"\p{Lowercase}",
        "javaMirrored" => r"\p{Bidi_Mirrored}",
        "javaSpaceChar" => r"\p{Z}",
        "javaTitleCase" => r"\p{Lt}",
        "javaUnicodeIdentifierPart" => {
            return Some(format!(r"\p{{ID_Continue}}\x{{2e2f}}{IGNORABLE}"));
        }
        "javaUnicodeIdentifierStart" => r"\p{ID_Start}\x{2e2f}",
        "javaUpperCase" => r"\p{Uppercase}",
        "javaWhitespace" => r"\t-\r\x1c-\x1f[\p{Z}&&[^\x{a0}\x{2007}\x{202f}]]",
        _ => return None,
    };

    Some(members.to_owned())
}

/// Resolves a case-insensitive property name after the `Is` prefix.
fn binary_property(name: &str, any_case: bool) -> Option<String> {
    let posix = |name| unicode_posix(name, any_case);
    match name.to_ascii_lowercase().as_str() {
        "alphabetic" => posix("alpha"),
        "control" => posix("cntrl"),
        "hexdigit" | "hex_digit" => posix("xdigit"),
        "lowercase" => posix("lower"),
        "punctuation" => posix("punct"),
        "uppercase" => posix("upper"),
        "whitespace" | "white_space" => posix("space"),
        "titlecase" => category("javaTitleCase", any_case),
        "word" => Some(r"\w".to_owned()),
        "assigned"
        | "ideographic"
        | "joincontrol"
        | "join_control"
        | "letter"
        | "noncharactercodepoint"
        | "noncharacter_code_point" => engine_property(name),
        _ => posix(name),
    }
}

/// Resolves a POSIX class name to its Unicode definition, used after `Is` and under `(?U)`.
fn unicode_posix(name: &str, any_case: bool) -> Option<String> {
    let members = match name.to_ascii_lowercase().as_str() {
        "lower" | "upper" if any_case => ANY_CASE,
        "alnum" => r"\p{Alphabetic}\p{Nd}",
        "alpha" => r"\p{Alphabetic}",
        "blank" => r"\t\p{Zs}",
        "cntrl" => r"\p{Cc}",
        "digit" => r"\p{Nd}",
        "graph" => r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{gc=Cf}\p{Co}",
        "lower" => r"\p{Lowercase}",
        "print" => r"\p{L}\p{M}\p{N}\p{P}\p{S}\p{gc=Cf}\p{Co}\p{Zs}",
        "punct" => r"\p{P}",
        "space" => r"\s",
        "upper" => r"\p{Uppercase}",
        "xdigit" => r"\p{Nd}\p{Hex_Digit}",
        _ => return None,
    };
    Some(members.to_owned())
}

fn script(name: &str) -> Option<String> {
    if ["unknown", "zzzz"].contains(&name.to_ascii_lowercase().as_str()) {
        return Some(r"\p{Cn}\p{Co}".to_owned());
    }
    engine_property(&format!("sc={name}"))
}

fn block(name: &str) -> Option<String> {
    let name = name.replace([' ', '_', '-'], "");
    BLOCKS.lines().find_map(|line| {
        let mut words = line.split(' ');
        let mut bound = || u32::from_str_radix(words.next()?, 16).ok();
        let first = bound()?;
        let last = bound()?;
        words
            .any(|known| known.eq_ignore_ascii_case(&name))
            .then(|| translate_range(first, last, Flags::default()))
    })
}

/// Returns the engine's set of this name, if it has one.
fn engine_property(name: &str) -> Option<String> {
    let is_name = name
        .chars()
        .all(|character| character.is_ascii_alphanumeric() || " _-=:.!".contains(character));
    let members = format!(r"\p{{{name}}}");
    // With `{0}` the engine validates the property name without compiling the class.
    (is_name && regex::Regex::new(&format!("{members}{{0}}")).is_ok()).then_some(members)
}
