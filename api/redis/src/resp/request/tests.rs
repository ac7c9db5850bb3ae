use super::*;

fn words(input: &[u8]) -> Vec<&[u8]> {
    parse(input).unwrap().unwrap().words
}

#[test]
fn a_command_is_complete_only_with_its_last_byte() {
    let command = b"*3\r\n$3\r\nGET\r\n$0\r\n\r\n$4\r\n\r\n\0\xff\r\n";
    for end in 0..command.len() {
        assert_eq!(parse(&command[..end]), Ok(None), "{end}");
    }
    let input = [command.as_slice(), b"*1\r\n"].concat();
    let frame = parse(&input).unwrap().unwrap();
    assert_eq!(frame.words, [b"GET".as_slice(), b"", b"\r\n\0\xff"]);
    assert_eq!(frame.len, command.len());
}

#[test]
fn an_inline_command_is_split_at_white_space() {
    assert_eq!(words(b" GET \t a\r\n"), [b"GET".as_slice(), b"a"]);
    assert_eq!(words(b"PING\n"), [b"PING"]);
    assert!(words(b"\r\n").is_empty());
}

#[test]
fn anything_but_a_flat_array_is_refused_at_its_first_line() {
    for input in [
        b"*1\r\n*".as_slice(),
        b"*1\r\n:1\r\n",
        b"*-1\r\n",
        b"*1\r\n$-1\r\n",
        b"*1\n",
        b"*01\r\n",
        b"*1\r\n$1\r\nabc",
        b"*111111111111111111111111",
        b"SET \"a b\" 1 NX\r\n",
        b"\x16\x03\x01",
    ] {
        let shown = input.escape_ascii();
        assert_eq!(parse(input), Err(ProtocolError::Malformed), "{shown}");
    }
    let http = parse(b"POST /lock/acquire HTTP/1.1\r\n");
    assert_eq!(http, Err(ProtocolError::Http));
}

#[test]
fn no_input_is_buffered_beyond_the_limit() {
    let word = format!("$1000\r\n{}\r\n", "x".repeat(1_000));
    for input in [
        "*513\r\n".to_owned(),
        "*1\r\n$65537\r\n".to_owned(),
        format!("*65\r\n{}", word.repeat(65)),
        "x".repeat(INLINE_BYTES_MAX),
    ] {
        assert_eq!(parse(input.as_bytes()), Err(ProtocolError::TooLarge));
    }
    let largest = format!("*64\r\n{}", word.repeat(64));
    assert_eq!(words(largest.as_bytes()).len(), 64);
}

#[test]
fn an_integer_has_one_spelling() {
    assert_eq!(integer(b"0"), Ok(0));
    assert_eq!(integer(b"-9223372036854775808"), Ok(i64::MIN));
    for word in [
        "",
        "-",
        "-0",
        "+1",
        "01",
        " 1",
        "1.0",
        "9223372036854775808",
    ] {
        assert_eq!(integer(word.as_bytes()), Err(Error::NotAnInteger), "{word}");
    }
}
