//! Generates JSON that is nested deeply, also through strings that contain JSON again.
//!
//! Byte mutations hardly ever produce such input: every level needs matching brackets and another
//! round of escaping. This file has no dependencies, because `api/tests/http` includes it.

/// The generator stops before it exceeds the largest request body.
const BYTES_MAX: usize = 65_000;

/// Object names. Some have a special meaning to `serde_json`.
const NAMES: [&str; 6] = [
    "a",
    "",
    "$serde_json::private::RawValue",
    "$serde_json::private::Number",
    r"\u0024serde_json::private::RawValue",
    "__proto__",
];

const LEAVES: [&str; 8] = [
    "1",
    "null",
    "1e400",
    "-0.0",
    r#""k""#,
    r#""\ud800""#,
    "[]",
    "{}",
];

/// Wraps a leaf in layers, `rounds` times. Each layer is two bytes: its kind and its argument.
pub(crate) fn generate(leaf: u8, rounds: u8, layers: &[u8]) -> String {
    let mut text = LEAVES[usize::from(leaf) % LEAVES.len()].to_owned();
    let layers = layers.as_chunks().0;
    for _ in 0..rounds {
        // Only whole rounds, so that the outermost layers always have the same order.
        let wrap = |text: String, layer: &[u8; 2]| wrapped(&text, *layer);
        match layers.iter().take(16).try_fold(text.clone(), wrap) {
            Some(longer) => text = longer,
            None => break,
        }
    }
    text
}

/// Returns `None` if the result would be too long.
fn wrapped(inner: &str, [kind, argument]: [u8; 2]) -> Option<String> {
    let count = usize::from(argument);
    let text = match kind % 6 {
        0 => format!("{}{inner}{}", "[".repeat(count), "]".repeat(count)),
        1 => format!(r#"{{"{}":{inner}}}"#, NAMES[count % NAMES.len()]),
        // These escapes grow linearly with the depth, and the usual ones exponentially.
        2 => format!(
            r#""{}""#,
            inner.replace('\\', r"\u005c").replace('"', r"\u0022")
        ),
        3 => format!(r#""{}""#, inner.replace('\\', r"\\").replace('"', r#"\""#)),
        4 if inner.len() * count > BYTES_MAX => return None,
        4 => format!("[{}]", vec![inner; count].join(",")),
        _ => format!("{}{inner}", " ".repeat(count)),
    };
    (text.len() <= BYTES_MAX).then_some(text)
}
