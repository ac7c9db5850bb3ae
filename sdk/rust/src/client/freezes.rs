//! Freezes, which stop new grants on one key or on every key with a prefix.
//!
//! Every change names its freeze by an id, so the client can retry it.

use evermind_protocol::{
    ChangeFreezeRequest, Freeze, FreezeList, FreezeRemoved, FreezeRequest, FreezeTarget,
    FreezesPage, TenantFreezes,
};
use http::Method;

use super::listing::query_string;
use super::{CallSpec, Client, encode, parse};
use crate::error::Error;
use crate::prefix::Prefix;
use crate::response::Response;

/// Generates an id for a freeze: `frz_` and 12 random hexadecimal digits.
pub fn new_freeze_id() -> String {
    let random = getrandom::u64().expect("the kernel provides random bits");
    format!("frz_{:012x}", random >> 16)
}

impl Client {
    /// Freezes a key or a prefix, so that its keys get no new grant. Current holders keep their
    /// locks, and waiters keep their positions. `identity` names a tenant, which needs an
    /// [admin client](Client::admin); `None` selects the API key's own tenant.
    ///
    /// The client generates the id if the request has none. Set it yourself, for example to
    /// [`new_freeze_id`], to repeat the call or to remove the freeze after an unknown outcome.
    ///
    /// # Errors
    ///
    /// [`Code::FreezeIdInUse`](crate::Code::FreezeIdInUse) if a different freeze has the id,
    /// [`Code::FreezeEnded`](crate::Code::FreezeEnded) if the freeze with the id has ended,
    /// [`Code::FreezeConflict`](crate::Code::FreezeConflict) if `exclusive` is set and the target
    /// has a freeze, [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the
    /// permission `freeze`, and [`Code::LimitReached`](crate::Code::LimitReached) without a retry
    /// if there are too many freezes.
    pub async fn add_freeze(
        &self,
        identity: Option<&str>,
        request: &FreezeRequest,
    ) -> Result<Response<Freeze>, Error> {
        let mut body = FreezeRequest {
            id: Some(request.id.clone().unwrap_or_else(new_freeze_id)),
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
            is_limit_final: true,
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

    /// Returns each tenant that has freezes, with its freezes, ordered by tenant. Sends one request
    /// for about 1000 freezes. Needs an [admin client](Client::admin), and nodes of 0.5.0 or later.
    pub async fn all_freezes(&self) -> Result<Vec<TenantFreezes>, Error> {
        let (mut tenants, mut cursor) = (Vec::new(), None::<String>);
        loop {
            let query = query_string([("cursor", cursor.as_deref())]);
            let page: FreezesPage = self.read(format!("/admin/freezes{query}")).await?.value;
            tenants.extend(page.tenants);
            cursor = page.cursor;
            if cursor.is_none() {
                return Ok(tenants);
            }
        }
    }

    /// Changes the reason, the owner or the end of a freeze, without a gap. `identity` names a
    /// tenant, which needs an [admin client](Client::admin); `None` selects the API key's own
    /// tenant.
    ///
    /// # Errors
    ///
    /// The errors of [`Client::remove_freeze`], and [`Code::FreezeEnded`](crate::Code::FreezeEnded)
    /// if the freeze was removed or has expired.
    pub async fn change_freeze(
        &self,
        identity: Option<&str>,
        id: &str,
        request: &ChangeFreezeRequest,
    ) -> Result<Response<Freeze>, Error> {
        let body = ChangeFreezeRequest {
            soft_fail: false,
            ..request.clone()
        };
        let spec = CallSpec {
            // The slower of two copies could overwrite the caller's next change.
            may_hedge: false,
            ..CallSpec::new(Method::PATCH, path_of(identity, id)).json(&body)
        };
        parse(self.send(spec).await?)
    }

    /// Ends a freeze, and returns the other freezes that still cover any of its keys. Also succeeds
    /// if the freeze has ended within the last hour. `identity` names a tenant, which needs an
    /// [admin client](Client::admin); `None` selects the API key's own tenant.
    ///
    /// # Errors
    ///
    /// [`Code::FreezeNotFound`](crate::Code::FreezeNotFound) if the id is unknown, and
    /// [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission
    /// `freeze` for the freeze's target.
    pub async fn remove_freeze(
        &self,
        identity: Option<&str>,
        id: &str,
    ) -> Result<Response<FreezeRemoved>, Error> {
        let spec = CallSpec::new(Method::DELETE, path_of(identity, id));
        parse(self.send(spec).await?)
    }
}

fn path_of(identity: Option<&str>, id: &str) -> String {
    format!("{}/{}", path(identity), encode(id))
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
