//! Removes credentials from a text that a server may have influenced.

use evermind_text::path::REDACTED;

/// A word that shares this many consecutive bytes with a secret is removed. That also finds a secret
/// that was cut, wrapped or percent-encoded.
const SHARED_BYTES: usize = 8;

/// A word with this many consecutive characters of Base64 is removed. That finds secrets that were
/// encoded, and temporary credentials, which only `object_store` knows.
const TOKEN_BYTES: usize = 40;

const SECRET_VARIABLES: [&str; 5] = [
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_TOKEN",
    "AWS_SSE_CUSTOMER_KEY_BASE64",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN",
];

/// Replaces each word of `text` that may be a credential.
pub(super) fn redact(text: &str) -> String {
    let secrets = SECRET_VARIABLES.map(|name| std::env::var(name).unwrap_or_default());
    without(text, &secrets)
}

fn without(text: &str, secrets: &[String]) -> String {
    let mut words: Vec<_> = text.split(' ').collect();
    // The first URL belongs to the request. Its path may be long, but only a query has credentials.
    let request = words.iter().position(|word| word.starts_with("http"));
    let is_dump = words
        .windows(SHARED_BYTES)
        .any(|run| run.iter().all(|word| is_byte(word)));
    for (position, word) in words.iter_mut().enumerate() {
        let is_request = Some(position) == request && !word.contains('?');
        if secrets.iter().any(|secret| quotes(word, secret))
            || (!is_request && has_token(word))
            || (is_dump && is_byte(word))
        {
            *word = REDACTED;
        }
    }
    words.dedup_by(|one, other| *one == REDACTED && one == other);
    words.join(" ")
}

/// Amazon S3 describes a request with a wrong signature as hexadecimal bytes.
fn is_byte(word: &str) -> bool {
    word.len() == 2 && u8::from_str_radix(word, 16).is_ok()
}

fn quotes(word: &str, secret: &str) -> bool {
    let length = secret.len().clamp(1, SHARED_BYTES);
    let mut parts = word.as_bytes().windows(length);
    parts.any(|part| secret.as_bytes().windows(length).any(|other| other == part))
}

fn has_token(word: &str) -> bool {
    let mut runs = word.split(|c: char| !c.is_ascii_alphanumeric() && !"+/=%_-".contains(c));
    runs.any(|run| run.len() >= TOKEN_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_removed_however_it_is_quoted() {
        let secrets = ["FwoGZXIvYXdz/EBYaDH+q3".to_owned(), String::new()];
        let unknown = "IQoJb3JpZ2luX2Vj".repeat(4);
        let in_query = format!("https://sts.example/?WebIdentityToken={unknown}");
        for quoted in [
            &secrets[0],
            "token=FwoGZXIvYXdz%2FEBYaDH",
            "'GZXIvYXdz...'",
            &unknown,
            &in_query,
            &format!("{{url:http://x/b,token:{unknown}}}"),
            "46 77 6f 47 5a 58 49 76 59",
        ] {
            assert_eq!(
                without(&format!("bad {quoted} here"), &secrets),
                "bad [redacted] here"
            );
        }
        let harmless =
            "GET https://s3.example/bucket/a-long-prefix/of-the-backups/evermind-20270101 failed";
        assert_eq!(without(harmless, &secrets), harmless);
    }
}
