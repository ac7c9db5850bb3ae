//! Messages and hints for the failures of S3 requests.

use std::error::Error;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use evermind_api::outbound::MARKED_AS_CA;
use evermind_process::exit::Failure;

use super::redact::redact;

const CREDENTIALS: &str = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and that they may list, read, write and delete objects in the bucket";
const REGION: &str = "set AWS_REGION to the region of the bucket";
const CHECKSUMS: &str = "set AWS_REQUEST_CHECKSUM_CALCULATION=when_required if the server does not support checksums, and unset it for a bucket with Object Lock";
const TOKEN_FILES: [&str; 2] = [
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
];

/// The hint for an error of the server or of a library that contains a text. The first match
/// applies. `object_store` exposes these causes only as text.
#[rustfmt::skip]
const HINTS: &[(&str, &str)] = &[
    ("169.254.169.254", "no credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; ~/.aws is not read"),
    (MARKED_AS_CA, "give the server a certificate with basicConstraints=CA:FALSE, and set AWS_CA_BUNDLE to its CA, or to that certificate if it is self-signed"),
    ("certificate expired", "renew the server's certificate, or correct this machine's clock"),
    ("certificate not valid for name", "use a name of the server's certificate in AWS_ENDPOINT_URL"),
    ("invalid peer certificate", "if the server has a private CA, set AWS_CA_BUNDLE to the CA's PEM file"),
    ("tunnel error", "HTTPS_PROXY or ALL_PROXY must name a working HTTP proxy; or list the bucket's server in NO_PROXY"),
    ("x-amz-checksum", CHECKSUMS),
    ("NotImplemented", CHECKSUMS),
    ("XAmzContentSHA256Mismatch", CHECKSUMS),
    ("NoSuchBucket", "create the bucket, or correct its name: Evermind does not create buckets"),
    ("NoSuchKey", "`evermind backup list s3://BUCKET/PREFIX` shows the existing backups"),
    ("InvalidObjectState", "the object is in an archive storage class: restore it in the bucket first"),
    ("RequestTimeTooSkewed", "correct this machine's clock"),
    ("AuthorizationHeaderMalformed", REGION),
    ("redirect", REGION),
    ("401 Unauthorized", CREDENTIALS),
    ("403 Forbidden", CREDENTIALS),
];

/// The failure of one HTTP request, as reported to `object_store`.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("the endpoint does not use TLS")]
    NoTls,
    #[error("no response within {0:?}")]
    Timeout(Duration),
    #[error("{0}")]
    Broken(String),
    /// The server refused to read an object, for example because it is encrypted with another key.
    #[error("the server responded with 400 Bad Request: {body}")]
    Unreadable { body: String },
}

