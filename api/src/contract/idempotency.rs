//! Parses the headers that deduplicate retries: either `Idempotency-Key`, or `Evermind-Client` and
//! `Evermind-Operation`, with which a client numbers its operations.

use data_encoding::HEXLOWER_PERMISSIVE;
use evermind_lock::command::{ClientId, ClientOperation, Idempotency, RequestName, Settled};
use evermind_lock::limits::CLIENT_SEQUENCE_MAX;
use evermind_lock::mutant;
use evermind_lock::names::{IdempotencyKey, NameError};
use evermind_raft::api::encode_unversioned;
use http::{HeaderMap, HeaderName};
use serde::Serialize;
use sha2::{Digest, Sha256};

use super::problem::Problem;

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
const CLIENT: HeaderName = HeaderName::from_static("evermind-client");
const OPERATION: HeaderName = HeaderName::from_static("evermind-operation");

/// The unparsed values of the headers that deduplicate retries, or of the fields that stand for
/// them in a batch.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RetryHeaders<'a> {
    pub(crate) key: Option<&'a str>,
    pub(crate) client: Option<&'a str>,
    pub(crate) operation: Option<&'a str>,
}

impl<'a> RetryHeaders<'a> {
    /// Finds the headers in a request. Fails if a header is duplicated.
    pub(crate) fn of(headers: &'a HeaderMap) -> Result<Self, Problem> {
        Ok(Self {
            key: single(headers, &IDEMPOTENCY_KEY)?,
            client: single(headers, &CLIENT)?,
            operation: single(headers, &OPERATION)?,
        })
    }
}

/// Returns the request's deduplication key and body hash, or `None` if it has no idempotency
/// headers. `received_ms` is the cluster time at which the request arrived.
pub(crate) fn idempotency(
    headers: RetryHeaders<'_>,
    fingerprint: impl FnOnce() -> [u8; 16],
    received_ms: impl FnOnce() -> u64,
) -> Result<Option<Idempotency>, Problem> {
    let name = match (headers.key, headers.client, headers.operation) {
        (None, None, None) => return Ok(None),
        (Some(key), None, None) => {
            let key = IdempotencyKey::new(key);
            let invalid =
                |error: NameError| Problem::invalid_name("the header Idempotency-Key", &error);
            RequestName::Key(key.map_err(invalid)?)
        }
        (None, Some(client), Some(operation)) => {
            RequestName::Client(client_operation(client, operation, received_ms)?)
        }
        _ => {
            return Err(Problem::invalid(
                "send either Idempotency-Key, or both Evermind-Client and Evermind-Operation",
            ));
        }
    };
    let fingerprint = fingerprint();
    mutant!(NameWithoutBody: let fingerprint = [0; 16]);
    Ok(Some(Idempotency { name, fingerprint }))
}

fn single<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Problem> {
    let mut values = headers.get_all(name).iter();
    let Some(value) = values.next() else {
        return Ok(None);
    };
    if values.next().is_some() {
        return Err(Problem::invalid(format!("duplicate header {name}")));
    }
    // A non-ASCII value becomes an empty string, which the caller rejects.
    Ok(Some(value.to_str().unwrap_or_default()))
}

/// Hashes a validated request, to check that a retry matches the original. The encoding prefixes
/// each string and list with its length, so that different requests never produce the same input.
pub(super) fn fingerprint(endpoint: &str, request: &impl Serialize) -> [u8; 16] {
    let mut hasher = Sha256::new();
    encode_unversioned(&(endpoint, request), |bytes| hasher.update(bytes));
    let digest: [u8; 32] = hasher.finalize().into();
    let mut first = [0; 16];
    first.copy_from_slice(&digest[..16]);
    first
}

