//! Owner labels and metadata, which other clients can read.

use serde::{Deserialize, Serialize};

use crate::collections::{HashKey, ShardKey};
use crate::names::{Holder, Metadata, Owner, Resource};

/// The owner label and metadata that a holder or a waiter shows to other clients.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    /// The owner label.
    pub owner: Option<Owner>,
    /// Arbitrary JSON metadata.
    pub metadata: Option<Metadata>,
}

impl Description {
    /// Returns `true` if there is neither an owner nor metadata.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.owner.is_none() && self.metadata.is_none()
    }

    /// Returns `true` for a candidate of an election. Metadata is stored in compact form.
    pub(crate) fn is_candidate(&self) -> bool {
        let metadata = self.metadata.as_ref();
        metadata.is_some_and(|json| json.as_str().contains(r#""election":true"#))
    }

    pub(crate) fn or(&self, defaults: &Self) -> Self {
        Self {
            owner: self.owner.as_ref().or(defaults.owner.as_ref()).cloned(),
            metadata: (self.metadata.as_ref().or(defaults.metadata.as_ref())).cloned(),
        }
    }

    /// Returns the size that counts towards [`crate::limits::DESCRIPTION_BYTES_MAX`].
    pub(crate) fn bytes(&self, resource: &Resource) -> usize {
        crate::limits::DESCRIPTION_OVERHEAD_BYTES + resource.key.as_str().len() + self.text_bytes()
    }

    /// Returns the total length of the owner and the metadata, in bytes.
    pub fn text_bytes(&self) -> usize {
        let owner = self.owner.as_ref().map_or(0, |owner| owner.as_str().len());
        let metadata = self.metadata.as_ref().map_or(0, |data| data.as_str().len());
        owner + metadata
    }
}

/// Identifies a holder or a waiter by its lock and its holder id.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClaimId {
    /// The lock that is held or waited for.
    pub resource: Resource,
    /// The holder id (`uuid` in the API).
    pub holder: Holder,
}

impl ClaimId {
    pub(crate) fn new(resource: &Resource, holder: &Holder) -> Self {
        Self {
            resource: resource.clone(),
            holder: holder.clone(),
        }
    }
}

impl ShardKey for ClaimId {
    fn shard_hash(&self, key: HashKey) -> u64 {
        key.hash([
            self.resource.key.as_str().as_bytes(),
            self.holder.text().as_bytes(),
        ])
    }
}
