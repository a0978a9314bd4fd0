//! Translates the structure of an expression: alternatives, groups, repetition and references.
//! The translation has the same groups under the same numbers, and no flag outlasts one atom.

use std::collections::HashMap;

use super::anchors::{FastPathLimitations, Precision};
use super::case::Case;
use super::class::parse_class;
use super::error::{InvalidRegex, TOO_LARGE, syntax_error};
use super::escape::{Escaped, escape};
use super::literal::{EMPTY_CLASS, literal};
use super::reader::{Reader, append};

const UNCLOSED_GROUP: &str = "unclosed group";

/// Each `\X` and each exact `\b` compiles to automata of about 200 KB.
const MAX_COSTLY_ESCAPES: usize = 500;

/// `\R`. The second form never splits `\r\n`, like a repeated `\R` in Java.
const LINE_BREAK: &str = r"(?:\r\n|[\n-\r\x{85}\x{2028}\x{2029}])";
const REPEATED_LINE_BREAK: &str = r"(?:\r\n|\r(?mR:^)|[\n-\x0c\x{85}\x{2028}\x{2029}])";

/// `\X`: an extended grapheme cluster, as Unicode's annex 29 defines it for Unicode 13.
const GRAPHEME: &str = concat!(
    r"(?>\r\n|[\r\n\p{gcb=Control}]|\p{gcb=Prepend}*",
    r"(?:\p{gcb=L}*(?:\p{gcb=V}+|\p{gcb=LV}\p{gcb=V}*|\p{gcb=LVT})\p{gcb=T}*|\p{gcb=L}+|\p{gcb=T}+|\p{gcb=RI}{2}",
    r"|\p{Extended_Pictographic}(?:\p{gcb=Extend}*\x{200d}\p{Extended_Pictographic})*|[^\r\n\p{gcb=Control}])",
    r"[\p{gcb=Extend}\x{200d}\p{gcb=SpacingMark}]*)",
);

/// Assertions that Java rejects but the engine supports with the same syntax.
const FOREIGN_ASSERTIONS: [&str; 5] = [
    r"\K",
    r"\b{start}",
    r"\b{end}",
    r"\b{start-half}",
    r"\b{end-half}",
];

/// Properties of an expression that are collected during translation.
#[derive(Clone, Debug, Default)]
pub(super) struct PatternInfo {
    pub(super) group_count: usize,
    pub(super) group_names: HashMap<String, usize>,
    /// The case-insensitivity mode of back-references under `(?i)`.
    pub(super) reference_case: Option<Case>,
    /// Whether the pattern contains `\G`.
    pub(super) continues_last_match: bool,
    /// Whether it repeats a possibly empty part, like `(a*)+`. Java keeps an empty iteration and
    /// then stops, so only the exact translation finds the same ranges and groups.
    pub(super) repeats_empty_text: bool,
    blind_spots: FastPathLimitations,
}

impl PatternInfo {
    pub(super) fn precision_for(&self, text: &[u8]) -> Precision {
        if self.blind_spots.cover(text) {
            Precision::Exact
        } else {
            Precision::Quick
        }
    }
}

pub(super) fn translate(
    expression: &str,
    precision: Precision,
) -> Result<(String, PatternInfo), InvalidRegex> {
    let reader = Reader::new(expression);
    let mut translator = Translator {
        reader,
        precision,
        facts: PatternInfo::default(),
        highest_reference: 0,
        costly_escapes: 0,
    };

    let whole = translator.alternatives()?;
    if translator.reader.peek().is_some() {
        return syntax_error("unopened group");
    }
    if translator.costly_escapes > MAX_COSTLY_ESCAPES {
        return syntax_error(TOO_LARGE);
    }

    if translator.highest_reference > translator.facts.group_count {
        return syntax_error(format!(
            "there is no group {} to refer to",
            translator.highest_reference
        ));
    }

    Ok((whole.text, translator.facts))
}

/// A translated part of an expression.
struct Fragment {
    text: String,
    can_be_empty: bool,
    /// Whether the fragment has alternation or a variable repetition.
    has_choices: bool,
}

impl Fragment {
    fn consuming(text: impl Into<String>) -> Fragment {
        Fragment {
            text: text.into(),
            can_be_empty: false,
            has_choices: false,
        }
    }

    fn maybe_empty(text: impl Into<String>) -> Fragment {
        Fragment {
            text: text.into(),
            can_be_empty: true,
            has_choices: false,
        }
    }
}

type RepeatBounds = (u32, Option<u32>);

