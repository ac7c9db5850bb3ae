//! Freezes, which stop new grants on one key or on every key with a prefix.
//!
//! The cluster does not deduplicate their changes, so a change whose outcome is unknown is never
//! repeated. A second add would be refused because of the first, and a second removal could end a
//! freeze that somebody else has added since.

use evermind_protocol::{Freeze, FreezeList, FreezeRemoved, FreezeRequest, FreezeTarget};
use http::Method;

use super::{CallSpec, Client, encode, parse};
use crate::error::Error;
use crate::prefix::Prefix;
use crate::response::Response;

impl Client {
    /// Freezes a key or a prefix, so that its keys get no new grant. Current holders keep their
    /// locks, and waiters keep their positions. `identity` names a tenant, which needs an
    /// [admin client](Client::admin); `None` selects the API key's own tenant.
    ///
    /// # Errors
    ///
    /// [`Code::AlreadyFrozen`](crate::Code::AlreadyFrozen) if the target has a freeze and `replace`
    /// is not set, [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the
    /// permission `freeze`, [`Code::LimitReached`](crate::Code::LimitReached) without a retry if
    /// there are too many freezes, and [`Error::MaybeCreated`] if the outcome is unknown.
    pub async fn add_freeze(
        &self,
        identity: Option<&str>,
        request: &FreezeRequest,
    ) -> Result<Response<Freeze>, Error> {
        let mut body = FreezeRequest {
            key: request.key.as_deref().map(|key| self.prefix.key(key)),
            prefix: request.prefix.as_deref().map(|text| self.prefix.key(text)),
            soft_fail: false,
            ..request.clone()
        };
        // The client's prefix stands for all its keys.
        if body.all && body.prefix.is_none() && !self.prefix.is_empty() {
            (body.all, body.prefix) = (false, Some(self.prefix.join("")));
        }
        let spec = CallSpec {
            creates: Some("a freeze"),
            ..CallSpec::new(Method::POST, path(identity)).json(&body)
        };
        parse(self.send(spec).await?)
    }

    /// Returns the freezes that cover any key of `target`. `identity` names a tenant, which needs
    /// an [admin client](Client::admin); `None` selects the API key's own tenant. Fails if the API
    /// key has neither the permission `read` nor `freeze`.
    pub async fn freezes(
        &self,
        identity: Option<&str>,
        target: FreezeTarget<'_>,
    ) -> Result<Response<FreezeList>, Error> {
        let mut path = path(identity);
        path.extend(query(&self.prefix, target));
        self.read(path).await
    }

    /// Ends the freeze of exactly this target, and returns the other freezes that still cover any
    /// of its keys. `identity` names a tenant, which needs an [admin client](Client::admin); `None`
    /// selects the API key's own tenant.
    ///
    /// # Errors
    ///
    /// [`Code::FreezeNotFound`](crate::Code::FreezeNotFound) if the target has no freeze of its
    /// own, [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission
    /// `freeze`, and [`Error::MaybeRemoved`] if the outcome is unknown.
    pub async fn remove_freeze(
        &self,
        identity: Option<&str>,
        target: FreezeTarget<'_>,
    ) -> Result<Response<FreezeRemoved>, Error> {
        let mut path = path(identity);
        path.push_str(
            query(&self.prefix, target)
                .as_deref()
                .unwrap_or("?all=true"),
        );
        // The removal is sent like a creation, which is never repeated.
        let spec = CallSpec {
            creates: Some("a removal"),
            ..CallSpec::new(Method::DELETE, path)
        };
        match self.send(spec).await {
            Err(Error::MaybeCreated { endpoint, why, .. }) => {
                Err(Error::MaybeRemoved { endpoint, why })
            }
            reply => parse(reply?),
        }
    }
}

fn path(identity: Option<&str>) -> String {
    match identity.map(encode) {
        Some(identity) => format!("/admin/freezes/{identity}"),
        None => "/v1/freezes".to_owned(),
    }
}

/// Returns the query that names `target`, or `None` if the target is every key of the tenant.
fn query(prefix: &Prefix, target: FreezeTarget<'_>) -> Option<String> {
    let (name, text) = match target {
        FreezeTarget::All if prefix.is_empty() => return None,
        FreezeTarget::All => ("prefix", prefix.join("")),
        FreezeTarget::Prefix(text) => ("prefix", prefix.key(text)),
        FreezeTarget::Key(key) => ("key", prefix.key(key)),
    };
    Some(format!("?{name}={}", encode(&text)))
}
