//! The bytes that a Redis client sends: their division into commands, and the translation of each.

use evermind_api::Operation;
use evermind_lock::conditional::{Compared, Effect};
use evermind_lock::limits::NO_EXPIRY;
use evermind_redis::fuzzing::{Translated, command, parse, script};

use crate::memory::Memory;

/// From `docs/reference/redis.md`.
const COMMAND_BYTES_MAX: usize = 32 * 1024;
/// The most memory that the words of one command take, whatever lengths it announces.
const PARSER_BYTES_MAX: usize = 32 * 1024;

/// The commands of a stream, and the error that ends it.
type Commands = (Vec<Vec<Vec<u8>>>, Option<String>);

/// Runs one input.
pub fn run(input: &[u8]) {
    let memory = Memory::watch();
    drop(parse(input));
    memory.at_most(PARSER_BYTES_MAX);

    let whole = receive([input].into_iter());
    // A short input is cut at every position. Each piece repeats the parsing of its command.
    for size in [1 + input.len() / 128, 17 + input.len() % 251] {
        assert_eq!(receive(input.chunks(size)), whole, "in pieces of {size}");
    }
    check_endless(input);
    for words in &whole.0 {
        let words: Vec<_> = words.iter().map(Vec::as_slice).collect();
        check_round_trip(&words);
        check_translation(&words);
    }
}

/// Parses after each piece, as a connection does.
fn receive<'a>(pieces: impl Iterator<Item = &'a [u8]>) -> Commands {
    let mut commands = Vec::new();
    let mut buffer = Vec::new();
    for piece in pieces {
        buffer.extend_from_slice(piece);
        loop {
            let (words, len) = match parse(&buffer) {
                Ok(Some(parsed)) => parsed,
                Ok(None) => break,
                Err(error) => return (commands, Some(error)),
            };
            assert!(len > 0, "the parser would never advance");
            commands.push(words.into_iter().map(<[u8]>::to_vec).collect());
            buffer.drain(..len);
        }
    }
    (commands, None)
}

/// An incomplete command cannot grow beyond the limit, however it continues.
fn check_endless(input: &[u8]) {
    if !input.is_empty() && parse(input) == Ok(None) {
        let endless = input.repeat(COMMAND_BYTES_MAX.div_ceil(input.len()));
        assert_ne!(parse(&endless), Ok(None));
    }
}

fn check_round_trip(words: &[&[u8]]) {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    // An inline command may have more words than an array.
    if words.len() <= 256 && bytes.len() <= COMMAND_BYTES_MAX {
        assert_eq!(parse(&bytes), Ok(Some((words.to_vec(), bytes.len()))));
    }
}

fn check_translation(words: &[&[u8]]) {
    for (equal, left_ms) in [(0, 0), (1, 1_500), (1, NO_EXPIRY)] {
        let compared = Compared {
            absent: 1 - equal,
            equal,
            changed: equal,
            left_ms,
            ..Compared::default()
        };
        match translate(words, &compared) {
            Some((Some(operation), _)) => check_operation(&operation, words),
            Some((None, error)) => check_error(&error),
            None => {}
        }
    }
}

fn translate(words: &[&[u8]], compared: &Compared) -> Option<Translated> {
    match words {
        [
            b"EVAL" | b"EVALSHA",
            source,
            [count @ b'0'..=b'9'],
            rest @ ..,
        ] => {
            let (keys, args) = rest.split_at_checked(usize::from(count - b'0'))?;
            Some(script(source, keys, args, compared))
        }
        [name, args @ ..] => command(name, args, compared),
        [] => None,
    }
}

/// An operation has only the keys and the value that the client sent.
fn check_operation(operation: &Operation, words: &[&[u8]]) {
    for key in operation.keys.as_slice() {
        // Some scripts select a database.
        let bare = key
            .as_str()
            .strip_prefix("db")
            .and_then(|rest| rest.split_once(':'));
        let mut names = [key.as_str()].into_iter().chain(bare.map(|(_, bare)| bare));
        assert!(
            names.any(|name| words[1..].contains(&name.as_bytes())),
            "{operation:?}"
        );
    }
    if let Effect::Put(put) = &operation.effect {
        assert!(words[2..].contains(&put.value.as_bytes()), "{operation:?}");
        assert!(put.lease_ms > 0, "{operation:?}");
    }
}

/// An error is one short line, so no input can forge a second reply.
pub(crate) fn check_error(error: &[u8]) {
    let line = error
        .strip_prefix(b"-ERR ")
        .or_else(|| error.strip_prefix(b"-LIMIT "))
        .and_then(|rest| rest.strip_suffix(b"\r\n"));
    let is_one_line = line.is_some_and(|line| !line.iter().any(u8::is_ascii_control));
    assert!(
        is_one_line && error.len() <= 512,
        "{}",
        error.escape_ascii()
    );
}
