//! The words and options of one line of a script.

use std::collections::BTreeMap;

use evermind_lock::command::{
    Attachment, ClientId, ClientOperation, Idempotency, KeyHash, KeyId, KeySet, OpId, RequestName,
    Settled,
};
use evermind_lock::names::{Holder, IdempotencyKey, Key, Resource, TenantId};

/// The words and options of a line.
pub(crate) struct Line<'a> {
    pub(crate) words: Vec<&'a str>,
    pub(crate) options: BTreeMap<&'a str, &'a str>,
}

impl Line<'_> {
    pub(crate) fn word(&self, at: usize) -> Result<&str, String> {
        self.words
            .get(at)
            .copied()
            .ok_or_else(|| format!("word {at} is missing"))
    }

    pub(crate) fn number(&self, at: usize) -> Result<u64, String> {
        number(self.word(at)?)
    }

    pub(crate) fn option(&self, name: &str, default: u64) -> Result<u64, String> {
        self.options
            .get(name)
            .map_or(Ok(default), |text| number(text))
    }

    /// The hash of an API key or a licence key. Scripts write a number for it.
    pub(crate) fn hash(&self, at: usize) -> Result<KeyHash, String> {
        let number = u8::try_from(self.number(at)?).map_err(|e| e.to_string())?;
        Ok(KeyHash([number; 32]))
    }

    pub(crate) fn given(&self, name: &str) -> Result<Option<u64>, String> {
        self.options.get(name).map(|text| number(text)).transpose()
    }

    /// A new value that can be `none`.
    #[allow(clippy::option_option, reason = "unchanged, removed, or a value")]
    pub(crate) fn changed(&self, name: &str) -> Result<Option<Option<u64>>, String> {
        let text = self.options.get(name);
        text.map(|text| (*text != "none").then(|| number(text)).transpose())
            .transpose()
    }

    pub(crate) fn caller(&self) -> Result<KeyId, String> {
        self.option("caller", 1).map(KeyId)
    }

    pub(crate) fn resource(&self, at: usize) -> Result<Resource, String> {
        let tenant = self.options.get("tenant").copied().unwrap_or("acme");
        Ok(Resource {
            tenant: TenantId::new(tenant).map_err(|e| e.to_string())?,
            key: Key::new(self.word(at)?).map_err(|e| e.to_string())?,
        })
    }

    /// `keys=KEY,KEY,…`: several keys of one request.
    pub(crate) fn keys(&self) -> Result<Option<KeySet>, String> {
        let Some(names) = self.options.get("keys") else {
            return Ok(None);
        };
        let keys: Vec<_> = names
            .split(',')
            .map(|name| Key::new(name).unwrap())
            .collect();
        KeySet::try_from(keys).map(Some).map_err(|e| e.to_string())
    }

    pub(crate) fn holder(&self, at: usize) -> Result<Holder, String> {
        Holder::new(self.word(at)?).map_err(|e| e.to_string())
    }

    /// `idem=KEY` or `idem=KEY/BODY`, or `client=NUMBER sequence=… mark=… settled=FIRST-LAST,…
    /// opened=MS body=BODY` and the word `close`.
    pub(crate) fn idempotency(&self) -> Result<Option<Idempotency>, String> {
        let fingerprint = |body| {
            let number = u8::try_from(number(body)?).map_err(|e| e.to_string())?;
            Ok::<_, String>([number; 16])
        };
        if let Some(text) = self.options.get("idem") {
            let (key, body) = text.split_once('/').unwrap_or((text, "0"));
            let key = IdempotencyKey::new(key).map_err(|e| e.to_string())?;
            return Ok(Some(Idempotency {
                name: key.into(),
                fingerprint: fingerprint(body)?,
            }));
        }
        let Some(client) = self.given("client")? else {
            return Ok(None);
        };
        let ranges = self.options.get("settled").into_iter();
        let ranges = ranges.flat_map(|ranges| ranges.split(',')).map(|range| {
            let (first, last) = range.split_once('-').ok_or("a range is FIRST-LAST")?;
            Ok((number(first)?, number(last)?))
        });
        let ranges: Vec<_> = ranges.collect::<Result<_, String>>()?;
        let operation = ClientOperation {
            client: ClientId(u128::from(client).to_be_bytes()),
            sequence: self.option("sequence", 1)?,
            settled: Settled::new(self.option("mark", 1)?, &ranges).ok_or("impossible marks")?,
            opened_ms: self.given("opened")?,
            closes: self.words.contains(&"close"),
        };
        Ok(Some(Idempotency {
            name: RequestName::Client(operation),
            fingerprint: fingerprint(self.options.get("body").unwrap_or(&"0"))?,
        }))
    }

    pub(crate) fn attachment(&self) -> Result<Attachment, String> {
        Ok(Attachment {
            operation: op(self.word(1)?)?,
            resource: self.resource(2)?,
            holder: self.holder(3)?,
        })
    }
}

pub(crate) fn number(text: &str) -> Result<u64, String> {
    if text == "infinite" {
        return Ok(evermind_lock::limits::NO_EXPIRY);
    }
    text.parse().map_err(|_| format!("not a number: {text}"))
}

pub(crate) fn op(text: &str) -> Result<OpId, String> {
    let numbers: Vec<_> = text.split('/').map(number).collect::<Result<_, _>>()?;
    match numbers[..] {
        [node, incarnation, sequence] => Ok(OpId {
            node,
            incarnation,
            sequence,
        }),
        _ => Err(format!("not an operation: {text}")),
    }
}
