//! Sets up the table of a fake node. Shared by the HTTP tests and the fuzz targets.

use evermind_api::hash;
use evermind_lock::command::{Acquire, Action, Claim, CreateLicence, Description, KeyId};
use evermind_lock::licence::Period;
use evermind_lock::names::{Holder, Key, LicenceName, Metadata, Owner, TenantId};

use super::fake::Fake;

/// The API key of the tenant `tests`, under the built-in licence `lic_1`.
pub(crate) const TESTS: KeyId = KeyId(1);
/// The API key of the tenant `acme`, under `lic_3`.
pub(crate) const ACME: KeyId = KeyId(2);

impl Fake {
    /// Creates `lic_1` to `lic_5`, and the API keys [`TESTS`] and [`ACME`]. `api_key` is the secret
    /// of [`TESTS`], and `licence_key` is the secret of `lic_4`.
    pub(crate) fn add_accounts(&self, api_key: &str, licence_key: &str) {
        self.apply(Action::AddApiKey {
            hash: hash(api_key.as_bytes()),
            tenant: TenantId::new("tests").expect("a valid tenant"),
        });
        for secret in ["second", "third", licence_key, "fifth"] {
            self.apply(Action::CreateLicence(CreateLicence {
                name: LicenceName::new("acme team").expect("a valid name"),
                tenant: TenantId::new("acme").expect("a valid tenant"),
                key: hash(secret.as_bytes()),
                limit: Some(1_000),
                period: Period::Month,
                expires_ms: None,
            }));
        }
        self.apply(Action::CreateApiKey {
            licence: hash(b"third"),
            hash: hash(b"acme"),
            terms: None,
        });
    }

    /// Acquires a lock for 5 s, or joins its queue.
    pub(crate) fn claim(&self, caller: KeyId, key: &str, holder: &str) {
        let mut request = Acquire {
            caller,
            claim: Claim::exclusive(Key::new(key).expect("a valid key"), 5_000),
            holder: Holder::new(holder).expect("a valid uuid"),
            retry_attempts: 1,
            window_ms: 60_000,
            fifo: true,
            idempotency: None,
        };
        request.claim.description = Description {
            owner: Owner::new("ann@desk:12").ok(),
            metadata: Metadata::new(r#"{"job":7}"#).ok(),
        };
        self.apply(Action::Acquire(request));
    }
}
