//! Lock administration: inspecting and force-releasing the locks of other clients.

use evermind_protocol::{
    AdmitWaiterRequest, Blockers, DeadlocksPage, ForceReleased, LimitRequest, LockInfo,
    SemaphoreLimit, WaiterAdmitted, WaitersPage,
};
use http::Method;

use super::{CallSpec, Client, encode, parse};
use crate::error::Error;
use crate::prefix::Prefix;
use crate::response::Response;

/// Identifies a lock in administrative calls.
///
/// An API key can access only the locks of its own tenant. An [admin client](Client::admin) can
/// access all tenants, and must specify one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockOf<'a> {
    /// The tenant (lock namespace) of the lock. `None` selects the API key's own tenant.
    pub identity: Option<&'a str>,
    /// The lock key.
    pub key: &'a str,
}

impl LockOf<'_> {
    /// Returns the path and query for this lock in `collection`, such as `locks` or `waiters`.
    /// `rest` is appended to the path. The key is in the query, because proxies rewrite paths.
    fn target(&self, prefix: &Prefix, collection: &str, rest: &str) -> String {
        let key = prefix.key(self.key);
        let key = encode(&key);
        match self.identity.map(encode) {
            Some(identity) => format!("/admin/{collection}/{identity}{rest}?key={key}"),
            None => format!("/v1/{collection}{rest}?key={key}"),
        }
    }
}

impl Client {
    /// Reads a held lock.
    ///
    /// # Errors
    ///
    /// [`Code::LockNotFound`](crate::Code::LockNotFound) if the lock is free.
    pub async fn lock_of(&self, lock: LockOf<'_>) -> Result<Response<LockInfo>, Error> {
        let read = self.read(lock.target(&self.prefix, "locks", "")).await;
        read.map_err(|error| error.about(&[lock.key]))
    }

    /// Returns a page of a lock's waiters. `cursor` comes from the previous page. `limit` is 1 to
    /// 1000 (default 100). Fails if a parameter is invalid, or the credentials are rejected.
    pub async fn waiters(
        &self,
        lock: LockOf<'_>,
        cursor: Option<&str>,
        limit: Option<u32>,
    ) -> Result<Response<WaitersPage>, Error> {
        let cursor = cursor.map(|cursor| format!("&cursor={}", encode(cursor)));
        let limit = limit.map(|limit| format!("&limit={limit}"));
        let mut path = lock.target(&self.prefix, "waiters", "");
        path.extend(cursor.into_iter().chain(limit));
        self.read(path)
            .await
            .map_err(|error| error.about(&[lock.key]))
    }

    /// Returns the chain of holders that block a lock, and the deadlock that its waiters are in or
    /// behind. A free lock has an empty chain. Fails if the credentials are rejected.
    pub async fn blockers(&self, lock: LockOf<'_>) -> Result<Response<Blockers>, Error> {
        let read = self.read(lock.target(&self.prefix, "blockers", "")).await;
        read.map_err(|error| error.about(&[lock.key]))
    }

    /// Returns the deadlocks among the locks that the API key may read. Fails if the API key is
    /// rejected.
    pub async fn deadlocks(&self) -> Result<Response<DeadlocksPage>, Error> {
        self.read("/v1/deadlocks".to_owned()).await
    }

    /// Returns the deadlocks of `identity`, or a page of the deadlocks of all tenants. `cursor`
    /// comes from the previous page. Fails unless this is an [admin client](Client::admin).
    pub async fn all_deadlocks(
        &self,
        identity: Option<&str>,
        cursor: Option<&str>,
    ) -> Result<Response<DeadlocksPage>, Error> {
        let identity = identity.map(|identity| format!("identity={}", encode(identity)));
        let cursor = cursor.map(|cursor| format!("cursor={}", encode(cursor)));
        let query: Vec<_> = identity.into_iter().chain(cursor).collect();
        self.read(format!("/admin/deadlocks?{}", query.join("&")))
            .await
    }

    /// Returns the longest wait and the next expiries of credentials: those that concern the API key,
    /// or with `is_operator` and an [admin client](Client::admin) those of all tenants.
    pub async fn warnings(&self, is_operator: bool) -> Result<Response<crate::Warnings>, Error> {
        let root = if is_operator { "admin" } else { "v1" };
        self.read(format!("/{root}/warnings")).await
    }

