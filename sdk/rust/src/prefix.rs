//! The client's key prefix. It is added to requests and removed from responses, so the rest of the
//! client sees only the caller's keys.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::Value;

#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Prefix(Arc<str>);

impl Prefix {
    pub(crate) fn new(prefix: &str) -> Self {
        Self(prefix.into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the cluster's name for a key. An empty key stays empty, and so invalid.
    pub(crate) fn key(&self, key: &str) -> String {
        if key.is_empty() {
            return String::new();
        }
        self.join(key)
    }

    pub(crate) fn join(&self, rest: &str) -> String {
        [&self.0, rest].concat()
    }

    /// Removes the prefix from every lock key in a JSON body. Any other body stays unchanged.
    pub(crate) fn strip(&self, body: Bytes) -> Bytes {
        if self.is_empty() {
            return body;
        }
        let Ok(mut json) = serde_json::from_slice(&body) else {
            return body;
        };
        self.strip_field("", &mut json);
        json.to_string().into()
    }

    /// The parser has limited the depth of `value` to 128.
    fn strip_field(&self, name: &str, value: &mut Value) {
        match value {
            Value::String(key) if matches!(name, "key" | "keys" | "anyOf" | "lastKey") => {
                if let Some(rest) = key.strip_prefix(&*self.0) {
                    *key = rest.to_owned();
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.strip_field(name, item);
                }
            }
            Value::Object(fields) if name != "metadata" => {
                // A freeze of a shorter prefix covers all keys of the client, like the empty one.
                if fields.contains_key("frozenFor")
                    && let Some(Value::String(prefix)) = fields.get_mut("prefix")
                {
                    *prefix = prefix.strip_prefix(&*self.0).unwrap_or("").to_owned();
                }
                for (name, field) in fields {
                    self.strip_field(name, field);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_prefix_is_removed_once_and_only_from_lock_keys() {
        let body = r#"[{"key":"p/p/a","keys":["p/b"],"metadata":{"key":"p/c"},"owner":"p/d"}]"#;
        let stripped = r#"[{"key":"p/a","keys":["b"],"metadata":{"key":"p/c"},"owner":"p/d"}]"#;
        assert_eq!(Prefix::new("p/").strip(body.into()), stripped);
    }

    #[test]
    fn the_prefix_is_removed_from_a_freeze_but_not_from_an_api_key() {
        let strip = |body: &'static str| Prefix::new("p/q/").strip(body.into());
        let inside = strip(r#"{"frozenFor":0,"prefix":"p/q/a/"}"#);
        assert_eq!(inside, r#"{"frozenFor":0,"prefix":"a/"}"#);
        let wider = strip(r#"{"frozenFor":0,"prefix":"p/"}"#);
        assert_eq!(wider, r#"{"frozenFor":0,"prefix":""}"#);
        assert_eq!(strip(r#"{"prefix":"p/q/a/"}"#), r#"{"prefix":"p/q/a/"}"#);
    }
}
