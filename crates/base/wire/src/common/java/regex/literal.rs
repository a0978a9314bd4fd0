//! Translates characters and ranges, with their other cases under `(?i)`.
//!
//! All non-alphanumeric ASCII is emitted as numeric escapes, so that it cannot form an
//! engine-specific operator such as `--` or `~~`.

use super::reader::Flags;

pub(super) const EMPTY_CLASS: &str = r"[^\x00-\x{10ffff}]";

pub(super) fn literal(code_point: u32, flags: Flags) -> String {
    let Some(character) = char::from_u32(code_point) else {
        return EMPTY_CLASS.to_owned();
    };
    let variants: String = flags
        .ignored_case()
        .into_iter()
        .flat_map(|case| case.variants(character))
        .collect();
    if variants.is_empty() {
        escape_char(character)
    } else {
        format!("[{character}{variants}]")
    }
}

/// Translates a code point range, excluding surrogates, which the engine cannot represent.
pub(super) fn translate_range(first: u32, last: u32, flags: Flags) -> String {
    let low = char::from_u32(first).unwrap_or('\u{e000}');
    let high = char::from_u32(last).unwrap_or('\u{d7ff}');
    if low > high {
        return EMPTY_CLASS.to_owned();
    }
    let variants: String = flags
        .ignored_case()
        .into_iter()
        .flat_map(|case| case.variants_of_range(first..=last))
        .collect();
    format!("{}-{}{variants}", escape_char(low), escape_char(high))
}

fn escape_char(character: char) -> String {
    if character.is_ascii() && !character.is_ascii_alphanumeric() {
        format!(r"\x{:02x}", u32::from(character))
    } else {
        character.into()
    }
}
