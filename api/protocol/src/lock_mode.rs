//! Lock modes and semaphore permits.

use serde::{Deserialize, Serialize};

use crate::string_enum::string_enum;

string_enum! {
    /// The lock mode.
    Mode {
        /// The lock has one holder.
        Exclusive = "exclusive",
        /// The lock can have many shared holders, like a read lock.
        Shared = "shared",
    }
}

/// The fields that mark a shared lock or a semaphore in a response. All are absent for an exclusive
/// lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct LockMode {
    /// [`Mode::Shared`] for a shared lock.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(schema_with = shared))]
    pub mode: Option<Mode>,
    /// Set for a semaphore: the number of permits requested or held.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u32, minimum = 1, maximum = 1000000))]
    pub permits: Option<u32>,
    /// Set for a semaphore: its total number of permits.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "openapi", schema(value_type = u32, minimum = 1, maximum = 1000000))]
    pub limit: Option<u32>,
}

#[cfg(feature = "openapi")]
fn shared() -> utoipa::openapi::Object {
    crate::schema::one_of("`shared` for a shared lock; absent otherwise.", &["shared"])
}
