//! The bytes that a Redis client sends: their division into commands, and the calls that they make.

use evermind_lock::conditional::Steps;
use evermind_redis::fuzzing::{Request, parse};

use crate::memory::Memory;
use crate::redis_calls::{Node, contains, target};

/// From `docs/reference/limits.md`.
const COMMAND_BYTES_MAX: usize = 64 * 1024;
const WORDS_MAX: usize = 512;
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
    let commands: Vec<Vec<_>> = (whole.0.iter())
        .map(|words| words.iter().map(Vec::as_slice).collect())
        .collect();
    let commands: Vec<_> = commands.iter().map(Vec::as_slice).collect();
    for words in &commands {
        check_round_trip(words);
    }
    check_calls(&commands, input.len());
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
    if words.len() <= WORDS_MAX && bytes.len() <= COMMAND_BYTES_MAX {
        assert_eq!(parse(&bytes), Ok(Some((words.to_vec(), bytes.len()))));
    }
}

/// Decides the commands as a connection does, except that only `EXEC` notices a watched change.
fn check_calls(commands: &[&[&[u8]]], mut choice: usize) {
    let mut node = Node::new();
    let mut watched = Vec::new();
    let mut queue: Option<Vec<&[&[u8]]>> = None;
    for &words in commands {
        choice += 1;
        match (words, &mut queue) {
            ([b"EXEC"], Some(queued)) => {
                node.call(Request::Exec(&watched, queued), choice);
                watched.clear();
                queue = None;
            }
            (_, Some(queued)) => queued.push(words),
            ([b"MULTI"], None) => queue = Some(Vec::new()),
            ([b"WATCH", names @ ..], None) => {
                let targets = names.iter().filter_map(|name| target(name));
                watched.extend(targets.map(|target| (target.clone(), node.state(&target))));
            }
            ([b"PING"], None) => node.advance(500),
            ([b"EVAL", source, [count @ b'0'..=b'9'], rest @ ..], None) => {
                if let Some((keys, args)) = rest.split_at_checked(usize::from(count - b'0')) {
                    node.call(Request::Script(source, keys, args), choice);
                }
            }
            ([name, args @ ..], None) => {
                let planned = node.call(Request::Command(name, args), choice);
                for step in planned.steps.iter().flat_map(Steps::as_slice) {
                    let key = step.target.key.as_str();
                    assert!(args.iter().any(|arg| contains(arg, key)), "{step:?}");
                }
            }
            ([], None) => {}
        }
    }
}