/// Parses the values of the `Evermind-Client` and `Evermind-Operation` headers. `received_ms` is
/// the cluster time at which the request arrived.
fn client_operation(
    client: &str,
    operation: &str,
    received_ms: impl FnOnce() -> u64,
) -> Result<ClientOperation, Problem> {
    let client = read_client(client).ok_or_else(|| {
        Problem::invalid("the header Evermind-Client is not 32 hexadecimal digits")
    })?;
    let invalid = || {
        Problem::invalid(
            "the header Evermind-Operation is not SEQUENCE/MARK[;FIRST-LAST,…][;open][;close]",
        )
    };
    let mut parts = operation.split(';').peekable();
    let (sequence, mark) = parts
        .next()
        .and_then(|numbers| numbers.split_once('/'))
        .ok_or_else(invalid)?;
    let sequence = number(sequence).ok_or_else(invalid)?;
    let mark = number(mark)
        .filter(|mark| *mark <= sequence)
        .ok_or_else(invalid)?;
    let ranges = parts.next_if(|part| part.starts_with(|first: char| first.is_ascii_digit()));
    let ranges: Option<Vec<_>> = ranges.map_or(Some(Vec::new()), |ranges| {
        ranges.split(',').map(range).collect()
    });
    let settled = ranges.and_then(|ranges| Settled::new(mark, &ranges));
    let settled = settled.filter(|settled| !settled.contains(sequence));
    let opens = parts.next_if_eq(&"open").is_some();
    let closes = parts.next_if_eq(&"close").is_some();
    if parts.next().is_some() {
        return Err(invalid());
    }
    Ok(ClientOperation {
        client,
        sequence,
        settled: settled.ok_or_else(invalid)?,
        opened_ms: opens.then(received_ms),
        closes,
    })
}

fn read_client(text: &str) -> Option<ClientId> {
    let mut id = [0; 16];
    let digits = (text.len() == 2 * id.len()).then_some(text.as_bytes())?;
    HEXLOWER_PERMISSIVE.decode_mut(digits, &mut id).ok()?;
    Some(ClientId(id))
}

/// Parses a sequence number. Rejects signs and leading zeros, so that each number has one spelling.
fn number(text: &str) -> Option<u64> {
    let is_plain = text.starts_with(|first: char| ('1'..='9').contains(&first))
        && text.bytes().all(|byte| byte.is_ascii_digit());
    let number = is_plain.then(|| text.parse().ok())??;
    (number <= CLIENT_SEQUENCE_MAX).then_some(number)
}

fn range(text: &str) -> Option<(u64, u64)> {
    let (first, last) = text.split_once('-')?;
    Some((number(first)?, number(last)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: &str = "0123456789abcdef0123456789abcdef";

    fn read(operation: &str) -> Option<ClientOperation> {
        client_operation(CLIENT, operation, || 77).ok()
    }

    #[test]
    fn an_operation_has_a_number_and_what_is_settled() {
        let operation = read("9/4;6-7,12-12;open;close").expect("valid");
        assert_eq!(operation.client.to_string(), CLIENT);
        assert_eq!(operation.sequence, 9);
        assert_eq!(operation.opened_ms, Some(77));
        assert!(operation.closes);
        let settled: Vec<_> = (1..15).filter(|n| operation.settled.contains(*n)).collect();
        assert_eq!(settled, [1, 2, 3, 6, 7, 12]);
        let plain = read("1/1").expect("valid");
        assert_eq!((plain.opened_ms, plain.closes), (None, false));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "1",
            "1/",
            "/1",
            "0/0",
            "0/1",
            "1/2",
            "01/1",
            "+1/1",
            " 1/1",
            "1/1;",
            "1/1;;open",
            "1/1;close;open",
            "1/1;open;open",
            "1/1;2",
            "1/1;3-2",
            "1/1;2-3,",
            "5/1;4-6",
            "9007199254740992/1",
            "9/1;2-9007199254740992",
            "99999999999999999999/1",
        ] {
            assert_eq!(read(text), None, "{text}");
        }
        let ranges = |count: u64| {
            (0..count)
                .map(|n| format!("{0}-{0}", 2 * n + 2))
                .collect::<Vec<_>>()
                .join(",")
        };
        assert!(read(&format!("99/1;{}", ranges(16))).is_some());
        assert!(read(&format!("99/1;{}", ranges(17))).is_none());
        for client in [
            "",
            "0123",
            &CLIENT[1..],
            &CLIENT.replace('0', "g"),
            &format!("{CLIENT}0"),
        ] {
            assert!(client_operation(client, "1/1", || 0).is_err(), "{client}");
        }
    }
}
