//! Splits Rust source into words, comments and literals, so that checks can ignore the layout.

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    /// A name, a keyword or a number.
    Word,
    Comment,
    /// A string or a character.
    Literal,
}

/// Returns the tokens of `source`, without punctuation and white space.
pub(super) fn tokens(source: &str) -> impl Iterator<Item = (Kind, &str)> {
    let bytes = source.as_bytes();
    let mut position = 0;

    std::iter::from_fn(move || {
        while position < bytes.len() {
            let start = position;
            let Some((kind, length)) = token_at(source, start) else {
                position += 1;
                continue;
            };
            position += length;
            return Some((kind, &source[start..position]));
        }
        None
    })
}

/// Returns the size of `source` in words. Layout, comments and literals do not count.
pub(super) fn count_words(source: &str) -> usize {
    tokens(source)
        .filter(|(kind, _)| *kind == Kind::Word)
        .count()
}

/// Returns the kind and the length of the token that begins at `start`, if there is one.
fn token_at(source: &str, start: usize) -> Option<(Kind, usize)> {
    let rest = &source.as_bytes()[start..];
    match rest {
        [b' ' | b'\n', ..] => None,
        [b'/', b'/', ..] => {
            let length = source[start..].find('\n').unwrap_or(rest.len());
            Some((Kind::Comment, length))
        }
        [b'"', ..] | [b'\'', b'\\', ..] | [b'\'', _, b'\'', ..] => {
            Some((Kind::Literal, quoted_length(rest)))
        }
        [b'r', b'"' | b'#', ..] | [b'b', b'r', b'"' | b'#', ..] => {
            match raw_string_length(&source[start..]) {
                Some(length) => Some((Kind::Literal, length)),
                None => Some((Kind::Word, 1)),
            }
        }
        _ => {
            let mut length = 0;
            while let Some(b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'_') = rest.get(length) {
                length += 1;
            }
            (length > 0).then_some((Kind::Word, length))
        }
    }
}

/// Returns the length of a literal that ends with the quote with which it begins.
fn quoted_length(literal: &[u8]) -> usize {
    let mut end = 1;
    while literal[end] != literal[0] {
        end += if literal[end] == b'\\' { 2 } else { 1 };
    }
    end + 1
}

/// Returns `None` for a raw identifier such as `r#type`.
fn raw_string_length(text: &str) -> Option<usize> {
    let after_prefix = text.trim_start_matches(['b', 'r']);
    let after_hashes = after_prefix.trim_start_matches('#');
    let content = after_hashes.strip_prefix('"')?;

    let terminator = format!("\"{}", "#".repeat(after_prefix.len() - after_hashes.len()));
    let content_start = text.len() - content.len();
    Some(content_start + content.find(&terminator)? + terminator.len())
}

#[test]
fn layout_comments_and_literals_do_not_count() {
    assert_eq!(count_words("let a = f(1, b);"), 5);
    assert_eq!(
        count_words("// Two words.\nlet a = f(\n    1,\n\n    b,\n);"),
        5
    );
    assert_eq!(
        count_words(r##"f("a \" b // c", '"', '\'', r#"d " e"#, g)"##),
        2
    );
    assert_eq!(count_words("fn f<'a>(é: &'a str)"), 5);
}
