//! Compiles the translations of an expression, and searches as Java's `Matcher` does.

use std::ops::Range;
use std::sync::OnceLock;

use fancy_regex::{BytesMode, CompileError, Error, ParseError, RegexBuilder, RegexInput};

use super::anchors::Precision;
use super::case::Case;
use super::error::{InvalidRegex, TOO_DEEP, TOO_LARGE, TooSlow};
use super::translate::{PatternInfo, translate};

/// A compiled expression.
#[derive(Clone, Debug)]
pub struct Regex {
    expression: String,
    facts: PatternInfo,
    /// One lazily compiled program for each extent and precision. Most callers need only one.
    programs: Box<[[OnceLock<Option<fancy_regex::Regex>>; 2]; 3]>,
}

/// How much of the input a match must cover.
#[derive(Clone, Copy, PartialEq)]
enum MatchMode {
    Part,
    /// A substring that starts after the search position, where `\G` matches.
    LaterPart,
    Whole,
}

/// A match and its capture groups.
#[derive(Debug)]
pub struct RegexMatch<'a> {
    pub place: Range<usize>,
    /// The whole match, followed by each capture group (`None` if unmatched).
    pub groups: Vec<Option<&'a str>>,
}

impl Regex {
    pub fn new(expression: &str) -> Result<Regex, InvalidRegex> {
        let (program, facts) = compile(expression, MatchMode::Part, Precision::Quick)?;
        let part = [OnceLock::from(Some(program)), OnceLock::new()];
        Ok(Regex {
            expression: expression.to_owned(),
            facts,
            programs: Box::new([part, Default::default(), Default::default()]),
        })
    }

    /// Returns the number of groups, without the whole match.
    pub fn group_count(&self) -> usize {
        self.facts.group_count
    }

    pub(super) fn group_named(&self, name: &str) -> Option<usize> {
        self.facts.group_names.get(name).copied()
    }

    /// Returns whether all of `text` matches, as `Matcher.matches` does. It need not be UTF-8.
    pub fn matches(&self, text: impl AsRef<[u8]>) -> Result<bool, TooSlow> {
        self.is_match(MatchMode::Whole, text.as_ref())
    }

    /// Returns whether a part of `text` matches, as `Matcher.find` does. It need not be UTF-8.
    pub fn is_found_in(&self, text: impl AsRef<[u8]>) -> Result<bool, TooSlow> {
        self.is_match(MatchMode::Part, text.as_ref())
    }

    /// Returns the byte ranges of the matches from left to right. Java also finds an empty match
    /// directly after a match, so `.*` matches twice.
    pub fn places<'a>(
        &'a self,
        text: &'a [u8],
    ) -> impl Iterator<Item = Result<Range<usize>, TooSlow>> {
        self.search(text, |program, input| {
            let found = program.find_input(input).map_err(|_| TooSlow)?;
            Ok(found.map(|found| (found.range(), found.range())))
        })
    }

    /// Returns the matches at [`Regex::places`] with their groups.
    pub fn find_all<'a>(
        &'a self,
        text: &'a str,
    ) -> impl Iterator<Item = Result<RegexMatch<'a>, TooSlow>> {
        self.search(text.as_bytes(), move |program, input| {
            let Some(captures) = program.captures_input(input).map_err(|_| TooSlow)? else {
                return Ok(None);
            };
            let groups = (0..=self.group_count())
                .map(|number| text.get(captures.get(number)?.range()))
                .collect();
            Ok(captures.get(0).map(|whole| {
                (
                    whole.range(),
                    RegexMatch {
                        place: whole.range(),
                        groups,
                    },
                )
            }))
        })
    }

    fn is_match(&self, extent: MatchMode, text: &[u8]) -> Result<bool, TooSlow> {
        self.program(extent, self.facts.precision_for(text))?
            .is_match(text)
            .map_err(|_| TooSlow)
    }

    /// Calls `find` at the start of the input, and again after each match.
    fn search<'a, T>(
        &'a self,
        text: &'a [u8],
        find: impl Fn(
            &fancy_regex::Regex,
            RegexInput<'a, [u8]>,
        ) -> Result<Option<(Range<usize>, T)>, TooSlow>,
    ) -> impl Iterator<Item = Result<T, TooSlow>> {
        let precision = self.facts.precision_for(text);
        let find_from = move |(start, extent): (usize, MatchMode)| {
            let input = RegexInput::new(text).from_pos(start);
            let program = self.program(extent, precision)?;
            // Both programs agree on whether there is a match, and the quick one fails faster.
            if self.facts.repeats_empty_text
                && program.is_match_input(input.clone()).map_err(|_| TooSlow)?
            {
                return find(self.program(extent, Precision::Exact)?, input);
            }
            find(program, input)
        };
        let mut next = Some((0, MatchMode::Part));
        std::iter::from_fn(move || {
            let found = find_from(next.take()?).transpose()?;
            Some(found.map(|(place, found)| {
                next = self.resume_after(text, &place);
                found
            }))
        })
    }

    /// Returns where to resume after a match. After an empty match it skips a character.
    fn resume_after(&self, text: &[u8], place: &Range<usize>) -> Option<(usize, MatchMode)> {
        if !place.is_empty() {
            return Some((place.end, MatchMode::Part));
        }
        if self.facts.continues_last_match {
            return Some((place.end, MatchMode::LaterPart));
        }
        let ahead = &text[place.end..text.len().min(place.end + 4)];
        let width = ahead
            .utf8_chunks()
            .next()?
            .valid()
            .chars()
            .next()
            .map_or(1, char::len_utf8);
        Some((place.end + width, MatchMode::Part))
    }

    /// Returns the variant for a match mode and precision, compiling it on first use.
    fn program(
        &self,
        extent: MatchMode,
        precision: Precision,
    ) -> Result<&fancy_regex::Regex, TooSlow> {
        // The pattern has compiled once, so this variant can only fail by exceeding a limit.
        let compiled = || {
            compile(&self.expression, extent, precision)
                .ok()
                .map(|(program, _)| program)
        };
        self.programs[extent as usize][precision as usize]
            .get_or_init(compiled)
            .as_ref()
            .ok_or(TooSlow)
    }
}

fn compile(
    expression: &str,
    extent: MatchMode,
    precision: Precision,
) -> Result<(fancy_regex::Regex, PatternInfo), InvalidRegex> {
    let (translation, facts) = translate(expression, precision)?;
    let translation = match extent {
        MatchMode::Part => translation,
        MatchMode::LaterPart => format!(r"(?!\G)(?:{translation})"),
        MatchMode::Whole => format!(r"\A(?:{translation})\z"),
    };
    let program = RegexBuilder::new(&translation)
        .bytes_mode(BytesMode::UnicodeBytes)
        .backref_fold(facts.reference_case.map(Case::fold))
        // Without `seek`, every failed start position would count towards the backtracking limit.
        .seek(
            precision == Precision::Exact
                && extent == MatchMode::Part
                && !facts.continues_last_match,
        )
        .build();
    Ok((
        program.map_err(|error| InvalidRegex(error_message(&error)))?,
        facts,
    ))
}

/// Formats an error without its position, which refers to the translated pattern.
fn error_message(error: &Error) -> String {
    match error {
        Error::ParseError(_, ParseError::RecursionExceeded) => TOO_DEEP.to_owned(),
        Error::ParseError(_, error) => error.to_string(),
        Error::CompileError(error) => match &**error {
            CompileError::InnerError(error) if error.size_limit().is_some() => TOO_LARGE.to_owned(),
            error => error.to_string(),
        },
        error => error.to_string(),
    }
}
