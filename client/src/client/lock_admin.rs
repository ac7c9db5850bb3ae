//! Seeing and ending the locks and waits of others.

use evermind_protocol::{ForceReleased, LimitRequest, LockInfo, SemaphoreLimit, WaitersPage};
use http::Method;

use super::{Call, Client, encode, parse};
use crate::error::Error;
use crate::response::Response;

/// A lock, for those who look after the locks of others.
///
/// An API key sees the locks of its own identity. [`Client::admin`] sees those of every identity, which it has to name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LockOf<'a> {
    /// The identity whose lock it is. `None` with an API key.
    pub identity: Option<&'a str>,
    /// The name of the lock.
    pub key: &'a str,
}

impl LockOf<'_> {
    fn path(&self) -> String {
        let mut key = encode(self.key).to_string();
        if matches!(self.key, "." | "..") {
            // Proxies resolve these.
            key = key.replace('.', "%2E");
        }
        match self.identity {
            Some(identity) => format!("/admin/locks/{}/{key}", encode(identity)),
            None => format!("/v1/locks/{key}"),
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
        self.read(lock.path()).await
    }

    /// Lists the clients that wait for a lock, one page at a time. `cursor` comes from the previous page. `limit` is 1 to
    /// 1000, and 100 by default.
    pub async fn waiters(
        &self,
        lock: LockOf<'_>,
        cursor: Option<&str>,
        limit: Option<u32>,
    ) -> Result<Response<WaitersPage>, Error> {
        let cursor = cursor.map(|cursor| format!("cursor={}", encode(cursor)));
        let limit = limit.map(|limit| format!("limit={limit}"));
        let query: Vec<_> = cursor.into_iter().chain(limit).collect();
        let mark = if query.is_empty() { "" } else { "?" };
        let path = format!("{}/waiters{mark}{}", lock.path(), query.join("&"));
        self.read(path).await
    }

    /// Ends the grant with this fencing token, and no later one. The next waiter gets the lock at once.
    ///
    /// The former holder learns of it, with the reason, when it extends or releases the lock. Until then it may go on
    /// using the resource: only fencing tokens stop it. Repeating the call is safe.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission `force`,
    /// [`Code::TokenMismatch`](crate::Code::TokenMismatch) if the lock was granted again since, and
    /// [`Code::LockNotFound`](crate::Code::LockNotFound) if it is free.
    pub async fn force_release(
        &self,
        lock: LockOf<'_>,
        fencing_token: u64,
        reason: &str,
    ) -> Result<Response<ForceReleased>, Error> {
        let (path, reason) = (lock.path(), encode(reason));
        let path = format!("{path}?fencingToken={fencing_token}&reason={reason}");
        parse(self.send(Call::new(Method::DELETE, path), None).await?)
    }

    /// Sets the limit of a semaphore: 1 to 1,000,000 permits. A higher limit grants waiting requests at once. With a lower
    /// one, holders keep their permits, and requests that wait for more permits than the limit end with
    /// [`Code::LimitMismatch`](crate::Code::LimitMismatch).
    ///
    /// The new limit overrides the one that requests send, until 24 h after the last use.
    ///
    /// # Errors
    ///
    /// [`Code::Forbidden`](crate::Code::Forbidden) if the API key does not have the permission `force`, and
    /// [`Code::KindMismatch`](crate::Code::KindMismatch) if the key is in use as a lock.
    pub async fn set_limit(
        &self,
        semaphore: LockOf<'_>,
        limit: u32,
    ) -> Result<Response<SemaphoreLimit>, Error> {
        let request = LimitRequest {
            limit,
            soft_fail: false,
        };
        let call = Call::new(Method::PATCH, semaphore.path()).json(&request);
        parse(self.send(call, None).await?)
    }

    /// Ends the wait with this ticket. Its client gets [`Code::Evicted`](crate::Code::Evicted).
    ///
    /// # Errors
    ///
    /// [`Code::WaiterNotFound`](crate::Code::WaiterNotFound) if the wait has ended, also by an earlier try of this call.
    pub async fn evict_waiter(&self, lock: LockOf<'_>, ticket: u64) -> Result<(), Error> {
        let path = format!("{}/waiters/{ticket}", lock.path());
        self.execute(Call::new(Method::DELETE, path)).await
    }
}