    /// Force-releases the lock if it is still held with this fencing token.
    ///
    /// The former holder's next extend or release fails with an error that includes `reason`. Until
    /// then it may keep working, so the lock stays closed until its lease and lock delay would have
    /// ended. `is_immediate` opens it at once. The call is idempotent.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission
    /// `force`, [`Code::TokenMismatch`](crate::Code::TokenMismatch) if the lock is held with
    /// another token, [`Code::LockNotFound`](crate::Code::LockNotFound) if it is free, and
    /// [`Code::InvalidRequest`](crate::Code::InvalidRequest) if it would stay closed for more than 24 h.
    pub async fn force_release(
        &self,
        lock: LockOf<'_>,
        fencing_token: u64,
        reason: &str,
        is_immediate: bool,
    ) -> Result<Response<ForceReleased>, Error> {
        let path = lock.target(&self.prefix, "locks", "");
        let reason = encode(reason);
        let path =
            format!("{path}&fencingToken={fencing_token}&reason={reason}&immediate={is_immediate}");
        parse(self.send(CallSpec::new(Method::DELETE, path)).await?)
            .map_err(|error| error.about(&[lock.key]))
    }

    /// Sets the limit of a semaphore to between 1 and 1,000,000 permits. Raising the limit grants
    /// waiting requests immediately. If it is lowered, holders keep their permits, and waiters that
    /// need more permits than the new limit fail with
    /// [`Code::LimitMismatch`](crate::Code::LimitMismatch).
    ///
    /// The new limit overrides `limit` in acquire requests until the semaphore is idle for 24 h.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission
    /// `force`, and [`Code::KindMismatch`](crate::Code::KindMismatch) if the key is in use as a
    /// lock.
    pub async fn set_limit(
        &self,
        semaphore: LockOf<'_>,
        limit: u32,
    ) -> Result<Response<SemaphoreLimit>, Error> {
        let request = LimitRequest {
            limit,
            soft_fail: false,
        };
        let spec = CallSpec::new(Method::PATCH, semaphore.target(&self.prefix, "locks", ""))
            .json(&request);
        parse(self.send(spec).await?).map_err(|error| error.about(&[semaphore.key]))
    }

    /// Grants one waiter in spite of freezes and ahead of the queue, given its `ticket` from
    /// [`Client::waiters`]. `freezes` has the ids of the 1 to 128 freezes to pass. For a pool,
    /// `lock` is the member to grant. A repeated call succeeds while the waiter holds that grant.
    ///
    /// # Errors
    ///
    /// [`Code::NotAdmissible`](crate::Code::NotAdmissible) if a holder or another freeze is in the
    /// way, [`Code::FreezeNotFound`](crate::Code::FreezeNotFound) if a named freeze has ended,
    /// [`Code::Forbidden`](crate::Code::Forbidden) without the permissions `freeze` and `force`,
    /// and [`Code::WaiterNotFound`](crate::Code::WaiterNotFound) if the waiter has left the queue,
    /// including when an earlier attempt of this call admitted it and it has finished.
    pub async fn admit_waiter(
        &self,
        lock: LockOf<'_>,
        ticket: u64,
        freezes: &[String],
        reason: Option<&str>,
    ) -> Result<Response<WaiterAdmitted>, Error> {
        let request = AdmitWaiterRequest {
            freezes: freezes.to_vec(),
            reason: reason.map(str::to_owned),
            soft_fail: false,
        };
        let path = lock.target(&self.prefix, "waiters", &format!("/{ticket}/admit"));
        let spec = CallSpec {
            // The slower of two copies could admit the waiter after the caller has seen a refusal.
            may_hedge: false,
            ..CallSpec::new(Method::POST, path).json(&request)
        };
        parse(self.send(spec).await?).map_err(|error| error.about(&[lock.key]))
    }

    /// Removes a waiter from the lock's queue, given its `ticket` from [`Client::waiters`]. The
    /// waiter's acquire fails with [`Code::Evicted`](crate::Code::Evicted).
    ///
    /// # Errors
    ///
    /// [`Code::WaiterNotFound`](crate::Code::WaiterNotFound) if the waiter has left the queue,
    /// including when an earlier attempt of this call evicted it.
    pub async fn evict_waiter(&self, lock: LockOf<'_>, ticket: u64) -> Result<(), Error> {
        let path = lock.target(&self.prefix, "waiters", &format!("/{ticket}"));
        self.execute(CallSpec::new(Method::DELETE, path))
            .await
            .map_err(|error| error.about(&[lock.key]))
    }
}
