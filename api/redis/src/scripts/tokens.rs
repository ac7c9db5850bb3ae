//! Splits a script into the tokens of Lua 5.1 (<https://www.lua.org/manual/5.1/manual.html#2.1>).
//!
//! Invariant: a script that has the canonical text of a known script behaves like that script.
//! Whatever would put this in doubt, such as an escape in a string, has no canonical text.

use std::collections::BTreeMap;

const KEYWORDS: [&str; 21] = [
    "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local",
    "nil", "not", "or", "repeat", "return", "then", "true", "until", "while",
];

/// The tokens before the name of a command. `server` is Valkey's name for `redis`.
pub(super) const CALLS: [&str; 4] = [
    "redis . call ( ",
    "redis . pcall ( ",
    "server . call ( ",
    "server . pcall ( ",
];

/// A `;` between one of the first tokens and one of the second only separates statements.
const STATEMENT_ENDS: [&str; 7] = [" ) ", " ] ", " 0 ", " 1 ", " true ", " false ", " end "];
const STATEMENT_STARTS: [&str; 6] = ["if", "else", "elseif", "end", "return", "redis"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Token<'a> {
    /// A name, a keyword, a number or an operator.
    Plain(&'a str),
    /// The contents of a string.
    Quoted(&'a str),
}

/// Returns the tokens of `source`, each followed by a space. Comments and optional semicolons are
/// dropped, strings have single quotes, commands are in lower case, and locals are `$0`, `$1`, ….
pub(super) fn canonical(source: &[u8]) -> Option<String> {
    let tokens = split(source)?;
    let mut text = String::new();
    let mut locals = BTreeMap::new();
    for (index, token) in tokens.iter().enumerate() {
        match *token {
            Token::Quoted(string) => {
                let is_command = CALLS.iter().any(|call| text.ends_with(call));
                let start = text.len();
                text.extend(["'", string, "'"]);
                if is_command {
                    text[start..].make_ascii_lowercase();
                }
            }
            Token::Plain(";") if is_between_statements(&text, tokens.get(index + 1)) => continue,
            Token::Plain(word) => {
                if index > 0 && tokens[index - 1] == Token::Plain("local") && is_name(word) {
                    let number = locals.len();
                    locals.entry(word).or_insert_with(|| format!("${number}"));
                }
                // Every later use is renamed, so a local that hides `redis` matches nothing.
                text.push_str(locals.get(word).map_or(word, String::as_str));
            }
        }
        text.push(' ');
    }
    Some(text)
}

fn is_between_statements(before: &str, next: Option<&Token<'_>>) -> bool {
    STATEMENT_ENDS.iter().any(|end| before.ends_with(end))
        && next.is_none_or(|next| STATEMENT_STARTS.map(Token::Plain).contains(next))
}

fn is_name(word: &str) -> bool {
    word.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && !KEYWORDS.contains(&word)
}

fn split(mut rest: &[u8]) -> Option<Vec<Token<'_>>> {
    let mut tokens = Vec::new();
    let mut is_line_start = false;
    while let Some(&first) = rest.first() {
        let token;
        (token, rest) = match rest {
            [b' ' | b'\t'..=b'\r', after @ ..] => {
                is_line_start |= is_newline(first);
                (None, after)
            }
            [b'-', b'-', comment @ ..] if long_level(comment).is_some() => {
                let (comment, after) = long_bracket(comment)?;
                is_line_start |= comment.iter().copied().any(is_newline);
                (None, after)
            }
            [b'-', b'-', ..] => (None, split_while(rest, |byte| !is_newline(byte)).1),
            [b'[', b'[' | b'=', ..] => {
                let (string, after) = long_bracket(rest)?;
                (Some(quoted(string)?), after)
            }
            [b'"' | b'\'', string @ ..] => {
                let (string, after) = split_while(string, |byte| byte != first);
                (Some(quoted(string)?), after.get(1..)?)
            }
            // Lua 5.1 rejects a call whose arguments start on a new line.
            [b'(', ..] if is_line_start => return None,
            _ => {
                let (word, after) = plain(rest)?;
                (Some(Token::Plain(str::from_utf8(word).ok()?)), after)
            }
        };
        is_line_start &= token.is_none();
        tokens.extend(token);
    }
    Some(tokens)
}

/// Splits off a name, a number or an operator.
fn plain(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    Some(match *rest {
        // As in Lua, `0end` is one malformed number.
        [b'0'..=b'9', ..] => split_while(rest, |byte| is_word(byte) || byte == b'.'),
        [first, ..] if is_word(first) => split_while(rest, is_word),
        [b'.', ..] => split_while(rest, |byte| byte == b'.' || byte.is_ascii_digit()),
        [b'=' | b'~' | b'<' | b'>', b'=', ..] => rest.split_at(2),
        [first, ..] if b"+-*/%^#<>=(){}[];:,".contains(&first) => rest.split_at(1),
        _ => return None,
    })
}

/// Accepts a string that means the same between any quotes.
fn quoted(string: &[u8]) -> Option<Token<'_>> {
    let is_simple = |byte: &u8| matches!(byte, b' '..=b'~') && !b"\\'\"".contains(byte);
    let string = str::from_utf8(string).ok()?;
    string
        .as_bytes()
        .iter()
        .all(is_simple)
        .then_some(Token::Quoted(string))
}

/// Returns the number of `=` in the opening long bracket at the start of `rest`.
fn long_level(rest: &[u8]) -> Option<usize> {
    let (signs, after) = split_while(rest.strip_prefix(b"[")?, |byte| byte == b'=');
    after.starts_with(b"[").then_some(signs.len())
}

/// Splits off `[==[ … ]==]`, and returns its contents.
fn long_bracket(rest: &[u8]) -> Option<(&[u8], &[u8])> {
    let level = long_level(rest)?;
    let inside = &rest[level + 2..];
    // Each run of `=` is read for only one `]`, so this takes linear time.
    let (contents, after) = (0..inside.len()).find_map(|end| {
        let (signs, after) = split_while(inside[end..].strip_prefix(b"]")?, |byte| byte == b'=');
        let after = after.strip_prefix(b"]").filter(|_| signs.len() == level)?;
        Some((&inside[..end], after))
    })?;
    // Lua 5.1 rejects nested brackets.
    let is_nested = level == 0 && contents.windows(2).any(|pair| pair == b"[[");
    (!is_nested).then_some((contents, after))
}

fn split_while(bytes: &[u8], is_taken: impl Fn(u8) -> bool) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().take_while(|byte| is_taken(**byte)).count())
}

fn is_newline(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}
