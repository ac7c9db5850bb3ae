//! Operations on API keys and licences.

use evermind_protocol::{
    ApiKeyRequest, CreateLicenceRequest, DeleteApiKeyRequest, DeletedApiKey, FindApiKeyRequest,
    FoundApiKey, IssueApiKeyRequest, LicenceInfo, LicencesPage, NewApiKey, NewLicenceKey,
    NewTrustRule, TrustRuleRequest, UpdateLicenceRequest, UsageInfo,
};
use http::Method;

use super::listing::query_string;
use super::{CallSpec, Client, encode, parse};
use crate::error::Error;
use crate::response::Response;
use crate::transport::secrets::bearer;

impl Client {
    /// Creates an API key. The secret key is returned only in this response.
    ///
    /// # Errors
    ///
    /// [`Error::MaybeCreated`] if the outcome is unknown. A retry could create a second key.
    pub async fn create_api_key(
        &self,
        request: &ApiKeyRequest,
    ) -> Result<Response<NewApiKey>, Error> {
        let spec = CallSpec {
            creates: Some("an API key"),
            ..CallSpec::new(Method::POST, "/api-key").json(request)
        };
        parse(self.send(spec).await?)
    }

    /// Creates an API key for the licence `id`, such as `lic_1`, with an
    /// [admin client](Client::admin). The secret key is returned only in this response.
    ///
    /// # Errors
    ///
    /// [`Error::MaybeCreated`] if the outcome is unknown. A retry could create a second key.
    pub async fn issue_api_key(
        &self,
        id: &str,
        request: &IssueApiKeyRequest,
    ) -> Result<Response<NewApiKey>, Error> {
        let path = format!("/admin/licences/{}/keys", encode(id));
        let spec = CallSpec {
            creates: Some("an API key"),
            ..CallSpec::new(Method::POST, path).json(request)
        };
        parse(self.send(spec).await?)
    }

    /// Creates an API key with a trust rule under the licence `id`, or replaces one. Needs the
    /// admin token.
    ///
    /// # Errors
    ///
    /// [`Code::ClusterConflict`](crate::Code::ClusterConflict) if the licence has a rule for the same tokens, or
    /// another licence has a rule with the same issuer and audience. A request whose outcome is
    /// unknown is not repeated.
    pub async fn create_trust_rule(
        &self,
        id: &str,
        request: &TrustRuleRequest,
    ) -> Result<Response<NewTrustRule>, Error> {
        let path = format!("/admin/licences/{}/trust-rules", encode(id));
        let spec = CallSpec {
            creates: Some("a trust rule"),
            ..CallSpec::new(Method::POST, path).json(request)
        };
        parse(self.send(spec).await?)
    }

    /// Returns the licence that a licence key belongs to, with its usage and its API keys.
    ///
    /// # Errors
    ///
    /// [`Code::LicenceInactive`](crate::Code::LicenceInactive) if the licence key is unknown, or
    /// the licence has expired or was revoked.
    pub async fn own_licence(&self, licence_key: &str) -> Result<Response<LicenceInfo>, Error> {
        let authorization = Some(bearer(licence_key).ok_or(Error::ApiKey)?);
        let spec = CallSpec {
            authorization,
            ..CallSpec::get("/api-key")
        };
        parse(self.send(spec).await?)
    }

    /// Deletes an API key of the licence, and returns its locks with a lease above 24 h, which stay
    /// held. `api_key` is the secret, or an id such as `key_12`. Deleting it again succeeds.
    ///
    /// # Errors
    ///
    /// [`Code::ApiKeyNotFound`](crate::Code::ApiKeyNotFound) if the key belongs to another licence.
    pub async fn delete_api_key(
        &self,
        licence_key: &str,
        api_key: &str,
    ) -> Result<DeletedApiKey, Error> {
        let request = DeleteApiKeyRequest {
            licence_key: licence_key.to_owned(),
            api_key: api_key.to_owned(),
            soft_fail: false,
        };
        let spec = CallSpec::new(Method::DELETE, "/api-key").json(&request);
        self.delete_key(spec).await
    }

    /// Returns the ids of the secret `api_key` and of its licence, which
    /// [`Client::delete_licence_key`] takes. Needs an [admin client](Client::admin).
    ///
    /// # Errors
    ///
    /// [`Code::ApiKeyNotFound`](crate::Code::ApiKeyNotFound) if the key is unknown or deleted.
    pub async fn find_api_key(&self, api_key: &str) -> Result<Response<FoundApiKey>, Error> {
        let api_key = api_key.to_owned();
        let spec = CallSpec::new(Method::POST, "/admin/keys/find");
        parse(self.send(spec.json(&FindApiKeyRequest { api_key })).await?)
    }