struct Translator {
    reader: Reader,
    precision: Precision,
    facts: PatternInfo,
    highest_reference: usize,
    costly_escapes: usize,
}

impl Translator {
    fn alternatives(&mut self) -> Result<Fragment, InvalidRegex> {
        let mut all = self.sequence()?;
        while self.reader.eat("|") {
            let next = self.sequence()?;
            all.text.push('|');
            append(&mut all.text, &next.text)?;
            all.can_be_empty |= next.can_be_empty;
            all.has_choices = true;
        }
        Ok(all)
    }

    /// Parses one alternative: the atoms up to the next `|` or `)`, or the end.
    fn sequence(&mut self) -> Result<Fragment, InvalidRegex> {
        let mut all = Fragment::maybe_empty("");
        let mut can_end_at_line_start = false;
        while let Some(next) = self.reader.peek().filter(|next| !matches!(next, '|' | ')')) {
            can_end_at_line_start |= next == '^' && self.reader.flags.multiline;
            let Some(atom) = self.atom()? else { continue };
            let part = self.repeated(atom)?;
            append(&mut all.text, &part.text)?;
            all.can_be_empty &= part.can_be_empty;
            all.has_choices |= part.has_choices;
            can_end_at_line_start &= part.can_be_empty;
        }
        self.facts.blind_spots.empty_last_line |= can_end_at_line_start;
        Ok(all)
    }

