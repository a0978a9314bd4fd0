//! Translates Java regex syntax, and estimates the cost of compiling a pattern.
//!
//! `ottla_wire`'s translation is unsuitable here: the validator runs the regex itself, and
//! `matching` needs the program and its steps, which that translation hides.

use fancy_regex::Expr;

/// The cost cap for one repeated character class. The engine does not compile larger ones, and the
/// validator reduces `^.{1,100000}$` to a length check.
const MAX_CLASS_STATES: usize = 200_000;

/// The characters matched by Java's `\h`.
const HORIZONTAL_SPACE: &str =
    r"\t\x20\xA0\x{1680}\x{180E}\x{2000}-\x{200A}\x{202F}\x{205F}\x{3000}";

/// Java's ASCII-only POSIX classes, each with its ranges as (first, last) character pairs.
const POSIX_CLASSES: [(&str, &[u8]); 12] = [
    ("{Alnum}", b"09AZaz"),
    ("{Alpha}", b"AZaz"),
    ("{Blank}", b"\t\t  "),
    ("{Cntrl}", b"\0\x1f\x7f\x7f"),
    ("{Digit}", b"09"),
    ("{Graph}", b"!~"),
    ("{Lower}", b"az"),
    ("{Print}", b" ~"),
    ("{Punct}", b"!/:@[`{~"),
    ("{Space}", b"\t\r  "),
    ("{Upper}", b"AZ"),
    ("{XDigit}", b"09AFaf"),
];

/// Rewrites `\p{Alnum}` and similar classes (Unicode-wide in our engine), `\<` and `\>` (word
/// boundaries in our engine), and a `]` that is first in a class (an empty class in ECMA 262), to
/// keep their Java meaning. The result means the same in ECMA 262.
pub(super) fn expand_posix_classes(pattern: &str) -> String {
    // With the `U` flag, Java's POSIX classes cover Unicode too, so leave them unchanged.
    let classes = if pattern.contains("(?U") {
        &[][..]
    } else {
        &POSIX_CLASSES
    };
    let mut out = String::new();
    let mut chars = pattern.chars();
    let mut is_in_class = false;

    while let Some(c) = chars.next() {
        let escaped = if c == '\\' { chars.next() } else { None };
        let class = classes
            .iter()
            .find_map(|(name, bounds)| Some((*bounds, chars.as_str().strip_prefix(name)?)));
        match (escaped, class) {
            (Some(letter @ ('p' | 'P')), Some((bounds, rest))) => {
                let members = format_class_ranges(bounds, letter == 'P');
                out.push_str(&if is_in_class {
                    members
                } else {
                    format!("[{members}]")
                });
                chars = rest.chars();
            }
            (Some(sign @ ('<' | '>')), _) => out.push(sign),
            (Some(other), _) => out.extend([c, other]),
            (None, _) if c == '[' && !is_in_class => {
                is_in_class = true;
                out.push(c);
                if chars.as_str().starts_with('^') {
                    out.extend(chars.next());
                }
                if chars.as_str().starts_with(']') {
                    out.push('\\');
                    out.extend(chars.next());
                }
            }
            (None, _) => {
                is_in_class &= c != ']';
                out.push(c);
            }
        }
    }

    out
}

/// Formats a class's ranges. ECMA 262 has no nested classes, so negation lists the complement.
/// `bounds` holds the first and last byte of each range, in ascending order.
fn format_class_ranges(bounds: &[u8], is_negated: bool) -> String {
    let spelled = |byte: u8| {
        if byte.is_ascii_alphanumeric() {
            char::from(byte).to_string()
        } else {
            format!(r"\x{byte:02x}")
        }
    };

    let range = |first: u8, last: u8| format!("{}-{}", spelled(first), spelled(last));
    if !is_negated {
        return bounds
            .chunks(2)
            .map(|pair| range(pair[0], pair[1]))
            .collect();
    }

    let mut gaps = String::new();
    let mut next = 0;
    for pair in bounds.chunks(2) {
        gaps.extend(pair[0].checked_sub(1).map(|last| range(next, last)));
        next = pair[1] + 1;
    }

    format!("{gaps}{}-{}", spelled(next), char::MAX)
}

/// Expands `\w`, `\d` and `\s` to ASCII, as in Java. Our engine's Unicode versions are so large
/// that `\w{1,255}` fails to compile. Also expands `\cA` (unsupported in our engine) and `\h` (a
/// hex digit in our engine, undefined in ECMA 262) to their Java meanings.
pub(super) fn make_classes_ascii(pattern: &str) -> String {
    let mut out = String::new();
    let mut chars = pattern.chars();
    while let Some(c) = chars.next() {
        match if c == '\\' { chars.next() } else { None } {
            None => out.push(c),
            Some('w') => out.push_str("[0-9A-Za-z_]"),
            Some('W') => out.push_str("[^0-9A-Za-z_]"),
            Some('d') => out.push_str("[0-9]"),
            Some('D') => out.push_str("[^0-9]"),
            Some('s') => out.push_str(r"[\t-\r ]"),
            Some('S') => out.push_str(r"[^\t-\r ]"),
            Some('h') => out.extend(["[", HORIZONTAL_SPACE, "]"]),
            Some('H') => out.extend(["[^", HORIZONTAL_SPACE, "]"]),
            Some('c')
                if chars
                    .as_str()
                    .starts_with(|letter: char| letter.is_ascii_alphabetic()) =>
            {
                out.extend(
                    chars
                        .next()
                        .map(|letter| format!(r"\x{:02x}", letter as u8 % 32)),
                );
            }
            Some(other) => out.extend([c, other]),
        }
    }

    out
}

/// Returns whether a pattern contains `\h` or `\H`. In patterns with a lookaround, the validator's
/// ECMA 262 translation would pass these through instead of rejecting them.
pub(super) fn has_horizontal_space(pattern: &str) -> bool {
    pattern
        .split(r"\\")
        .any(|piece| piece.contains(r"\h") || piece.contains(r"\H"))
}

/// Detects calls like `\g<1>`. Java lacks them, and our engine can exhaust memory inlining them.
pub(super) fn has_subroutine_call(expr: &Expr) -> bool {
    matches!(expr, Expr::SubroutineCall(_)) || expr.children_iter().any(has_subroutine_call)
}

/// Estimates the compiled pattern's state count. Counted repetitions are unrolled.
pub(super) fn estimate_states(expr: &Expr) -> usize {
    match expr {
        Expr::Repeat { child, lo, hi, .. } => {
            let unrolled = estimate_states(child)
                .saturating_mul(if *hi == usize::MAX { *lo } else { *hi }.max(1));
            if matches!(**child, Expr::Delegate { .. } | Expr::Any { .. }) {
                unrolled.min(MAX_CLASS_STATES)
            } else {
                unrolled
            }
        }
        Expr::Delegate { inner, .. } if inner.contains(r"\p") || inner.contains(r"\P") => {
            1_000 + inner.len()
        }
        Expr::Delegate { inner, .. } => 10 + inner.len(),
        Expr::Any { .. } => 10,
        _ => expr
            .children_iter()
            .map(estimate_states)
            .fold(1, usize::saturating_add),
    }
}
