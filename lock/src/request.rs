//! How a repeated request is recognised: by an `Idempotency-Key`, or by the number that its client
//! gave it.

use serde::{Deserialize, Serialize};

use crate::client_operation::ClientOperation;
use crate::collections::{HashKey, ShardKey};
use crate::ids::ClientId;
use crate::names::{IdempotencyKey, IdentityId, Resource};

/// What makes an operation take effect once, however often its request comes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Idempotency {
    /// How the client names the operation.
    pub name: RequestName,
    /// A digest of the request as the client wrote it. The same name with another digest is refused.
    pub fingerprint: [u8; 16],
}

/// How a client names an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestName {
    /// By the text of an `Idempotency-Key`.
    Key(IdempotencyKey),
    /// By a number.
    Client(ClientOperation),
}

impl From<IdempotencyKey> for RequestName {
    fn from(key: IdempotencyKey) -> Self {
        Self::Key(key)
    }
}

impl RequestName {
    pub(crate) fn id(&self) -> RequestId {
        match self {
            Self::Key(key) => RequestId::Key(key.clone()),
            Self::Client(operation) => RequestId::Client(operation.client, operation.sequence),
        }
    }
}

/// The name of a request within its identity.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RequestId {
    Key(IdempotencyKey),
    Client(ClientId, u64),
}

/// An HTTP operation that takes an `Idempotency-Key`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationKind {
    /// `POST /lock/acquire`
    Acquire,
    /// `POST /lock/extend`
    Extend,
    /// `POST /lock/release`
    Release,
    /// `POST /v1/sessions`. From level 2 on.
    OpenSession,
}

/// A key in its scope: another identity or another operation may use the same text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IdempotencyId {
    /// The identity of the API key.
    pub identity: IdentityId,
    /// The operation that the key was sent with.
    pub operation: OperationKind,
    /// The client's text.
    pub key: IdempotencyKey,
}

impl IdempotencyId {
    /// The id of an acquire of this resource.
    pub(crate) fn acquire(resource: &Resource, key: &IdempotencyKey) -> Self {
        Self {
            identity: resource.identity.clone(),
            operation: OperationKind::Acquire,
            key: key.clone(),
        }
    }
}

impl ShardKey for IdempotencyId {
    fn shard_hash(&self, key: HashKey) -> u64 {
        // Without the operation: at most four ids have the same hash for it.
        key.hash([self.identity.as_str(), self.key.as_str()].map(str::as_bytes))
    }
}

/// A client in its scope: another identity may draw the same number.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientKey {
    /// The client. First, because it tells two keys apart at once.
    pub client: ClientId,
    /// The identity of the API key.
    pub identity: IdentityId,
}

impl ShardKey for ClientKey {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([self.identity.as_str().as_bytes(), &self.client.0])
    }
}