    async fn delete_key(&self, spec: CallSpec) -> Result<DeletedApiKey, Error> {
        let reply = self.send(spec).await?;
        if reply.status == 204 {
            return Ok(DeletedApiKey {
                long_locks: Vec::new(),
                complete: true,
            });
        }
        Ok(parse(reply)?.value)
    }

    /// Creates a licence. The secret licence key is returned only in this response.
    ///
    /// # Errors
    ///
    /// [`Error::MaybeCreated`] if the outcome is unknown. A retry could create a second licence.
    pub async fn create_licence(
        &self,
        licence: &CreateLicenceRequest,
    ) -> Result<Response<NewLicenceKey>, Error> {
        let spec = CallSpec {
            creates: Some("a licence"),
            ..CallSpec::new(Method::POST, "/admin/licences").json(licence)
        };
        parse(self.send(spec).await?)
    }

    /// Returns a page of up to 1000 licences, ordered by id. `cursor` comes from the previous page.
    /// Fails if the admin token is rejected, or no node answers in time.
    pub async fn licences(&self, cursor: Option<&str>) -> Result<Response<LicencesPage>, Error> {
        self.search_licences(None, cursor).await
    }

    /// Like [`Client::licences`], for the licences that have each word of `search`, ignoring case,
    /// in their id, name, tenant or status. "quota used up" counts as a status.
    pub async fn search_licences(
        &self,
        search: Option<&str>,
        cursor: Option<&str>,
    ) -> Result<Response<LicencesPage>, Error> {
        let query = query_string([
            ("limit", Some("1000")),
            ("search", search),
            ("cursor", cursor),
        ]);
        self.read(format!("/admin/licences{query}")).await
    }

    /// Like [`Client::licences`], but each licence has its `keys`, and a page ends after about 4000
    /// API keys. Needs nodes of 0.5.0 or later.
    pub async fn licences_with_keys(
        &self,
        cursor: Option<&str>,
    ) -> Result<Response<LicencesPage>, Error> {
        let query = query_string([
            ("limit", Some("1000")),
            ("keys", Some("true")),
            ("cursor", cursor),
        ]);
        self.read(format!("/admin/licences{query}")).await
    }

    /// Returns the licence `id` (such as `lic_2`) with its API keys. Fails if it does not exist.
    pub async fn licence(&self, id: &str) -> Result<Response<LicenceInfo>, Error> {
        self.read(format!("/admin/licences/{}", encode(id))).await
    }

    /// Returns a licence's quota usage and forecast for this period. Fails if `id` is unknown.
    pub async fn usage(&self, id: &str) -> Result<Response<UsageInfo>, Error> {
        self.read(format!("/admin/licences/{}/usage", encode(id)))
            .await
    }

    /// Deletes an API key by its id, such as `key_12`, and returns its locks with a lease above
    /// 24 h, which stay held. Idempotent. Fails if the id is unknown.
    pub async fn delete_licence_key(
        &self,
        licence: &str,
        key: &str,
    ) -> Result<DeletedApiKey, Error> {
        let path = format!("/admin/licences/{}/keys/{}", encode(licence), encode(key));
        self.delete_key(CallSpec::new(Method::DELETE, path)).await
    }

    /// Updates the name, quota or expiry of a licence. Its keys stay valid, and a later expiry
    /// reactivates an expired licence. The call is idempotent.
    ///
    /// # Errors
    ///
    /// [`Code::LicenceInactive`](crate::Code::LicenceInactive) if the licence was revoked.
    pub async fn update_licence(
        &self,
        id: &str,
        update: &UpdateLicenceRequest,
    ) -> Result<(), Error> {
        let path = format!("/admin/licences/{}", encode(id));
        let spec = CallSpec::new(Method::PATCH, path).json(update);
        self.execute(spec).await
    }

    /// Revokes a licence permanently, and returns its locks with a lease above 24 h, which stay
    /// held. Idempotent. Fails if `id` is unknown.
    pub async fn revoke_licence(&self, id: &str) -> Result<DeletedApiKey, Error> {
        let path = format!("/admin/licences/{}", encode(id));
        self.delete_key(CallSpec::new(Method::DELETE, path)).await
    }
}