    /// Returns `None` for a group that only sets flags.
    fn atom(&mut self) -> Result<Option<Fragment>, InvalidRegex> {
        // Java allows a count without an operand, so the `{3}` in `a{2}{3}` is a no-op.
        if self.reader.peek_raw(1) != Some(',')
            && self.reader.attempt(parse_counted_repeat).is_some()
        {
            let _ = self.reader.eat("?") || self.reader.eat("+");
            return Ok(None);
        }

        if let Some(assertion) = FOREIGN_ASSERTIONS
            .into_iter()
            .find(|assertion| self.reader.eat(assertion))
        {
            return Ok(Some(Fragment::maybe_empty(assertion)));
        }

        let flags = self.reader.flags;
        let precision = self.precision;
        let anchors = &mut self.facts.blind_spots;
        Ok(Some(match self.reader.next().unwrap_or_default() {
            '(' => return self.group(),
            '[' => Fragment::consuming(parse_class(&mut self.reader)?),
            '\\' => self.escape()?,
            '.' if flags.dotall => Fragment::consuming("(?s:.)"),
            '.' if flags.unix_lines => Fragment::consuming("."),
            '.' => Fragment::consuming(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            '^' if flags.multiline => Fragment::maybe_empty(anchors.line_start(flags, precision)),
            '^' => Fragment::maybe_empty(r"\A"),
            '$' if flags.multiline => Fragment::maybe_empty(anchors.line_end(flags, precision)),
            '$' => Fragment::maybe_empty(anchors.last_line_end(flags, precision)),
            operator @ ('*' | '+' | '?') => {
                return syntax_error(format!("{operator} has nothing to repeat"));
            }
            // Java rejects a `{` that starts no quantifier. Here it is a literal, to match JSON.
            character => Fragment::consuming(literal(character.into(), flags)),
        }))
    }

    /// Parses the optional quantifier after an atom.
    fn repeated(&mut self, atom: Fragment) -> Result<Fragment, InvalidRegex> {
        let Some((min, max)) = self.reader.attempt(quantifier) else {
            return Ok(atom);
        };
        if max.is_some_and(|max| max < min) || max.unwrap_or(min) > i32::MAX.unsigned_abs() {
            return syntax_error("invalid repetition count");
        }

        let is_loop = max.is_none_or(|max| max > 1);
        let is_empty_loop = is_loop && atom.can_be_empty;
        let has_choices = atom.has_choices || max != Some(min);
        self.facts.repeats_empty_text |= is_empty_loop;

        let body = match atom.text.as_str() {
            LINE_BREAK => REPEATED_LINE_BREAK.to_owned(),
            // Java does not backtrack into a deterministic loop body, and treats `\R` as one.
            text if is_loop && !atom.has_choices && text.contains(LINE_BREAK) => {
                format!("(?>{text})")
            }
            // Any look-around makes the engine run the loop by backtracking.
            text if is_empty_loop && self.precision == Precision::Exact => {
                format!("(?:{text}(?!{EMPTY_CLASS})|{EMPTY_CLASS})")
            }
            // The engine cannot repeat a bare assertion, so wrap it in an alternation.
            text if atom.can_be_empty => format!("(?:{text}|{EMPTY_CLASS})"),
            _ => atom.text,
        };

        let lazy_or_possessive = ["?", "+"]
            .into_iter()
            .find(|suffix| self.reader.eat(suffix))
            .unwrap_or_default();
        if max == Some(0) {
            // Avoid `{0}`, which can make the engine misnumber later groups.
            return Ok(Fragment::maybe_empty(format!("(?:{EMPTY_CLASS}{body})?")));
        }

        let max = max.map(|max| max.to_string()).unwrap_or_default();
        Ok(Fragment {
            text: format!("{body}{{{min},{max}}}{lazy_or_possessive}"),
            can_be_empty: atom.can_be_empty || min == 0,
            has_choices,
        })
    }

    /// Parses a group after its opening `(`. Returns `None` for a comment or for bare inline flags.
    fn group(&mut self) -> Result<Option<Fragment>, InvalidRegex> {
        let outer_flags = self.reader.flags;
        let look_around = ["?=", "?!", "?<=", "?<!"]
            .into_iter()
            .find(|opening| self.reader.eat(opening));
        let opening = if let Some(opening) = look_around {
            opening
        } else if self.reader.eat("?>") {
            "?>"
        } else if self.reader.eat("?<") || self.reader.eat("?P<") {
            self.named_group('>')?
        } else if self.reader.eat("?'") {
            self.named_group('\'')?
        } else if self.reader.eat("?P=") {
            return self.named_reference(')').map(Some);
        } else if self.reader.eat("?(") {
            &self.condition()?
        } else if !self.reader.flags.comments && self.reader.eat("?#") {
            return self
                .reader
                .until(')')
                .map_or_else(|| syntax_error(UNCLOSED_GROUP), |_| Ok(None));
        } else if self.reader.eat("?") {
            if self.flags()? == ')' {
                return Ok(None);
            }
            "?:"
        } else {
            self.facts.group_count += 1;
            ""
        };

        self.reader.descend()?;
        let inner = self.alternatives()?;
        if !self.reader.eat(")") {
            return syntax_error(UNCLOSED_GROUP);
        }

        self.reader.ascend();
        self.reader.flags = outer_flags;
        let can_be_empty = inner.can_be_empty || look_around.is_some() || opening.starts_with("?(");
        Ok(Some(Fragment {
            text: format!("({opening}{})", inner.text),
            can_be_empty,
            ..inner
        }))
    }

    /// Reads the number in `(?(1)yes|no)`, which Java refuses, and returns the group's opening.
    fn condition(&mut self) -> Result<String, InvalidRegex> {
        let Some(number) = self.reader.number(10).filter(|_| self.reader.eat(")")) else {
            return syntax_error("a condition must be the number of a group");
        };
        self.highest_reference = self.highest_reference.max(number as usize);
        Ok(format!("?({number})"))
    }

    /// Applies the inline flags after `(?`, and returns the terminating `)` or `:`.
    fn flags(&mut self) -> Result<char, InvalidRegex> {
        let mut is_on = true;
        loop {
            let Some(letter) = self.reader.next() else {
                return syntax_error(UNCLOSED_GROUP);
            };

            let flags = &mut self.reader.flags;
            match letter {
                ')' | ':' => return Ok(letter),
                '-' if is_on => is_on = false,
                'd' => flags.unix_lines = is_on,
                'i' => flags.case_insensitive = is_on,
                'm' => flags.multiline = is_on,
                's' => flags.dotall = is_on,
                'u' => flags.unicode_case = is_on,
                'x' => flags.comments = is_on,
                'U' => (flags.unicode_character_class, flags.unicode_case) = (is_on, is_on),
                // Rust's `(?mR)` ends lines at `\r\n` too, as Java's `(?m)` does anyway.
                'R' if flags.multiline || self.reader.peek() == Some('m') => {}
                _ => return syntax_error(format!("(?{} is not supported", letter.escape_debug())),
            }
        }
    }

    /// Records a named group's name, and returns the opening of an unnamed group.
    fn named_group(&mut self, end: char) -> Result<&'static str, InvalidRegex> {
        let name = self.name(end)?;
        self.facts.group_count += 1;
        if self
            .facts
            .group_names
            .insert(name.clone(), self.facts.group_count)
            .is_some()
        {
            return syntax_error(format!("two groups have the name {name}"));
        }
        Ok("")
    }

