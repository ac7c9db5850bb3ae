//! The expressions of the cases. Words are separated by spaces, and there are no parentheses.

use anyhow::{Context, Result, bail};
use serde_json::{Value, json};

/// Returns the value of a name such as `a.body.key`.
pub(crate) type Lookup<'a> = &'a dyn Fn(&str) -> Result<Value>;

/// The operators, from the lowest precedence to the highest.
const OPERATORS: [&[&str]; 4] = [
    &["or"],
    &["==", "!=", "<", "<=", ">", ">=", "starts", "contains"],
    &["+", "-"],
    &["*"],
];

pub(crate) fn evaluate(text: &str, lookup: Lookup<'_>) -> Result<Value> {
    of_words(&text.split_whitespace().collect::<Vec<_>>(), lookup)
}

fn of_words(words: &[&str], lookup: Lookup<'_>) -> Result<Value> {
    let last_of = |level: &&[&str]| words.iter().rposition(|word| level.contains(word));
    let Some(at) = OPERATORS.iter().find_map(last_of) else {
        let [word] = words else {
            bail!("expected one operand, found {words:?}");
        };
        return serde_json::from_str(&word.replace('\'', "\"")).or_else(|_| lookup(word));
    };
    let left = of_words(&words[..at], lookup)?;
    let right = of_words(&words[at + 1..], lookup)?;
    let numbers = left.as_f64().zip(right.as_f64());
    let is_equal = numbers.map_or(left == right, |(a, b)| a.total_cmp(&b).is_eq());
    Ok(match (words[at], numbers) {
        ("or", _) => json!(left == true || right == true),
        ("==", _) => json!(is_equal),
        ("!=", _) => json!(!is_equal),
        ("starts", _) => json!(plain(&left).starts_with(&plain(&right))),
        ("contains", _) => json!(plain(&left).contains(&plain(&right))),
        ("<", Some((a, b))) => json!(a < b),
        ("<=", Some((a, b))) => json!(a <= b),
        (">", Some((a, b))) => json!(a > b),
        (">=", Some((a, b))) => json!(a >= b),
        ("+", Some((a, b))) => json!(a + b),
        ("-", Some((a, b))) => json!(a - b),
        ("*", Some((a, b))) => json!(a * b),
        (operator, _) => bail!("{left} {operator} {right}: expected numbers"),
    })
}

/// Returns the expression with the value of each name in its place.
pub(crate) fn explain(text: &str, lookup: Lookup<'_>) -> String {
    let word = |word: &str| lookup(word).map_or_else(|_| word.to_owned(), |v| v.to_string());
    let words: Vec<_> = text.split_whitespace().map(word).collect();
    words.join(" ")
}

/// Replaces each `${expression}` in the strings of `value`. A string that is only one expression
/// gets the type of its value.
pub(crate) fn expand(value: &Value, lookup: Lookup<'_>) -> Result<Value> {
    Ok(match value {
        Value::Array(items) => {
            let items = items.iter().map(|item| expand(item, lookup));
            Value::Array(items.collect::<Result<_>>()?)
        }
        Value::Object(fields) => {
            let fields = (fields.iter()).map(|(name, v)| Ok((name.clone(), expand(v, lookup)?)));
            Value::Object(fields.collect::<Result<_>>()?)
        }
        Value::String(text) => {
            let Some((before, rest)) = text.split_once("${") else {
                return Ok(value.clone());
            };
            let (inner, after) = rest.split_once('}').context("`${` is not closed")?;
            let inner = evaluate(inner, lookup)?;
            if before.is_empty() && after.is_empty() {
                return Ok(inner);
            }
            let after = expand(&json!(after), lookup)?;
            json!(format!("{before}{}{}", plain(&inner), plain(&after)))
        }
        _ => value.clone(),
    })
}

/// Formats a value; a string without its quotes.
pub(crate) fn plain(value: &Value) -> String {
    (value.as_str()).map_or_else(|| value.to_string(), str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lookup(name: &str) -> Result<Value> {
        (name == "n").then(|| json!(7)).context("unknown")
    }

    #[test]
    fn operators_have_the_usual_precedence() {
        for (text, expected) in [
            ("10 - 2 - 1 == n", true),
            ("1 + 2 * 3 != n", false),
            ("n < 7 or n >= 7", true),
            ("n < 7 or n > 7", false),
            ("'ab' starts 'b'", false),
        ] {
            assert_eq!(evaluate(text, &lookup).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn a_mistake_is_an_error_and_not_false() {
        for text in ["m != 1", "n <", "n n", "'a' < 1"] {
            assert!(evaluate(text, &lookup).is_err(), "{text}");
        }
    }

    #[test]
    fn only_a_whole_string_keeps_the_type() {
        let expanded = expand(&json!(["${n}", {"a": "k${n}/${n}"}]), &lookup);
        assert_eq!(expanded.unwrap(), json!([7, {"a": "k7/7"}]));
    }
}
