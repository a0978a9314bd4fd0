//! Parses literals: column defaults, and ENUM and SET labels.

use super::tokens::{Token, Tokens};
use crate::capture::charset::Charset;
use crate::capture::definition::Literal;

/// Returns `None` for NULL.
pub(super) fn literal(tokens: &mut Tokens<'_>) -> Option<Literal> {
    if tokens.eat("NULL") {
        return None;
    }
    if tokens.eat_any("CURRENT_TIMESTAMP NOW LOCALTIME LOCALTIMESTAMP") {
        tokens.skip_group();
        return Some(Literal::Now);
    }
    let mut ahead = tokens.clone();
    let Some(constant) = constant(&mut ahead) else {
        skip_expression(tokens);
        return Some(Literal::Expression);
    };
    *tokens = ahead;
    Some(constant)
}

/// Parses a constant, or returns `None` if the next tokens are not one.
fn constant(tokens: &mut Tokens<'_>) -> Option<Literal> {
    if tokens.eat_symbol('-') {
        return number(tokens, "-");
    }
    if tokens.eat_symbol('+') {
        return number(tokens, "");
    }

    match tokens.peek()? {
        Token::Word(word) if word.starts_with('_') => {
            let charset = word[1..].to_ascii_lowercase();
            tokens.skip();
            Some(apply_charset_introducer(string(tokens)?, &charset))
        }
        _ if tokens.is_any("N DATE TIME TIMESTAMP") => {
            tokens.skip();
            string(tokens)
        }
        _ if tokens.is_any("TRUE FALSE") => {
            let digit = if tokens.is_any("TRUE") { "1" } else { "0" };
            tokens.skip();
            Some(Literal::Number(digit.to_owned()))
        }
        Token::Word(word) if word.starts_with("0x") || word.starts_with("0b") => string(tokens),
        Token::Word(word) if word.starts_with(|character: char| character.is_ascii_digit()) => {
            number(tokens, "")
        }
        Token::Sign('.') => number(tokens, ""),
        _ => string(tokens),
    }
}

/// Applies a character set introducer, such as `_utf8mb4`, to a string literal.
fn apply_charset_introducer(string: Literal, charset: &str) -> Literal {
    match (string, Charset::from_name(charset)) {
        (string, _) if charset == "binary" => string,
        (Literal::Bytes(bytes), Some(known)) => Literal::Text(known.decode(&bytes)),
        (Literal::Text(text), Some(Charset::Utf8)) => Literal::Text(text),
        (Literal::Text(text), Some(known)) if text.is_ascii() => {
            Literal::Text(known.decode(text.as_bytes()))
        }
        // The server uses the client's original bytes, which are not available here.
        _ => Literal::Expression,
    }
}

/// Parses a string, hex or bit literal. Adjacent strings are concatenated.
fn string(tokens: &mut Tokens<'_>) -> Option<Literal> {
    if let Token::Word(word) = *tokens.peek()?
        && let Some((digits, bits)) = word
            .strip_prefix("0x")
            .zip(Some(4))
            .or(word.strip_prefix("0b").zip(Some(1)))
    {
        tokens.skip();
        return bytes(digits, bits).map(Literal::Bytes);
    }

    let bits_per_digit = [("B", 1), ("X", 4)]
        .into_iter()
        .find(|(letter, _)| tokens.eat(letter))
        .map(|(_, bits)| bits);

    let mut text = None::<String>;
    while let Some(Token::Text(part)) = tokens.peek() {
        text.get_or_insert_default().push_str(part);
        tokens.skip();
    }

    let Some(bits) = bits_per_digit else {
        return text.map(Literal::Text);
    };
    let bytes = bytes(&text?, bits)?;

    // MariaDB treats this form as a string even in a numeric context.
    if tokens.is_mariadb && bits == 4 && !bytes.is_empty() && bytes.iter().all(u8::is_ascii_digit) {
        return String::from_utf8(bytes).ok().map(Literal::Text);
    }

    Some(Literal::Bytes(bytes))
}

/// Joins the tokens of a number such as `1.5e-3`.
fn number(tokens: &mut Tokens<'_>, sign: &str) -> Option<Literal> {
    let mut text = sign.to_owned();
    let is_exponent = |word: &str| {
        word.strip_prefix(['e', 'E'])
            .is_some_and(|rest| rest.bytes().all(|byte| byte.is_ascii_digit()))
    };
    loop {
        match tokens.peek() {
            Some(Token::Word(word))
                if word.starts_with(|character: char| character.is_ascii_digit()) =>
            {
                text.push_str(word)
            }
            Some(Token::Word(word)) if text.ends_with('.') && is_exponent(word) => {
                text.push_str(word)
            }
            Some(Token::Sign('.')) => text.push('.'),
            Some(Token::Sign(sign @ ('-' | '+'))) if text.ends_with(['e', 'E']) => text.push(*sign),
            _ => return text.parse::<f64>().is_ok().then_some(Literal::Number(text)),
        }
        tokens.skip();
    }
}

fn bytes(digits: &str, bits_per_digit: u32) -> Option<Vec<u8>> {
    let groups = digits.as_bytes().rchunks(8 / bits_per_digit as usize).rev();
    groups
        .map(|group| u8::from_str_radix(str::from_utf8(group).ok()?, 1 << bits_per_digit).ok())
        .collect()
}

/// MySQL parenthesizes every default expression, and MariaDB only those with an operator.
fn skip_expression(tokens: &mut Tokens<'_>) {
    while tokens.eat_symbol('-') || tokens.eat_symbol('@') {}
    if tokens.is_any("CASE") || tokens.is_symbol('{') {
        let mut depth = 0;
        while !tokens.is_at_end_of_item() {
            depth += i32::from(tokens.is_any("CASE") || tokens.is_symbol('{'))
                - i32::from(tokens.is_any("END") || tokens.is_symbol('}'));
            tokens.skip();
            if depth == 0 {
                return;
            }
        }
        return;
    }
    let _ = tokens.eat("NEXT VALUE FOR") || tokens.eat("PREVIOUS VALUE FOR");
    if !matches!(tokens.peek(), Some(Token::Sign(_))) {
        let _ = tokens.unqualified_name();
    }
    tokens.skip_group();
}