    /// Parses a group name. This is more lenient than Java's ASCII letters and digits.
    fn name(&mut self, end: char) -> Result<String, InvalidRegex> {
        let is_name = |name: &String| {
            !name.is_empty()
                && name
                    .chars()
                    .all(|letter| letter.is_alphanumeric() || "_-.".contains(letter))
        };
        self.reader
            .until(end)
            .filter(is_name)
            .map_or_else(|| syntax_error("invalid group name"), Ok)
    }

    /// Parses an escape sequence outside a character class.
    fn escape(&mut self) -> Result<Fragment, InvalidRegex> {
        let flags = self.reader.flags;
        let precision = self.precision;

        let Some(letter @ ('1'..='9' | 'A' | 'B' | 'G' | 'R' | 'X' | 'Z' | 'b' | 'k' | 'z')) =
            self.reader.peek_raw(0)
        else {
            return Ok(Fragment::consuming(match escape(&mut self.reader)? {
                Escaped::CodePoint(code_point) => literal(code_point, flags),
                Escaped::Set(set) => set,
            }));
        };

        self.reader.next_raw();
        self.facts.continues_last_match |= letter == 'G';
        self.costly_escapes += usize::from(
            letter == 'X' || (matches!(letter, 'b' | 'B') && precision == Precision::Exact),
        );

        Ok(match letter {
            // Wrap a nested `\G`, whose failure would end the search even in an optional group.
            'G' if self.reader.is_nested() => Fragment::maybe_empty(r"(?!(?!\G))"),
            'A' | 'G' | 'z' => Fragment::maybe_empty(format!(r"\{letter}")),
            'Z' => Fragment::maybe_empty(self.facts.blind_spots.last_line_end(flags, precision)),
            'b' if self.reader.eat("{g}") => return syntax_error(r"\b{g} is not supported"),
            'b' | 'B' => Fragment::maybe_empty(self.facts.blind_spots.word_boundary(
                letter == 'B',
                flags,
                precision,
            )),
            'R' => Fragment::consuming(LINE_BREAK),
            'X' => Fragment::consuming(GRAPHEME),
            'k' if self.reader.eat("<") => self.named_reference('>')?,
            'k' if self.reader.eat("'") => self.named_reference('\'')?,
            'k' => return syntax_error(r"\k needs the name of a group, as in \k<name>"),
            digit => self.numbered_reference(digit as usize - '0' as usize)?,
        })
    }

    /// Parses a back-reference, using the longest number that refers to an already opened group.
    fn numbered_reference(&mut self, mut number: usize) -> Result<Fragment, InvalidRegex> {
        let groups = self.facts.group_count;
        while let Some(longer) = self.reader.attempt(|reader| {
            Some(number * 10 + reader.digit(10)? as usize).filter(|longer| *longer <= groups)
        }) {
            number = longer;
        }
        self.reference(number)
    }

    fn named_reference(&mut self, end: char) -> Result<Fragment, InvalidRegex> {
        let name = self.name(end)?;
        match self
            .facts
            .group_names
            .get(&name)
            .copied()
            .or(name.parse().ok().filter(|number| *number > 0))
        {
            Some(number) => self.reference(number),
            None => syntax_error(format!("there is no group {name} to refer to")),
        }
    }

    fn reference(&mut self, number: usize) -> Result<Fragment, InvalidRegex> {
        self.highest_reference = self.highest_reference.max(number);
        let Some(case) = self.reader.flags.ignored_case() else {
            return Ok(Fragment::maybe_empty(format!(r"\k<{number}>")));
        };
        if *self.facts.reference_case.get_or_insert(case) != case {
            return syntax_error("back-references under both (?i) and (?iu) are not supported");
        }
        Ok(Fragment::maybe_empty(format!(r"(?i:\k<{number}>)")))
    }
}

fn quantifier(reader: &mut Reader) -> Option<RepeatBounds> {
    reader
        .attempt(parse_counted_repeat)
        .or_else(|| match reader.next()? {
            '?' => Some((0, Some(1))),
            '*' => Some((0, None)),
            '+' => Some((1, None)),
            _ => None,
        })
}

/// Parses `{2}`, `{2,}` or `{2,5}`. Unlike Java, also accepts `{,5}`.
fn parse_counted_repeat(reader: &mut Reader) -> Option<RepeatBounds> {
    reader.eat("{").then_some(())?;
    let min = reader.number(10);
    let max = if reader.eat(",") {
        reader.number(10)
    } else {
        Some(min?)
    };
    reader.eat("}").then_some((min.unwrap_or(0), max))
}
