//! Free-form metadata.

/// A JSON object that a client attaches to its lock for other clients to see.
pub type Metadata = serde_json::Map<String, serde_json::Value>;