impl RequestError {
    fn among_causes<'e>(error: &'e (dyn Error + 'static)) -> Option<&'e Self> {
        error
            .downcast_ref()
            .or_else(|| Self::among_causes(error.source()?))
    }
}

/// Returns the failure "cannot VERB URL", with a hint.
pub(super) fn failed(verb: &str, url: &Path, error: &(dyn Error + 'static)) -> Failure {
    let why = without_xml(&error.to_string());
    let hint = HINTS.iter().find(|(text, _)| why.contains(text));
    let hint = match (hint, RequestError::among_causes(error)) {
        (Some(&(_, hint)), _) => hint,
        (None, Some(RequestError::NoTls)) => {
            "use https:// in AWS_ENDPOINT_URL, or set AWS_ALLOW_HTTP=true on a trusted network"
        }
        (None, Some(RequestError::Timeout(_))) => {
            "check that the server in AWS_ENDPOINT_URL responds; on a slow link, raise AWS_TIMEOUT"
        }
        (None, _) => {
            "check the server, and the variables AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
        }
    };
    let why = redact(&why);
    Failure::new(format!("cannot {verb} {}: {why}", url.display())).hint(hint)
}

/// Returns `true` if the server refused to read an object, and may still read others.
pub(super) fn concerns_one_object(error: &object_store::Error) -> bool {
    use object_store::Error::{NotFound, PermissionDenied};
    matches!(error, NotFound { .. } | PermissionDenied { .. })
        || matches!(
            RequestError::among_causes(error),
            Some(RequestError::Unreadable { .. })
        )
}

/// Keeps only the code and the message of the server's response. The rest may quote the request,
/// with its session token.
fn without_xml(error: &str) -> String {
    let (text, xml) = error.split_once('<').unwrap_or((error, ""));
    let element = |name: &str| {
        let (_, rest) = xml.split_once(&format!("<{name}>"))?;
        Some(rest.split_once('<')?.0)
    };
    let text = text
        .rfind("Error performing")
        .map_or(text, |at| &text[at..]);
    let parts = [
        Some(text.trim_end_matches([':', ' '])),
        element("Code"),
        element("Message"),
    ];
    let line = parts.into_iter().flatten().collect::<Vec<_>>().join(": ");
    line.replace(char::is_control, " ")
        .chars()
        .take(1_000)
        .collect()
}

/// Returns the `AWS_*` variables that are set. Refuses values that cannot be part of a request,
/// because `object_store` panics on them.
pub(super) fn check_variables(
    variables: impl Iterator<Item = (OsString, OsString)>,
) -> Result<Vec<(String, String)>, Failure> {
    let text = |text: OsString| text.to_string_lossy().into_owned();
    let variables: Vec<_> = variables
        .map(|(name, value)| (text(name), text(value)))
        .filter(|(name, _)| name.starts_with("AWS_"))
        // An empty endpoint is refused, because without it a backup would go to Amazon.
        .filter(|(name, value)| !value.is_empty() || name.starts_with("AWS_ENDPOINT"))
        .collect();
    // A platform may name a token file that this user cannot read. Static credentials come first.
    let has_key = variables
        .iter()
        .any(|(name, _)| name == "AWS_ACCESS_KEY_ID");
    for (name, value) in &variables {
        let name = name.as_str();
        if value.contains(char::is_control) {
            return Err(
                Failure::usage(format!("{name} contains a control character"))
                    .hint("remove the line break at the end of the value"),
            );
        }
        if !has_key && TOKEN_FILES.contains(&name) {
            check_token_file(name, value)?;
        }
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        if matches!(name, "AWS_REGION" | "AWS_DEFAULT_REGION") && !value.chars().all(is_name) {
            return Err(
                Failure::usage(format!("{name} is not a region")).hint("example: eu-west-1")
            );
        }
        let is_url = || {
            value.starts_with("http")
                && value
                    .parse::<http::Uri>()
                    .is_ok_and(|url| url.scheme().is_some())
        };
        if name.starts_with("AWS_ENDPOINT") && !is_url() {
            return Err(Failure::usage(format!("{name} is not a URL"))
                .hint("example: https://s3.example.com:9000; unset it for Amazon S3"));
        }
        // Errors quote the URL of their request, and the node logs them.
        if name.starts_with("AWS_ENDPOINT") && value.contains('@') {
            return Err(Failure::usage(format!("{name} contains credentials"))
                .hint("move them to AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"));
        }
    }
    Ok(variables)
}

/// `object_store` reads a token file without a bound, and its error quotes the variable's value.
fn check_token_file(name: &str, path: &str) -> Result<(), Failure> {
    let token = evermind_text::read(path).map_err(|error| {
        Failure::usage(format!("cannot read the file in {name}: {error}"))
            .hint("set it to the path of the file that contains the token")
    })?;
    // This token is sent in a header.
    if name == "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE" && token.contains(char::is_control) {
        return Err(
            Failure::usage(format!("the file in {name} contains a control character"))
                .hint("remove the line break at the end of the file"),
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_one_line_without_the_request() {
        let error = "status code: 403 Forbidden: <?xml version=\"1.0\"?>\n<Error><Code>SignatureDoesNotMatch</Code>\
            <Message>Check your\nkey.</Message><CanonicalRequest>x-amz-security-token:t</CanonicalRequest></Error>";
        let failure = failed("list", Path::new("s3://b"), &std::io::Error::other(error));
        assert_eq!(
            failure.message,
            "cannot list s3://b: status code: 403 Forbidden: SignatureDoesNotMatch: Check your key."
        );
        assert_eq!(failure.hint.unwrap(), CREDENTIALS);
    }

    #[test]
    fn unusable_variables_are_refused() {
        let check =
            |name: &str, value: &str| check_variables([(name.into(), value.into())].into_iter());
        assert!(check("AWS_ACCESS_KEY_ID", "id\n").is_err());
        assert!(check("AWS_ENDPOINT_URL", "minio:9000").is_err());
        assert!(check("AWS_ENDPOINT_URL", "").is_err());
        assert!(check("AWS_ENDPOINT_URL", "https://id:secret@minio").is_err());
        assert!(check("AWS_ENDPOINT_URL", "https://minio:9000").is_ok());
        assert!(check("AWS_REGION", "eu west").is_err());
        assert_eq!(check("PS1", "\n").unwrap(), []);
        assert_eq!(check("AWS_SESSION_TOKEN", "").unwrap(), []);
        for name in TOKEN_FILES {
            let message = check(name, "the-token").unwrap_err().message;
            assert!(message.contains(name) && !message.contains("the-token"));
        }
    }
}
